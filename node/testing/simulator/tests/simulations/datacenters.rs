//! Replication between data centres.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use tim_simulator::datacenters::{Report, run, targets};
use tim_simulator::{Mutation, Options};

/// Seeds within which each planted bug must be found.
const SEEDS: u64 = 200;

fn simulate(seed: u64, mutation: Option<Mutation>) -> Report {
    run(&Options {
        mutation,
        ..Options::new(seed)
    })
}

fn keeps_invariants(seeds: RangeInclusive<u64>) {
    let mut coverage = BTreeMap::new();
    for seed in seeds {
        let report = simulate(seed, None);
        assert_eq!(report.violations, [], "cargo sim --datacenters --trace {seed}");
        for (name, count) in report.coverage.counts() {
            *coverage.entry(name).or_insert(0) += count;
        }
    }
    assert!(coverage.values().all(|count| *count > 0), "{coverage:?}");
}

#[track_caller]
fn is_found(mutation: Mutation, invariants: &[&str]) {
    let found = (1..=SEEDS).any(|seed| {
        let violations = simulate(seed, Some(mutation)).violations;
        violations.iter().any(|one| invariants.contains(&one.invariant))
    });
    assert!(found, "{} in {SEEDS} seeds", mutation.name());
}

#[test]
fn data_centers_converge_under_faults() {
    for seed in 1..=20 {
        assert_eq!(
            simulate(seed, None).violations,
            [],
            "cargo sim --datacenters --trace {seed}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn data_centers_converge_in_every_situation() {
    keeps_invariants(1..=SEEDS);
}

#[test]
fn cursor_at_an_event_that_never_arrives_is_acknowledged() {
    assert_eq!(simulate(5_958, None).violations, []);
}

#[test]
fn sweep_repairs_encryption_whose_event_was_lost_or_overtaken() {
    for seed in [5_228, 8_238] {
        assert_eq!(simulate(seed, None).violations, [], "seed {seed}");
    }
}

#[test]
fn edit_whose_content_never_left_a_lost_data_center_is_not_expected() {
    assert_eq!(simulate(9_425, None).violations, []);
}

/// 10,000 seeds, in parts that stay within the time limit of one test.
macro_rules! thousands {
    ($($name:ident: $from:literal,)*) => {$(
        #[test]
        #[ignore = "slow"]
        fn $name() {
            keeps_invariants($from + 1..=$from + 1_000);
        }
    )*};
}

thousands! {
    full_seeds_up_to_1000: 0,
    full_seeds_up_to_2000: 1_000,
    full_seeds_up_to_3000: 2_000,
    full_seeds_up_to_4000: 3_000,
    full_seeds_up_to_5000: 4_000,
    full_seeds_up_to_6000: 5_000,
    full_seeds_up_to_7000: 6_000,
    full_seeds_up_to_8000: 7_000,
    full_seeds_up_to_9000: 8_000,
    full_seeds_up_to_10000: 9_000,
}

#[test]
#[ignore = "slow"]
fn full_data_centers_with_the_same_seed_have_the_same_trace() {
    let one = simulate(7, None);
    let again = simulate(7, None);
    assert_eq!((one.trace_hash, one.events), (again.trace_hash, again.events));
    assert_ne!(one.trace_hash, simulate(8, None).trace_hash);
}

#[test]
#[ignore = "slow"]
fn full_simulated_latencies_meet_their_targets() {
    let measurements = targets::measure();
    assert!(
        measurements.latencies.iter().all(targets::Latency::is_met),
        "{measurements}"
    );
    assert!(
        measurements
            .cycles
            .iter()
            .all(|cycles| cycles.mean < cycles.bound()),
        "{measurements}"
    );
}

#[test]
#[ignore = "slow"]
fn full_ignoring_dependencies_is_found() {
    is_found(Mutation::IgnoreDependencies, &["D2"]);
}

#[test]
#[ignore = "slow"]
fn full_acknowledging_events_before_the_commit_is_found() {
    is_found(Mutation::AcknowledgeEventsEarly, &["D3"]);
}

#[test]
#[ignore = "slow"]
fn full_missing_relaying_is_found() {
    is_found(Mutation::NoRelaying, &["D3"]);
}

#[test]
#[ignore = "slow"]
fn full_a_counter_as_event_id_is_found() {
    is_found(Mutation::CountersAsIds, &["D1", "D4"]);
}

#[test]
#[ignore = "slow"]
fn full_a_cursor_copied_as_a_number_is_found() {
    is_found(Mutation::CursorsAsNumbers, &["D5"]);
}

#[test]
#[ignore = "slow"]
fn full_friendship_as_one_register_is_found() {
    is_found(Mutation::FriendshipAsOneRegister, &["D4"]);
}

#[test]
#[ignore = "slow"]
fn full_a_skipped_epoch_check_is_found() {
    is_found(Mutation::SkipEpochCheck, &["D6"]);
}
