//! Why something is refused that is well-formed: the rule behind it, and what would help, by the name that telemetry counts it
//! under. Logins and tokens have no reasons here: whoever fails must not learn whether there is such an account.

/// What stands in the way, and how to get past it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reason {
    pub(crate) what: &'static str,
    /// For who writes a client; numbers are those of commands and fields.
    pub(super) remedy: &'static str,
}

const fn reason(what: &'static str, remedy: &'static str) -> Reason {
    Reason { what, remedy }
}

/// A rule of rosters and rooms.
pub(crate) fn rule(error_type: &str) -> Option<Reason> {
    Some(match error_type {
        "own_account" => reason(
            "an account cannot do that with itself",
            "name another account; your own id is the n of the login's answer",
        ),
        "not_friends" => reason(
            "the two are not friends",
            "each has to add the other first: command 41 with rtype 4",
        ),
        "strangers_elsewhere" => reason(
            "the users' database does not let the two write to each other",
            "that is changed there: accounts.database.may_message",
        ),
        "already_friends" => reason("the two are friends already", "nothing is left to do"),
        "not_related" => reason(
            "there is nothing between the two that could end",
            "nothing is left to do",
        ),
        "blocked" => reason(
            "the other side has blocked it",
            "only the other side can lift that: an account by command 41 with rtype 6, a room by taking it in again, with rtype 12",
        ),
        "not_a_member" => reason(
            "the account is not in the room",
            "join it first: command 41 with rtype 9",
        ),
        "not_allowed" => reason(
            "the account may not do that in the room as it is now",
            "have a manager or the founder do it; command 42 with ntype 5 tells who they are. A founder hands the room over before it leaves, \
             and ends it when nobody else is in it",
        ),
        "already_member" => reason("the account is in the room already", "nothing is left to do"),
        "already_applied" => reason(
            "the account has applied to the room in the same words less than a minute ago",
            "wait for the answer; those who lead are told again when it applies after a minute",
        ),
        "cancelled" => reason("the room has ended", "make another one: command 41 with rtype 8"),
        "nothing_pending" => reason(
            "the account has not applied to the room, or is not in it",
            "command 41 with rtype 3 tells who is in it",
        ),
        "otherwise_related" => reason(
            "the account has not applied to the room, but has another standing to it",
            "command 41 with rtype 3 tells who is in it, with rtype 20 who is banned",
        ),
        "room_full" => reason(
            "the room has as many members as limits.room_members_max allows",
            "somebody has to leave first",
        ),
        "banned_from_private" => reason(
            "the account is banned from the room",
            "a manager or the founder can take it in again: command 41 with rtype 12",
        ),
        "users_are_elsewhere" => reason(
            "that is said by the database of accounts.database, and changed there",
            "leave the request out",
        ),
        "no_accounts_here" => reason(
            "there are no accounts to register or change: accounts.users is \"anyone\"",
            "log in with any name, without a password",
        ),
        "malformed" => reason(
            "who is to lead the room is not in it, or they are too many",
            "name members, at most 256",
        ),
        _ => return None,
    })
}

/// Something that a request names is not there, or is somebody else's.
pub(super) fn object(error_type: &str) -> Option<Reason> {
    Some(match error_type {
        "no_such_account" => reason(
            "there is no account of that id",
            "accounts are named by their ids, the n that registering and logging in answer",
        ),
        "no_such_room" => reason(
            "there is no room of that id",
            "rooms are named by their ids, the n that command 41 with rtype 8 answers",
        ),
        "no_such_message" => reason(
            "the conversation has no message of that number, or not any more",
            "name it by its mid",
        ),
        "not_theirs" => reason(
            "the message is not theirs to erase",
            "its sender takes it back with command 92, its receiver burns it with command 93",
        ),
        "account_exists" => reason(
            "the name is taken",
            "log in with its password, or register another name",
        ),
        "not_the_owner" | super::PUSH_REFUSED => reason(
            "the virtual room is gone, or that is its owner's right",
            "its owner grants the right to push: command 22 with rtype 3",
        ),
        _ => return None,
    })
}
