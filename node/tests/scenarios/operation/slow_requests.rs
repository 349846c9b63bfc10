//! A slow request is recorded with default settings, and its longest wait names the cause.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::collector::Collector;
use crate::support::messenger::request;
use crate::support::raw::Raw;
use crate::support::receiver::Receiver;
use crate::support::sqlite::WriteLock;
use crate::support::{TestCluster, eventually, http};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_wire::Encoding;

const STALL: Duration = Duration::from_secs(2);
const TRACE_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

type Line = BTreeMap<String, String>;

fn slow_lines(cluster: &TestCluster, node: usize) -> Vec<Line> {
    lines(cluster, node, "a request was slow")
}

/// Returns the fields of a node's log lines that contain a text.
fn lines(cluster: &TestCluster, node: usize, text: &str) -> Vec<Line> {
    let fields = |line: &str| {
        let pairs = line.split(' ').filter_map(|word| word.split_once('='));
        pairs
            .map(|(name, value)| (name.to_owned(), value.trim_matches('"').to_owned()))
            .collect()
    };
    let log = cluster.log(node);
    log.lines()
        .filter(|line| line.contains(text))
        .map(fields)
        .collect()
}

async fn line_of_message(cluster: &TestCluster, node: usize, text: &str, id: i64) -> Line {
    let find = || {
        let mut lines = lines(cluster, node, text).into_iter();
        lines.find(|line| line.get("message_id") == Some(&id.to_string()))
    };
    eventually("the log line", async || find().is_some()).await;
    find().unwrap()
}

#[tim_macros::scenario]
async fn slow_message_names_the_frozen_node_that_is_its_home() {
    let mut cluster = TestCluster::prepare(2, &["d0"]).sharded();
    cluster.run_all().await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut senders = [cluster.login(0, "alice").await, cluster.login(1, "bob").await];
    // One of the two nodes is the home.
    let mut named = Vec::new();
    for (node, to) in [(0, &bob), (1, &alice)] {
        let [before, slow, after] = ["before", "slow", "after"].map(|text| format!("{text} {node}"));
        senders[node].send_text(to, &before).await;
        cluster.pause(1 - node);
        let resume = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            cluster.resume(1 - node);
        };
        let (sent, ()) = tokio::join!(senders[node].send_text(to, &slow), resume);
        senders[node].send_text(to, &after).await;
        for line in slow_lines(&cluster, node) {
            if line.contains_key("message_id") {
                assert_eq!(line["message_id"], sent.id.unwrap().to_string().as_str());
                named.push(line);
            }
        }
    }
    assert_eq!(named.len(), 1, "{named:?}");
    assert_eq!(named[0]["waited_for"], "peer");
    assert!(named[0]["waited_ms"].parse::<u64>().unwrap() >= 900, "{named:?}");
}

/// The first node is the database's home. Which stage waits depends on the node that has the recipient's
/// presence.
#[tim_macros::scenario]
async fn every_stage_on_the_way_to_a_frozen_or_dead_node_names_that_node() {
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady();
    cluster.run_all().await;
    let mut alice = cluster.person(0, "alice").await;
    let mut recipient_by_stage = BTreeMap::new();
    for number in 0.. {
        assert!(number < 80, "only {:?}", recipient_by_stage.keys());
        let name = format!("user{number}");
        let mut recipient = cluster.person(1, &name).await;
        let id = recipient.id.clone();
        alice.befriend(&mut recipient).await;
        recipient.offline().await;
        cluster.pause(1);
        let resume = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            cluster.resume(1);
        };
        let (sent, ()) = tokio::join!(alice.send_text(&id, &name), resume);
        recipient.skip_to_text(&name).await;

        let text = format!("message_id=\"{}\"", sent.id.unwrap());
        let found = [0, 1].map(|node| lines(&cluster, node, &text)).concat();
        let [line] = &found[..] else { panic!("{found:?}") };
        assert_eq!(line["waited_at"], "chat-1", "{line:?}");
        let stage = format!("{} {}", line["operation"], line["waited_for"]);
        recipient_by_stage.insert(stage, (id, recipient));
        if recipient_by_stage.len() == 2 {
            break;
        }
    }
    let stages = Vec::from_iter(recipient_by_stage.keys());
    assert_eq!(stages, ["lookup presence", "transit peer"]);

    cluster.kill(1);
    let (id, _) = &recipient_by_stage["transit peer"];
    eventually("a failed delivery", async || {
        alice.send_text(id, "too late").await;
        !lines(&cluster, 0, "a delivery has failed").is_empty()
    })
    .await;
    let failed = &cluster.status(0).await["slowRequests"][0];
    assert_eq!(failed["error"], "unreachable", "{failed}");
    assert_eq!(failed["detail"], "transit");
}

