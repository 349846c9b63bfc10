//! Independent clusters, one of which lies.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use tim_simulator::federation::{attrition, rings, run};

#[allow(clippy::print_stdout, reason = "shows the coverage")]
fn assert_invariants(seeds: RangeInclusive<u64>) {
    let mut coverage = BTreeMap::<_, u64>::new();
    let mut broken = Vec::new();
    for seed in seeds {
        let report = run(seed, None);
        broken.extend(
            report
                .violations
                .first()
                .map(|first| format!("seed {seed}: {first:?}")),
        );
        for (situation, count) in report.coverage {
            *coverage.entry(situation).or_default() += count;
        }
    }
    println!("{coverage:?}");
    assert!(broken.is_empty(), "{}", broken.join("\n"));
    assert_eq!(coverage.len(), 14, "a situation was never reached");
}

#[test]
fn invariants_hold_with_moves_churn_and_lies() {
    assert_invariants(1..=10);
}

/// `TIM_TEST_SEEDS` sets the number of seeds after the first 50.
#[test]
#[ignore = "slow"]
fn full_invariants_hold_for_more_seeds() {
    let count = std::env::var("TIM_TEST_SEEDS").map_or(100, |count| count.parse().unwrap());
    assert_invariants(11..=50 + count);
}

#[test]
fn seed_reproduces_its_run() {
    assert_eq!(run(1, None), run(1, None));
}

#[cfg(debug_assertions)]
#[test]
#[ignore = "slow"]
fn full_every_skipped_check_is_found_within_200_seeds() {
    for check in tim_simulator::federation::Check::ALL {
        let found =
            (1..=200).find_map(|seed| Some((seed, run(seed, Some(check)).violations.into_iter().next()?)));
        let (seed, violation) = found.unwrap_or_else(|| panic!("{check:?} was not found"));
        println!(
            "{check:?}: seed {seed}, {} {:.70}",
            violation.invariant, violation.what
        );
        assert_eq!(run(seed, None).violations, []);
    }
}

#[test]
fn room_on_200_clusters_meets_its_target_with_a_tenth_dropping() {
    let spread = rings::measure(5, 10);
    println!("{spread:?}");
    assert!(spread.p99_ms <= 1_000 && spread.max_ms <= 120_000 && spread.max_neighbours <= 6);
}

#[allow(clippy::print_stdout, reason = "shows the coverage")]
fn assert_nothing_is_lost(seed: u64, hosts: usize) {
    let report = attrition::run(seed, hosts, true);
    println!("{:?}", report.coverage);
    assert_eq!(report.violations.first(), None, "seed {seed}");
    for situation in [
        "restored messages",
        "replaced hosts",
        "members added after a loss",
    ] {
        assert!(report.coverage.contains_key(situation), "no {situation}");
    }
}

#[test]
fn users_with_partners_lose_nothing_when_hosts_are_destroyed() {
    assert_nothing_is_lost(1, 20);
}

#[test]
#[ignore = "slow"]
fn full_users_of_200_hosts_lose_nothing_unless_devices_do_not_resend() {
    (1..=5).for_each(|seed| assert_nothing_is_lost(seed, 200));
    let without = attrition::run(1, 200, false).violations;
    assert!(without.iter().any(|one| one.what.contains("has lost part")));
}
