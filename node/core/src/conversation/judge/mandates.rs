//! Keeps a room's [`Mandates`](crate::conversation::Mandates) in step with its local and its merged entries.

use super::Decider;
use crate::conversation::room::Step;
use crate::conversation::{Entry, Rank, Submission};

impl Decider<'_> {
    /// Adds the changed mandates to a step that is about to be stored as `entry`.
    pub(super) fn update_mandates(&self, step: &mut Step, submission: &Submission, entry: &Entry) {
        let Some(before) = self.state.room.as_deref() else {
            return;
        };
        // A baseline has no time of its own: it may restate an appointment that is older than the leader's
        // links.
        let is_baseline = submission.replicated.is_some() && submission.event().is_none();
        if let Some(room) = &mut step.room {
            room.update_mandates(before, if is_baseline { 0 } else { entry.timestamp_ns });
        }
        if let Some(row) = &step.member
            && !is_baseline
            && row.muted_until_ms > 0
            && row.muted_until_ms != self.row(&row.account).muted_until_ms
            && step.room.as_ref().unwrap_or(before).rank(&row.account) > Rank::Plain
        {
            let room = step.room.get_or_insert_with(|| before.clone());
            room.restart_mandate(&row.account, entry.timestamp_ns);
        }
    }
}
