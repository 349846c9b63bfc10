//! Edits to `spec.databases` under `tim up`.

use super::{pids, place};
use crate::common::await_that;

const D1: &str = "  - name: d1\n    dsnSecretRef: {name: chat-d1, key: dsn}\n";
const D2: &str = "  - name: d2\n    dsnSecretRef: {name: chat-d2, key: dsn}\n";

#[test]
#[ignore = "starts processes"]
fn databases_are_added_refused_and_removed_without_a_restart() {
    let place = place();
    place.edit("replicas: 3", "replicas: 1");
    let mut up = place.start(&["up", "chat.yaml"]);
    up.await_output("Ctrl-C stops");
    let before = pids(&place.await_healthy(1));
    let path = |path: &str| place.folder.path().join(".tim/chat").join(path);

    place.edit("    - {from: 524288, database: d1}\n", "");
    place.edit(D1, D2);
    await_that("the node opens d2", || path("data/d2.db").exists());
    up.await_output("TIM-S121");
    let refusal = "TIM-S121 databases: \"d1\" stays in use until tim move has moved its range at slot 524288. \
        try: tim move chat --from 524288";
    let unwrapped = || up.output().split_whitespace().collect::<Vec<_>>().join(" ");
    await_that(refusal, || unwrapped().contains(refusal));

    place.edit(D2, D1);
    up.await_output("resolved: TIM-S121");
    await_that("the node closes d2", || {
        let log = std::fs::read_to_string(path("logs/chat-0.log")).unwrap();
        log.lines()
            .any(|line| line.contains("database closed") && line.contains("d2"))
    });
    assert!(path("data/d2.db").exists() && !path("dsn/d2").exists());
    assert_eq!(pids(&place.await_healthy(1)), before);
    up.signal("-TERM");
    assert_eq!(up.await_end().code(), Some(0));
}

#[test]
#[ignore = "starts processes"]
fn managed_databases_are_scaled_retired_and_never_replaced_with_empty_files() {
    let place = place();
    let manifest = "apiVersion: timcluster.io/v1alpha1\nkind: TimCluster\nmetadata: {name: chat}\n\
                    spec: {replicas: 1, managedDatabases: {count: 2}}\n";
    std::fs::write(place.file(), manifest).unwrap();
    let path = |name: &str| place.folder.path().join(".tim/chat/data").join(name);
    let run = |line: &str| {
        let output = place.run(&line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    run("up chat.yaml --detach");
    run("scale chat --databases 3 --wait");
    place.await_screen(&["status"], 0, |screen| {
        screen.contains("db-1, db-2, db-3: Serving")
    });
    let applied = run("up chat.yaml --dry-run");
    assert!(applied.contains("already matches"), "{applied}");
    run("scale chat --databases 2 --wait");
    await_that("db-3 is retired", || path("db-3.retired").exists());
    // The supervisor writes the status after it has marked the file.
    let retired = "db-3: Retired; holds no data; you can delete file db-3.db";
    place.await_screen(&["status"], 0, |screen| screen.contains(retired));
    assert!(path("db-3.db").exists() && !path("sqlite.db").exists());
    run("down");

    std::fs::rename(path("db-2.db"), path("moved")).unwrap();
    let mut up = place.start(&["up", "chat.yaml"]);
    await_that("the missing file is reported", || {
        (up.output() + &up.errors()).contains("TIM-K170")
    });
    assert!(!path("db-2.db").exists());
    std::fs::rename(path("moved"), path("db-2.db")).unwrap();
    place.await_healthy(1);
    up.signal("-TERM");
    up.await_end();
}
