//! Splits, benchmarks and chats under load, in plain text and over TLS.

use super::place;
use crate::common::{Place, await_that, schema, secret_of_a_certificate};
use serde_json::Value;

#[test]
#[ignore = "slow"]
fn full_split_under_load_loses_nothing() {
    let place = place();
    assert_eq!(
        place.exit_code(&["up", "chat.yaml", "--detach"]),
        0,
        "{}",
        place.logs()
    );
    place.await_healthy(3);
    let refused = place.run(&["split", "chat", "--at", "262144"]);
    assert_eq!(refused.status.code(), Some(5), "not confirmed");
    let mut load = place.start(&[
        "bench",
        "--pairs",
        "4",
        "--rate",
        "20",
        "--duration",
        "30s",
        "--output",
        "json",
    ]);
    await_that("load", || load.errors().contains("answered"));
    let split = place.run(&["split", "chat", "--at", "262144", "--wait", "--yes"]);
    let said = String::from_utf8_lossy(&split.stderr).into_owned();
    assert_eq!(split.status.code(), Some(0), "{said}\n{}", place.logs());
    assert!(said.contains("chat-split-1 Completed"), "{said}");
    let status = place.await_status("three ranges", |status| {
        status["partitions"]
            .as_array()
            .is_some_and(|list| list.len() == 3)
    });
    let ranges: Vec<(u64, &str)> = status["partitions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|range| {
            (
                range["from"].as_u64().unwrap(),
                range["database"].as_str().unwrap(),
            )
        })
        .collect();
    assert_eq!(ranges, [(0, "d0"), (262_144, "d2"), (524_288, "d1")]);
    assert!(place.folder.path().join(".tim/chat/data/d2.db").exists());
    let ended = load.await_end();
    let measured: Value = serde_json::from_str(&load.output()).unwrap();
    assert_eq!(ended.code(), Some(0), "{measured:#}");
    let wrong = schema::violations(&schema::committed("bench.schema.json"), &measured);
    assert!(wrong.is_empty(), "{wrong:?}");
    assert!(measured["figures"]["checks"]["stored"].as_u64().unwrap() > 0);
    assert_eq!(place.exit_code(&["down"]), 0);
    the_split_outlives_a_new_start(&place);
}

/// Runs a benchmark that must pass, and returns its report.
fn measured(place: &Place, arguments: &[&str]) -> Value {
    let arguments: Vec<&str> = ["bench"]
        .iter()
        .chain(arguments)
        .chain(&["--output", "json"])
        .copied()
        .collect();
    let run = place.run(&arguments);
    let said = String::from_utf8_lossy(&run.stderr).into_owned();
    assert_eq!(run.status.code(), Some(0), "{said}\n{}", place.logs());
    let document: Value = serde_json::from_slice(&run.stdout).unwrap();
    let wrong = schema::violations(&schema::committed("bench.schema.json"), &document);
    assert!(wrong.is_empty(), "{wrong:?}");
    document
}

fn app_stops_after_two_slow_phases(place: &Place) {
    let line = "app --sessions 2 --friends 1 --members 2 --rate 4 --duration 500ms \
                --then 6:500ms --then 1:1h --stop-above 0s";
    let app = measured(place, &line.split(' ').collect::<Vec<_>>());
    let phases = app["figures"]["app"]["phases"].as_array().unwrap();
    let rates: Vec<_> = phases.iter().map(|phase| phase["rate"].as_u64()).collect();
    assert_eq!(rates, [Some(4), Some(6)], "{app:#}");
}

