//! Keeps a line from reaching the previous conversation while a switch is pending or after it has failed.

use std::time::{Duration, Instant};

/// The state of the latest switch between conversations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Selection {
    /// Lines go to the current conversation.
    Made,
    /// The server has not responded. No input is read until it does, or until this time.
    Pending(Instant),
    /// The user is not in the conversation that they have chosen, so its lines are refused.
    Failed,
}

impl Selection {
    /// Starts to wait for the creation of a room.
    pub(super) fn creating() -> Self {
        Self::Pending(Instant::now() + Duration::from_secs(30))
    }

    /// Starts to wait for a join. One that needs approval gets no response.
    pub(super) fn joining() -> Self {
        Self::Pending(Instant::now() + Duration::from_secs(10))
    }

    pub(super) fn is_pending(self) -> bool {
        matches!(self, Self::Pending(_))
    }

    /// Ends a pending switch. A late response can still complete it.
    pub(super) fn give_up(&mut self) {
        if self.is_pending() {
            *self = Self::Failed;
        }
    }

    /// Gives up if the time limit has passed.
    pub(super) fn expire(&mut self, now: Instant) {
        if matches!(*self, Self::Pending(deadline) if deadline <= now) {
            *self = Self::Failed;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pending_switch_fails_and_not_before_its_deadline() {
        let now = Instant::now();
        let deadline = now + Duration::from_secs(1);
        let mut selection = Selection::Pending(deadline);
        selection.expire(now);
        assert!(selection.is_pending());
        selection.expire(deadline);
        assert_eq!(selection, Selection::Failed);

        let mut selection = Selection::Made;
        selection.expire(deadline);
        selection.give_up();
        assert_eq!(selection, Selection::Made);
    }
}
