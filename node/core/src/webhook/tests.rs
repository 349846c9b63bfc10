use super::*;
use std::collections::BTreeSet;

const REQUEST_MS: u64 = 10;
const SECOND: u64 = 1_000;
const FAILURES: [Failure; 2] = [Failure::Rejected, Failure::Unavailable];

/// An outbox of numbered events and an endpoint.
struct Rig {
    schedule: Schedule<u32>,
    now: Moment,
    outbox: BTreeSet<u32>,
    unreadable: BTreeSet<u32>,
    delivered: Vec<u32>,
    requests: u32,
}

impl Rig {
    fn new(events: u32) -> Self {
        Self {
            schedule: Schedule::new(1_000),
            now: Moment(0),
            outbox: (0..events).collect(),
            unreadable: BTreeSet::new(),
            delivered: Vec::new(),
            requests: 0,
        }
    }

    /// Runs for a time. Requests for which `fails` holds end with `failure`.
    fn run(&mut self, duration_ms: u64, failure: Failure, fails: impl Fn(&[u32]) -> bool) {
        let end = self.now.plus_ms(duration_ms);
        loop {
            let (due, step) = self.schedule.next_step();
            self.now = self.now.max(due).min(end);
            if self.now == end {
                return;
            }
            self.now = self.now.plus_ms(REQUEST_MS);
            let in_range =
                |event: &u32| Some(*event) > step.after && step.until.is_none_or(|until| *event <= until);
            let events = self.outbox.iter().copied().filter(in_range);
            let mut events: Vec<u32> = events.take(step.limit as usize).collect();
            let last_read = events.last().copied();
            events.retain(|event| !self.unreadable.contains(event));
            let count = events.len() as u32;
            let outcome = match (last_read, events.last().copied()) {
                (None, _) => Outcome::Empty,
                _ if step.kind == Kind::Peek => Outcome::Found,
                (Some(last), None) => Outcome::Unreadable { last },
                (_, Some(last)) if fails(&events) => Outcome::Failed { last, count, failure },
                (_, Some(last)) => {
                    self.outbox.retain(|event| events.binary_search(event).is_err());
                    self.delivered.extend(events);
                    Outcome::Accepted {
                        last,
                        count,
                        bytes: 1,
                    }
                }
            };
            self.requests += u32::from(matches!(
                outcome,
                Outcome::Accepted { .. } | Outcome::Failed { .. }
            ));
            self.schedule.finish(self.now, step.kind, outcome);
        }
    }

    fn accept_all(&mut self, duration_ms: u64) {
        self.run(duration_ms, Failure::Rejected, |_| false);
    }
}

#[test]
fn events_that_always_fail_do_not_block_others_and_are_kept() {
    let patterns: [fn(u32) -> bool; 3] = [
        |event| event == 0,
        |event| event % 100 == 37,
        |event| (5..9).contains(&event),
    ];
    for failure in FAILURES {
        for is_bad in patterns {
            let mut rig = Rig::new(500);
            rig.run(30 * SECOND, failure, |events| events.iter().copied().any(is_bad));
            let bad: BTreeSet<u32> = (0..500).filter(|event| is_bad(*event)).collect();
            assert_eq!(rig.outbox, bad, "{failure:?}");
            assert!(rig.schedule.has_deferred());

            rig.accept_all(200 * SECOND);
            assert_eq!((rig.outbox.len(), rig.delivered.len()), (0, 500));
            assert!(!rig.schedule.has_deferred());
        }
    }
}

#[test]
fn long_run_of_rejected_events_does_not_block_later_ones() {
    let mut rig = Rig::new(2_001);
    rig.run(400 * SECOND, Failure::Rejected, |events| events[0] < 2_000);
    assert_eq!(rig.delivered, [2_000]);
}

#[test]
fn a_new_event_does_not_wait_for_the_backoff_of_a_failing_one() {
    for failure in FAILURES {
        let mut rig = Rig::new(1);
        rig.run(600 * SECOND, failure, |_| true);
        assert!(rig.requests < 20, "{}", rig.requests);
        rig.outbox.insert(1);
        rig.run(SECOND, failure, |events| events.contains(&0));
        assert_eq!(rig.delivered, [1]);
    }
}

#[test]
fn an_outage_keeps_the_order_and_backs_off() {
    for (failure, requests_max) in [(Failure::Rejected, 400), (Failure::Unavailable, 40)] {
        let mut rig = Rig::new(300);
        rig.run(600 * SECOND, failure, |_| true);
        assert!(rig.requests < requests_max, "{failure:?}: {}", rig.requests);
        rig.accept_all(62 * SECOND);
        assert_eq!(rig.delivered, (0..300).collect::<Vec<_>>());
        assert!(!rig.schedule.has_deferred());
    }
}

#[test]
fn batches_adapt_to_a_size_limit_and_keep_the_order() {
    let mut rig = Rig::new(1_000);
    rig.run(10 * SECOND, Failure::Rejected, |events| events.len() > 7);
    assert_eq!(rig.delivered, (0..1_000).collect::<Vec<_>>());
}

#[test]
fn batches_grow_during_a_backlog_and_shrink_when_requests_are_large() {
    let mut schedule = Schedule::new(300);
    let limits = [1, 1, 1, REQUEST_BYTES + 1].map(|bytes| {
        let count = schedule.next_step().1.limit;
        schedule.finish(
            Moment(0),
            Kind::Head,
            Outcome::Accepted {
                last: 0,
                count,
                bytes,
            },
        );
        schedule.next_step().1.limit
    });
    assert_eq!(limits, [200, 300, 300, 150]);
}

#[test]
fn unreadable_events_do_not_block_others() {
    let mut rig = Rig::new(300);
    rig.unreadable = (0..250).collect();
    rig.accept_all(5 * SECOND);
    assert_eq!(rig.delivered, (250..300).collect::<Vec<_>>());
    assert_eq!(rig.outbox, rig.unreadable);
}
