//! Follows the federation guide, on the example manifest.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::{Place, Running, await_that, ensure_node_program, schema};
use serde_json::Value;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/federation.yaml");
const KEY: &str = "--as alice --recovery-file alice.recovery";

/// Runs a command that must end with `code`, and returns its output, or its errors if it fails.
#[track_caller]
fn run(place: &Place, arguments: &str, code: i32) -> String {
    let output = place.run(&arguments.split(' ').collect::<Vec<_>>());
    let status = output.status.code();
    assert_eq!(status, Some(code), "{arguments}: {output:?}\n{}", place.logs());
    String::from_utf8(if code == 0 { output.stdout } else { output.stderr }).unwrap()
}

/// Starts the example's clusters, and waits until they are connected. `tim up` waits for that only briefly.
fn start(place: &Place, manifest: &str) {
    let port = tim_test_support::free_port().unwrap();
    run(place, &format!("up {manifest} --detach --port {port}"), 0);
    for cluster in ["beta", "gamma"] {
        await_that("a directory peer", || {
            place.status_of(cluster)["federation"]["peers"].as_u64() > Some(0)
        });
    }
    for cluster in ["alpha", "beta"] {
        await_that("an active partner", || {
            place.status_of(cluster)["federation"]["partners"][0]["state"] == "active"
        });
    }
}

/// Waits until a user of `cluster` finds a new address. A command waits for its publication only briefly.
fn await_published(place: &Place, address: &str, cluster: &str, user: &str) {
    let find = ["network", "find", address, "--cluster", cluster, "--as", user];
    place.await_screen(&find, 0, |found| found.contains("hosted by"));
}

fn chat(place: &Place, arguments: &str) -> Running {
    place.start(&format!("chat {arguments}").split(' ').collect::<Vec<_>>())
}

fn await_note(chat: &Running, text: &str) {
    await_that(text, || chat.errors().contains(text));
}

/// Waits until Alice's standby can take over, and her home has sent it everything so far. An active standby
/// still lags by up to a second, and a login there to look would race with the writes that it waits for.
fn await_standby(place: &Place) {
    const UNSENT: &str = "SELECT (SELECT count(*) FROM tim_owed)
        + (SELECT count(*) FROM tim_hosting_task WHERE kind = 1 AND due_ms < (unixepoch() + 60) * 1000)";
    await_that("the standby is active", || {
        run(place, "network find --cluster alpha --as alice -o json", 0)
            .contains("\"standbyState\": \"active\"")
    });
    let home = rusqlite::Connection::open(place.folder.path().join(".tim/alpha/data/sqlite.db")).unwrap();
    await_that("the standby has Alice's events and account", || {
        home.query_row(UNSENT, [], |row| row.get::<_, i64>(0)).unwrap() == 0
    });
}

/// Returns the word after `prefix`.
fn word_after(text: &str, prefix: &str) -> String {
    let rest = text.split_once(prefix).unwrap().1;
    rest.split([' ', ',', ';', '\n']).next().unwrap().to_owned()
}

/// Returns the addresses of Alice, on alpha, and of Bob, on beta.
fn join(place: &Place) -> (String, String) {
    let alone = "network join --cluster alpha --as alice --no-standby";
    let joined = run(place, alone, 0);
    let alice = word_after(&joined, "Address ");
    let invitation = format!("{alice}, hosted by alpha. Invitation: tim:{alice}?via=");
    assert!(joined.contains(&invitation), "{joined}");
    assert_eq!(run(place, alone, 0), joined);
    let bob = run(
        place,
        "network join --cluster beta --as bob --no-standby -o json",
        0,
    );
    let bob: Value = serde_json::from_str(&bob).unwrap();
    let violations = schema::violations(&schema::committed("network.schema.json"), &bob);
    assert_eq!(violations, Vec::<String>::new());
    let bob = bob["address"].as_str().unwrap().to_owned();
    let shown = tim_client::network::display_address(&bob);
    assert!(
        alice.starts_with("timc1") && bob.starts_with("tim1"),
        "{alice} {bob}"
    );
    await_published(place, &alice, "beta", "bob");
    await_published(place, &bob, "alpha", "alice");
    for form in [&bob, &shown] {
        let found = run(place, &format!("network find {form}"), 0);
        assert_eq!(found, format!("Address {shown}, hosted by beta.\n"));
    }

    let mistyped = format!("chat --cluster alpha --as alice {}", &bob[..55]);
    let typo = format!("chat --cluster alpha --as alice {}", &shown[..62]);
    let misnamed = format!("network join --cluster gamma {KEY}.txt");
    for (arguments, code, cause) in [
        (mistyped.as_str(), 2, "incomplete or mistyped"),
        (typo.as_str(), 2, "its checksum does not match"),
        (misnamed.as_str(), 1, "does not exist"),
        (
            "network join --cluster gamma --as alice",
            1,
            "another cluster hosts",
        ),
        ("network leave --cluster alpha --as alice", 1, "only host"),
    ] {
        let errors = run(place, arguments, code);
        assert!(errors.contains(cause), "{arguments}: {errors}");
    }
    (alice, bob)
}

