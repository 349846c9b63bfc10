//! `tim backup`, `tim backup verify` and `tim restore`.

#![allow(clippy::unwrap_used, reason = "tests")]

mod kills;

use crate::common::{Place, ensure_node_program};
use serde_json::Value;

const ONE_DATABASE: &str =
    "{apiVersion: timcluster.io/v1alpha1, kind: TimCluster, metadata: {name: copy}, spec: {replicas: 1}}";

fn succeeds(place: &Place, line: &str) -> String {
    let output = place.run(&line.split_whitespace().collect::<Vec<_>>());
    assert!(
        output.status.success(),
        "{line}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

fn fails(place: &Place, line: &str, exit_code: i32, code: &str) {
    let output = place.run(&line.split_whitespace().collect::<Vec<_>>());
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(exit_code), "{line}: {errors}");
    assert!(errors.contains(code), "{line}: {errors}");
}

fn manifest(place: &Place, line: &str) -> Value {
    serde_json::from_str(&succeeds(place, &format!("{line} -o json"))).unwrap()
}

#[test]
#[ignore = "starts processes"]
fn running_cluster_is_backed_up_and_restored_under_another_name_and_layout() {
    ensure_node_program();
    let (source, target) = (Place::with_example(), Place::empty());
    succeeds(&source, "up chat.yaml --replicas 1 --detach");
    succeeds(&source, "bench direct --pairs 1 --rate 20 --duration 1s");
    let taken = manifest(&source, "backup chat --to monday");
    assert!(taken["rows"].as_u64().unwrap() > 4, "{taken}");
    fails(&source, "backup chat --to monday", 5, "TIM-S151");
    fails(&source, "backup chat", 2, "--to");
    fails(
        &source,
        "backup chat --to s3://bucket/x",
        2,
        "backup.s3.access_key_id_file",
    );
    fails(&source, "backup chat --to x --s3-region r", 2, "s3://");
    let root = source.folder.path().display();
    let (backup, key) = (
        format!("{root}/monday"),
        format!("--storage-key-file {root}/.tim/chat/keys/storage.key"),
    );
    fails(&source, &format!("restore {backup} {key}"), 5, "running");
    succeeds(&source, "down");
    fails(&source, &format!("restore {backup} {key}"), 5, "TIM-S157");

    assert!(succeeds(&target, &format!("backup verify {backup}")).contains("all checksums match"));
    assert_eq!(manifest(&target, &format!("backup verify {backup} {key}")), taken);
    fails(&target, "backup verify nowhere", 1, "TIM-S159");
    std::fs::write(target.file(), ONE_DATABASE).unwrap();
    std::fs::write(
        target.folder.path().join("wrong.key"),
        format!("{}=", "A".repeat(43)),
    )
    .unwrap();
    fails(
        &target,
        &format!("restore {backup} --storage-key-file wrong.key"),
        1,
        "TIM-S155",
    );
    assert!(!target.folder.path().join(".tim/copy").exists());
    assert!(succeeds(&target, &format!("restore {backup} {key}")).contains("copy: restored"));
    let again = manifest(&target, "backup --to stopped");
    assert_eq!((&again["rows"], &again["keys"]), (&taken["rows"], &taken["keys"]));
    succeeds(&target, "up --detach");
    succeeds(&target, "bench direct --pairs 1 --rate 20 --duration 1s");
    succeeds(&target, "down");
}
