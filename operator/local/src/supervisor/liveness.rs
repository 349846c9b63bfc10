//! Decides whether a node that does not respond to status requests is slow or hung. Pure.
//!
//! Elapsed time cannot distinguish the two on a busy machine, so the decision uses the process's scheduler
//! state and CPU time.

use crate::process::{Activity, Usage};
use std::time::{Duration, Instant};

/// How often each node is sampled.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The most time that one sample accounts for. A longer gap means that the supervisor itself was stalled.
const SAMPLE_GAP_MAX: Duration = Duration::from_secs(2);
/// A node that has not answered for this long is reported as slow.
const SLOW_AFTER: Duration = Duration::from_secs(10);
/// A node that has neither used nor waited for the CPU or the disk for this long is hung.
const STALL_MAX: Duration = Duration::from_secs(10);
/// A node that has spent this long running or asleep without answering is hung: it is in a loop or a
/// deadlock.
const OWN_TIME_MAX: Duration = Duration::from_secs(60);

/// A change in a node's liveness.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Finding {
    /// It has not answered for this long, but is not hung.
    Slow(Duration),
    /// It was reported as slow and has answered.
    Responding,
    /// It must be replaced, for this reason.
    Hung(String),
}

/// The history of one process since its last answer.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    answered: Option<Instant>,
    /// The time and the CPU time of the previous sample.
    previous: Option<(Instant, Duration)>,
    silent: Duration,
    stalled: Duration,
    own_time: Duration,
    is_reported: bool,
}

impl Liveness {
    /// Records a sample. `answered` is the time of the process's last answer.
    pub(super) fn sample(
        &mut self,
        answered: Option<Instant>,
        usage: Usage,
        now: Instant,
    ) -> Option<Finding> {
        let previous = self.previous.replace((now, usage.cpu_time));
        if answered != self.answered {
            let was_reported = self.is_reported;
            *self = Self {
                answered,
                previous: self.previous,
                ..Self::default()
            };
            return was_reported.then_some(Finding::Responding);
        }
        let (sampled, cpu_time) = previous?;
        let elapsed = now.duration_since(sampled).min(SAMPLE_GAP_MAX);
        let used = usage.cpu_time.saturating_sub(cpu_time);
        self.silent += elapsed;
        self.stalled = if used.is_zero() && usage.activity != Activity::Runnable {
            self.stalled + elapsed
        } else {
            Duration::ZERO
        };
        self.own_time += match usage.activity {
            Activity::Sleeping => elapsed.max(used),
            Activity::Runnable | Activity::Stopped => used,
        };
        if let Some(reason) = self.hang(usage.activity) {
            return Some(Finding::Hung(reason));
        }
        let is_news = self.silent >= SLOW_AFTER && !self.is_reported;
        self.is_reported |= is_news;
        is_news.then_some(Finding::Slow(self.silent))
    }

    fn hang(&self, activity: Activity) -> Option<String> {
        // A starting node may sleep until a database responds.
        let stall_max = self.answered.map_or(OWN_TIME_MAX, |_| STALL_MAX);
        let stalled = self.stalled.as_secs();
        if self.stalled >= stall_max && activity == Activity::Stopped {
            Some(format!("suspended for {stalled} s"))
        } else if self.stalled >= stall_max {
            Some(format!("no response and no CPU use for {stalled} s"))
        } else if self.own_time >= OWN_TIME_MAX {
            let seconds = self.own_time.as_secs();
            Some(format!(
                "no response for {seconds} s, not counting waits for the CPU"
            ))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples a silent node every `gap` seconds, 3,600 times or until it is hung. Returns each finding with
    /// its second.
    fn findings(has_answered: bool, gap: u64, activity: Activity, cpu_millis: u64) -> Vec<(u64, Finding)> {
        let start = Instant::now();
        let mut liveness = Liveness::default();
        let mut found = Vec::new();
        for sample in 0..3_600 {
            let usage = Usage {
                activity,
                cpu_time: Duration::from_millis(cpu_millis * sample),
            };
            let now = start + Duration::from_secs(gap * sample);
            let finding = liveness.sample(has_answered.then_some(start), usage, now);
            found.extend(finding.map(|finding| (gap * sample, finding)));
            if matches!(found.last(), Some((_, Finding::Hung(_)))) {
                break;
            }
        }
        found
    }

    fn hung(second: u64, reason: &str) -> (u64, Finding) {
        (second, Finding::Hung(reason.to_owned()))
    }

    const SLOW: (u64, Finding) = (10, Finding::Slow(SLOW_AFTER));

    #[test]
    fn starved_node_is_reported_once_and_not_killed() {
        for has_answered in [true, false] {
            assert_eq!(findings(has_answered, 1, Activity::Runnable, 0), [SLOW]);
            assert_eq!(findings(has_answered, 1, Activity::Runnable, 10), [SLOW]);
            // Throttled with SIGSTOP and SIGCONT, as cpulimit does.
            assert_eq!(findings(has_answered, 1, Activity::Stopped, 10), [SLOW]);
        }
    }

    #[test]
    fn suspended_or_blocked_node_is_hung() {
        assert_eq!(
            findings(true, 1, Activity::Stopped, 0),
            [hung(10, "suspended for 10 s")]
        );
        let blocked = |second| hung(second, &format!("no response and no CPU use for {second} s"));
        assert_eq!(findings(true, 1, Activity::Sleeping, 0), [blocked(10)]);
        assert_eq!(findings(false, 1, Activity::Sleeping, 0), [SLOW, blocked(60)]);
    }

    #[test]
    fn endless_loop_or_deadlock_beside_running_timers_is_hung() {
        let reason = "no response for 60 s, not counting waits for the CPU";
        assert_eq!(
            findings(true, 1, Activity::Runnable, 500),
            [SLOW, hung(120, reason)]
        );
        assert_eq!(
            findings(true, 1, Activity::Sleeping, 10),
            [SLOW, hung(60, reason)]
        );
    }

    #[test]
    fn stalled_supervisor_does_not_blame_the_node() {
        let found = findings(true, 1_000, Activity::Sleeping, 0);
        assert_eq!(found, [hung(5_000, "no response and no CPU use for 10 s")]);
    }

    #[test]
    fn answer_resets_the_history_and_ends_the_report() {
        let start = Instant::now();
        let mut liveness = Liveness::default();
        let mut found = Vec::new();
        for second in 0..=100 {
            let usage = Usage {
                activity: Activity::Runnable,
                cpu_time: Duration::from_secs(second),
            };
            let answered = start + Duration::from_secs(second / 50 * 50);
            found.extend(liveness.sample(Some(answered), usage, start + Duration::from_secs(second)));
        }
        assert_eq!(found, [SLOW.1, Finding::Responding, SLOW.1, Finding::Responding]);
    }
}
