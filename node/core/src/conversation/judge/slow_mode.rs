//! Slow mode: the pause between two messages of a plain member of a declared room.

use super::Decider;
use crate::conversation::{EntryKind, Operation, Rank, Refusal, RoomOperation, Submission};

impl Decider<'_> {
    /// Checks a local operation that is otherwise allowed. A retry of a stored message does not get here.
    pub(super) fn check_slow_mode(&self, submission: &Submission) -> Result<(), Refusal> {
        let is_message = matches!(
            submission.operation,
            Operation::Room(RoomOperation::Message | RoomOperation::Application)
        );
        let Some(room) = self.state.room.as_deref().filter(|_| is_message) else {
            return Ok(());
        };
        let sender = &submission.sender;
        let pause_ms = room.declared_state().slow_mode_seconds.saturating_mul(1_000);
        let is_backend = sender.is_reserved() || submission.key.is_by_administrator();
        if pause_ms == 0 || is_backend || room.rank(sender) > Rank::Plain {
            return Ok(());
        }
        let in_batch = self.fresh.iter().rev().find(|entry| {
            entry.sender == *sender
                && matches!(entry.kind, EntryKind::RoomMessage | EntryKind::RoomApplication)
                && !entry.key.is_by_administrator()
        });
        let last_ns = in_batch.map(|entry| entry.timestamp_ns);
        let Some(last_ns) = last_ns.or_else(|| self.last_sent_ns.get(sender).copied()) else {
            return Ok(());
        };
        // A timestamp can be ahead of the clock.
        let passed_ms = self.now_ns.saturating_sub(last_ns).max(0) / 1_000_000;
        match pause_ms.saturating_sub(u32::try_from(passed_ms).unwrap_or(u32::MAX)) {
            0 => Ok(()),
            wait_ms => Err(Refusal::SlowMode { wait_ms }),
        }
    }
}