/// Leaves Alice with a direct conversation and a room, and returns the room.
fn first_contact(place: &Place, bob: &mut Running, address: &str) -> String {
    let mut alice = chat(place, &format!("--cluster alpha --as alice {address}"));
    alice.type_line("/name Bob");
    alice.type_line("hello from alpha");
    await_note(&alice, "Found at 1 host. Encrypted; the address is the key.");
    bob.await_output("Alice: hello from alpha");
    bob.type_line("hello from beta");
    alice.await_output("Bob: hello from beta");

    alice.type_line("/room new plans");
    await_note(&alice, "(encrypted)");
    let room = word_after(&alice.errors(), "now chatting in room ");
    alice.type_line("/room add Bob");
    await_note(bob, &format!("you joined room {room}"));
    alice.type_line("in the room");
    bob.await_output("Alice: in the room");
    assert!(alice.finish().success(), "{}", alice.errors());
    room
}

#[test]
#[ignore = "starts processes"]
fn address_keeps_contacts_and_history_through_failover_and_moves() {
    ensure_node_program();
    let place = Place::empty();
    start(&place, EXAMPLE);
    let (alice_address, bob_address) = join(&place);
    let mut bob = chat(&place, &format!("--cluster beta --as bob {alice_address}"));
    bob.type_line("/name Alice");
    await_note(&bob, "is now shown as Alice");
    let room = first_contact(&place, &mut bob, &bob_address);

    let joined = run(&place, &format!("network join --cluster gamma {KEY}"), 0);
    assert_eq!(joined, "Hosts: alpha, gamma. Copied 2 of 2 conversations.\n");
    run(&place, "down alpha", 0);
    bob.type_line("alpha is down");
    let mut alice = chat(&place, "--cluster alpha --as alice --network Bob");
    alice.await_output("Bob: alpha is down");
    await_note(&alice, "alpha is unreachable; using gamma");
    alice.type_line("from the standby");
    bob.await_output("Alice: from the standby");
    assert!(alice.finish().success(), "{}", alice.errors());

    run(&place, "up --detach", 0);
    let left = run(&place, &format!("network leave --cluster alpha {KEY}"), 0);
    assert_eq!(left, "Hosts: gamma. Your address and contacts are unchanged.\n");
    run(
        &place,
        "export --cluster gamma --as alice --network alice.jsonl",
        0,
    );
    recover(&place, &mut bob, &room);
}

/// Alice loses her only host and her only device.
fn recover(place: &Place, bob: &mut Running, room: &str) {
    run(place, "down gamma", 0);
    let forced = format!("network join --cluster alpha {KEY} --only --no-standby --device-file new.json");
    assert!(run(place, &forced, 1).contains("--from-export"));
    let joined = run(place, &format!("{forced} --from-export alice.jsonl"), 0);
    assert_eq!(joined, "Hosts: alpha. Copied 2 of 2 conversations.\n");
    let mut alice = chat(
        place,
        "--cluster alpha --as alice --device-file new.json --network Bob",
    );
    for line in [
        "/history",
        &format!("/room join {room}"),
        "/history",
        "after the move",
    ] {
        alice.type_line(line);
    }
    bob.await_output("Alice: after the move");
    let history = alice.await_output("you: after the move");
    for text in [
        "alice: hello from alpha",
        "Bob: alpha is down",
        "alice: in the room",
    ] {
        assert_eq!(
            history.matches(&format!("{text}   (history)")).count(),
            1,
            "{history}"
        );
    }
    bob.type_line("welcome back");
    alice.await_output("Bob: welcome back");
    assert_eq!(bob.output().matches("Alice: ").count(), 4, "{}", bob.output());
}