#[test]
#[ignore = "starts processes"]
fn tls_sessions_are_measured_and_fail_over() {
    let place = place();
    let passwords = "      accounts: {passwords: {memory_kib: 64, iterations: 1}}\n";
    let file = std::fs::read_to_string(place.file()).unwrap();
    std::fs::write(place.file(), file + passwords).unwrap();
    place.declare_listeners([("client", "tls: true")]);
    let up = place.run(&["up", "chat.yaml", "--detach"]);
    assert_eq!(up.status.code(), Some(0), "{}", place.logs());
    place.await_healthy(3);
    let idle = measured(&place, &["idle", "--sessions", "30", "--duration", "1s"]);
    let address = idle["setting"]["addresses"][0].as_str().unwrap();
    assert!(address.starts_with("wss://"), "{address}");
    assert_eq!(idle["figures"]["operations"].as_u64(), Some(30));
    app_stops_after_two_slow_phases(&place);
    let again = measured(&place, &["reconnect", "--sessions", "30"]);
    let figures = &again["figures"]["reconnects"];
    assert_eq!(
        (figures["sessions"].as_u64(), figures["back"].as_u64()),
        (Some(30), Some(30)),
        "{again:#}"
    );
    let ended = |process: &&Value| process["afterBytes"].is_null();
    assert_eq!(
        figures["memory"].as_array().unwrap().iter().filter(ended).count(),
        1
    );
    place.await_healthy(3);
    let storm = measured(
        &place,
        &["storm", "--pairs", "2", "--rate", "20", "--duration", "2s"],
    );
    let storm = &storm["figures"]["storm"];
    assert!(storm["newcomers"].as_u64().unwrap() > 0 && storm["echo"]["count"].as_u64().unwrap() > 0);
    assert_eq!(place.exit_code(&["down"]), 0);
}

#[test]
#[ignore = "starts processes"]
fn tls_chat_trusts_cluster_ca_or_given_ca() {
    let place = place();
    place.declare_listeners([("client", "tls: true")]);
    let up = place.run(&["up", "chat.yaml", "--detach", "--replicas", "1"]);
    assert_eq!(up.status.code(), Some(0), "{}", place.logs());
    let mut bob = place.start(&["chat", "--as", "bob", "alice"]);
    let urls = place.run(&["url", "--output", "name"]);
    let url = String::from_utf8(urls.stdout).unwrap().trim().to_owned();
    assert!(url.starts_with("wss://"), "{url}");
    let elsewhere = ["chat", "--as", "carol", "bob", "--url", &url];
    // The system's CAs, if there are any, do not trust it either.
    let untrusted = place.run(&elsewhere);
    let said = String::from_utf8_lossy(&untrusted.stderr).into_owned();
    assert!(!untrusted.status.success(), "{said}");
    assert!(said.contains("TIM-L114") || said.contains("--ca FILE"), "{said}");
    let another = tim_plan::trust::Authority::new("chat", jiff::Timestamp::now()).unwrap();
    std::fs::write(place.folder.path().join("another.crt"), another.bundle()).unwrap();
    let with = |file: &'static str| {
        elsewhere
            .iter()
            .copied()
            .chain(["--ca", file])
            .collect::<Vec<_>>()
    };
    let deceived = place.run(&with("another.crt"));
    let said = String::from_utf8_lossy(&deceived.stderr).into_owned();
    assert_eq!(deceived.status.code(), Some(1), "{said}");
    assert!(said.contains("TIM-L114"), "{said}");
    let trusted = place.run(&with(".tim/chat/tls/ca.crt"));
    let said = String::from_utf8_lossy(&trusted.stderr).into_owned();
    assert_eq!(trusted.status.code(), Some(0), "{said}");
    let mut alice = place.start(&["chat", "--as", "alice", "bob"]);
    alice.type_line("one");
    bob.await_output("alice: one");
    for chat in [&mut alice, &mut bob] {
        assert_eq!(chat.finish().code(), Some(0));
    }
    assert_eq!(place.exit_code(&["down"]), 0);
}

