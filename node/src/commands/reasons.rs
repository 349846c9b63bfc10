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
            "an account cannot target itself",
            "specify another account; your own ID is n in the login response",
        ),
        "not_friends" => reason(
            "the accounts are not friends",
            "both accounts must add each other first: command 41 with rtype 4",
        ),
        "strangers_elsewhere" => reason(
            "the external user database does not allow messages between these accounts",
            "grant permission in that database; see accounts.database.may_message",
        ),
        "already_friends" => reason("the accounts are already friends", "no action is needed"),
        "not_related" => reason(
            "the accounts have no relationship to remove",
            "no action is needed",
        ),
        "blocked" => reason(
            "blocked by the other account or the room",
            "ask the other side to remove the block: command 41 with rtype 6 for an account, or rtype 12 (add member) for a room",
        ),
        "not_a_member" => reason(
            "the account is not in the room",
            "join it first: command 41 with rtype 9",
        ),
        "not_allowed" => reason(
            "the account's role or the room's state does not allow this operation",
            "ask a manager or the founder; command 42 with ntype 5 lists them. A founder must \
             transfer ownership before leaving, and can cancel a room only as its last member",
        ),
        "already_member" => reason("the account is already in the room", "no action is needed"),
        "already_applied" => reason(
            "the account sent the same join request less than a minute ago",
            "wait for a decision, or repeat the request after a minute to notify the founder and managers again",
        ),
        "cancelled" => reason(
            "the room was cancelled",
            "create a new room: command 41 with rtype 8",
        ),
        "nothing_pending" => reason(
            "the account has no pending join request or is not in the room",
            "list the members: command 41 with rtype 3",
        ),
        "otherwise_related" => reason(
            "the account has no pending join request; it already has another status in the room",
            "list the members (command 41 with rtype 3) or the banned accounts (rtype 20)",
        ),
        "room_full" => reason(
            "the room is full (limits.room_members_max)",
            "retry after a member leaves",
        ),
        "banned_from_private" => reason(
            "the account is banned from the room",
            "ask a manager or the founder to add the account again: command 41 with rtype 12",
        ),
        "malformed" => reason(
            "the new founder or a manager is not a member, or there are too many managers",
            "specify only members, and at most 256 managers",
        ),
        other => return user_source_rule(other),
    })
}

/// A rule that follows from where the cluster's users come from.
fn user_source_rule(error_type: &str) -> Option<Reason> {
    Some(match error_type {
        "users_are_elsewhere" => reason(
            "this data is managed in the external user database (accounts.database)",
            "make the change in that database",
        ),
        "users_have_an_issuer" => reason(
            "registration is disabled because users come from a JWT issuer (accounts.jwt.issuer)",
            "log in with a token from the issuer, or ask an administrator to set accounts.jwt.allow_registration",
        ),
        "no_accounts_here" => reason(
            "accounts cannot be registered or changed because accounts.users is \"anyone\"",
            "log in with any name, without a password",
        ),
        _ => return None,
    })
}

/// Something that a request names is not there, or is somebody else's.
pub(super) fn object(error_type: &str) -> Option<Reason> {
    Some(match error_type {
        "no_such_account" => reason(
            "no account has this ID",
            "use the account ID, n in the registration or login response",
        ),
        "no_such_room" => reason(
            "no room has this ID",
            "use the room ID, n in the response to command 41 with rtype 8",
        ),
        "no_such_message" => reason(
            "the message does not exist in this conversation or was deleted",
            "identify the message by its mid",
        ),
        "not_theirs" => reason(
            "the account is not allowed to erase this message",
            "the sender can revoke it with command 92; the recipient can burn it with command 93",
        ),
        "account_exists" => reason(
            "the name is taken",
            "log in with its password, or register another name",
        ),
        "not_the_owner" | super::PUSH_REFUSED => reason(
            "the virtual room no longer exists, or the operation requires its owner's permission",
            "ask the owner for permission to publish: command 22 with rtype 3",
        ),
        _ => return None,
    })
}
