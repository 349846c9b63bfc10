//! A released version's device files, vaults, recovery keys and exports open its encrypted conversations.

use super::extracted::{Extracted, enter_room, history_at_exit, releases_with_messenger};
use crate::common::{Running, await_that, ensure_node_program};
use serde_json::json;

const FRANK: &str = "--as frank --password-file password.txt";
const GRACE: &str = "--as grace --password-file password.txt";
const HISTORY: [&str; 4] = [
    "frank: first secret",
    "grace: second secret",
    "grace: undelivered secret",
    "frank: new secret",
];

/// Starts Frank's chat with Grace, whom he has verified.
fn chat_with_grace(fixture: &Extracted, options: &str) -> Running {
    let chat = fixture.start(&format!("chat {FRANK} grace --encrypt {options}"));
    await_that("Grace is still verified", || {
        chat.errors().contains("Encrypted with grace, verified")
    });
    chat
}

/// Without a recovery key, only the stored device files can decrypt.
pub(super) fn check_stored_devices(fixture: &Extracted) {
    let no_key = "--recovery-file missing.recovery";
    let mut frank = chat_with_grace(fixture, no_key);
    frank.await_output("grace: undelivered secret");
    let mut grace = fixture.start(&format!("chat {GRACE} frank --encrypt {no_key}"));
    frank.type_line("new secret");
    grace.await_output("frank: new secret");
    assert_eq!(history_at_exit(frank), HISTORY);

    enter_room(&mut grace, &fixture.facts["encrypted_room"]);
    assert_eq!(history_at_exit(grace), ["frank: room secret"]);
}

/// A new device gets both generations of keys and the verified contact from the vault.
pub(super) fn check_recovery(fixture: &Extracted) {
    let laptop = chat_with_grace(
        fixture,
        "--device-file laptop.json --recovery-file frank.recovery",
    );
    assert!(
        laptop.errors().contains("This device was added"),
        "{}",
        laptop.errors()
    );
    assert_eq!(history_at_exit(laptop), HISTORY);
}

#[test]
#[ignore = "starts processes"]
fn released_export_imports_into_a_new_cluster() {
    ensure_node_program();
    for release in releases_with_messenger() {
        let fixture = Extracted::new(&release, "sqlite");
        std::fs::remove_dir_all(fixture.path(".tim")).unwrap();
        // These exports know their contacts only by derived IDs.
        let manifest = json!({
            "apiVersion": "timcluster.io/v1alpha1", "kind": "TimCluster", "metadata": {"name": "chat"},
            "spec": {"replicas": 1, "config": {"inline": {"accounts": {"ids": "derived"}}}},
        });
        std::fs::write(fixture.place.file(), manifest.to_string()).unwrap();
        let port = tim_test_support::free_port().unwrap();
        fixture.run(&format!("up chat.yaml --detach --timeout=10m --port {port}"));

        fixture.run(&format!("import {GRACE} grace.jsonl"));
        let report = fixture.run(&format!("import {FRANK} frank.jsonl"));
        for line in [
            &format!("Restored the identity {}.", fixture.facts["frank_fingerprint"]),
            "Restored the profile.",
            "friend request sent",
            "Messages archived on this machine: 8.",
        ] {
            assert!(report.contains(line), "{report}");
        }
        let mut frank = fixture.start(&format!("chat {FRANK} grace"));
        for conversation in ["grace", "heidi", "moderated_room", "encrypted_room"] {
            frank.type_line(&format!("/archive {}", fixture.facts[conversation]));
        }
        assert!(frank.finish().success(), "{}", frank.errors());
        let output = frank.output();
        let texts = output
            .lines()
            .filter_map(|line| line.strip_suffix("   (archive)")?.split_once(": "));
        assert_eq!(
            Vec::from_iter(texts.map(|(_, text)| text)).join(", "),
            "first secret, second secret, undelivered secret, \
             meet at 9, (file map.png) the map, thanks, meet at 9, room secret"
        );
    }
}
