//! The tenant exports and the backup in the archives `tenants-sqlite` and `company-sqlite`.

use super::extracted::Extracted;
use crate::common::{Running, await_that, ensure_node_program};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tim_test_support::fixture;

/// Edits `config.inline` of the TimCluster, which is the manifest's first document.
fn edit_inline(fixture: &Extracted, edit: impl FnOnce(&mut Value)) {
    let text = std::fs::read_to_string(fixture.place.file()).unwrap();
    let (cluster, secrets) = text.split_at(text.find("\n---\n").unwrap_or(text.len()));
    let mut cluster: Value = serde_json::from_str(cluster).unwrap();
    edit(&mut cluster["spec"]["config"]["inline"]);
    std::fs::write(fixture.place.file(), format!("{cluster}{secrets}")).unwrap();
}

fn write_manifest(fixture: &Extracted, inline: &Value) {
    edit_inline(fixture, |present| present.clone_from(inline));
}

/// The releases derived their IDs, which a new cluster does only if its manifest says so.
fn derive_ids(fixture: &Extracted) {
    edit_inline(fixture, |inline| inline["accounts"]["ids"] = "derived".into());
}

fn start(fixture: &Extracted, is_restored: bool) -> Running {
    let up = fixture.start(&format!(
        "up chat.yaml --port {}",
        tim_test_support::free_port().unwrap()
    ));
    await_that("the data directory exists", || {
        fixture.path(".tim/chat/nodes").is_dir()
    });
    if is_restored {
        fixture.accept_restore();
    }
    fixture.place.await_healthy(1);
    up
}

/// Returns a record's room, or else its accounts.
fn conversation(record: &Value) -> BTreeSet<String> {
    let keys: &[&str] = if record["room"].is_null() {
        &["account", "peer", "from", "to"]
    } else {
        &["room"]
    };
    keys.iter()
        .filter_map(|key| record.get(key))
        .map(Value::to_string)
        .collect()
}

/// Returns an export's records with the content of their files, in a fixed order. An import renumbers the
/// messages, so a reference to one is replaced by its time.
fn records(fixture: &Extracted, directory: &str) -> Vec<String> {
    let read = |name: &str| std::fs::read_to_string(fixture.path(directory).join(name)).unwrap();
    let mut records = Vec::new();
    let parse = |line: &str| serde_json::from_str::<Value>(line).unwrap();
    let lines = read("records.jsonl");
    let all = Vec::from_iter(lines.lines().skip(1).map(parse));
    for mut record in all.clone() {
        let own = conversation(&record);
        for pointer in [
            "/firstUnread",
            "/lastCleared",
            "/hidden/0/first",
            "/hidden/0/last",
        ] {
            if let Some(id) = record.pointer_mut(pointer) {
                let message = all
                    .iter()
                    .find(|other| other["id"] == *id && conversation(other) == own);
                *id = message.unwrap()["sentAt"].clone();
            }
        }
        record["id"] = Value::Null;
        if let Some(path) = record.pointer_mut("/file/path") {
            *path = read(path.as_str().unwrap()).into();
        }
        records.push(record.to_string());
    }
    records.sort_unstable();
    records
}

#[test]
#[ignore = "starts processes"]
fn released_tenant_export_imports_whole() {
    ensure_node_program();
    for release in fixture::releases_with("tenants-sqlite").unwrap() {
        let fixture = Extracted::new(&release, "tenants-sqlite");
        fixture.lose_cluster();
        write_manifest(&fixture, &json!({"tenants": {"enabled": true}}));
        derive_ids(&fixture);
        let _up = start(&fixture, false);
        fixture.run("bulk-import export/records.jsonl");
        fixture.run("tenants export shop again");
        assert_eq!(records(&fixture, "again"), records(&fixture, "export"));
    }
}

#[test]
#[ignore = "starts processes"]
fn released_views_of_format_3_are_stored_and_import_whole() {
    ensure_node_program();
    for release in fixture::releases_with("company-sqlite").unwrap() {
        for is_imported in [false, true] {
            let fixture = Extracted::new(&release, "company-sqlite");
            write_manifest(&fixture, &json!({"tenants": {"enabled": true}}));
            if is_imported {
                fixture.lose_cluster();
                derive_ids(&fixture);
            }
            let _up = start(&fixture, false);
            if is_imported {
                fixture.run("bulk-import export/records.jsonl");
            }
            fixture.run("tenants export firm again");
            assert_eq!(records(&fixture, "again"), records(&fixture, "export"));
        }
    }
}

#[test]
#[ignore = "starts processes"]
fn released_backup_keeps_its_settings_and_reports() {
    ensure_node_program();
    for release in fixture::releases_with("tenants-sqlite").unwrap() {
        let fixture = Extracted::new(&release, "tenants-sqlite");
        fixture.lose_cluster();
        let restore = "restore backup chat.yaml --storage-key-file lost/chat/keys/storage.key";
        write_manifest(&fixture, &json!({}));
        let refusal = fixture.place.run(&Vec::from_iter(restore.split(' ')));
        assert!(
            String::from_utf8_lossy(&refusal.stderr).contains("TIM-S190"),
            "{refusal:?}"
        );

        let tenants = json!({"enabled": true, "list": [{"domain": "shop", "registration": "invitation"}]});
        write_manifest(
            &fixture,
            &json!({"accounts": {"self_deletion": false}, "tenants": tenants}),
        );
        fixture.run(restore);
        let _up = start(&fixture, true);
        let reports = fixture.run("reports list --output json");
        assert!(reports.contains("third time today"), "{reports}");
    }
}

/// The export has a mute, hidden history and declared names, and the backup has blocks.
#[test]
#[ignore = "starts processes"]
fn released_export_of_format_4_imports_and_equals_the_restored_backup() {
    ensure_node_program();
    for release in fixture::releases_with("backend-sqlite").unwrap() {
        for is_imported in [false, true] {
            let fixture = Extracted::new(&release, "backend-sqlite");
            fixture.lose_cluster();
            if is_imported {
                derive_ids(&fixture);
            } else {
                fixture.run("restore backup chat.yaml --storage-key-file lost/chat/keys/storage.key");
            }
            let _up = start(&fixture, !is_imported);
            if is_imported {
                fixture.run("bulk-import export/records.jsonl");
            }
            fixture.run("tenants export shop again");
            let exported = records(&fixture, "again");
            let mut expected = records(&fixture, "export");
            if is_imported {
                // An import stores an edited message without its edit, and only an edit can add a mention.
                let added = format!(
                    r#""extend":{{"tim.added_mentions":"{}"}},"#,
                    fixture.facts["judy"]
                );
                let edited = expected
                    .iter_mut()
                    .find(|record| record.contains(&added))
                    .unwrap();
                *edited = edited.replace(&added, "");
                expected.sort_unstable();
            }
            assert_eq!(exported, expected);
            for field in ["mutedUntil", "hidden", "declaredName", "declared"] {
                let key = format!("\"{field}\":");
                assert!(exported.iter().any(|record| record.contains(&key)), "{field}");
            }
        }
    }
}
