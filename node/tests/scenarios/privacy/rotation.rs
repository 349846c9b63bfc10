//! Storage key rotation under load, with a paused node, a killed leader and a key file that loses a line.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::authority::base64_key;
use crate::support::load::{Pair, TRICKLE, pace_each};
use crate::support::repartition::await_control_group;
use crate::support::{TestCluster, eventually, replace_file};
use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

/// Prints the key ID of every encrypted value. Row keys, the only other binary values, are shorter.
const PRINT_KEY_IDS: &str = r#"
import sqlite3, sys
for file in sys.argv[1:]:
    database = sqlite3.connect(file)
    for (table,) in database.execute("SELECT name FROM sqlite_master WHERE type = 'table' AND sql LIKE '%version BIGINT%'").fetchall():
        for row in database.execute(f"SELECT * FROM {table}"):
            for cell in row:
                if isinstance(cell, bytes) and len(cell) > 16:
                    print(cell[1:5].hex())
"#;

/// Pauses a process while holding the files' write locks. One that was paused with a lock would block all
/// writers.
const PAUSE: &str = r#"
import glob, os, signal, sqlite3, sys, time
databases = [sqlite3.connect(file, timeout=30) for file in sys.argv[2:]]
for database in databases:
    database.execute("BEGIN IMMEDIATE")
os.kill(int(sys.argv[1]), signal.SIGSTOP)
while any("(stopped)" not in open(file).read() for file in glob.glob(f"/proc/{sys.argv[1]}/task/*/status")):
    time.sleep(0.001)
"#;

/// Runs a script with the database files as its last arguments, and returns its output.
fn python(cluster: &TestCluster, script: &str, argument: Option<u32>) -> String {
    let files = ["d0.db", "d1.db"].map(|file| cluster.directory.path().join("data").join(file));
    let output = Command::new("python3")
        .args(["-c", script])
        .args(argument.map(|argument| argument.to_string()))
        .args(files)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub(super) fn key_ids(cluster: &TestCluster) -> BTreeSet<String> {
    let ids = python(cluster, PRINT_KEY_IDS, None);
    ids.lines().map(str::to_owned).collect()
}

pub(super) fn write_ring(cluster: &TestCluster, keys: &[u8]) {
    let lines: Vec<String> = keys.iter().map(|key| base64_key(*key)).collect();
    replace_file(&cluster.directory.path().join("storage.key"), &lines.join("\n"));
}

async fn until_cause(cluster: &TestCluster, node: usize, code: &str) {
    cluster
        .until_status(node, code, |status| status["causes"].to_string().contains(code))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn rotation_under_load_survives_failures_and_leaves_no_old_key() {
    let mut cluster = TestCluster::start(3, &["d0", "d1"]).await;
    await_control_group(&cluster).await;
    let mut pairs = Vec::new();
    for number in 0..2 {
        pairs.push(Pair::begin(&cluster, number, Duration::from_millis(50)).await);
    }
    pairs[0].more(20).await;
    let old = key_ids(&cluster);
    assert_eq!(old.len(), 1, "{old:?}");

    // A stall can have started an election.
    let mut leader = None;
    eventually("a leader", async || {
        let name = cluster.status(0).await["control"]["leader"].take();
        leader = cluster.nodes.iter().position(|node| name == node.name);
        leader.is_some()
    })
    .await;
    let leader = leader.unwrap();
    let paused = (leader + 1) % 3;
    let third = (leader + 2) % 3;
    python(&cluster, PAUSE, Some(cluster.pid(paused)));
    write_ring(&cluster, &[7, 8]);
    cluster
        .until_status(third, "the new key is active", |status| {
            status["storageKey"]["active"] == 2
        })
        .await;
    cluster.kill(leader);
    cluster.resume(paused);
    for node in [paused, third] {
        cluster
            .until_status(node, "the rotation is complete", |status| {
                status["storageKey"]["completed"] == 2
            })
            .await;
    }

    pace_each(&pairs, TRICKLE);

    // Running nodes keep the key. One that starts without it waits for the file.
    write_ring(&cluster, &[7]);
    cluster.spawn(leader);
    for node in [leader, third] {
        until_cause(&cluster, node, "TIM-S123").await;
    }
    assert_eq!(cluster.status(leader).await["ready"], false);
    pairs[0].pace(Duration::from_millis(10));
    pairs[0].more(20).await;
    write_ring(&cluster, &[7, 8]);
    cluster.ready(leader).await;

    for (number, pair) in pairs.into_iter().enumerate() {
        pair.check_stored(&cluster, number).await;
    }
    let new = key_ids(&cluster);
    assert!(new.len() == 1 && new != old, "{new:?}");
}
