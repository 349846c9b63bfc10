//! Schedules messages: at a fixed rate (open loop), or whenever a response frees the window (closed loop).

use std::time::{Duration, Instant};

/// The most messages that a sender still sends after the end of a run.
const LATE_MAX: u64 = 100;

#[derive(Debug, Clone, Copy)]
pub(super) enum Pace {
    /// Open loop. Latency counts from the scheduled time, which avoids coordinated omission.
    Rate {
        /// Between two messages of one sender.
        interval: Duration,
        /// The scheduled time of this sender's first message.
        first: Instant,
    },
    /// Closed loop, with this many messages in flight.
    Window(usize),
}

impl Pace {
    /// Returns the pace of one of `senders` senders, which share `rate` or else have a window each. Their
    /// first messages are staggered over one interval.
    pub(super) fn new(rate: Option<u32>, window: u32, sender: usize, senders: usize, start: Instant) -> Self {
        let Some(rate) = rate else {
            return Self::Window(usize::try_from(window).unwrap_or(usize::MAX));
        };
        let senders = u32::try_from(senders.max(1)).unwrap_or(u32::MAX);
        let sender = u32::try_from(sender).unwrap_or(0);
        let interval = Duration::from_secs(1) * senders / rate.max(1);
        Self::Rate {
            interval,
            first: start + interval * sender / senders,
        }
    }

    /// Returns when message `number` is due, which is also when its latency starts. Returns `None` while the
    /// window is full.
    pub(super) fn due(&self, number: u64, under_way: usize) -> Option<Instant> {
        match self {
            Self::Rate { interval, first } => {
                let nanoseconds = interval.as_nanos().saturating_mul(u128::from(number));
                let offset = Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX));
                Some(*first + offset)
            }
            Self::Window(window) => (under_way < *window).then(Instant::now),
        }
    }

    /// Returns whether message `number` is still sent once `end` has passed. Leaving out those that a stall
    /// has delayed would hide their latency. A sender that cannot keep the pace must not prolong the run.
    pub(super) fn is_sent_late(&self, number: u64, end: Instant) -> bool {
        let was_due = |number: u64| self.due(number, 0).is_some_and(|due| due < end);
        was_due(number) && !was_due(number + LATE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn senders_share_rate_and_are_staggered() {
        let start = Instant::now();
        let second = Pace::new(Some(1_000), 1, 1, 4, start);
        assert_eq!(second.due(0, 0).unwrap() - start, Duration::from_millis(1));
        assert_eq!(
            second.due(10, 999).unwrap() - start,
            Duration::from_millis(41),
            "whatever is under way"
        );
    }

    #[test]
    fn only_a_small_backlog_is_sent_after_the_end() {
        let start = Instant::now();
        let pace = Pace::new(Some(1_000), 1, 0, 1, start);
        let end = start + Duration::from_secs(1);
        let sent = [899, 900, 999, 1_000].map(|number| pace.is_sent_late(number, end));
        assert_eq!(sent, [false, true, true, false]);
        assert!(!Pace::Window(2).is_sent_late(0, start));
    }

    #[test]
    fn window_limits_messages_in_flight() {
        let pace = Pace::new(None, 2, 0, 1, Instant::now());
        assert!(pace.due(5, 1).is_some());
        assert!(pace.due(5, 2).is_none());
    }
}
