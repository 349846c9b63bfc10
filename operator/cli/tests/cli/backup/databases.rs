//! Managed databases that a restore adds, and a lost one that is refilled.

use super::{fails, manifest, succeeds};
use crate::common::{Place, await_that, ensure_node_program};
use serde_json::{Value, json};
use std::path::PathBuf;

/// Enough that every database has about its share of them.
const ACCOUNTS: u32 = 400;

fn with_databases(managed: &Value) -> Place {
    let place = Place::empty();
    let cluster = json!({
        "apiVersion": "timcluster.io/v1alpha1", "kind": "TimCluster", "metadata": {"name": "chat"},
        "spec": {"replicas": 1, "managedDatabases": managed},
    });
    std::fs::write(place.file(), cluster.to_string()).unwrap();
    place
}

/// Returns a stopped cluster with [`ACCOUNTS`] accounts, and the backup `backups/monday`.
fn backed_up(count: u32) -> Place {
    ensure_node_program();
    let place = with_databases(&json!({"count": count}));
    let account = |number| json!({"type": "account", "account": {"name": format!("user{number}")}});
    let lines = Vec::from_iter((0..ACCOUNTS).map(|number| account(number).to_string()));
    std::fs::write(place.folder.path().join("accounts.jsonl"), lines.join("\n")).unwrap();
    succeeds(&place, "up chat.yaml --detach");
    await_that("the feature level allows an import", || {
        place.exit_code(&["bulk-import", "accounts.jsonl"]) == 0
    });
    succeeds(&place, "backup chat --to backups/monday");
    succeeds(&place, "down");
    place
}

fn file(place: &Place, number: u32, extension: &str) -> PathBuf {
    let name = format!(".tim/chat/data/db-{number}.{extension}");
    place.folder.path().join(name)
}

/// Returns the number of accounts in each database of a stopped cluster.
fn accounts(place: &Place) -> Vec<u32> {
    let count = |file: PathBuf| {
        let database = rusqlite::Connection::open(file).unwrap();
        let counted = database.query_row("SELECT count(*) FROM tim_account", [], |row| row.get::<_, u32>(0));
        counted.unwrap()
    };
    let files = (1..=u32::MAX).map(|number| file(place, number, "db"));
    files.take_while(|file| file.exists()).map(count).collect()
}

#[test]
#[ignore = "starts processes"]
fn restore_adds_the_databases_that_the_backup_needs_within_max_count() {
    let source = backed_up(1);
    let root = source.folder.path().display();
    let restore =
        format!("restore {root}/backups/monday --storage-key-file {root}/.tim/chat/keys/storage.key");
    let tiny = with_databases(&json!({"count": 1, "capacity": "1Ki"}));
    let refusal = tiny.run(&Vec::from_iter(restore.split(' ')));
    let told = String::from_utf8_lossy(&refusal.stderr);
    assert!(told.contains("TIM-S235 the backup has about "), "{told}");
    let (_, size) = told.split_once(" has about ").unwrap();
    let kibibytes: f64 = size.split_once("Ki of rows").unwrap().0.parse().unwrap();

    // No database is filled to the brim, so two of these are not enough.
    let capacity = format!("{:.0}Ki", kibibytes / 2.0);
    let limited = |count: u32| with_databases(&json!({"count": 1, "maxCount": count, "capacity": capacity}));
    fails(&limited(2), &restore, 1, "TIM-S235");
    let target = limited(8);
    assert!(succeeds(&target, &restore).contains("chat: restored"));
    fails(&target, &restore, 5, "--dir");
    let restored = accounts(&target);
    assert!(restored.len() == 3 && !restored.contains(&0), "{restored:?}");
    assert_eq!([restored.iter().sum::<u32>()], accounts(&source)[..]);
}

/// Takes the backup `damaged`, and changes a byte in each of its segments.
fn take_a_damaged_backup(place: &Place) {
    let taken = manifest(place, "backup chat --to damaged");
    let segments = format!("damaged/segments-{}", taken["id"].as_str().unwrap());
    for entry in std::fs::read_dir(place.folder.path().join(segments)).unwrap() {
        let segment = entry.unwrap().path();
        let mut bytes = std::fs::read(&segment).unwrap();
        bytes[0] ^= 1;
        std::fs::write(segment, bytes).unwrap();
    }
}

fn remove_the_second_database(place: &Place) {
    for extension in ["db", "db-wal", "db-shm"] {
        let _ = std::fs::remove_file(file(place, 2, extension));
    }
}

#[test]
#[ignore = "starts processes"]
fn lost_file_is_refilled_and_an_intact_one_is_left_alone() {
    let place = backed_up(2);
    let before = accounts(&place);
    assert!(before.len() == 2 && !before.contains(&0), "{before:?}");
    take_a_damaged_backup(&place);
    remove_the_second_database(&place);
    fails(&place, "up chat.yaml --detach --timeout=1h", 3, "TIM-K170");
    place.await_status("a serving node", |status| {
        status["nodes"][0]["state"] == "serving"
    });

    assert!(succeeds(&place, "refill chat db-1 --from backups").contains("is not lost"));
    fails(&place, "refill chat db-2", 1, "TIM-S229");
    place.await_status("a lost database", |status| {
        status["partitions"][1]["state"] == "lost"
    });
    fails(&place, "refill chat db-2 --accept-loss", 5, "confirmation");
    fails(&place, "refill chat db-2 --from damaged", 1, "TIM-S154");
    let refill = "refill chat db-2 --from backups";
    assert!(succeeds(&place, &format!("{refill} --dry-run")).contains("backups/monday"));
    assert!(succeeds(&place, refill).contains("db-2 is refilled"));
    place.await_status("a repaired rewind", |status| {
        status["rewind"]["lostAccounts"] == 0
    });
    succeeds(&place, "acknowledge chat --yes --timeout=1h");
    place.await_healthy(1);
    assert!(succeeds(&place, refill).contains("is not lost"));
    succeeds(&place, "down");
    assert_eq!(accounts(&place), before);
}

#[test]
#[ignore = "starts processes"]
fn file_that_is_removed_under_a_running_node_is_refilled_at_once() {
    let place = backed_up(2);
    let before = accounts(&place);
    succeeds(&place, "up chat.yaml --detach");
    remove_the_second_database(&place);
    assert!(succeeds(&place, "refill chat db-2 --from backups").contains("db-2 is refilled"));
    succeeds(&place, "down");
    assert_eq!(accounts(&place), before);
}
