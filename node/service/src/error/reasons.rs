//! Explains why a well-formed request is refused, and what would help.

use super::Error;
use tim_catalogue::{Cause, protocol};
use tim_core::conversation::Refusal;

/// A violated rule or a missing object.
#[derive(Debug, Clone, Copy)]
pub struct Explanation {
    pub cause: &'static Cause,
    pub(super) name: &'static str,
    pub what: &'static str,
    /// For client developers; the numbers are those of tim's commands and fields.
    pub remedy: &'static str,
}

fn rule(name: &'static str, what: &'static str, remedy: &'static str) -> Explanation {
    Explanation {
        cause: &protocol::REFUSED_BY_A_RULE,
        name,
        what,
        remedy,
    }
}

fn object(name: &'static str, what: &'static str, remedy: &'static str) -> Explanation {
    Explanation {
        cause: &protocol::NO_SUCH_OBJECT,
        ..rule(name, what, remedy)
    }
}

impl Error {
    pub fn explanation(&self) -> Option<Explanation> {
        Some(match self {
            Self::Rule(refusal) => of_conversation(*refusal),
            Self::NoSuchRoom(_) => of_conversation(Refusal::NoSuchRoom),
            Self::DeniedByPolicy => rule(
                "strangers_elsewhere",
                "the external user database does not allow messages between these accounts",
                "grant permission in that database; see accounts.database.may_message",
            ),
            Self::ManagedExternally => rule(
                "users_are_elsewhere",
                "this data is managed in the external user database (accounts.database)",
                "make the change in that database",
            ),
            Self::RegistrationDisabled => rule(
                "users_have_an_issuer",
                "registration is disabled because users come from a JWT issuer (accounts.jwt.issuer)",
                "log in with a token from the issuer, or ask an administrator to set accounts.jwt.allow_registration, and with the profile app also accounts.registration and accounts.password_login",
            ),
            Self::NoLocalAccounts => rule(
                "no_accounts_here",
                "accounts cannot be registered or changed because accounts.users is \"anyone\"",
                "log in with any name, without a password",
            ),
            Self::SelfDeletionDisabled => rule(
                "self_deletion_disabled",
                "users cannot delete their own accounts (accounts.self_deletion)",
                "ask an administrator to delete the account",
            ),
            Self::DeletionNotConfirmed => rule(
                "deletion_not_confirmed",
                "the password or token is not that of the account",
                "repeat the request with the account's password, or with a valid JSON Web Token",
            ),
            Self::NoSuchAccount => object(
                "no_such_account",
                "no account has this ID",
                "use the account ID, n in the registration or login response",
            ),
            Self::AccountExists => object(
                "account_exists",
                "the name is taken",
                "log in with its password, or register another name",
            ),
            _ => return None,
        })
    }
}

impl Explanation {
    /// Returns the explanation of this name for `accounts.reach = "assigned"`, if its usual remedy is a
    /// command that users then cannot send.
    pub(crate) fn with_assigned_reach(name: &str) -> Option<Self> {
        const ADD: &str = "ask the application's backend to add the account";
        [
            (
                Refusal::NotFriends,
                "ask the application's backend to put both into one room, or to make them friends",
            ),
            (Refusal::NotAMember, ADD),
            (Refusal::BannedFromPrivate, ADD),
            (
                Refusal::Blocked,
                "ask the other account to remove its block: command 41 with rtype 6",
            ),
            (Refusal::Cancelled, "ask the application's backend for a new room"),
            (
                Refusal::NoSuchRoom,
                "use a room that the application's backend has added the account to",
            ),
        ]
        .map(|(refusal, remedy)| Self {
            remedy,
            ..of_conversation(refusal)
        })
        .into_iter()
        .find(|explanation| explanation.name == name)
    }
}

