//! End-to-end encryption as nodes see it: a key epoch, and key material that they store without reading it.
//!
//! A client names the epoch under which it distributed its session key. The epoch changes whenever the set of
//! readers may have changed, so a message is never stored under a key that a removed member or device holds.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Operation, RoomBody, RoomOperation, Submission};
use crate::id::AccountId;

/// The most boxes in one [`Grants`].
pub const MAX_BOXES: usize = 256;
/// The maximum size of a box.
pub const MAX_BOX_BYTES: usize = 1 << 10;
/// The maximum size of a session's header.
pub const MAX_HEADER_BYTES: usize = 2 << 10;
/// The maximum length of a session ID.
pub const MAX_SESSION_BYTES: usize = 64;
/// The maximum size of a member list.
pub const MAX_MEMBER_LIST_BYTES: usize = 256 << 10;

/// The highest key epoch. JavaScript represents it exactly.
const MAX_KEY_EPOCH: u64 = (1 << 52) - 1;

/// Returns the key epoch after the change that `cause` identifies. It is neither 0 nor `epoch`.
///
/// The order of changes does not matter, so concurrent changes in two data centres both count.
#[must_use]
pub fn next_key_epoch(epoch: u64, cause: &[u8]) -> u64 {
    (epoch % MAX_KEY_EPOCH + step(cause)) % MAX_KEY_EPOCH + 1
}

/// Undoes [`next_key_epoch`] for the same `cause`, whatever other changes came in between.
pub(super) fn previous_key_epoch(epoch: u64, cause: &[u8]) -> u64 {
    (epoch % MAX_KEY_EPOCH + MAX_KEY_EPOCH - 2 - step(cause)) % MAX_KEY_EPOCH + 1
}

/// Returns the key epoch that clients see. Each rewind changes that of every conversation at once, because
/// any grant may be lost.
#[must_use]
pub fn shown_key_epoch(stored: u64, rewind_epoch: u64) -> u64 {
    match rewind_epoch {
        0 => stored,
        _ => next_key_epoch(stored, &rewind_epoch.to_be_bytes()),
    }
}

/// Undoes [`shown_key_epoch`].
#[must_use]
pub fn stored_key_epoch(shown: u64, rewind_epoch: u64) -> u64 {
    match rewind_epoch {
        0 => shown,
        _ => previous_key_epoch(shown, &rewind_epoch.to_be_bytes()),
    }
}

fn step(cause: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(cause) % (MAX_KEY_EPOCH - 1)
}

/// An operation on keys, in either kind of conversation. Its entry is silent and has no body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyOperation {
    /// See [`Operation::Encrypt`].
    Encrypt,
    /// See [`Operation::Rekey`].
    Rekey,
    /// See [`Operation::Grants`].
    Grants,
    /// See [`RoomOperation::MemberList`].
    MemberList,
}

impl Operation {
    /// Returns the operation's effect on the conversation's keys, if any.
    #[must_use]
    pub fn on_keys(self) -> Option<KeyOperation> {
        match self {
            Self::Encrypt | Self::Room(RoomOperation::Encrypt) => Some(KeyOperation::Encrypt),
            Self::Rekey | Self::Room(RoomOperation::Rekey) => Some(KeyOperation::Rekey),
            Self::Grants | Self::Room(RoomOperation::Grants) => Some(KeyOperation::Grants),
            Self::Room(RoomOperation::MemberList) => Some(KeyOperation::MemberList),
            _ => None,
        }
    }

    /// Returns whether an encrypted conversation accepts it only with the current key epoch.
    #[must_use]
    pub fn needs_key_epoch(self) -> bool {
        use RoomOperation as Room;
        match self {
            Self::Message | Self::Application | Self::Edit(_) | Self::React(_) | Self::Grants => true,
            Self::Room(operation) => matches!(
                operation,
                Room::Message
                    | Room::Application
                    | Room::Edit(_)
                    | Room::React(_)
                    | Room::Grants
                    | Room::MemberList
            ),
            _ => false,
        }
    }
}

impl Submission {
    /// Returns the sender and the recipients that its grants name, if it has any.
    #[must_use]
    pub fn grant_accounts(&self) -> Vec<AccountId> {
        let has_grants = self.operation.on_keys() == Some(KeyOperation::Grants);
        let Some(grants) = has_grants.then(|| Grants::from_body(&self.body)).flatten() else {
            return Vec::new();
        };
        let recipients = grants
            .boxes
            .into_iter()
            .take(MAX_BOXES)
            .map(|(account, _)| account);
        recipients.chain([grants.sender]).collect()
    }
}

/// The body of [`Operation::Grants`]: one session's key, encrypted for each recipient.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    /// The account that sends with the session.
    pub sender: AccountId,
    /// The session's ID.
    pub session: String,
    /// The session's signed header. Between data centres it is empty if an earlier event has carried it.
    pub header: Bytes,
    /// The recipients and their boxes.
    pub boxes: Vec<(AccountId, Bytes)>,
}

impl Grants {
    /// Returns whether every part is present and within its limit.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let mut boxes = self.boxes.iter();
        (1..=MAX_SESSION_BYTES).contains(&self.session.len())
            && (1..=MAX_HEADER_BYTES).contains(&self.header.len())
            && (1..=MAX_BOXES).contains(&self.boxes.len())
            && boxes.all(|(_, data)| (1..=MAX_BOX_BYTES).contains(&data.len()))
    }
}

/// The body of [`RoomOperation::MemberList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberList {
    /// The highest version is kept, and of equal ones the latest.
    pub version: i64,
    /// The list, signed by a device of the founder.
    pub list: Bytes,
}

impl MemberList {
    /// Returns whether the list is present and within its limit.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        (1..=MAX_MEMBER_LIST_BYTES).contains(&self.list.len())
    }
}

impl RoomBody for Grants {}
impl RoomBody for MemberList {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn epoch_always_changes_and_ignores_the_order_of_changes(
            epoch in prop_oneof![Just(0), Just(MAX_KEY_EPOCH), 0..=MAX_KEY_EPOCH], one: [u8; 16], other: [u8; 16],
        ) {
            let next = next_key_epoch(epoch, &one);
            prop_assert!(next != epoch && (1..=MAX_KEY_EPOCH).contains(&next));
            prop_assert_eq!(next_key_epoch(next, &other), next_key_epoch(next_key_epoch(epoch, &other), &one));
            prop_assert_eq!(previous_key_epoch(next_key_epoch(next, &other), &one), next_key_epoch(epoch, &other));
        }
    }
}
