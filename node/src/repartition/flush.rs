//! Waits until a server that flushes periodically has on its disk what it holds now. Until then, a crash
//! could lose a range whose source has been cleaned.

use std::time::Duration;
use tim_catalogue::repartition::AWAITING_FLUSH;
use tim_store::repartition::LogFlush;
use tim_store::{Database, StoreError};
use tokio::time::Instant;

/// Added to a server's interval between flushes if it does not show its position.
const UNKNOWN_MARGIN: Duration = Duration::from_secs(10);

/// One wait for one database.
#[derive(Debug, Default)]
pub(super) struct FlushWait {
    /// When the wait began, and what the server reported then.
    start: Option<(Instant, LogFlush)>,
}

impl FlushWait {
    /// A wait that has begun continues, because a change of the settings does not flush the earlier commits.
    pub(super) async fn is_needed(&self, database: &Database) -> Result<bool, StoreError> {
        Ok(self.start.is_some() || database.flushes_late().await?)
    }

    /// Returns `None` once the wait is over, and otherwise its reason, which names `subject`.
    pub(super) async fn obstacle(
        &mut self,
        database: &Database,
        subject: &str,
    ) -> Result<Option<String>, StoreError> {
        let is_over = self.observe(database.log_flush().await?, Instant::now());
        let code = AWAITING_FLUSH.code;
        let name = database.name();
        Ok((!is_over).then(|| format!("{code} database {name} has not flushed {subject} to its disk yet")))
    }

    /// Returns whether the wait is over.
    fn observe(&mut self, log: LogFlush, now: Instant) -> bool {
        // A restarted server may have lost the awaited commits, and repeated them at later positions.
        self.start.take_if(|(since, _)| log.uptime <= now - *since);
        let (since, first) = *self.start.get_or_insert((now, log));
        match first.positions.zip(log.positions) {
            Some(((goal, _), (_, flushed))) => flushed >= goal,
            None => now - since >= log.interval + UNKNOWN_MARGIN,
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
        let start = Instant::now();
        let observe = |&(seconds, uptime, positions): &Observation| {
            let log = LogFlush {
                positions,
                interval: Duration::from_secs(60),
                uptime: Duration::from_secs(uptime),
            };
            wait.observe(log, start + Duration::from_secs(seconds))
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
