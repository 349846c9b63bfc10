//! Follows the data centre guide, on the example manifest.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::{Place, await_that, ensure_node_program};
use serde_json::Value;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/datacenters.yaml");

fn output(place: &Place, arguments: &[&str]) -> String {
    let output = place.run(arguments);
    assert!(
        output.status.success(),
        "{arguments:?}: {output:?}\n{}",
        place.logs()
    );
    String::from_utf8(output.stdout).unwrap()
}

/// Waits until west's report of east matches `wanted`, and north is in sync.
fn await_east(place: &Place, wanted: impl Fn(&Value) -> bool) {
    await_that("the expected state of east", || {
        let peers = place.status_of("west")["dataCenters"].take();
        peers[0]["name"] == "east" && wanted(&peers[0]) && peers[1]["state"] == "InSync"
    });
}

#[test]
#[ignore = "starts processes"]
fn data_centres_chat_and_a_stopped_one_catches_up() {
    ensure_node_program();
    let place = Place::empty();
    let port = tim_test_support::free_port().unwrap().to_string();
    let mut up = place.start(&["up", EXAMPLE, "--port", &port]);
    up.await_output("Ctrl-C stops east, west, north");
    let url = format!("ws://127.0.0.1:{port}/tim");
    assert_eq!(place.status_of("east")["nodes"][0]["clientUrl"], url);
    assert_eq!(place.exit_code(&["up", EXAMPLE]), 5, "nothing is stopped");

    let mut alice = place.start(&["chat", "--cluster", "east", "--as", "alice", "bob"]);
    let mut bob = place.start(&["chat", "--cluster", "west", "--as", "bob", "alice"]);
    alice.type_line("hello from east");
    bob.await_output("alice: hello from east");
    // Each data centre rotates on its own, and keeps replicating.
    let rotate = ["rotate", "storage-key", "--cluster", "west"];
    assert_eq!(place.exit_code(&rotate), 5, "it needs confirmation");
    let rotated = output(&place, &[&rotate[..], &["--yes", "--wait"]].concat());
    assert!(
        rotated.contains("all rows are encrypted with storage key 2"),
        "{rotated}"
    );
    let keys = ["east", "west"].map(|cluster| {
        let file = place
            .folder
            .path()
            .join(format!(".tim/{cluster}/keys/storage.key"));
        std::fs::read_to_string(file).unwrap()
    });
    assert!(keys[1].starts_with(&keys[0]) && keys[1].lines().count() == 2);
    bob.type_line("hello from west");
    alice.await_output("bob: hello from west");

    let pid = |cluster| place.status_of(cluster)["nodes"][0]["pid"].as_u64();
    let west = pid("west").unwrap();
    output(&place, &["down", "east"]);
    bob.type_line("east is down");
    alice.await_output("bob: east is down");
    await_east(&place, |east| {
        east["state"] == "Unreachable" && east["owed"].as_u64() > Some(0)
    });
    place.await_screen(&["status", "--cluster", "west"], 0, |screen| {
        screen.contains("DATA CENTRE  STATE") && screen.contains("east         Unreachable")
    });

    // The first command still runs in the foreground. This one finds the manifest by itself.
    output(&place, &["up", "--detach"]);
    await_east(&place, |east| east["state"] == "InSync" && east["owed"] == 0);
    assert_eq!(pid("west"), Some(west), "west was left running");

    let secret = |cluster| output(&place, &["secret", "datacenters", "--cluster", cluster]);
    assert_eq!(secret("east"), secret("north"));
    assert_ne!(secret("east"), output(&place, &["secret", "datacenters"]));

    up.signal("-INT");
    assert!(up.await_end().success(), "{}", up.errors());
    assert_eq!(
        ["east", "west", "north"].map(|name| pid(name).is_some()),
        [true, false, false]
    );
    output(&place, &["down", "--all"]);
    assert_eq!(pid("east"), None);
}
