//! Repartitions while a database server fills up, is away or loses its last second.

use std::collections::BTreeSet;

use tim_simulator::disks::{Bug, Case, run};
use tim_simulator::pairwise;

fn values(case: &Case) -> Vec<String> {
    vec![
        format!("{:?}", case.kind),
        format!("{:?}", case.course),
        format!("{:?} {:?}", case.placement, case.side),
        format!("{:?}", case.fault),
        format!("{:?}", case.point),
    ]
}

/// Returns the kinds of the phases in which the cases have ended.
fn check(cases: &[Case]) -> BTreeSet<String> {
    let mut endings = BTreeSet::new();
    let mut broken = Vec::new();
    for case in cases {
        let report = run(case, None);
        endings.insert(format!("{:?}", report.phase).chars().take(20).collect());
        if !report.violations.is_empty() {
            broken.push(format!("{case:?}: {:?}", report.violations));
        }
    }
    let first = broken[..broken.len().min(20)].join("\n");
    assert!(
        broken.is_empty(),
        "{} of {} cases:\n{first}",
        broken.len(),
        cases.len()
    );
    endings
}

#[test]
fn repartition_survives_each_pair_of_circumstances() {
    let endings = check(&pairwise::select(Case::all(), values));
    // Completed, cancelled, rolled back, and failed because of a crash or a full disk.
    assert_eq!(endings.len(), 5, "{endings:?}");
}

#[test]
#[ignore = "slow"]
fn repartition_survives_each_fault_of_each_server_at_each_point() {
    check(&Case::all());
}

#[test]
#[ignore = "slow"]
fn planted_bugs_are_found() {
    let cases = Case::all();
    for (bug, invariant) in [
        (Bug::DeleteBeforeFlush, "messages"),
        (Bug::NoAbandonedCleanup, "erasure"),
        (Bug::SharedDiskIgnored, "space"),
        (Bug::ReverseCopyWithoutReserve, "space"),
        (Bug::RefusedMessagesIgnored, "space"),
        (Bug::DeletionNotRecorded, "erasure"),
        (Bug::DeletionOvertakesBatch, "erasure"),
        (Bug::ReserveLeftBehind, "space"),
    ] {
        let finds = |case: &&Case| {
            let violations = run(case, Some(bug)).violations;
            violations
                .iter()
                .any(|violation| violation.invariant == invariant)
        };
        let found = cases.iter().find(finds);
        assert!(
            found.is_some_and(|case| run(case, None).violations.is_empty()),
            "{bug:?}"
        );
    }
}