#[expect(clippy::too_many_lines, reason = "a table of texts")]
fn of_conversation(refusal: Refusal) -> Explanation {
    match refusal {
        Refusal::OwnAccount => rule(
            "own_account",
            "an account cannot target itself",
            "specify another account; your own ID is n in the login response",
        ),
        Refusal::NotFriends => rule(
            "not_friends",
            "the accounts are not friends",
            "both accounts must add each other first: command 41 with rtype 4",
        ),
        Refusal::AlreadyFriends => rule(
            "already_friends",
            "the accounts are already friends",
            "no action is needed",
        ),
        Refusal::NotRelated => rule(
            "not_related",
            "the accounts have no relationship to remove",
            "no action is needed",
        ),
        Refusal::Blocked => rule(
            "blocked",
            "blocked by the other account or the room",
            "ask the other side to remove the block: command 41 with rtype 6 for an account, or rtype 12 (add member) for a room",
        ),
        Refusal::NoSuchMessage => object(
            "no_such_message",
            "the message does not exist in this conversation or was deleted",
            "identify the message by its mid",
        ),
        Refusal::NotTheirs => object(
            "not_theirs",
            "the account is not allowed to erase or edit this message",
            "only the sender can edit it; the sender, or a room member of a higher rank, can revoke it with \
             command 92; the recipient can burn a burnable one with command 93",
        ),
        Refusal::NotAMember => rule(
            "not_a_member",
            "the account is not in the room",
            "join it first: command 41 with rtype 9",
        ),
        Refusal::NotAllowed => rule(
            "not_allowed",
            "the account's role or the room's state does not allow this operation",
            "in a room without a founder, ask the application's backend, also in order to leave. Otherwise \
             ask a manager or the founder; command 42 with ntype 5 lists them. A founder must \
             transfer ownership before leaving, and can cancel a room only as its last member; across clusters, \
             a member continues the room instead. Only an administrator can undo an \
             administrator's mute or setting",
        ),
        Refusal::AlreadyMember => rule(
            "already_member",
            "the account is already in the room",
            "no action is needed",
        ),
        Refusal::AlreadyApplied => rule(
            "already_applied",
            "the account sent the same join request less than a minute ago",
            "wait for a decision, or repeat the request after a minute to notify the founder and managers again",
        ),
        Refusal::Cancelled => rule(
            "cancelled",
            "the room was cancelled",
            "create a new room: command 41 with rtype 8",
        ),
        Refusal::NothingPending => rule(
            "nothing_pending",
            "the account has no pending join request or is not in the room",
            "list the members: command 41 with rtype 3",
        ),
        Refusal::OtherwiseRelated => rule(
            "otherwise_related",
            "the account has no pending join request; it already has another status in the room",
            "list the members (command 41 with rtype 3) or the banned accounts (rtype 20)",
        ),
        Refusal::RoomFull => rule(
            "room_full",
            "the room is full (limits.room_members_max, or limits.encrypted_room_members_max if it is encrypted)",
            "retry after a member leaves",
        ),
        Refusal::BannedFromPrivate => rule(
            "banned_from_private",
            "the account is banned from the room",
            "ask a manager or the founder to add the account again: command 41 with rtype 12",
        ),
        Refusal::Malformed => rule(
            "malformed",
            "the new founder or a manager is not a member, there are too many managers, or the room's details would exceed 64 KiB",
            "specify only members and at most 256 managers, or shorten the details",
        ),
        Refusal::NoSuchRoom => object(
            "no_such_room",
            "no room has this ID",
            "use the room ID, n in the response to command 41 with rtype 8",
        ),
        Refusal::Muted => rule(
            "muted",
            "the account is muted in the room",
            "wait until the mute ends, or ask a manager to end it",
        ),
        Refusal::RoomClosed => rule(
            "room_closed",
            "the room is closed",
            "ask whoever closed it to reopen it; only the app's backend can reopen a declared room",
        ),
        Refusal::TooManyAnnotations => rule(
            "too_many_annotations",
            "the message has reached its limit of 100 edits or of reactions from 10000 accounts (1000 if it is encrypted, or during an upgrade)",
            "send a new message instead",
        ),
        Refusal::EncryptionRequired => Explanation {
            cause: &protocol::ENCRYPTION_REQUIRED,
            name: "encryption_required",
            what: "the conversation accepts only encrypted messages",
            remedy: "use a client that supports end-to-end encryption",
        },
        Refusal::StaleKeyEpoch => Explanation {
            cause: &protocol::STALE_KEY_EPOCH,
            name: "stale_key_epoch",
            what: "the conversation's key epoch has changed",
            remedy: "request conversationKeys, start a new session and encrypt the message again",
        },
        Refusal::AlreadyEncrypted => rule(
            "already_encrypted",
            "the conversation is already encrypted",
            "request conversationKeys to get its key epoch",
        ),
        Refusal::NotEncrypted => rule(
            "not_encrypted",
            "the conversation is not encrypted",
            "enable encryption first with the encrypt operation",
        ),
        Refusal::NotEncryptable => rule(
            "not_encryptable",
            "only a private room without other members or messages can be encrypted",
            "create a private room and encrypt it before adding members",
        ),
        Refusal::FounderOnly => rule(
            "founder_only",
            "only the founder can encrypt a room, add members to it or sign its member list, and it cannot be handed over",
            "ask the founder, or create a new encrypted room; across clusters, `continueRoom` does that for any member",
        ),
        Refusal::InvalidKeys => rule(
            "invalid_keys",
            "the key material is empty or too large, or a box is for an account outside the conversation",
            "send 1 to 256 boxes, only for the members from conversationKeys",
        ),
        Refusal::NotFederated => rule(
            "not_federated",
            "a conversation between addresses does not support this operation, or takes it only from an address",
            "log in as the address, or use local accounts",
        ),
        Refusal::NotHost => rule(
            "not_host",
            "this cluster does not host the address, or the address is not a participant",
            "request network for the address's hosts, and connect to one of them",
        ),
        Refusal::TooManyRequests => rule(
            "too_many_requests",
            "the recipient has 20 unanswered friend requests",
            "retry after the recipient has answered some",
        ),
        Refusal::EventTooLarge => rule(
            "event_too_large",
            "between clusters, a message has at most 1 MiB and a room's profile less than 64 KiB",
            "shorten it, or send the content as an attachment",
        ),
        Refusal::Unchanged => rule("unchanged", "the request changes nothing", "no action is needed"),
        Refusal::DiskFull => rule(
            "disk_full",
            "the database's disk is full",
            "retry after an administrator has freed space",
        ),
        Refusal::InvitationInvalid => Explanation {
            cause: &protocol::INVITATION_INVALID,
            name: "invitation_invalid",
            what: "the invitation or link is no longer valid",
            remedy: "ask the room's founder or a manager for a new one",
        },
        Refusal::AnnouncementOnly => rule(
            "announcement_only",
            "only the founder and the managers can send in an announcement room",
            "ask one of them to send it, or to turn the setting off",
        ),
        Refusal::Superseded => rule(
            "superseded",
            "another declaration of the room has superseded this one",
            "declare the room again, with a higher revision if it has one",
        ),
        Refusal::SlowMode { .. } => Explanation {
            cause: &protocol::SLOW_MODE,
            name: "slow_mode",
            what: "the room is in slow mode",
            remedy: "send the message again after the room's slowModeSeconds",
        },
        Refusal::TooManyPins => rule(
            "too_many_pins",
            "the conversation has 10 pinned messages",
            "unpin one first",
        ),
        // Only the border gateway gets these, and it handles them itself.
        Refusal::MissingDependency | Refusal::AlreadyReplicated | Refusal::Deferred => rule(
            "replication",
            "an event from another data centre was not stored",
            "none: the other data centre sends it again if needed",
        ),
    }
}
