//! Registration in several data centres.

use tim_simulator::registration::run;
use tim_simulator::{Mutation, Options, Part};

/// Seeds within which each planted bug must be found.
const SEEDS: u64 = 300;

#[test]
fn no_name_gets_two_owners_and_a_majority_registers() {
    let reports = Vec::from_iter((1..=8).map(|seed| run(&Options::new(seed))));
    for (seed, report) in (1..).zip(&reports) {
        assert_eq!(report.violations, [], "seed {seed}");
    }
    let mut upgraded = reports.iter().filter(|report| report.created_alone > 0);
    assert!(upgraded.any(|report| report.created_by_vote > 100 && report.handovers > 8));
    assert_eq!(run(&Options::new(1)).trace_hash, reports[0].trace_hash);
}

/// In these seeds, the registrar is retired before all members have its last accounts.
#[test]
fn accounts_of_a_retired_registrar_keep_their_owners() {
    for seed in [148, 539] {
        assert_eq!(run(&Options::new(seed)).violations, [], "seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn full_planted_bugs_give_a_name_two_owners() {
    for mutation in Mutation::ALL
        .into_iter()
        .filter(|mutation| mutation.part() == Part::Registration)
    {
        let mut violations = (1..=SEEDS).flat_map(|seed| {
            let options = Options {
                mutation: Some(mutation),
                ..Options::new(seed)
            };
            run(&options).violations
        });
        let is_found = violations.any(|violation| violation.what.contains("gave out"));
        assert!(is_found, "{} in {SEEDS} seeds", mutation.name());
    }
}