#[tim_macros::scenario]
async fn late_and_missing_confirmations_are_logged_but_not_listed() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    let mut recipient = cluster.login(0, "bob").await;
    recipient.offline().await;
    sender.send_text(&bob, "prompt").await;
    recipient.message().await;

    sender.send_text(&bob, "late").await;
    let (late, sync_id) = recipient.unconfirmed_message().await;
    tokio::time::sleep(STALL).await;
    recipient.confirm(sync_id.unwrap()).await;
    let line = line_of_message(&cluster, 0, "a delivery was slow", late.id.unwrap()).await;
    assert_eq!(line["waited_for"], "client");

    sender.send_text(&bob, "lost").await;
    let (lost, _) = recipient.unconfirmed_message().await;
    // The redelivery.
    assert_eq!(recipient.message().await.id, lost.id);
    let line = line_of_message(&cluster, 0, "a delivery has failed", lost.id.unwrap()).await;
    assert_eq!(line["error.type"], "unconfirmed");
    assert_eq!(lines(&cluster, 0, "a delivery ").len(), 2);
    let listed = cluster.status(0).await["slowRequests"].to_string();
    assert!(!listed.contains("tim.deliver"), "{listed}");
}

#[tim_macros::scenario]
async fn slow_hook_is_named_for_the_messages_of_clients_and_backends() {
    let cluster = TestCluster::prepare(1, &["d0"]);
    let (hook, section) = Receiver::send_hook(cluster.directory.path()).await;
    let it = Administered::start_on(cluster, &section).await;
    let (alice, bob) = it.cluster.friends("alice", "bob").await;
    let mut sender = it.cluster.login(0, "alice").await;
    hook.takes(STALL);
    sender.send_text(&bob, "by a client").await;
    let path = format!("/accounts/{alice}/messages");
    let (code, body) = it
        .api(
            "POST",
            &path,
            json!({"id": 1, "peer": bob, "text": "by a backend"}),
        )
        .await;
    assert_eq!(code, 201, "{body}");
    let found = slow_lines(&it.cluster, 0);
    let causes = Vec::from_iter(found.iter().map(|line| line["waited_for"].as_str()));
    assert_eq!(causes, ["send_hook"; 2], "{found:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn send_and_delivery_share_the_trace_that_the_exemplar_names() {
    let (collector, endpoint) = Collector::start().await;
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady();
    let (hook, section) = Receiver::send_hook(cluster.directory.path()).await;
    cluster.telemetry = format!("otlp_endpoint = \"{endpoint}\"\ntrace_ratio = 0.0\n");
    cluster.extra = section;
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    let mut recipient = cluster.login(1, "bob").await;
    recipient.offline().await;
    hook.takes(STALL);
    let id = sender.send_text(&bob, "slow").await.id.unwrap().to_string();
    recipient.unconfirmed_message().await;
    tokio::time::sleep(STALL).await;
    drop(recipient);

    let root = collector.span("tim.frame message", |span| span.has("messaging.message.id", &id));
    let root = root.await;
    let delivery = collector.span("tim.deliver", |span| span.has("error.type", "unconfirmed"));
    let delivery = delivery.await;
    assert!(delivery.has("messaging.message.id", &id), "{delivery:?}");
    assert_eq!((&delivery.trace, &delivery.parent), (&root.trace, &root.id));
    assert_eq!(delivery.node, "chat-1");

    let port = cluster.nodes[0].admin_port;
    let accept = [("Accept", "application/openmetrics-text;version=1.0.0")];
    let scrape = http::request_with(port, ("GET", "/metrics"), &accept, &[]).await;
    let scrape = String::from_utf8(scrape.unwrap().1).unwrap();
    let line = scrape.lines().find(|line| line.contains(&root.trace_id()));
    assert!(
        line.unwrap()
            .starts_with("tim_message_ack_duration_seconds_bucket")
    );
    assert!(!cluster.metrics(0).await.contains("trace_id"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn every_kind_of_request_is_traced_when_it_is_slow() {
    let (collector, endpoint) = Collector::start().await;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.telemetry =
        format!("otlp_endpoint = \"{endpoint}\"\ntrace_ratio = 0.0\nslow_request_millis = 1\n");
    let it = Administered::start_on(cluster, "").await;
    it.cluster.register(0, "alice").await;
    let mut number = 0;
    eventually("a span of each kind", async || {
        number += 1;
        let mut alice = Raw::messenger(it.cluster.port(0), "alice", None, Encoding::Json).await;
        alice.call(request("conversations")).await;
        alice.close().await;
        it.register(&format!("user{number}")).await;
        // This stays within the rate limit.
        tokio::time::sleep(Duration::from_millis(500)).await;
        let mut slow = collector.spans();
        slow.retain(|span| span.attributes.contains_key("tim.slow.operation"));
        let kinds = ["tim.frame login", "tim.frame request", "tim.admin call"];
        kinds
            .iter()
            .all(|kind| slow.iter().any(|span| span.name == *kind))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn locked_database_is_in_the_trace_of_a_message_from_any_node() {
    let (collector, endpoint) = Collector::start().await;
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady().sharded();
    cluster.telemetry = format!("otlp_endpoint = \"{endpoint}\"\ntrace_ratio = 0.0\n");
    cluster.run_all().await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let file = cluster.directory.path().join("data/d0.db");
    for (node, name, to) in [(0, "alice", &bob), (1, "bob", &alice)] {
        let mut sender = cluster.login(node, name).await;
        sender.send_text(to, &format!("fast from {name}")).await;
        let lock = WriteLock::take(&file).await;
        let slow = format!("slow from {name}");
        sender.say(to, &slow).await;
        // The stall counts from when the node has read the message.
        sender.ping().await;
        tokio::time::sleep(STALL).await;
        lock.release().await;
        let id = sender.skip_to_text(&slow).await.id.unwrap();
        let line = line_of_message(&cluster, node, "a request was slow", id).await;

        // A slow delivery of the echo has the same ID, and the other node may export it first.
        let id = id.to_string();
        let root = collector.span("tim.frame message", |span| span.has("messaging.message.id", &id));
        let root = root.await;
        assert_eq!(line["trace_id"], root.trace_id());
        let mut waits = collector.spans();
        // Such a delivery is a child too, and can end later.
        waits.retain(|span| span.parent == root.id && span.name.starts_with("tim.wait "));
        let is_in_database = |name: &str| ["tim.wait database", "tim.wait pool"].contains(&name);
        let in_database = waits.iter().find(|span| is_in_database(&span.name));
        assert_eq!(
            in_database.unwrap().attributes["tim.wait.place"],
            "d0",
            "{waits:?}"
        );
        assert!(
            waits
                .iter()
                .all(|span| span.begin_ns >= root.begin_ns && span.end_ns <= root.end_ns)
        );

        // The home's waits also reach the record of a sender that has disconnected.
        let lock = WriteLock::take(&file).await;
        let id = 9_000 + i64::try_from(node).unwrap();
        sender.say_with_id(to, "abandoned", Some(id)).await;
        sender.ping().await;
        tokio::time::sleep(STALL).await;
        sender.close().await;
        tokio::time::sleep(STALL / 10).await;
        lock.release().await;
        let line = line_of_message(&cluster, node, "a request was slow", id).await;
        assert_eq!(line["waited_at"], "d0", "{line:?}");
        let cause = format!("tim.wait {}", line["waited_for"]);
        assert!(is_in_database(&cause), "{line:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn slow_admin_call_continues_the_trace_of_its_caller() {
    let it = Administered::start_on(TestCluster::prepare(1, &["d0"]), "").await;
    it.must("PUT", "/accounts", json!({"accounts": {"alice": {}, "bob": {}}}))
        .await;
    let lock = WriteLock::take(&it.cluster.directory.path().join("data/d0.db")).await;
    let release = async {
        tokio::time::sleep(STALL).await;
        lock.release().await;
    };
    let body = json!({"id": 9002, "peer": "name:bob", "text": "late"}).to_string();
    let traceparent = format!("00-{TRACE_ID}-00f067aa0ba902b7-00");
    let bearer = format!("Bearer {}", it.admin);
    let headers = [
        ("Authorization", bearer.as_str()),
        ("traceparent", traceparent.as_str()),
    ];
    let port = it.cluster.nodes[0].admin_port;
    let call = http::request_with(
        port,
        ("POST", "/api/v1/accounts/name:alice/messages"),
        &headers,
        body.as_bytes(),
    );
    let (response, ()) = tokio::join!(call, release);
    assert_eq!(response.unwrap().0, 201);
    let lines = slow_lines(&it.cluster, 0);
    let line = lines.iter().find(|line| line["trace_id"] == TRACE_ID).unwrap();
    assert_eq!(line["waited_at"], "d0", "{line:?}");
    assert_eq!(line["message_id"], "9002", "{line:?}");
}
