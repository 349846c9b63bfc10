//! Measures the impact of a node's crash: the time until it serves again, and until its sessions have
//! reconnected.

use crate::event::Event;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long to wait for sessions to reconnect before reporting the recovery without them.
const SESSIONS_WAIT_MAX: Duration = Duration::from_secs(20);

/// A sample of one node.
#[derive(Debug, Clone)]
pub(super) struct Seen {
    pub(super) node: String,
    pub(super) serving: bool,
    pub(super) sessions: u64,
}

#[derive(Debug)]
struct Recovery {
    how: String,
    ended: Instant,
    sessions_lost: u64,
    sessions_in_all_before: u64,
    serving_after: Option<Duration>,
    back_after: Option<Duration>,
}

/// The recoveries in progress.
#[derive(Debug, Default)]
pub(super) struct Recoveries {
    open: BTreeMap<String, Recovery>,
    last: BTreeMap<String, u64>,
}

impl Recoveries {
    /// Records an unexpected exit.
    pub(super) fn ended(&mut self, node: &str, how: &str, now: Instant) {
        let sessions_in_all_before = self.last.values().sum();
        let sessions_lost = self.last.remove(node).unwrap_or(0);
        let recovery = Recovery {
            how: how.to_owned(),
            ended: now,
            sessions_lost,
            sessions_in_all_before,
            serving_after: None,
            back_after: None,
        };
        // If it exits again before recovering, the outage still counts from the first exit.
        self.open.entry(node.to_owned()).or_insert(recovery);
    }

    /// Returns whether any node is recovering.
    pub(super) fn is_any_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Returns whether the node is recovering. If so, its return to service is reported as a recovery.
    pub(super) fn is_open(&self, node: &str) -> bool {
        self.open.contains_key(node)
    }

    /// Returns the events to report. `outstanding` counts a running load generator's acknowledged but
    /// undelivered messages. They get the same time as sessions, and then count as lost.
    pub(super) fn follow(&mut self, seen: &[Seen], outstanding: Option<u64>, now: Instant) -> Vec<Event> {
        let in_all: u64 = seen.iter().map(|node| node.sessions).sum();
        let mut events = Vec::new();
        self.open.retain(|name, recovery| {
            if recovery.serving_after.is_none() && seen.iter().any(|node| node.node == *name && node.serving)
            {
                recovery.serving_after = Some(now.duration_since(recovery.ended));
            }
            let Some(restarted_after) = recovery.serving_after else {
                return true;
            };
            let elapsed = now.duration_since(recovery.ended);
            let back = recovery.sessions_lost == 0 || in_all >= recovery.sessions_in_all_before;
            if back && recovery.back_after.is_none() {
                recovery.back_after = Some(elapsed);
            }
            let arrived = outstanding.is_none_or(|outstanding| outstanding == 0);
            if !(back && arrived) && elapsed < SESSIONS_WAIT_MAX {
                return true;
            }
            let missing = recovery.sessions_in_all_before.saturating_sub(in_all);
            let returned = recovery.sessions_lost.saturating_sub(missing);
            events.push(Event::Recovered {
                node: name.clone(),
                how: recovery.how.clone(),
                restarted_after,
                sessions_back: (recovery.sessions_lost > 0)
                    .then_some((returned, recovery.back_after.unwrap_or(elapsed))),
                messages_lost: outstanding,
            });
            false
        });
        if self.open.is_empty() {
            self.last = seen
                .iter()
                .map(|node| (node.node.clone(), node.sessions))
                .collect();
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(sessions: [(&str, bool, u64); 2]) -> Vec<Seen> {
        sessions
            .iter()
            .map(|(node, serving, sessions)| Seen {
                node: (*node).into(),
                serving: *serving,
                sessions: *sessions,
            })
            .collect()
    }

    #[test]
    fn recovery_is_reported_once_sessions_reconnect_to_any_node() {
        let start = Instant::now();
        let mut recoveries = Recoveries::default();
        assert!(
            recoveries
                .follow(&seen([("a", true, 3), ("b", true, 4)]), None, start)
                .is_empty()
        );
        recoveries.ended("a", "signal 9", start);
        let later = |milliseconds| start + Duration::from_millis(milliseconds);
        assert!(
            recoveries
                .follow(&seen([("a", false, 0), ("b", true, 5)]), None, later(200))
                .is_empty()
        );
        assert!(
            recoveries
                .follow(&seen([("a", true, 0), ("b", true, 6)]), None, later(400))
                .is_empty()
        );
        let told = recoveries.follow(&seen([("a", true, 1), ("b", true, 6)]), None, later(900));
        assert!(
            matches!(
                &told[..],
                [Event::Recovered { node, restarted_after, sessions_back: Some((3, after)), .. }]
                    if node == "a" && restarted_after.as_millis() == 400 && after.as_millis() == 900
            ),
            "{told:?}"
        );
        assert!(!recoveries.is_open("a"));
    }

    #[test]
    fn node_without_sessions_recovers_when_it_serves() {
        let start = Instant::now();
        let mut recoveries = Recoveries::default();
        recoveries.ended("a", "exit code 1", start);
        let told = recoveries.follow(&seen([("a", true, 0), ("b", true, 0)]), None, start);
        assert!(
            matches!(
                &told[..],
                [Event::Recovered {
                    sessions_back: None,
                    ..
                }]
            ),
            "{told:?}"
        );
    }

    #[test]
    fn outstanding_messages_are_awaited_then_counted_as_lost() {
        let start = Instant::now();
        let all = seen([("a", true, 1), ("b", true, 1)]);
        let mut recoveries = Recoveries::default();
        recoveries.ended("a", "signal 9", start);
        assert!(
            recoveries.follow(&all, Some(7), start).is_empty(),
            "seven are on their way"
        );
        let told = recoveries.follow(&all, Some(0), start + Duration::from_secs(1));
        assert!(
            matches!(
                &told[..],
                [Event::Recovered {
                    messages_lost: Some(0),
                    ..
                }]
            ),
            "{told:?}"
        );
        recoveries.ended("a", "signal 9", start);
        let told = recoveries.follow(&all, Some(2), start + SESSIONS_WAIT_MAX);
        assert!(
            matches!(
                &told[..],
                [Event::Recovered {
                    messages_lost: Some(2),
                    ..
                }]
            ),
            "{told:?}"
        );
    }

    #[test]
    fn sessions_that_do_not_come_back_are_not_counted_as_back() {
        let start = Instant::now();
        let mut recoveries = Recoveries::default();
        recoveries.follow(&seen([("a", true, 3), ("b", true, 0)]), None, start);
        recoveries.ended("a", "signal 9", start);
        let told = recoveries.follow(
            &seen([("a", true, 1), ("b", true, 0)]),
            None,
            start + SESSIONS_WAIT_MAX,
        );
        assert!(
            matches!(
                &told[..],
                [Event::Recovered {
                    sessions_back: Some((1, _)),
                    ..
                }]
            ),
            "{told:?}"
        );
    }
}