#[test]
#[ignore = "starts processes"]
fn chat_continues_at_the_partner_and_a_lost_host_is_replaced() {
    ensure_node_program();
    let place = Place::empty();
    start(&place, EXAMPLE);
    let [alice_address, bob_address] = ["alpha --as alice", "beta --as bob"].map(|login| {
        let joined = run(&place, &format!("network join --cluster {login}"), 0);
        assert!(joined.contains("/tim (standby)"), "{joined}");
        word_after(&joined, "Address ")
    });
    await_published(&place, &alice_address, "beta", "bob");
    await_published(&place, &bob_address, "alpha", "alice");
    let mut bob = chat(&place, &format!("--cluster beta --as bob {alice_address}"));
    let mut alice = chat(&place, &format!("--cluster alpha --as alice {bob_address}"));
    alice.type_line("/name Bob");
    alice.type_line("before the outage");
    bob.await_output(": before the outage");
    await_standby(&place);
    place.await_screen(&["status", "--cluster", "alpha"], 0, |screen| {
        screen.contains(" active, addresses ")
    });

    run(&place, "down alpha", 0);
    bob.type_line("alpha is down");
    alice.await_output("Bob: alpha is down");
    await_note(&alice, "reconnected to ws://");
    assert!(alice.finish().success(), "{}", alice.errors());
    let mut alice = chat(&place, "--cluster alpha --as alice --network Bob");
    await_note(&alice, "using your standby");
    alice.type_line("after a new start");
    bob.await_output(": after a new start");
    run(&place, "up --detach", 0);
    await_note(&alice, "reconnected to alpha");
    alice.type_line("back at home");
    bob.await_output(": back at home");
    run(&place, "down alpha", 0);
    assert!(alice.finish().success(), "{}", alice.errors());
    await_that("Bob is warned of his standby", || {
        let found = place.run(&["network", "find", "--cluster", "beta", "--as", "bob"]);
        String::from_utf8_lossy(&found.stderr).contains("cannot take over now")
    });

    let join = format!("network join --cluster gamma {KEY} --device-file new.json");
    assert!(run(&place, &join, 1).contains("--replace"));
    let joined = run(&place, &format!("{join} --replace"), 0);
    assert!(
        joined.ends_with("gamma. Copied 1 of 1 conversations.\n"),
        "{joined}"
    );
    let mut alice = chat(
        &place,
        "--cluster gamma --as alice --device-file new.json --network Bob",
    );
    alice.type_line("/history");
    alice.await_output("before the outage   (history)");
    alice.type_line("from gamma");
    bob.await_output(": from gamma");
    assert_eq!(bob.output().matches(": before the outage").count(), 1);

    alice.type_line("/room new plans");
    await_note(&alice, "(encrypted)");
    let room = word_after(&alice.errors(), "now chatting in room ");
    alice.type_line("/room add Bob");
    await_note(&bob, &format!("you joined room {room}"));
    for line in [&format!("/room join {room}"), "/room continue", "in my room"] {
        bob.type_line(line);
    }
    alice.await_output(": in my room");
    assert!(
        !alice.output().contains(&format!("[{room}]")),
        "{}",
        alice.output()
    );
}

#[test]
#[ignore = "starts processes"]
fn full_failover_neither_reveals_nor_lifts_a_block() {
    ensure_node_program();
    let place = Place::empty();
    start(&place, EXAMPLE);
    let [alice_address, bob_address] = ["alpha --as alice", "alpha --as bob"].map(|login| {
        word_after(
            &run(&place, &format!("network join --cluster {login}"), 0),
            "Address ",
        )
    });
    let mut bob = chat(&place, &format!("--cluster alpha --as bob {alice_address}"));
    let mut alice = chat(&place, &format!("--cluster alpha --as alice {bob_address}"));
    alice.type_line("before the block");
    bob.await_output(": before the block");
    bob.type_line("/block");
    await_note(&bob, "/unblock undoes it");
    await_standby(&place);

    run(&place, "down alpha", 0);
    await_note(&alice, "reconnected to ws://");
    await_note(&bob, "reconnected to ws://");
    // The chats repeat an open friend request within this time.
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert!(!alice.errors().contains("block"), "{}", alice.errors());
    bob.type_line("/requests");
    await_note(&bob, "no open friend requests");
}

