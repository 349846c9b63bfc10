//! `tim backup`, its subcommands, and `tim restore`.

#![allow(clippy::unwrap_used, reason = "tests")]

mod databases;
mod kills;
mod recovery;

use crate::common::{Place, ensure_node_program, schema};
use serde_json::{Value, json};
use std::path::PathBuf;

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

/// The cluster runs, and has the whole backup `monday`.
fn lose_a_file_and_back_up(source: &Place) {
    let status = source.await_healthy(1);
    let url = status["nodes"][0]["clientUrl"].as_str().unwrap();
    for is_new in [true, false] {
        kills::send_attachment(url, is_new);
    }
    let first = |directory: PathBuf| {
        let mut paths = std::fs::read_dir(directory)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        // The probe has a longer name than a subdirectory, and a shorter one than an attachment.
        paths
            .find(|path| matches!(path.file_name().unwrap().len(), 2 | 32))
            .unwrap()
    };
    std::fs::remove_file(first(first(source.folder.path().join(".tim/chat/attachments")))).unwrap();
    fails(source, "backup chat --to tuesday", 3, "TIM-S165");
    fails(source, "backup verify tuesday", 3, "lost attachments: 1,");
    let listed = manifest(source, "backup list .");
    let violations = schema::violations(&schema::committed("backups.schema.json"), &listed);
    assert!(violations.is_empty(), "{violations:?}");
    let row = |backup: &Value| json!([backup["name"], backup["state"]]);
    let rows: Value = listed["backups"].as_array().unwrap().iter().map(row).collect();
    assert_eq!(rows, json!([["monday", "whole"], ["tuesday", "lacksData"]]));
}

/// The cluster has one attachment's file.
fn damage_a_file_and_restore_the_rest(source: &Place, key: &str) {
    fails(source, "backup chat --incremental --to chain/a", 3, "TIM-S165");
    let chain = source.folder.path().join("chain");
    let text = std::fs::read_to_string(chain.join("a/manifest.jsonl")).unwrap();
    let taken: Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
    // The file, its list and the catalogue are written in this order.
    let number = taken["index"]["catalogue"]["number"].as_u64().unwrap() - 2;
    let file = chain.join(format!(
        ".shared/segments-{}/{number:08}.0",
        taken["id"].as_str().unwrap()
    ));
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[0] ^= 1;
    std::fs::write(file, bytes).unwrap();

    let target = Place::empty();
    std::fs::write(target.file(), std::fs::read(source.file()).unwrap()).unwrap();
    let restore = format!("restore {}/a {key}", chain.display());
    fails(&target, &restore, 1, "--skip-damaged");
    fails(
        &target,
        &format!("{restore} --skip-damaged"),
        3,
        "attachments: 1)",
    );
    succeeds(&target, "up --dry-run");

    fails(
        source,
        &format!("backup verify chain/a {key}"),
        1,
        "damage to attachment",
    );
    let output = source.run(&["backup", "chat", "--incremental", "--to", "chain/b"]);
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("were damaged or missing"),
        "{output:?}"
    );
    fails(source, "backup verify chain/b", 3, "TIM-S165");
}

#[test]
#[ignore = "starts processes"]
fn running_cluster_is_backed_up_and_restored_under_another_name_and_layout() {
    ensure_node_program();
    let source = Place::with_example();
    let target = Place::empty();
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
    let backup = format!("{root}/monday");
    let key = format!("--storage-key-file {root}/.tim/chat/keys/storage.key");
    fails(&source, &format!("restore {backup} {key}"), 5, "running");
    lose_a_file_and_back_up(&source);
    succeeds(&source, "down");
    damage_a_file_and_restore_the_rest(&source, &key);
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
    fails(&target, "up --dry-run", 5, "TIM-S158");
    assert!(succeeds(&target, &format!("restore {backup} {key}")).contains("copy: restored"));
    let again = manifest(&target, "backup --to stopped");
    assert_eq!((&again["rows"], &again["keys"]), (&taken["rows"], &taken["keys"]));
    let [first, second] =
        ["a", "b"].map(|name| manifest(&target, &format!("backup --incremental --to chain/{name}")));
    assert_eq!(first["writtenBytes"], first["bytes"]);
    assert!(
        second["writtenBytes"].as_u64() < second["bytes"].as_u64(),
        "{second}"
    );
    succeeds(&target, "up --detach");
    succeeds(&target, "bench direct --pairs 1 --rate 20 --duration 1s");
    succeeds(&target, "down");
}

#[test]
fn place_without_its_option_gets_the_right_form() {
    let form = "\"backups/monday\". try: tim backup CLUSTER --to PLACE";
    fails(&Place::empty(), "backup chat backups/monday", 2, form);
}

#[test]
fn restore_refuses_a_directory_without_the_withdrawal_log() {
    let command = "restore monday chat.yaml --storage-key-file missing.key --withdrawals-from nowhere";
    fails(&Place::with_example(), command, 2, "nowhere has no volumes");
}

#[test]
fn failed_restore_keeps_up_from_creating_an_empty_cluster() {
    // The first fails before the cluster's name is known, and the second after.
    for manifest in ["missing.yaml", "chat.yaml"] {
        let place = Place::with_example();
        let restore = [
            "restore",
            "monday",
            manifest,
            "--storage-key-file",
            "missing.key",
            "--dir",
            "restored",
        ];
        assert_ne!(place.exit_code(&restore), 0);
        fails(&place, "up --dir restored --dry-run", 5, "TIM-S158");
        succeeds(&place, "up --dir restored --dry-run --fresh");
        succeeds(&place, "up --dry-run");
    }
}
