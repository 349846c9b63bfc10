//! Presence repairs itself on busy nodes. `--nocapture` prints the counts.

#![allow(clippy::print_stdout, reason = "the counts are for the manual")]

use tim_simulator::overload::{Report, Scenario, run};
use tim_simulator::{Mutation, Options};

#[track_caller]
fn settles(seed: u64, scenario: Scenario) -> Report {
    let report = run(&Options::new(seed), scenario);
    println!("{scenario:?}: {report:?}");
    assert_eq!(report.violations, [], "seed {seed}");
    report
}

fn assert_eager_retry_is_found(scenario: Scenario) {
    let options = Options {
        mutation: Some(Mutation::EagerRetry),
        ..Options::new(1)
    };
    let report = run(&options, scenario);
    println!("with the eager retry: {report:?}");
    assert!(report.registrations > 2 * report.necessary && !report.violations.is_empty());
}

#[test]
fn slow_cluster_doubles_without_a_retry_storm() {
    settles(1, Scenario::SMALL);
}

#[test]
fn eager_retry_is_found() {
    assert_eager_retry_is_found(Scenario::SMALL);
}

#[test]
fn settled_traffic_does_not_grow_with_the_sessions() {
    let bytes = |sessions| {
        let scenario = Scenario {
            nodes: 3,
            sessions,
            doubles: false,
            slows: false,
            ..Scenario::SMALL
        };
        settles(1, scenario).idle_bytes
    };
    assert_eq!(bytes(1_500), bytes(150));
}

#[test]
#[ignore = "slow"]
fn full_sixteen_busy_nodes_double_and_slow_down() {
    for seed in 1..=3 {
        for (doubles, slows) in [(true, false), (false, true), (true, true)] {
            settles(
                seed,
                Scenario {
                    doubles,
                    slows,
                    ..Scenario::LARGE
                },
            );
        }
    }
    assert_eager_retry_is_found(Scenario::LARGE);
}
