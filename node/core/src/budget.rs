//! Storage budgets of accounts, and ceilings for the whole cluster. See `docs/design/resource-limits.md`.
//!
//! A node adds a generous estimate to an account's [`Usage`] before it stores anything, and nothing is ever
//! subtracted. Instead, a *count* of the account's rows replaces the estimates before they can cause a
//! refusal.

mod ceiling;
mod local;
#[cfg(test)]
mod tests;
mod usage;

use crate::conversation::{
    EntryKind, MAX_MANAGERS, Operation, PinChange, RoomBody, RoomOperation, Submission,
};

pub use ceiling::{Ceiling, Shortage};
pub use local::{FRESH_MS, Local};
pub use usage::{Lease, RESERVE_BYTES, Usage};

/// The charge for a row's columns and indexes. That of a message also pays for its revocation.
pub const ROW_BYTES: u64 = 512;
/// An upper bound on what encryption and the sender's ID add to a body.
const ENVELOPE_BYTES: u64 = 256;
/// A room's update up to this size may be a handover, without which a founder cannot leave.
const HANDOVER_BYTES_MAX: usize = 1 << 10;

/// Decides whether an operation works at the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// It must fit in the budget.
    Content,
    /// It protects the account or a room, but can be repeated without end. It may use [`RESERVE_BYTES`]
    /// beyond the limit.
    Protection,
    /// It undoes an operation that was paid for, at most once. It is never refused.
    Removal,
}

/// An estimate of what an operation stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Charge {
    pub purpose: Purpose,
    pub bytes: u64,
}

impl Charge {
    /// Estimates an operation from the size of its body.
    #[must_use]
    pub fn new(operation: Operation, body_bytes: usize) -> Self {
        use RoomOperation as Room;
        let purpose = match operation {
            _ if operation.erases().is_some() => Purpose::Removal,
            Operation::Room(Room::Leave | Room::Decline | Room::Cancel) => Purpose::Removal,
            Operation::BlockAccount
            | Operation::RemoveFriend
            | Operation::Rekey
            | Operation::Room(
                Room::Block
                | Room::Kick
                | Room::Ban
                | Room::Refuse
                | Room::Mute
                | Room::Configure
                | Room::Rekey
                | Room::MemberList
                | Room::Unreact(_),
            ) => Purpose::Protection,
            Operation::Room(Room::Modify) if body_bytes <= HANDOVER_BYTES_MAX => Purpose::Protection,
            _ => Purpose::Content,
        };
        let body = body_bytes as u64 + ENVELOPE_BYTES;
        let more = match operation {
            // The message's row or its annotations get a copy.
            Operation::Edit(_) | Operation::React(_) | Operation::Room(Room::Edit(_) | Room::React(_)) => {
                body
            }
            // The room's row, or the key material's.
            Operation::Room(Room::Create | Room::MemberList) => ROW_BYTES + ENVELOPE_BYTES,
            // A join request names the room's leaders.
            Operation::Room(Room::Join) => 16 * MAX_MANAGERS as u64,
            _ => 0,
        };
        let bytes = ROW_BYTES + body + more;
        Self { purpose, bytes }
    }

    /// Estimates a submission, which its sender pays for.
    #[must_use]
    pub fn of(submission: &Submission) -> Self {
        let operation = submission.operation;
        let body = &submission.body;
        let mut charge = Self::new(operation, body.len());
        charge.bytes += submission.grant_accounts().len() as u64 * (ROW_BYTES + ENVELOPE_BYTES);
        if submission.federated.is_some() {
            charge.bytes += body.len() as u64;
        }
        if operation.is_pin() && PinChange::from_body(body).is_some_and(|change| !change.pinned) {
            charge.purpose = Purpose::Protection;
        }
        // A moderator removes the sender's reaction.
        if matches!(operation, Operation::Room(RoomOperation::Unreact(_)))
            && submission.peer != submission.sender
        {
            charge.purpose = Purpose::Removal;
        }
        charge
    }
}

/// Returns what a count charges for an entry whose encrypted part has `stored_bytes`.
#[must_use]
pub fn entry_bytes(kind: EntryKind, stored_bytes: u64) -> u64 {
    match kind {
        EntryKind::Revoke | EntryKind::Burn | EntryKind::RoomRevoke => stored_bytes.saturating_sub(ROW_BYTES),
        EntryKind::Reaction | EntryKind::RoomReaction => ROW_BYTES + 2 * stored_bytes,
        _ => ROW_BYTES + stored_bytes,
    }
}