#[test]
#[ignore = "starts processes"]
fn saved_key_alone_restores_the_chats_at_a_public_partner() {
    ensure_node_program();
    let place = Place::empty();
    let beta = "  name: beta\nspec:\n";
    let public = format!("{beta}  config:\n    inline:\n      security: {{profile: public}}\n");
    let manifest = std::fs::read_to_string(EXAMPLE).unwrap().replace(beta, &public);
    std::fs::write(place.folder.path().join("public.yaml"), manifest).unwrap();
    start(&place, "public.yaml");
    let [alice_address, bob_address] = ["alpha --as alice", "gamma --as bob"].map(|login| {
        word_after(
            &run(&place, &format!("network join --cluster {login}"), 0),
            "Address ",
        )
    });
    await_published(&place, &alice_address, "gamma", "bob");
    await_published(&place, &bob_address, "alpha", "alice");
    let bob = chat(&place, &format!("--cluster gamma --as bob {alice_address}"));
    let mut alice = chat(&place, &format!("--cluster alpha --as alice {bob_address}"));
    alice.type_line("/name Bob");
    alice.type_line("before the loss");
    bob.await_output(": before the loss");
    assert!(alice.finish().success(), "{}", alice.errors());
    await_standby(&place);
    run(&place, "down alpha", 0);

    // With a URL, the command lacks the cluster's token.
    let urls = String::from_utf8(
        place
            .run(&["url", "--cluster", "beta", "--output", "name"])
            .stdout,
    )
    .unwrap();
    let url = urls.lines().next().unwrap();
    let refusal = run(&place, &format!("network join --url {url} --as alice"), 1);
    assert!(refusal.contains("invitation"), "{refusal}");

    let machine = Place::empty();
    let saved = "alice.hosts.recovery";
    std::fs::copy(place.folder.path().join(saved), machine.folder.path().join(saved)).unwrap();
    let mut alice = chat(&machine, "--as alice --recover --device-file new.json Bob");
    alice.type_line("/history");
    alice.await_output("before the loss   (history)");
    alice.type_line("with the key alone");
    bob.await_output(": with the key alone");
    assert!(alice.finish().success(), "{}", alice.errors());

    // On the new machine, because the old one would forget its home.
    let of_bob = std::fs::read_to_string(place.folder.path().join("bob.hosts.recovery")).unwrap();
    let new_home = of_bob.split_whitespace().nth(1).unwrap();
    let key = format!("--as alice --recovery-file {saved} --device-file new.json");
    run(
        &machine,
        &format!("network join --url {new_home} {key} --replace"),
        0,
    );
    await_that("the old device names the new home", || {
        let output = place.run(&["chat", "--cluster", "alpha", "--as", "alice", "--network"]);
        String::from_utf8_lossy(&output.stderr).contains(new_home)
    });
}

#[test]
#[ignore = "starts processes"]
fn first_message_is_kept_until_the_request_is_accepted_in_a_chat_without_a_peer() {
    ensure_node_program();
    let place = Place::empty();
    start(&place, EXAMPLE);
    let [alice_address, bob_address] = ["alpha --as alice", "beta --as bob"].map(|login| {
        word_after(
            &run(&place, &format!("network join --cluster {login}"), 0),
            "Address ",
        )
    });
    await_published(&place, &alice_address, "beta", "bob");
    await_published(&place, &bob_address, "alpha", "alice");
    let mut alice = chat(&place, &format!("--cluster alpha --as alice {bob_address}"));
    alice.type_line("before we are friends");
    await_note(&alice, "kept on this machine");
    alice.signal("-KILL");
    alice.await_end();

    let mut bob = chat(&place, "--cluster beta --as bob --network");
    await_note(&bob, "sent a friend request");
    bob.type_line("/requests");
    await_note(&bob, &format!("request from {alice_address}"));
    bob.type_line(&format!("/chat {alice_address}"));
    await_note(&bob, "are friends");
    let mut alice = chat(&place, "--cluster alpha --as alice --network");
    bob.await_output("before we are friends");
    assert!(!bob.errors().contains("you and bob"), "{}", bob.errors());
    assert!(alice.finish().success(), "{}", alice.errors());

    for (line, note) in [
        (format!("/decline {alice_address}"), "there is no friend request"),
        ("/block".to_owned(), "/unblock undoes it"),
        (format!("/unblock {alice_address}"), "removed the block"),
    ] {
        bob.type_line(&line);
        await_note(&bob, note);
    }
    assert_eq!(bob.output().matches("before we are friends").count(), 1);
    assert!(bob.finish().success(), "{}", bob.errors());
    chat_privately(&place, &alice_address);
}

fn chat_privately(place: &Place, alice_address: &str) {
    let mut alice = chat(place, "--cluster alpha --as alice --network --private");
    alice.type_line("/invite Bob");
    let invitation = alice.await_output("\n").trim().to_owned();
    let mut bob = chat(place, &format!("--cluster beta --as bob --network {invitation}"));
    bob.type_line("/verify");
    await_note(&bob, &format!("states the account {alice_address} at"));
    bob.type_line("between addresses");
    alice.await_output("Bob: between addresses");
}
