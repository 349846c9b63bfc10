//! Encrypted chats, export, import and account deletion from the terminal.

use super::people::one_node;
use super::place;
use crate::common::{Place, Running, await_that, schema};
use std::os::unix::fs::PermissionsExt;

/// Waits for a note, and returns the rest of its last occurrence's line.
fn note(chat: &Running, text: &str) -> String {
    await_that(text, || chat.errors().contains(text));
    let errors = chat.errors();
    errors
        .rsplit(text)
        .next()
        .unwrap()
        .lines()
        .next()
        .unwrap()
        .to_owned()
}

/// Runs a command that must end with `code`, and returns both of its outputs.
fn run(place: &Place, arguments: &str, code: i32) -> String {
    let output = place.run(&arguments.split(' ').collect::<Vec<_>>());
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{arguments}: {text}");
    text
}

fn chat(place: &Place, arguments: &str) -> Running {
    place.start(
        &["chat"]
            .into_iter()
            .chain(arguments.split(' '))
            .collect::<Vec<_>>(),
    )
}

fn read_private(place: &Place, name: &str) -> String {
    let path = place.folder.path().join(name);
    assert_eq!(
        path.metadata().unwrap().permissions().mode() & 0o777,
        0o600,
        "{name}"
    );
    std::fs::read_to_string(path).unwrap()
}

#[test]
#[ignore = "starts processes"]
fn encrypted_chat_moves_to_another_server() {
    let old = place();
    one_node(&old);
    let mut alice = chat(&old, "--as alice bob --encrypt");
    alice.type_line("first secret");
    note(&alice, "Waiting for bob to set up encryption");
    let mut bob = chat(&old, "--as bob alice --encrypt");
    bob.await_output("alice: first secret");
    note(&alice, "Encrypted with bob, not verified");
    alice.type_line("/verify");
    bob.type_line("/verify");
    let fingerprint = note(&alice, "your fingerprint: ");
    assert_eq!(note(&bob, "alice's fingerprint: "), fingerprint);
    alice.type_line("/verified");
    note(&alice, "bob is verified");
    bob.type_line("second secret");
    alice.await_output("bob: second secret");

    alice.type_line("/room new --encrypt plans");
    note(&alice, "(encrypted)");
    alice.type_line("/room add bob");
    note(&alice, "member added");
    alice.type_line("room secret");
    bob.await_output("alice: room secret");
    devices_are_added_and_removed(&old, &mut alice);
    for chat in [&mut alice, &mut bob] {
        assert_eq!(chat.finish().code(), Some(0), "{}", chat.errors());
    }

    let summary = run(&old, "export --as alice alice.jsonl", 0);
    assert!(
        summary.contains("to alice.jsonl (messages: 3, contacts: 1, rooms: 1)"),
        "{summary}"
    );
    assert!(read_private(&old, "alice.jsonl").contains("\"text\":\"room secret\""));
    assert!(run(&old, "export --as alice alice.jsonl", 2).contains("already exists"));
    run(&old, "export --as bob bob.jsonl", 0);
    run(&old, "export --as nobody nobody.jsonl", 1);
    assert!(!old.folder.path().join("nobody.jsonl").exists());
    import_keeps_the_identity(&old, &fingerprint);
    changed_identity_stops_messages_and_account_is_deleted(&old);
    assert_eq!(old.exit_code(&["down"]), 0);
}

fn devices_are_added_and_removed(place: &Place, alice: &mut Running) {
    let phone = "--as alice bob --encrypt --device-file phone.json --recovery-file";
    let missing = run(place, &format!("chat {phone} missing.recovery"), 1);
    assert!(missing.contains("no recovery key was given"), "{missing}");
    let wrong = run(place, &format!("chat {phone} bob.recovery"), 1);
    assert!(wrong.contains("belongs to another account"), "{wrong}");
    let mut phone = chat(place, &format!("{phone} alice.recovery"));
    phone.type_line("/history");
    phone.await_output("bob: second secret   (history)");
    read_private(place, "phone.json");
    alice.type_line("/devices");
    note(alice, "2. tim chat");
    alice.type_line("/devices remove 2");
    note(alice, "device removed");
    assert_eq!(phone.await_end().code(), Some(1));
    assert!(!place.folder.path().join("phone.json").exists());
}

