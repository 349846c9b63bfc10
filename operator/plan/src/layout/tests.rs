use std::collections::{BTreeMap, BTreeSet};

use proptest::{
    collection::{btree_map, vec},
    prelude::*,
    test_runner::RngSeed,
};

use super::*;
use crate::repartition::describe;

/// The tests divide the slots into this many equal cells, and ranges start only at cell boundaries.
const CELLS: u32 = 16;
const CELL: u32 = SLOT_COUNT / CELLS;

/// Databases by the first cell of their range.
type Map = BTreeMap<u32, String>;

fn ranges(map: &Map) -> Vec<ReportedRange> {
    let range = |(cell, database): (&u32, &String)| ReportedRange {
        from: cell * CELL,
        database: database.clone(),
        epoch: 1,
    };
    map.iter().rev().map(range).collect()
}

/// Plans the steps, with the given cells first.
fn plan(map: &Map, layout: &Map, first: &[(u32, u32)]) -> Vec<Movement> {
    let map = of(&ranges(map));
    let mut layout = of(&ranges(layout));
    layout.reverse();
    if first.is_empty() {
        return steps(&map, &layout);
    }
    let intervals = first
        .iter()
        .map(|(from, cells)| (from * CELL, (from + cells).min(CELLS) * CELL));
    steps_in_order(&map, &layout, &Vec::from_iter(intervals))
}

fn range_of(map: &Map, cell: u32) -> (&u32, &String) {
    map.range(..=cell).next_back().unwrap()
}

/// Returns the number of cells that change their database.
fn least_copied(map: &Map, layout: &Map) -> u32 {
    let leaves = |cell: &u32| range_of(map, *cell).1 != range_of(layout, *cell).1;
    (0..CELLS).filter(leaves).count() as u32
}

fn copies(steps: &[Movement]) -> Vec<(u32, u32, &str)> {
    let copying = steps.iter().filter(|step| step.moves_data());
    copying
        .map(|step| (step.from, step.until, step.target.as_str()))
        .collect()
}

fn any_map() -> impl Strategy<Value = Map> {
    let database = || (0..4_u8).prop_map(|number| format!("d{number}"));
    (database(), btree_map(1..CELLS, database(), 0..10)).prop_map(|(first, mut map)| {
        map.insert(0, first);
        map
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_map_converges_on_any_layout_with_the_least_copying(
        start in any_map(),
        layout in any_map(),
        first in prop_oneof![Just(Vec::new()), vec((0..CELLS, 1..CELLS), 0..4)],
    ) {
        let planned = plan(&start, &layout, &first);
        let mut map = start.clone();
        for (index, step) in planned.iter().enumerate() {
            // The operator plans again after every step.
            let again = plan(&map, &layout, &first);
            prop_assert_eq!(copies(&again), copies(&planned[index..]));
            prop_assert!(again.len() <= planned.len() - index && (again[0] == *step || !first.is_empty()));
            prop_assert_eq!(describe(&step.operation(), &ranges(&map)).ok(), Some(step.clone()));
            match step.kind {
                Kind::Split | Kind::Move | Kind::Divide => map.insert(step.from / CELL, step.target.clone()),
                Kind::Merge => map.remove(&(step.from / CELL)),
            };
        }
        prop_assert!(plan(&map, &layout, &first).is_empty());
        for cell in 0..CELLS {
            prop_assert_eq!(range_of(&map, cell).1, range_of(&layout, cell).1);
        }
        let boundaries = |map: &Map| map.keys().copied().collect::<BTreeSet<u32>>();
        prop_assert!(boundaries(&map).is_subset(&boundaries(&layout)));
        prop_assert!((&boundaries(&start) & &boundaries(&layout)).is_subset(&boundaries(&map)));
        let copying = planned.iter().filter(|step| step.moves_data());
        let copied: u32 = copying.map(|step| (step.until - step.from) / CELL).sum();
        prop_assert_eq!(copied, least_copied(&start, &layout));
    }
}

#[test]
fn common_changes_take_the_expected_steps() {
    let map = |ranges: &[(u32, &str)]| -> Map {
        let ranges = ranges.iter();
        ranges
            .map(|(cell, database)| (*cell, (*database).to_owned()))
            .collect()
    };
    let one = map(&[(0, "d0")]);
    let two = map(&[(0, "d0"), (8, "d1")]);
    let cases: [(&Map, Map, &[&str]); 5] = [
        (
            &one,
            two.clone(),
            &["split: slots 524288 … 1048575 move from d0 to d1"],
        ),
        (
            &two,
            one.clone(),
            &["merge: slots 524288 … 1048575 move from d1 to d0"],
        ),
        (&one, map(&[(0, "d0"), (8, "d0")]), &[]),
        (
            &two,
            map(&[(0, "d0"), (4, "d1")]),
            &[
                "split: slots 262144 … 524287 move from d0 to d1",
                "merge: slots 524288 … 1048575 stay on d1",
            ],
        ),
        (
            &one,
            map(&[(0, "d1"), (8, "d0")]),
            &[
                "divide: slots 524288 … 1048575 stay on d0",
                "move: slots 0 … 524287 move from d0 to d1",
            ],
        ),
    ];
    for (start, layout, expected) in cases {
        let planned: Vec<String> = plan(start, &layout, &[])
            .iter()
            .map(Movement::to_string)
            .collect();
        assert_eq!(planned, expected);
    }
}
