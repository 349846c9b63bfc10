//! Decides what entitles one account to send to another.
//!
//! Every sender and every kind of direct message goes through [`basis`]. The caller verifies the basis; the
//! conversation's home then checks the friendship or, for any other basis, only that the recipient has not
//! blocked the sender.

/// The facts about a direct message that the decision depends on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Request {
    /// An administrator sends on behalf of the account.
    pub by_administrator: bool,
    /// The message names a room as its context.
    pub names_room: bool,
    /// Set if a user burns a message: whether that message was sent within a room.
    pub burns_room_message: Option<bool>,
    /// The cluster has a messaging policy that replaces friendship.
    pub has_policy: bool,
}

/// What must hold for a direct message to be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Basis {
    /// The accounts are friends.
    Friendship,
    /// Both accounts are members of the named room.
    SharedRoom,
    /// The messaging policy allows it.
    Policy,
    /// The recipient exists.
    Administrator,
    /// Nothing more: the burnt message was authorised by a room, which either account may have left since.
    EarlierMessage,
}

/// Returns the basis on which a direct message may be sent.
#[must_use]
pub fn basis(request: Request) -> Basis {
    match request.burns_room_message {
        Some(true) => Basis::EarlierMessage,
        None if request.names_room => Basis::SharedRoom,
        _ if request.by_administrator => Basis::Administrator,
        _ if request.has_policy => Basis::Policy,
        _ => Basis::Friendship,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn precedence_is_burn_room_administrator_policy_friendship() {
        for ((burns_room_message, names_room, by_administrator, has_policy), expected) in [
            ((Some(true), true, false, true), Basis::EarlierMessage),
            ((Some(false), true, false, false), Basis::Friendship),
            ((Some(false), true, false, true), Basis::Policy),
            ((None, true, true, true), Basis::SharedRoom),
            ((None, false, true, true), Basis::Administrator),
            ((None, false, false, true), Basis::Policy),
            ((None, false, false, false), Basis::Friendship),
        ] {
            let request = Request {
                by_administrator,
                names_room,
                burns_room_message,
                has_policy,
            };
            assert_eq!(basis(request), expected, "{request:?}");
        }
    }
}