fn import_keeps_the_identity(old: &Place, fingerprint: &str) {
    let new = place();
    for name in ["alice.jsonl", "alice.recovery", "bob.jsonl", "bob.recovery"] {
        std::fs::write(new.folder.path().join(name), read_private(old, name)).unwrap();
    }
    let export = read_private(old, "alice.jsonl");
    let cut = &export[..export.rfind("{\"type\":\"end\"").unwrap()];
    std::fs::write(new.folder.path().join("cut.jsonl"), cut).unwrap();
    one_node(&new);
    assert!(run(&new, "import --as alice cut.jsonl", 1).contains("truncated"));
    let wrong = run(
        &new,
        "import --as alice alice.jsonl --recovery-file bob.recovery",
        1,
    );
    assert!(wrong.contains("wrong recovery key"), "{wrong}");
    let first = run(&new, "import --as alice alice.jsonl", 0);
    assert!(first.contains("not added"), "{first}");
    for arguments in ["import --as bob bob.jsonl", "import --as alice alice.jsonl"] {
        let output = run(&new, arguments, 0);
        assert!(output.contains("friend request sent"), "{output}");
    }
    let mut alice = chat(&new, "--as alice bob --encrypt");
    note(&alice, "Encrypted with bob, verified");
    alice.type_line("/verify");
    assert_eq!(note(&alice, "your fingerprint: "), fingerprint);
    alice.type_line("/history");
    alice.type_line("/archive");
    note(&alice, "room plans");
    assert_eq!(alice.finish().code(), Some(0));
    let shown = alice.output();
    let lines: Vec<&str> = shown.lines().collect();
    assert!(
        matches!(lines[..], ["you: first secret   (archive)", second] if second.contains("second secret")),
        "{shown}"
    );
    assert_eq!(new.exit_code(&["down"]), 0);
}

fn changed_identity_stops_messages_and_account_is_deleted(place: &Place) {
    let refused = run(place, "chat --as bob alice --encrypt --reset-identity", 1);
    assert!(refused.contains("would overwrite bob.recovery"), "{refused}");
    let mut bob = chat(
        place,
        "--as bob alice --encrypt --reset-identity --recovery-file new.recovery",
    );
    note(&bob, "Your identity was reset");
    let mut alice = chat(place, "--as alice bob --encrypt");
    alice.type_line("after the reset");
    note(&alice, "The identity of bob has changed");
    assert!(!alice.output().contains("stored"));
    alice.type_line("/accept");
    bob.await_output("alice: after the reset");
    for line in ["/password", "chosen by bob", "chosen by bob"] {
        bob.type_line(line);
    }
    assert_eq!(bob.await_end().code(), Some(0), "{}", bob.errors());

    let mut bob = chat(place, "--as bob alice --password-file -");
    for line in ["chosen by bob", "/delete-account", "wrong"] {
        bob.type_line(line);
    }
    note(&bob, "deletion failed");
    bob.type_line("/delete-account");
    bob.type_line("chosen by bob");
    assert_eq!(bob.await_end().code(), Some(0), "{}", bob.errors());
    note(&bob, "your account was deleted");
    assert_eq!(alice.finish().code(), Some(0));
}

#[test]
#[ignore = "slow"]
fn encrypted_benchmark_reads_a_page_with_two_requests() {
    let place = place();
    one_node(&place);
    let line = "bench encrypted --members 3 --messages 300 --output json";
    let output = place.run(&line.split(' ').collect::<Vec<_>>());
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let wrong = schema::violations(&schema::committed("bench.schema.json"), &document);
    assert!(wrong.is_empty(), "{wrong:?}");
    let figures = &document["figures"];
    assert_eq!(figures["operations"], 300);
    assert_eq!(figures["encryption"]["historyPageRequests"], 2);
    assert!(figures["encryption"]["ciphertextBytes"].as_u64().unwrap() <= 450);
    assert_eq!(place.exit_code(&["down"]), 0);
}
