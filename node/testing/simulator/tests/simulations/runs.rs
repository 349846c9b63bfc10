//! Runs without a planted bug: all invariants hold, and a seed reproduces its run.

use tim_simulator::{Options, Report, run};

fn short(seed: u64) -> Report {
    run(&Options {
        minutes: 4,
        ..Options::new(seed)
    })
}

#[test]
#[ignore = "slow"]
fn full_the_same_seed_gives_the_same_trace() {
    for seed in 1..=5 {
        let one = short(seed);
        let again = short(seed);
        assert_eq!(
            (one.trace_hash, one.events),
            (again.trace_hash, again.events),
            "seed {seed}"
        );
        assert_eq!(
            (one.stored, one.delivered, one.faults),
            (again.stored, again.delivered, again.faults)
        );
    }
}

#[test]
#[ignore = "slow"]
fn full_another_seed_gives_another_trace() {
    assert_ne!(short(1).trace_hash, short(2).trace_hash);
}

#[test]
fn chat_invariants_hold_under_faults() {
    assert_invariants(3..=3);
}

#[test]
#[ignore = "slow"]
fn full_chat_invariants_hold_under_faults_for_more_seeds() {
    assert_invariants(1..=2);
    assert_invariants(4..=5);
}

/// A frozen node stores a friend request after its client has resent a later message through another node.
#[test]
fn resent_message_may_overtake_an_abandoned_request() {
    let options = Options {
        minutes: 3,
        ..Options::new(68)
    };
    assert_eq!(run(&options).violations, []);
}

/// Seeds that end in 2 or 7 cut nodes off from databases. A short run may cut off all nodes or none, which
/// shows nothing.
#[test]
fn chat_continues_beside_nodes_that_lose_a_database() {
    let has_cutoffs = |seed| {
        let report = short(seed);
        assert_eq!(report.violations, [], "seed {seed}");
        report.cutoffs > 0
    };
    assert!((2..50).step_by(5).any(has_cutoffs));
}

/// Seeds that end in 9 have idle times, in which only the journal or a periodic check can repair a lost
/// delivery.
#[test]
fn lost_deliveries_reach_idle_sessions() {
    assert_eq!(run(&Options::new(9)).violations, []);
}

#[test]
#[ignore = "slow"]
fn full_lost_deliveries_reach_idle_sessions_for_more_seeds() {
    for seed in (19..100).step_by(10) {
        assert_eq!(run(&Options::new(seed)).violations, [], "seed {seed}");
    }
}

fn assert_invariants(seeds: std::ops::RangeInclusive<u64>) {
    for seed in seeds {
        let report = run(&Options::new(seed));
        assert_eq!(report.violations, [], "seed {seed}");
        assert!(
            report.stored > 100 && report.delivered > report.stored && report.faults > 10,
            "{report:?}"
        );
        assert!(report.evictions > 0 && report.vouched > 10, "{report:?}");
        let ran = report.repartitions;
        let ended = [
            ran.splits,
            ran.moves,
            ran.merges,
            ran.rollbacks,
            ran.cancellations,
        ];
        assert!(
            !ended.contains(&0) && ran.pauses > 0 && ran.failovers > 0,
            "{ran:?}"
        );
        assert_eq!(ran.divides > 0, matches!(seed % 5, 0 | 3), "seed {seed}: {ran:?}");
        let completed = ran.splits + ran.moves + ran.merges + ran.divides;
        assert!(
            ran.writes > 1_000 && completed > 10 && ran.cancellations > 3 && ran.failovers > 10,
            "{ran:?}"
        );
    }
}

/// Seeds that end in 6 have concurrent repartitions. This runs them until one has overtaken another.
#[test]
fn chat_invariants_hold_during_concurrent_repartitions() {
    let is_covered = (16..100).step_by(10).any(|seed| {
        let report = short(seed);
        assert_eq!(report.violations, [], "seed {seed}");
        let ran = report.repartitions;
        ran.concurrent > 10 && ran.overtaken > 0 && ran.rollbacks > 0
    });
    assert!(is_covered);
}

#[test]
#[ignore = "slow"]
fn full_chat_invariants_hold_during_repartitions() {
    for seed in 6..=40 {
        assert_eq!(short(seed).violations, [], "seed {seed}");
    }
}

#[test]
fn refused_message_may_be_stored_after_its_successor_when_resent() {
    assert_eq!(run(&Options::new(32)).violations, []);
}

#[test]
fn former_leader_cannot_publish_a_split_that_has_been_merged() {
    assert_eq!(run(&Options::new(54)).violations, []);
}
