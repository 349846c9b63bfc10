//! The lists, and a tenant's move from one cluster to another.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::{Place, await_that, ensure_node_program, schema};
use serde_json::{Value, json};
use std::path::Path;

fn start() -> Place {
    let place = Place::with_example();
    // The two clusters have different storage keys.
    let settings =
        "      tenants: {enabled: true}\n      accounts: {ids: derived, deletion: {settle_seconds: 1}}\n";
    place.edit("    inline:\n", &format!("    inline:\n{settings}"));
    let up = place.run(&["up", "chat.yaml", "--detach", "--replicas", "1"]);
    assert_eq!(up.status.code(), Some(0), "{up:?}");
    await_that("the feature level allows lists", || {
        place.exit_code(&["bots", "list"]) == 0
    });
    place
}

fn document(place: &Place, name: &str, arguments: &[&str]) -> Value {
    let output = place.run(&[arguments, &["--output", "json"][..]].concat());
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let document = serde_json::from_slice(&output.stdout).unwrap();
    let violations = schema::violations(&schema::committed(&format!("{name}.schema.json")), &document);
    assert!(violations.is_empty(), "{violations:?}");
    document
}

#[test]
#[ignore = "starts processes"]
fn tenant_is_listed_exported_erased_and_imported_elsewhere() {
    ensure_node_program();
    let old = start();
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/import");
    let imported = document(
        &old,
        "bulk-import",
        &["bulk-import", examples.join("sample.jsonl").to_str().unwrap()],
    );
    let rooms = document(&old, "room-list", &["rooms", "list"]);
    assert_eq!(
        document(&old, "room-erasure", &["rooms", "erase-deleted"])["rooms"],
        0
    );
    assert_eq!(rooms["items"][0]["room"], imported["rooms"][0]["room"]);
    let first = document(&old, "account-list", &["accounts", "list", "--limit", "2"]);
    let rest = document(
        &old,
        "account-list",
        &["accounts", "list", "--after", first["next"].as_str().unwrap()],
    );
    assert_eq!(
        [first, rest].map(|list| list["items"].as_array().unwrap().len()),
        [2, 1]
    );

    let out = old.folder.path().join("out");
    let records =
        json!({"account": 3, "block": 1, "friendship": 1, "member": 1, "message": 3, "read": 1, "room": 1});
    let counted = document(
        &old,
        "tenant-export",
        &["tenants", "export", "", "out", "--dry-run"],
    );
    assert!(counted["records"] == records && !out.exists(), "{counted}");
    assert_ne!(old.exit_code(&["tenants", "erase", ""]), 0, "it is not confirmed");
    assert_eq!(
        document(&old, "tenant-erasure", &["tenants", "erase", "", "--dry-run"])["accounts"],
        3
    );
    assert_eq!(
        document(&old, "tenant-export", &["tenants", "export", "", "out"])["records"],
        records
    );
    let file = out
        .join("files")
        .read_dir()
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    assert_eq!(
        std::fs::read(file).unwrap(),
        std::fs::read(examples.join("agenda.txt")).unwrap()
    );
    erasure_is_final(&old);
    assert_eq!(old.exit_code(&["down"]), 0);

    let new = start();
    let moved = document(
        &new,
        "bulk-import",
        &["bulk-import", out.join("records.jsonl").to_str().unwrap()],
    );
    assert_eq!(moved["comparison"]["message"]["verified"], 3);
    assert_eq!(document(&new, "room-list", &["rooms", "list"]), rooms);
    format_3_imports_whole(&new);
    account_is_banned_exported_and_deleted(&new);
    assert_eq!(new.exit_code(&["down"]), 0);
}

fn account_is_banned_exported_and_deleted(place: &Place) {
    std::fs::write(place.folder.path().join("password"), "a long password").unwrap();
    let create = [
        "accounts",
        "create",
        "--name",
        "dave",
        "--domain",
        "shop",
        "--password-file",
        "password",
    ];
    let created = document(place, "new-account", &create);
    let dave = |action: &'static str, more: &[&'static str]| {
        [&["accounts", action, "name:dave", "--domain", "shop"][..], more].concat()
    };
    let run = |arguments: Vec<&str>| document(place, "account-action", &arguments);
    let is_banned = || {
        let list = document(place, "account-list", &["accounts", "list", "--domain", "shop"]);
        // The imported accounts are in the same domain.
        let mut items = list["items"].as_array().unwrap().iter();
        let listed = items.find(|item| item["account"] == created["account"]).unwrap();
        !listed["blockedUntilUnixMillis"].is_null()
    };
    for more in [&["--for", "1h"][..], &[]] {
        run(dave("ban", more));
        assert!(is_banned());
        run(dave("unban", &[]));
        assert!(!is_banned());
    }
    for more in [&[][..], &["--yes", "--dry-run"]] {
        assert_ne!(place.exit_code(&dave("delete", more)), 0, "{more:?}");
    }

    let export = dave("export", &["--to", "dave"]);
    let exported = run(export.clone());
    assert_ne!(place.exit_code(&export), 0, "it replaces no export");
    let text = std::fs::read_to_string(place.folder.path().join("dave/records.jsonl")).unwrap();
    assert_eq!(exported["records"], text.lines().count());
    assert!(text.contains(created["account"].as_str().unwrap()), "{text}");

    run(dave("delete", &["--yes"]));
    assert_ne!(place.exit_code(&dave("export", &["--to", "gone"])), 0);
    assert!(!place.folder.path().join("gone/records.jsonl").exists());
}

/// The fixture is an export with every field of version 3, whose messages an import gives the same numbers.
fn format_3_imports_whole(place: &Place) {
    let fixture =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/import/format/fixtures/version-3.jsonl");
    document(
        place,
        "bulk-import",
        &["bulk-import", fixture.to_str().unwrap(), "--dry-run"],
    );
    document(place, "bulk-import", &["bulk-import", fixture.to_str().unwrap()]);
    let lines = |file: &Path| {
        let text = std::fs::read_to_string(file).unwrap();
        let mut lines = Vec::from_iter(text.lines().map(str::to_owned));
        lines[1..].sort_unstable();
        lines
    };
    let mut expected = lines(&fixture);
    expected[0] = r#"{"type":"header","version":4}"#.to_owned();
    for arguments in [&["default"][..], &["named", "--format-version", "4"]] {
        document(
            place,
            "tenant-export",
            &[&["tenants", "export", "shop"], arguments].concat(),
        );
        let exported = place.folder.path().join(arguments[0]).join("records.jsonl");
        assert_eq!(lines(&exported), expected, "{arguments:?}");
    }
    let refused = place.run(&["tenants", "export", "shop", "older", "--format-version", "3"]);
    assert!(
        !refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("remove the flag"),
        "{refused:?}"
    );
}

fn erasure_is_final(old: &Place) {
    assert_eq!(
        document(old, "tenant-erasure", &["tenants", "erase", "", "--yes"])["deletions"],
        0
    );
    assert_eq!(document(old, "room-list", &["rooms", "list"])["items"], json!([]));
    let again = old.run(&["bulk-import", "out/records.jsonl"]);
    assert_eq!(again.status.code(), Some(3), "{again:?}");
    assert!(
        String::from_utf8_lossy(&again.stderr).contains("import into another cluster"),
        "{again:?}"
    );
}
