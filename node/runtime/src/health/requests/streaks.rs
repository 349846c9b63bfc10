//! Decides which kinds of request keep failing. A pure state machine; `docs/design/request-health.md`
//! explains its rules.

use std::collections::BTreeMap;
use tim_catalogue::Report;
use tim_core::time::Moment;

/// Failures must span this long. A failover or a cutover is over sooner.
const PERSISTENT_MS: u64 = 10_000;
/// A streak ends this long after its last failure, if a request has succeeded since.
const RECOVERY_MS: u64 = 5_000;
/// Without any request, a streak is reported for twice its longest gap between failures, within these bounds.
const SHOWN_MIN_MS: u64 = 10_000;
const SHOWN_MAX_MS: u64 = 60_000;
/// Without any request, a streak is kept this long, so that the failures of a rare kind add up.
const KEPT_MS: u64 = 600_000;

/// A failure on the server's side.
#[derive(Debug, Clone)]
pub(super) enum Failure {
    Error(Report),
    /// A dependency has not responded so far. It may only be slow.
    Unanswered(Report),
}

/// The failures of one key since it last worked.
#[derive(Debug)]
struct Streak {
    cause: Failure,
    /// When the cause was recorded.
    explained: Moment,
    first: Moment,
    last: Moment,
    longest_gap_ms: u64,
    /// Whether a request has succeeded after the last failure.
    has_succeeded: bool,
}

impl Streak {
    fn is_over(&self, now: Moment) -> bool {
        now.since_ms(self.last) >= if self.has_succeeded { RECOVERY_MS } else { KEPT_MS }
    }

    fn is_shown(&self, now: Moment) -> bool {
        let mut span_ms = self.last.since_ms(self.first);
        if self.longest_gap_ms > SHOWN_MAX_MS {
            // Two brief faults that lie minutes apart are not one long fault.
            span_ms = span_ms.saturating_sub(self.longest_gap_ms);
        }
        let shown_ms = (2 * self.longest_gap_ms).clamp(SHOWN_MIN_MS, SHOWN_MAX_MS);
        span_ms >= PERSISTENT_MS && now.since_ms(self.last) < shown_ms
    }
}

/// The streaks by key. Keys come from the code and the configuration, which bounds their number.
#[derive(Debug)]
pub(super) struct Streaks<K>(BTreeMap<K, Streak>);

impl<K> Default for Streaks<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord> Streaks<K> {
    /// While this holds, successes change nothing.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn failed(&mut self, key: K, failure: Failure, now: Moment) {
        let Some(streak) = self.0.get_mut(&key).filter(|streak| !streak.is_over(now)) else {
            let streak = Streak {
                cause: failure,
                explained: now,
                first: now,
                last: now,
                longest_gap_ms: 0,
                has_succeeded: false,
            };
            self.0.insert(key, streak);
            return;
        };
        streak.longest_gap_ms = streak.longest_gap_ms.max(now.since_ms(streak.last));
        streak.last = streak.last.max(now);
        streak.has_succeeded = false;
        // Each new text is logged and becomes a Kubernetes Event, so it must not change with every request.
        let is_news = match (&streak.cause, &failure) {
            (Failure::Error(_), Failure::Error(_)) => now.since_ms(streak.explained) >= PERSISTENT_MS,
            (_, new) => matches!(new, Failure::Error(_)),
        };
        if is_news {
            (streak.cause, streak.explained) = (failure, now);
        }
    }

    pub(super) fn succeeded(&mut self, key: &K) {
        self.responded(key);
        if let Some(streak) = self.0.get_mut(key) {
            streak.has_succeeded = true;
        }
    }

    /// Ends a streak without errors, because its dependency was only slow.
    pub(super) fn responded(&mut self, key: &K) {
        let cause = self.0.get(key).map(|streak| &streak.cause);
        if matches!(cause, Some(Failure::Unanswered(_))) {
            self.0.remove(key);
        }
    }

    /// Ends the streaks whose cause is known to be gone.
    pub(super) fn end(&mut self, is_resolved: impl Fn(&K) -> bool) {
        self.0.retain(|key, _| !is_resolved(key));
    }

    /// Returns the keys that keep failing, with their causes.
    pub(super) fn failing(&mut self, now: Moment) -> impl Iterator<Item = (&K, &Report)> {
        self.0.retain(|_, streak| !streak.is_over(now));
        let shown = self.0.iter().filter(move |(_, streak)| streak.is_shown(now));
        shown.map(|(key, streak)| match &streak.cause {
            Failure::Error(report) | Failure::Unanswered(report) => (key, report),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_catalogue::storage::{ENGINE, TIMEOUT};

    fn error() -> Failure {
        Failure::Error(Report::new(&ENGINE, "rejected"))
    }

    fn unanswered() -> Failure {
        Failure::Unanswered(Report::new(&TIMEOUT, "waiting"))
    }

    /// Returns the seconds in which a key is reported, while another key always succeeds.
    fn shown(
        failure: fn() -> Failure,
        fails: impl Fn(u64) -> bool,
        succeeds: impl Fn(u64) -> bool,
    ) -> Vec<u64> {
        let mut streaks = Streaks::default();
        let seconds = Vec::from_iter((0..1_000_u64).filter(|second| {
            let now = Moment(second * 1_000);
            if fails(*second) {
                streaks.failed("d1", failure(), now);
            }
            if succeeds(*second) {
                streaks.succeeded(&"d1");
            }
            streaks.succeeded(&"d0");
            streaks.failing(now).count() > 0
        }));
        assert!(streaks.is_empty());
        seconds
    }

    #[test]
    fn lasting_fault_is_reported_steadily_at_every_rate_until_it_ends() {
        for (gap, failure) in (1..=30_u64).flat_map(|gap| [error, unanswered].map(|failure| (gap, failure))) {
            let last = 12 * gap;
            let fails = |second: u64| second <= last && second.is_multiple_of(gap);
            let first = 10_u64.next_multiple_of(gap);
            let idle = shown(failure, fails, |_| false);
            assert_eq!(idle, Vec::from_iter(first..last + (2 * gap).max(10)));
            let recovered = shown(failure, fails, |second| second == last + 1);
            assert!((last..last + 5).contains(recovered.last().unwrap()), "{gap}");
        }
    }

    #[test]
    fn brief_and_sporadic_faults_are_not_reported() {
        assert!(shown(error, |second| second < 10, |_| false).is_empty());
        assert!(shown(error, |second| second < 200 && second % 100 < 3, |_| false).is_empty());
        assert!(shown(error, |second| second < 99 && second % 5 == 1, |_| true).is_empty());
    }

    #[test]
    fn cause_follows_the_errors_every_ten_seconds() {
        let mut streaks = Streaks::default();
        for second in 0..=25_u64 {
            let report = Report::new(&ENGINE, second.to_string());
            streaks.failed((), unanswered(), Moment(second * 1_000));
            streaks.failed((), Failure::Error(report), Moment(second * 1_000));
        }
        assert_eq!(streaks.failing(Moment(25_000)).next().unwrap().1.observed(), "20");
    }

    #[test]
    fn rare_kind_is_reported_at_its_third_failure() {
        let fails = |second| [0, 150, 300].contains(&second);
        assert_eq!(shown(error, fails, |_| false), Vec::from_iter(300..360));
    }

    #[test]
    fn successes_excuse_slowness_but_not_errors() {
        assert!(shown(unanswered, |second| second <= 60, |_| true).is_empty());
        assert_eq!(
            shown(error, |second| second <= 60, |_| true),
            Vec::from_iter(10..65)
        );
    }
}
