//! A job's share of the time. It halves with each sample that shows strain, and recovers in small steps.

use std::time::Duration;

use crate::sql::latency::Commits;

/// Batches that run at once on an idle database.
const STREAMS_MAX: usize = 4;
/// The share that a job always keeps, in percent.
const SHARE_MIN: u32 = 25;
const SHARE_STEP: u32 = 5;
/// A batch that stalled did not load the database in proportion to its duration.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Samples without a write after which a database counts as idle again.
const QUIET_SAMPLES: u32 = 4;
/// Commits may take half as long again as usual, plus this.
const LATENCY_MARGIN: Duration = Duration::from_millis(1);
/// A statement that has run for this long shows strain.
const SLOW_REQUEST: Duration = Duration::from_millis(25);
/// Bytes of log by which a standby may be behind.
const LAG_MAX: u64 = 64 << 20;

/// One sample of a database.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Health {
    /// The newest journal record with a change of a served range, if it is recent.
    pub(super) journal: Option<i64>,
    /// This node's commits so far.
    pub(super) commits: Commits,
    /// The age of the oldest running statement of any node.
    pub(super) oldest_request: Duration,
    /// The log positions of the server and of its slowest standby.
    pub(super) standbys: Option<(u64, u64)>,
    /// Whether a job's write blocks all others.
    pub(super) has_one_writer: bool,
}

#[derive(Debug)]
pub(super) struct Pace {
    /// In percent.
    share: u32,
    last: Option<Health>,
    /// The mean latency of commits before the job, or the lowest since.
    usual: Option<Duration>,
    /// Samples without a write that are still needed for several streams.
    until_idle: u32,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            share: 100,
            last: None,
            usual: None,
            until_idle: 2,
        }
    }
}

impl Pace {
    /// Takes a sample, or `None` if the database has not provided one.
    pub(super) fn observe(&mut self, health: Option<Health>) {
        let Some(health) = health else {
            return self.slow_down();
        };
        let last = self.last.replace(health);
        let is_written = health.journal.is_some() && last.is_some_and(|last| last.journal != health.journal);
        self.until_idle = if is_written {
            QUIET_SAMPLES
        } else {
            self.until_idle.saturating_sub(1)
        };
        let latency = health.commits.mean_since(last.unwrap_or_default().commits);
        self.usual = self.usual.into_iter().chain(latency).min();
        let is_slow = latency > self.usual.map(|usual| usual * 3 / 2 + LATENCY_MARGIN);
        // On an idle database, a slow statement belongs to a job.
        if is_slow || self.is_lagging() || (self.until_idle > 0 && health.oldest_request > SLOW_REQUEST) {
            return self.slow_down();
        }
        self.share = match self.until_idle {
            0 => (self.share * 2).min(100),
            _ if health.has_one_writer => (self.share + SHARE_STEP).min(50),
            _ => (self.share + SHARE_STEP).min(100),
        };
    }

    pub(super) fn is_lagging(&self) -> bool {
        let standbys = self.last.and_then(|last| last.standbys);
        standbys.is_some_and(|(written, copied)| written.saturating_sub(copied) > LAG_MAX)
    }

    fn slow_down(&mut self) {
        self.share = (self.share / 2).max(SHARE_MIN);
    }

    pub(super) fn pause(&self, worked: Duration) -> Duration {
        (worked.saturating_mul(100 - self.share) / self.share).min(PAUSE_MAX)
    }

    /// With a single writer, several streams would lock out the next message for too long.
    pub(super) fn streams(&self) -> usize {
        let is_server = self.last.is_some_and(|last| !last.has_one_writer);
        if is_server && self.until_idle == 0 && self.share == 100 {
            STREAMS_MAX
        } else {
            1
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the streams and the pause after 100 ms of work, once `change` has applied to many samples.
    fn settle(pace: &mut Pace, change: impl Fn(&mut Health)) -> (usize, u128) {
        for _ in 0..20 {
            let last = pace.last.unwrap_or_default();
            let mut health = Health {
                journal: last.journal,
                commits: last.commits,
                ..Health::default()
            };
            change(&mut health);
            pace.observe(Some(health));
        }
        (pace.streams(), pace.pause(Duration::from_millis(100)).as_millis())
    }

    fn chat(health: &mut Health, millis: u64) {
        health.journal = Some(health.journal.unwrap_or(0) + 1);
        health.commits.count += 1;
        health.commits.time += Duration::from_millis(millis);
    }

    #[test]
    fn job_yields_to_each_kind_of_strain_but_keeps_a_quarter_and_recovers() {
        let strains: [fn(&mut Health); 3] = [
            |health| chat(health, 10),
            |health| health.standbys = Some((2 * LAG_MAX, 0)),
            |health| {
                chat(health, 5);
                health.oldest_request = 2 * SLOW_REQUEST;
            },
        ];
        let pace = &mut Pace::default();
        for strain in strains {
            assert_eq!(settle(pace, |_| {}), (STREAMS_MAX, 0));
            assert_eq!(settle(pace, |health| chat(health, 5)), (1, 0));
            assert_eq!(settle(pace, strain), (1, 300));
            assert_eq!(pace.pause(Duration::from_secs(60)), PAUSE_MAX);
        }
    }

    #[test]
    fn single_writer_is_left_to_chat_for_half_of_the_time() {
        let pace = &mut Pace::default();
        assert_eq!(settle(pace, |health| health.has_one_writer = true), (1, 0));
        let busy = |health: &mut Health| {
            chat(health, 5);
            health.has_one_writer = true;
        };
        assert_eq!(settle(pace, busy), (1, 100));
    }
}
