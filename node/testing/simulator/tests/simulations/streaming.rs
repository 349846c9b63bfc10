//! Live streams on nodes that crash, stall and restart.

use tim_simulator::streaming::{Report, run};
use tim_simulator::{Mutation, Options};

/// Seeds within which each planted bug must be found.
const SEEDS: u64 = 50;

fn stream(seed: u64, mutation: Option<Mutation>) -> Report {
    run(&Options {
        mutation,
        ..Options::new(seed)
    })
}

#[track_caller]
fn is_found(mutation: Mutation) {
    let found = (1..=SEEDS).find(|seed| !stream(*seed, Some(mutation)).violations.is_empty());
    assert!(found.is_some(), "{} in {SEEDS} seeds", mutation.name());
}

#[test]
fn stream_stays_in_order_under_faults() {
    assert_invariants(1..=4);
}

#[test]
#[ignore = "slow"]
fn full_stream_stays_in_order_for_more_seeds() {
    assert_invariants(5..=20);
}

fn assert_invariants(seeds: std::ops::RangeInclusive<u64>) {
    for seed in seeds {
        let report = stream(seed, None);
        assert_eq!(report.violations, [], "seed {seed}");
        assert!(report.faults > 10 && report.heard > report.pushed, "{report:?}");
    }
}

#[test]
#[ignore = "slow"]
fn full_a_stream_of_the_same_seed_has_the_same_trace() {
    let one = stream(7, None);
    let again = stream(7, None);
    assert_eq!((one.trace_hash, one.events), (again.trace_hash, again.events));
    assert_ne!(one.trace_hash, stream(8, None).trace_hash);
}

#[test]
#[ignore = "slow"]
fn full_forwarding_duplicate_frames_is_found() {
    is_found(Mutation::HearAnyNumber);
}

#[test]
#[ignore = "slow"]
fn full_missing_relay_failover_is_found() {
    is_found(Mutation::KeepToRelay);
}