#[test]
#[ignore = "starts processes"]
fn manifest_certificate_is_served_and_trusted_locally() {
    let place = place();
    place.declare_listeners([("client", "tls: true, certificateSecretRef: {name: chat-tls}")]);
    let file = std::fs::read_to_string(place.file()).unwrap();
    let (secret, _) = secret_of_a_certificate();
    std::fs::write(place.file(), format!("{file}{secret}")).unwrap();
    let up = place.run(&["up", "chat.yaml", "--detach", "--replicas", "1"]);
    assert_eq!(up.status.code(), Some(0), "{}", place.logs());
    let mut bob = place.start(&["chat", "--as", "bob", "alice"]);
    // Bob trusts only the certificate that he has read, so his first requests must precede the renewal.
    let mut early = place.start(&["chat", "--as", "alice", "bob"]);
    early.type_line("before");
    bob.await_output("alice: before");
    assert_eq!(early.finish().code(), Some(0));

    // The supervisor watches the manifest.
    let (secret, renewed) = secret_of_a_certificate();
    std::fs::write(place.file(), format!("{file}{secret}")).unwrap();
    let shown = place.folder.path().join(".tim/chat/certificates/client/tls.crt");
    await_that("the renewed certificate", || {
        std::fs::read_to_string(&shown).is_ok_and(|text| text == renewed)
    });
    // The node reloads the certificate with a delay.
    await_that("shown to newcomers", || {
        place.exit_code(&["chat", "--as", "alice", "bob"]) == 0
    });
    let mut alice = place.start(&["chat", "--as", "alice", "bob"]);
    alice.type_line("one");
    bob.await_output("alice: one");
    for chat in [&mut alice, &mut bob] {
        assert_eq!(chat.finish().code(), Some(0));
    }
    assert_eq!(place.exit_code(&["down"]), 0);
}

#[test]
#[ignore = "starts processes"]
fn bench_recreates_missing_rooms() {
    let place = place();
    place.edit("replicas: 3", "replicas: 1");
    let rooms = ["rooms", "--members", "3", "--rate", "10", "--duration", "1s"];
    for begin in [
        &["up", "chat.yaml", "--detach"][..],
        &["up", "chat.yaml", "--detach", "--fresh", "--yes"],
    ] {
        let up = place.run(begin);
        assert_eq!(up.status.code(), Some(0), "{}", place.logs());
        let figures = &measured(&place, &rooms)["figures"];
        assert_eq!(
            figures["checks"]["delivered"].as_u64().unwrap(),
            3 * figures["checks"]["stored"].as_u64().unwrap()
        );
        assert_eq!(place.exit_code(&["down"]), 0);
    }
}

#[test]
#[ignore = "starts processes"]
fn app_workload_passes_its_checks_and_reuses_its_accounts() {
    let place = place();
    let up = place.run(&["up", "chat.yaml", "--detach"]);
    assert_eq!(up.status.code(), Some(0), "{}", place.logs());
    place.await_healthy(3);
    // The bare clients leave unread messages for the second run.
    for (clients, expected) in [
        ("bare", [false; 4]),
        ("app", [true, true, true, false]),
        ("bare --sync-burst first --no-probes", [false, false, true, false]),
    ] {
        let sizes = "--sessions 16 --friends 3 --members 4 --rate 30 --duration 2s";
        let arguments: Vec<&str> = ["app", "--clients"]
            .into_iter()
            .chain(clients.split(' '))
            .chain(sizes.split(' '))
            .collect();
        let figures = &measured(&place, &arguments)["figures"];
        let checks = &figures["checks"];
        assert_eq!(figures["operations"], 60, "{figures:#}");
        assert!(
            checks["delivered"].as_u64() > checks["stored"].as_u64(),
            "{checks:#}"
        );
        assert!(
            checks["wrongConversations"] == 0 && checks["wrongReadPositions"] == 0,
            "{checks:#}"
        );
        let requests = figures["app"]["requests"].as_array().unwrap();
        let is_sent: Vec<bool> = requests.iter().map(|kind| kind["latency"].is_object()).collect();
        assert_eq!(is_sent, expected, "{figures:#}");
    }
    assert_eq!(place.exit_code(&["down"]), 0);
}

fn the_split_outlives_a_new_start(place: &Place) {
    let again = place.run(&["up", "chat.yaml", "--detach"]);
    assert_eq!(again.status.code(), Some(0), "{}", place.logs());
    let status = place.await_healthy(3);
    assert_eq!(status["partitions"].as_array().unwrap().len(), 3);
    assert_eq!(place.exit_code(&["down"]), 0);
}
