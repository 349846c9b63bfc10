//! Slow mode: how often a plain member or a watcher of a declared room may write.

use serde::{Deserialize, Serialize};

use super::Decider;
use crate::conversation::{EntryKind, Operation, Rank, Refusal, RoomOperation, Submission};
use crate::id::MessageKey;

/// The edits and reactions that an account may make within one pause, besides its message.
const ANNOTATIONS_PER_PAUSE: usize = 5;
const NEVER: i64 = i64::MIN;

/// When an account has last written in a room, in Unix nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentWrites {
    message_ns: i64,
    /// Its edits and reactions, oldest first.
    annotations_ns: [i64; ANNOTATIONS_PER_PAUSE],
}

impl Default for RecentWrites {
    fn default() -> Self {
        Self {
            message_ns: NEVER,
            annotations_ns: [NEVER; ANNOTATIONS_PER_PAUSE],
        }
    }
}

impl RecentWrites {
    /// Returns whether an entry counts against its sender.
    pub(crate) fn counts(kind: EntryKind, key: MessageKey) -> bool {
        use EntryKind::{RoomApplication, RoomEdit, RoomMessage, RoomReaction};
        matches!(kind, RoomMessage | RoomApplication | RoomEdit | RoomReaction) && !key.is_by_administrator()
    }

    /// Adds an entry that [counts](Self::counts).
    pub(crate) fn add(&mut self, kind: EntryKind, timestamp_ns: i64) {
        if matches!(kind, EntryKind::RoomEdit | EntryKind::RoomReaction) {
            self.annotations_ns.rotate_left(1);
            self.annotations_ns[ANNOTATIONS_PER_PAUSE - 1] = timestamp_ns;
        } else {
            self.message_ns = timestamp_ns;
        }
    }
}

impl Decider<'_> {
    /// Checks a local operation that is otherwise allowed. A retry of a stored message does not get here.
    pub(super) fn check_slow_mode(&self, submission: &Submission) -> Result<(), Refusal> {
        use RoomOperation::{Application, Edit, Message, React};
        let Some(room) = self.state.room.as_deref() else {
            return Ok(());
        };
        let sender = &submission.sender;
        let pause_ms = room.declared_state().slow_mode_seconds.saturating_mul(1_000);
        let is_backend = sender.is_reserved() || submission.key.is_by_administrator();
        if pause_ms == 0 || is_backend || room.rank(sender) > Rank::Plain {
            return Ok(());
        }
        let mut writes = self.last_sent_ns.get(sender).copied().unwrap_or_default();
        for entry in &self.fresh {
            if entry.sender == *sender && RecentWrites::counts(entry.kind, entry.key) {
                writes.add(entry.kind, entry.timestamp_ns);
            }
        }
        let since_ns = match submission.operation {
            Operation::Room(Message | Application) => writes.message_ns,
            Operation::Room(Edit(_) | React(_)) if self.own_removal(submission).is_none() => {
                writes.annotations_ns[0]
            }
            // A revoke or a removal takes back one earlier write, and so is bounded by those.
            _ => return Ok(()),
        };
        // A timestamp can be ahead of the clock.
        let passed_ms = self.now_ns.saturating_sub(since_ns).max(0) / 1_000_000;
        match pause_ms.saturating_sub(u32::try_from(passed_ms).unwrap_or(u32::MAX)) {
            0 => Ok(()),
            wait_ms => Err(Refusal::SlowMode { wait_ms }),
        }
    }
}
