//! The rotation of a federated cluster's key, and the directory's failover, with `tim up`.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::{Place, await_moment, await_that, ensure_node_program, kill};

const REFUSED: i32 = 5;

/// Runs a command that must end with `code`, and returns its output and errors.
#[track_caller]
fn run(place: &Place, arguments: &str, code: i32) -> String {
    let output = place.run(&arguments.split(' ').collect::<Vec<_>>());
    assert_eq!(output.status.code(), Some(code), "{arguments}: {output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn key_file_is_rotated_only_with_its_root_key() {
    let place = Place::empty();
    let file = place.folder.path().join("cluster.key");
    let original = format!("{}=\n", "A".repeat(43));
    std::fs::write(&file, &original).unwrap();
    let rotate = |more: &str, code| {
        let said = run(
            &place,
            &format!("rotate federation-key --key-file cluster.key --network {more}"),
            code,
        );
        (said, std::fs::read_to_string(&file).unwrap())
    };
    assert_eq!(rotate("example --root-key-file root.key", REFUSED).1, original);
    assert!(
        !place.folder.path().join("root.key").exists(),
        "nothing is written without confirmation"
    );
    let (said, first) = rotate("example --yes --root-key-file root.key", 0);
    assert!(
        said.contains("Root key written") && first.starts_with(&original),
        "{said}"
    );
    std::fs::write(
        place.folder.path().join("other.key"),
        format!("{}A=", "B".repeat(42)),
    )
    .unwrap();
    std::fs::write(place.folder.path().join("own.key"), &original).unwrap();
    for (more, cause) in [
        ("example --yes --root-key-file missing.key", "does not exist"),
        ("example --yes --root-key-file other.key", "another root key"),
        ("example --yes --root-key-file own.key", "own key"),
        ("other --yes --root-key-file root.key", "network's name"),
    ] {
        let (said, text) = rotate(more, REFUSED);
        assert!(said.contains(cause) && text == first, "{said}");
    }
    let (_, second) = rotate("example --yes --root-key-file root.key", 0);
    assert!(second != first && second.starts_with(&original));
}

#[test]
#[ignore = "slow"]
fn local_cluster_rotates_its_key_and_follows_its_directory() {
    ensure_node_program();
    let place = Place::with_example();
    place.edit(
        "  replicas: 3\n",
        "  replicas: 2\n  federation: {network: example}\n",
    );
    let port = tim_test_support::free_port().unwrap();
    run(&place, &format!("up chat.yaml --detach --port {port}"), 0);
    place.await_healthy(2);
    // Node 1 runs the directory for a moment if it is the first to serve, or if node 0 stalls.
    let record = std::fs::read(place.folder.path().join(".tim/chat/nodes/chat-0/process.json")).unwrap();
    let record: serde_json::Value = serde_json::from_slice(&record).unwrap();
    let on_node_0 = format!("/tcp/{}/", record["ports"]["directory"]);
    let before = place.await_status("directory on node 0", |status| {
        let address = status["federation"]["bootstrapAddress"].as_str();
        address.is_some_and(|address| address.contains(&on_node_0))
    });

    let said = run(&place, "rotate federation-key --root-key-file root.key --yes", 0);
    let key = said.split_once("signing key ").unwrap().1.lines().next().unwrap();
    for node in ["chat-0", "chat-1"] {
        await_that("the node uses the key", || {
            run(&place, &format!("logs {node} --lines 100000"), 0).contains(key)
        });
    }
    let after = place.await_healthy(2);
    assert_eq!(after["federation"]["id"], before["federation"]["id"]);
    assert_eq!(after["nodes"][0]["pid"], before["nodes"][0]["pid"]);

    let freeze = || {
        let pid = place.await_healthy(2)["nodes"][0]["pid"].as_u64().unwrap();
        kill("-STOP", pid);
        pid
    };
    let mut frozen = freeze();
    let first = &before["federation"]["bootstrapAddress"];
    await_moment("directory on node 1", || {
        let status = place.status();
        let address = &status["federation"]["bootstrapAddress"];
        // The supervisor replaces a frozen node, on a busy machine before the failover shows.
        if address == first && status["nodes"][0]["pid"] != frozen {
            frozen = freeze();
        }
        address.is_string() && address != first
    });
    place.await_status("directory on node 0 again", |status| {
        status["federation"]["bootstrapAddress"] == *first
    });
    run(&place, "down", 0);
}
