//! A released version's data centres and federated clusters resume on new ports, and deliver their backlog.
//!
//! The default run starts the oldest and the newest. `released` in `tim-store` opens the databases of all.

use super::extracted::{Extracted, enter_room, history_at_exit, outer_and_inner, releases_with_messenger};
use super::level_3::forward;
use crate::common::{Running, await_that, ensure_node_program};
use serde_json::Value;
use std::path::Path;
use tim_test_support::fixture;

/// Sends a message, and waits until the reader shows it.
fn deliver(writer: &mut Running, text: &str, reader: &Running) {
    writer.type_line(text);
    reader.await_output(&format!(": {text}"));
}

#[test]
#[ignore = "starts processes"]
fn released_data_centres_resume_replication() {
    ensure_node_program();
    let (outer, _) = outer_and_inner(releases_with_messenger());
    for release in outer {
        resume_replication(&release);
    }
}

#[test]
#[ignore = "starts processes"]
fn full_data_centres_of_the_other_releases_resume_replication() {
    ensure_node_program();
    let (_, inner) = outer_and_inner(releases_with_messenger());
    for release in inner {
        resume_replication(&release);
    }
}

fn resume_replication(release: &Path) {
    let fixture = Extracted::new(release, "data-centers");
    fixture.run("up chat.yaml --detach --timeout=10m");
    let mut alice = fixture.start("chat --cluster east --as alice bob");
    let mut bob = fixture.start("chat --cluster west --as bob alice");
    alice.await_output("bob: only in west");
    bob.await_output("alice: only in east");
    deliver(&mut alice, "new in east", &bob);
    deliver(&mut bob, "new in west", &alice);
    let expected = [
        "alice: hello from east",
        "bob: hello from west",
        "alice: only in east",
        "bob: only in west",
        "alice: new in east",
        "bob: new in west",
    ];
    enter_room(&mut bob, &fixture.facts["room"]);
    deliver(&mut bob, "new in the room", &alice);
    assert_eq!(history_at_exit(alice), expected);
    assert_eq!(
        history_at_exit(bob),
        ["alice: hello room", "bob: new in the room"]
    );
}

#[test]
#[ignore = "starts processes"]
fn released_federated_clusters_resume_shipping() {
    ensure_node_program();
    let (outer, _) = outer_and_inner(releases_with_messenger());
    for release in outer {
        resume_shipping(&release);
    }
}

#[test]
#[ignore = "starts processes"]
fn full_federated_clusters_of_the_other_releases_resume_shipping() {
    ensure_node_program();
    let (_, inner) = outer_and_inner(releases_with_messenger());
    for release in inner {
        resume_shipping(&release);
    }
}

fn resume_shipping(release: &Path) {
    let fixture = Extracted::new(release, "federation");
    // Only the stored device files can decrypt.
    for name in ["alice.recovery", "bob.recovery"] {
        std::fs::remove_file(fixture.path(name)).unwrap();
    }
    fixture.run("up chat.yaml --detach --timeout=10m");
    let mut alice = fixture.start("chat --cluster alpha --as alice --network Bob");
    let mut bob = fixture.start("chat --cluster beta --as bob --network Alice");
    bob.await_output("Alice: beta is down");
    deliver(&mut alice, "new in alpha", &bob);
    deliver(&mut bob, "new in beta", &alice);
    enter_room(&mut bob, &fixture.facts["room"]);
    deliver(&mut bob, "new in the room", &alice);
    let expected = [
        "alice: hello from alpha",
        "Bob: hello from beta",
        "alice: beta is down",
        "alice: new in alpha",
        "Bob: new in beta",
    ];
    assert_eq!(history_at_exit(alice), expected);
    assert_eq!(
        history_at_exit(bob),
        ["Alice: hello room", "bob: new in the room"]
    );

    let standby = fixture.start("chat --cluster gamma --as alice --network Bob");
    assert_eq!(history_at_exit(standby)[..3], expected[..3]);
}

#[test]
#[ignore = "starts processes"]
fn released_device_fails_over_to_its_partner() {
    ensure_node_program();
    for release in fixture::releases_with("partners").unwrap() {
        let fixture = Extracted::new(&release, "partners");
        fixture.renew_outbox(&fixture.facts["bob"]);
        // Bob's device cannot renew its login at the standby, so it uses the stored URL and credential.
        fixture.run("up chat.yaml --cluster alpha --detach --timeout=10m");
        let status = fixture.place.run(&["status", "alpha", "-o", "json"]).stdout;
        let status: Value = serde_json::from_slice(&status).unwrap();
        let url = status["nodes"][0]["clientUrl"].as_str().unwrap();
        let _forwarder = forward(&fixture.facts["alpha_url"], url);
        let mut bob = fixture.start("chat --cluster beta --as bob --network Alice");
        await_that("Bob has failed over", || {
            bob.errors().contains("using your standby")
        });
        bob.type_line("new at the standby");
        bob.await_output(": new at the standby");
        let mut expected = vec!["Alice: hello from alpha", "bob: hello from beta"];
        if fixture::level(&release) >= 7 {
            // Only the device's outbox can have brought it here.
            bob.await_output(": alpha is down");
            expected.push("bob: alpha is down");
        }
        expected.push("bob: new at the standby");
        assert_eq!(history_at_exit(bob), expected);

        fixture.run("up chat.yaml --cluster beta --detach --timeout=10m");
        await_that("the partnership has resumed", || {
            let status = fixture.place.run(&["status", "alpha"]).stdout;
            String::from_utf8_lossy(&status).contains(" active, addresses ")
        });
    }
}
