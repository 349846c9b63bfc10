//! The wait until a server that flushes periodically has on its disk what it holds now. Until then, a crash
//! could lose a range whose source has been cleaned.

use std::time::Duration;

use super::Step;
use crate::time::Moment;

/// Added to a server's interval between flushes if it does not show its position.
const UNKNOWN_MARGIN: Duration = Duration::from_secs(10);

/// A commit of the target that must be on its disk before a step runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AwaitedCommit {
    /// The one that has created its `incoming` fence.
    Prepared,
    /// The one that lets it serve the range.
    Serving,
}

impl AwaitedCommit {
    /// Returns the commit that a step waits for.
    #[must_use]
    pub fn before(step: &Step) -> Option<Self> {
        match step {
            Step::MarkSource => Some(Self::Prepared),
            Step::CleanSource => Some(Self::Serving),
            _ => None,
        }
    }
}

/// What a server that flushes its log periodically reports about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogFlush {
    /// The end of its commits, and the end of those on its disk. `None` if it does not show them.
    pub positions: Option<(u64, u64)>,
    /// The time between two flushes.
    pub interval: Duration,
    pub uptime: Duration,
}

/// One wait for one database.
#[derive(Debug, Default)]
pub struct FlushWait {
    /// When the wait began, and what the server reported then.
    start: Option<(Moment, LogFlush)>,
}

impl FlushWait {
    /// A wait that has begun continues, because a change of the settings does not flush the earlier commits.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        self.start.is_some()
    }

    /// Returns whether the wait is over.
    pub fn observe(&mut self, log: LogFlush, now: Moment) -> bool {
        let elapsed = |since| Duration::from_millis(now.since_ms(since));
        // A restarted server may have lost the awaited commits, and repeated them at later positions.
        self.start.take_if(|(since, _)| log.uptime <= elapsed(*since));
        let (since, first) = *self.start.get_or_insert((now, log));
        match first.positions.zip(log.positions) {
            Some(((goal, _), (_, flushed))) => flushed >= goal,
            None => elapsed(since) >= log.interval + UNKNOWN_MARGIN,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The time and the uptime in seconds, and the positions.
    type Observation = (u64, u64, Option<(u64, u64)>);

    fn ends(observations: &[Observation]) -> Vec<bool> {
        let mut wait = FlushWait::default();
        let observe = |&(seconds, uptime, positions): &Observation| {
            let log = LogFlush {
                positions,
                interval: Duration::from_secs(60),
                uptime: Duration::from_secs(uptime),
            };
            wait.observe(log, Moment(1_000 * seconds))
        };
        observations.iter().map(observe).collect()
    }

    #[test]
    fn wait_ends_at_the_first_position_since_the_start_of_the_server() {
        assert_eq!(ends(&[(0, 5, Some((9, 9)))]), [true]);
        let busy = [
            (0, 5, Some((9, 5))),
            (900, 905, Some((20, 8))),
            (901, 906, Some((30, 9))),
        ];
        assert_eq!(ends(&busy), [false, false, true]);
        let restarted = [
            (0, 5, Some((9, 5))),
            (9, 3, Some((20, 10))),
            (10, 4, Some((30, 20))),
        ];
        assert_eq!(ends(&restarted), [false, false, true]);
        let hidden = [(0, 5, None), (69, 74, None), (70, 75, None)];
        assert_eq!(ends(&hidden), [false, false, true]);
    }
}
