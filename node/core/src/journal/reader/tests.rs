use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::journal::{Invalidation, Kind, Target};

/// A database and one reader.
#[derive(Default)]
struct World {
    reader: Reader,
    now_ms: u64,
    rewind_epoch: u64,
    last_id: u64,
    last_tag: u64,
    /// The IDs that are skipped before each row.
    skipped: u64,
    in_flight: Vec<Row>,
    committed: BTreeMap<u64, Row>,
    unreported: Vec<Invalidation>,
}

impl World {
    fn started() -> Self {
        let mut world = Self::default();
        assert!(world.read_resets());
        world
    }

    fn begin(&mut self) {
        self.last_id += self.skipped + 1;
        self.last_tag += 1;
        let invalidations = vec![Invalidation {
            kind: Kind::Activity,
            target: Target::Key(self.last_tag),
        }];
        self.in_flight.push(Row {
            id: self.last_id,
            tag: self.last_tag,
            step: self.skipped + 1,
            record: Some(Record {
                invalidations,
                ..Record::default()
            }),
        });
    }

    fn commit(&mut self, index: usize) {
        let row = self.in_flight.remove(index);
        self.unreported
            .extend(&row.record.as_ref().unwrap().invalidations);
        self.committed.insert(row.id, row);
    }

    fn write(&mut self, rows: usize) {
        for _ in 0..rows {
            self.begin();
            self.commit(self.in_flight.len() - 1);
        }
    }

    fn trim(&mut self) {
        self.committed = self.committed.pop_last().into_iter().collect();
    }

    /// Reads one page, and checks that an update has each commit since the last one exactly once.
    fn page(&mut self) -> Option<Update> {
        let now = Moment(self.now_ms);
        let query = self.reader.query(now);
        let rows = query.select(&self.committed);
        let mut update = self.reader.accept(now, &query, self.rewind_epoch, rows)?;
        let mut expected = std::mem::take(&mut self.unreported);
        if let Update::Changed(record) = &mut update {
            expected.sort_unstable();
            record.invalidations.sort_unstable();
            assert_eq!(record.invalidations, expected, "wrong commits");
        }
        Some(update)
    }

    fn read_resets(&mut self) -> bool {
        (0..100).find_map(|_| self.page()).unwrap() == Update::Reset
    }

    fn gaps(&self) -> usize {
        self.reader.query(Moment(0)).gaps.len()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(4), ..ProptestConfig::default() })]

    #[test]
    fn every_commit_is_reported_once_and_only_a_loss_resets(
        skipped in 0..3_u64,
        steps in prop::collection::vec((0..40, 0..64_usize), 0..120),
    ) {
        let mut world = World { skipped, ..World::default() };
        let mut may_reset = true;
        for (step, number) in steps {
            world.now_ms += 1_000;
            match (step, number.checked_rem(world.in_flight.len())) {
                (0..12, _) => world.begin(),
                (12..22, Some(index)) => world.commit(index),
                (22..24, Some(index)) => drop(world.in_flight.remove(index)),
                (24, _) => world.write(number * 5),
                // A crash, after which the step may differ.
                (25, _) => {
                    world.in_flight.clear();
                    world.last_id += number as u64;
                    world.skipped = number as u64 % 3;
                }
                (26, _) => (world.reader, may_reset) = (Reader::default(), true),
                (27, _) => {
                    world.now_ms += RETENTION_MS;
                    world.in_flight.clear();
                    world.trim();
                    may_reset = true;
                }
                _ => if let Some(update) = world.page() {
                    prop_assert!(std::mem::take(&mut may_reset) || update != Update::Reset);
                }
            }
        }
    }
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "wrong commits")]
fn model_finds_a_reader_that_ignores_gaps() {
    let mut world = World::started();
    world.reader.mutations.ignore_gaps = true;
    world.begin();
    world.write(1);
    world.page();
    world.commit(0);
    world.page();
}

#[test]
fn empty_or_idle_journal_never_resets() {
    let mut world = World::started();
    for rows in [0, 3, 0, 1] {
        world.now_ms += 2 * RETENTION_MS;
        world.trim();
        world.write(rows);
        assert!(!world.read_resets());
    }
}

#[test]
fn each_kind_of_loss_resets_once() {
    let losses: [fn(&mut World); 5] = [
        World::trim,
        |world| world.rewind_epoch += 1,
        |world| world.committed.get_mut(&1).unwrap().tag = 0,
        |world| world.committed.get_mut(&2).unwrap().record = None,
        |world| {
            let record = world.committed.get_mut(&2).unwrap().record.as_mut().unwrap();
            record.invalidations = record.invalidations.repeat(UPDATE_ITEMS_MAX + 1);
        },
    ];
    for lose in losses {
        let mut world = World::started();
        world.write(1);
        assert!(!world.read_resets());
        world.write(1);
        lose(&mut world);
        assert!(world.read_resets());
        world.write(1);
        assert!(!world.read_resets());
    }
}

#[test]
fn gap_expires_only_while_others_commit() {
    let mut world = World::started();
    world.begin();
    world.write(1);
    for (rows, gaps) in [(0, 1), (1, 0)] {
        for _ in 0..12 {
            world.now_ms += PAUSE_MS_MAX;
            world.write(rows);
            assert!(!world.read_resets());
        }
        assert_eq!(world.gaps(), gaps);
    }
}

#[test]
fn steps_leave_no_gaps_and_aborts_a_bounded_number() {
    let mut world = World {
        skipped: 2,
        ..World::default()
    };
    world.write(START_ROWS + 1);
    assert!(world.read_resets());
    assert_eq!(world.gaps(), 0);
    for _ in 0..=GAPS_MAX {
        world.begin();
        world.write(1);
    }
    assert!(!world.read_resets());
    assert_eq!(world.gaps(), GAPS_MAX);
}
