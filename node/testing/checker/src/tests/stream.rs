use super::SEEDS;
use crate::{Findings, Stream};
use rand::prelude::*;
use std::collections::BTreeSet;

#[derive(Debug, Clone, Copy)]
enum Event {
    Stored(u64, Option<i64>),
    Delivered(u64, Option<i64>),
    Reconnected,
}

#[derive(Default)]
struct Run {
    /// Each message's sequence number and `mid`, and whether it was acknowledged.
    messages: Vec<(u64, Option<i64>, bool)>,
    expected: Findings,
    lost: BTreeSet<u64>,
}

impl Run {
    /// Returns one receiver's events, and counts the faults that it injects into them.
    fn receive(&mut self, rng: &mut StdRng, fault_rate: f64) -> Vec<Event> {
        let mut events = Vec::new();
        let mut has_reconnected = false;
        let mut delayed = None;
        for &(sequence, mut mid, is_stored) in &self.messages {
            if rng.random_bool(fault_rate) {
                self.expected.lost += u64::from(is_stored);
                self.lost.extend(is_stored.then_some(sequence));
                continue;
            }
            self.expected.delivered += 1;
            self.expected.unacknowledged += u64::from(!is_stored);
            if rng.random_bool(fault_rate) {
                self.expected.duplicated += u64::from(is_stored && mid.is_some());
                mid = Some(-1);
            } else if rng.random_bool(0.1) {
                mid = None;
            }
            let delivery = Event::Delivered(sequence, mid);
            if delayed.is_none() && rng.random_bool(fault_rate) {
                delayed = Some(delivery);
                continue;
            }
            events.push(delivery);
            self.expected.reordered += u64::from(delayed.is_some());
            events.extend(delayed.take());
            if rng.random_bool(0.1) {
                has_reconnected = true;
                self.expected.redelivered += 1;
                events.extend([Event::Reconnected, delivery]);
            }
            if rng.random_bool(fault_rate) {
                self.expected.duplicated += 1;
                events.push(Event::Delivered(
                    sequence,
                    if has_reconnected { Some(-2) } else { mid },
                ));
            }
        }
        events.extend(delayed);
        events
    }
}

#[test]
fn stream_counts_exactly_the_injected_faults() {
    for seed in SEEDS {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut run = Run::default();
        for number in 0..rng.random_range(0..30_i64) {
            // No memory could hold an entry for each sequence number below the last ones.
            let sequence = number.cast_unsigned() << if number < 25 { 0 } else { 50 };
            run.messages.push((
                sequence,
                rng.random_bool(0.9).then_some(number + 7),
                rng.random_bool(0.9),
            ));
        }
        let n_receivers = rng.random_range(1..5);
        let fault_rate = *[0.0, 0.02, 0.3].choose(rng).unwrap();
        let mut events = Vec::new();
        for receiver in 0..n_receivers {
            events.extend(
                run.receive(rng, fault_rate)
                    .into_iter()
                    .map(|event| (receiver, event)),
            );
        }
        let mut highest_stored = None;
        for &(sequence, mid, _) in run.messages.iter().filter(|(.., is_stored)| *is_stored) {
            run.expected.stored += 1;
            highest_stored = Some(sequence);
            for _ in 0..rng.random_range(1..=2) {
                events.insert(
                    rng.random_range(0..=events.len()),
                    (0, Event::Stored(sequence, mid)),
                );
            }
        }

        let mut stream = Stream::new(n_receivers);
        let mut seen = BTreeSet::new();
        for &(receiver, event) in &events {
            match event {
                Event::Stored(sequence, mid) => stream.stored(sequence, mid),
                Event::Reconnected => stream.reconnected(receiver),
                Event::Delivered(sequence, mid) => {
                    let is_first = stream.delivered(receiver, sequence, mid);
                    assert_eq!(is_first, seen.insert((receiver, sequence)), "seed {seed}");
                }
            }
        }
        assert_eq!(stream.found(), run.expected, "seed {seed}: {events:?}");
        assert_eq!(stream.is_complete(), run.lost.is_empty(), "seed {seed}");
        assert_eq!(stream.highest_stored(), highest_stored, "seed {seed}");
        assert_eq!(
            stream.n_missing_up_to(9),
            run.lost.range(..=9).count(),
            "seed {seed}"
        );
    }
}
