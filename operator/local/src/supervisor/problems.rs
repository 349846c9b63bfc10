//! Reports each problem once, and only if it lasts. Starts and restarts have their own events.

use crate::event::Event;
use std::time::{Duration, Instant};
use tim_catalogue::{Report, node};

/// A problem is reported once it has lasted this long.
const TOLD_AFTER: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Known {
    report: Report,
    since: Instant,
    told: bool,
}

/// Problems of the last plan.
#[derive(Debug, Default)]
pub(super) struct Problems {
    known: Vec<Known>,
}

impl Problems {
    /// Updates the current problems, and returns the events to report.
    pub(super) fn follow(&mut self, now_wrong: Vec<Report>, now: Instant) -> Vec<Event> {
        let mut events = Vec::new();
        self.known.retain(|known| {
            let stays = now_wrong.contains(&known.report);
            if !stays && known.told {
                events.push(Event::Healed(known.report.clone()));
            }
            stays
        });
        for report in now_wrong {
            if !self.known.iter().any(|known| known.report == report) {
                self.known.push(Known {
                    report,
                    since: now,
                    told: false,
                });
            }
        }
        for known in self
            .known
            .iter_mut()
            .filter(|known| !known.told && is_worth_telling(&known.report))
        {
            if now.duration_since(known.since) >= TOLD_AFTER {
                known.told = true;
                events.push(Event::Problem(known.report.clone()));
            }
        }
        events
    }
}

fn is_worth_telling(report: &Report) -> bool {
    let told_otherwise = [
        node::NODE_UNREACHABLE.code,
        node::STARTING.code,
        node::DRAINING.code,
    ];
    !told_otherwise.contains(&report.cause().code)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_catalogue::storage;

    #[test]
    fn lasting_problem_and_its_resolution_are_reported_once() {
        let start = Instant::now();
        let report = Report::new(&storage::UNREACHABLE, "d0 refuses connections");
        let mut problems = Problems::default();
        assert!(problems.follow(vec![report.clone()], start).is_empty());
        let told = problems.follow(vec![report.clone()], start + TOLD_AFTER);
        assert!(matches!(&told[..], [Event::Problem(told)] if *told == report));
        assert!(
            problems
                .follow(vec![report.clone()], start + TOLD_AFTER * 2)
                .is_empty()
        );
        let over = problems.follow(Vec::new(), start + TOLD_AFTER * 3);
        assert!(matches!(&over[..], [Event::Healed(over)] if *over == report));
    }

    #[test]
    fn brief_problem_is_not_reported() {
        let start = Instant::now();
        let mut problems = Problems::default();
        let report = Report::new(&storage::UNREACHABLE, "d0 refuses connections");
        problems.follow(vec![report], start);
        assert!(problems.follow(Vec::new(), start + TOLD_AFTER * 2).is_empty());
    }
}
