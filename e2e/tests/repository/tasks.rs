//! Checks the lists of background tasks against the code. The supervisor checks only the tasks that it
//! starts.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::error_codes::sources;
use std::collections::BTreeSet;
use tim_e2e::generate::repository_root;
use tim_node_runtime::jobs;
use tim_node_runtime::task::Kind;

fn declared(kind: Kind) -> BTreeSet<String> {
    let tasks = tim_node::declared_tasks().into_iter().flat_map(|(_, list)| list);
    let mut names = BTreeSet::new();
    for task in tasks.filter(|task| task.kind == kind) {
        assert!(names.insert(task.name.to_owned()), "{task:?} is declared twice");
    }
    names
}

/// Returns the first string after each occurrence of `call` in the node's code.
fn names_in(call: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for source in sources() {
        if source.path.starts_with("node/") && !source.path.ends_with("tests.rs") {
            // `source.text` ends at the first `#[cfg(test)]`, which may precede the code.
            let text = std::fs::read_to_string(repository_root().join(&source.path)).unwrap();
            let calls = text.split(call).skip(1);
            names.extend(calls.map(|rest| rest.split('"').nth(1).unwrap().to_owned()));
        }
    }
    names
}

#[test]
fn every_task_is_declared_with_its_kind() {
    let jobs = BTreeSet::from(jobs::Kind::ALL.map(|kind| kind.name().to_owned()));
    assert_eq!(declared(Kind::Job), jobs);
    let periodic = names_in("Periodic::new(");
    assert_eq!(declared(Kind::Periodic), periodic);
    let others = &jobs | &periodic;
    let drivers = declared(Kind::Driver);
    assert!(jobs.is_disjoint(&periodic) && drivers.is_disjoint(&others));
    assert_eq!(&names_in("supervisor.run(") - &(&others | &drivers), [].into());
}
