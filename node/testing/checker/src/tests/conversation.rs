use super::SEEDS;
use crate::{Conversation, Delivery, Fault, Outcome, Verdict};
use rand::prelude::*;

/// A conversation in which a message's key is its index.
#[derive(Debug, Clone)]
struct Run {
    sent: Vec<(usize, Outcome)>,
    received: Vec<Vec<Delivery<usize>>>,
    /// The message that is to get a fault. Member 0 sent it and the next one, and both were acknowledged.
    target: usize,
}

/// Leaves gaps, as notifications do.
fn mid_of(key: usize) -> i64 {
    1_000 + 3 * key as i64
}

impl Run {
    /// Returns a run without faults, but with refusals, timeouts and redeliveries.
    fn correct(rng: &mut StdRng) -> Self {
        let target: usize = rng.random_range(0..15);
        let mut sent = Vec::new();
        let mut received = vec![Vec::new(); rng.random_range(2..5)];
        for key in 0..target + rng.random_range(2..10_usize) {
            let sender = rng.random_range(0..received.len());
            let (sender, outcome, arrives) = match rng.random_range(0..8) {
                _ if key == target || key == target + 1 => (0, Outcome::Stored(mid_of(key)), true),
                0 => (sender, Outcome::Refused("busy".into()), false),
                1 => (sender, Outcome::Unknown("timeout".into()), rng.random()),
                _ => (sender, Outcome::Stored(mid_of(key)), true),
            };
            for (member, deliveries) in received.iter_mut().enumerate() {
                if arrives && (member != sender || !outcome.is_stored()) {
                    deliveries.push(Delivery {
                        key,
                        mid: mid_of(key),
                        id: Some(key as i64),
                        after_reconnect: false,
                    });
                }
            }
            sent.push((sender, outcome));
        }
        for deliveries in &mut received {
            let again = deliveries
                .choose(rng)
                .filter(|delivery| delivery.key != target)
                .cloned();
            deliveries.extend(again.map(|delivery| Delivery {
                after_reconnect: true,
                ..delivery
            }));
        }
        Self {
            sent,
            received,
            target,
        }
    }

    /// Delivers the target to member 1 again, after a reconnect.
    fn redeliver(&mut self, index: usize) -> &mut Delivery<usize> {
        let deliveries = &mut self.received[1];
        deliveries.push(Delivery {
            after_reconnect: true,
            ..deliveries[index]
        });
        deliveries.last_mut().unwrap()
    }

    /// Gives the target another `mid`, which all members see, and in the right order.
    fn renumber(&mut self, mid: i64) {
        self.sent[self.target].1 = Outcome::Stored(mid);
        for deliveries in &mut self.received {
            for delivery in deliveries
                .iter_mut()
                .filter(|delivery| delivery.key == self.target)
            {
                delivery.mid = mid;
            }
            deliveries.sort_by_key(|delivery| (delivery.after_reconnect, delivery.mid));
        }
    }

    fn check(&self) -> Verdict<usize> {
        let mut conversation = Conversation::default();
        for (key, (sender, outcome)) in self.sent.iter().enumerate() {
            conversation.sent(*sender, key, outcome.clone());
        }
        for (member, deliveries) in self.received.iter().enumerate() {
            conversation.received(member, deliveries);
        }
        conversation.finish()
    }
}

/// Changes each seed's run, and expects these faults at members 0 and 1, and no other kind at any member.
/// `inject` gets the target's index in the deliveries of member 1.
#[track_caller]
fn assert_finds(expected: &[(Fault, usize)], inject: impl Fn(&mut Run, usize)) {
    for seed in SEEDS {
        let mut run = Run::correct(&mut StdRng::seed_from_u64(seed));
        let index = run.received[1]
            .iter()
            .position(|delivery| delivery.key == run.target);
        inject(&mut run, index.unwrap());
        let mut found = Vec::new();
        for violation in run.check().violations {
            let is_expected = expected.iter().any(|(fault, _)| *fault == violation.fault);
            assert!(
                is_expected && violation.key == run.target,
                "seed {seed}: {violation:?} in {run:?}"
            );
            found.extend((violation.member < 2).then_some((violation.fault, violation.member)));
        }
        assert_eq!(found, expected, "seed {seed}: {run:?}");
    }
}

#[test]
fn correct_run_has_no_violations() {
    assert_finds(&[], |_, _| {});
    assert_finds(&[], |run, index| _ = run.redeliver(index));
    assert_finds(&[], |run, _| {
        run.renumber(mid_of(run.target + 1) + 1);
        run.sent[run.target].1 = Outcome::Unknown("timeout".into());
    });
}

#[test]
fn faulty_delivery_is_found() {
    assert_finds(&[(Fault::Lost, 1)], |run, index| {
        _ = run.received[1].remove(index)
    });
    assert_finds(&[(Fault::Reordered, 1)], |run, index| {
        run.received[1].swap(index, index + 1)
    });
    assert_finds(&[(Fault::Duplicated, 1)], |run, index| {
        run.received[1][index].mid += 1
    });
    assert_finds(&[(Fault::Duplicated, 1)], |run, index| {
        run.redeliver(index).mid += 1
    });
    assert_finds(&[(Fault::ChangedId, 1)], |run, index| {
        run.redeliver(index).id = Some(-1)
    });
    for member in [0, 1] {
        assert_finds(&[(Fault::Duplicated, member)], |run, index| {
            let copy = run.received[1][index].clone();
            run.received[member].insert(if member == 0 { 0 } else { index }, copy);
        });
    }
    assert_finds(&[(Fault::NeverSent, 1)], |run, index| {
        run.target = run.sent.len();
        run.redeliver(index).key = run.target;
    });
}

#[test]
fn faulty_outcome_is_found() {
    assert_finds(&[(Fault::NoOutcome, 0)], |run, _| {
        run.sent[run.target].1 = Outcome::Waiting
    });
    assert_finds(&[(Fault::RefusedButDelivered("no".into()), 1)], |run, _| {
        run.sent[run.target].1 = Outcome::Refused("no".into());
    });
    assert_finds(&[(Fault::StoredOutOfOrder, 0)], |run, _| {
        run.renumber(mid_of(run.target + 1) + 1)
    });
    // Two members each get the other's message, so neither sees the `mid` twice.
    assert_finds(&[(Fault::SharedMid, 1)], |run, _| {
        run.received.truncate(2);
        for sender in [0, 1] {
            run.target = run.sent.len();
            run.sent.push((sender, Outcome::Stored(2_000)));
            run.received[1 - sender].push(Delivery {
                key: run.target,
                mid: 2_000,
                id: None,
                after_reconnect: true,
            });
        }
    });
}
