//! A slow request is recorded with default settings, and its longest wait names the cause.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::collector::Collector;
use crate::support::sqlite::WriteLock;
use crate::support::{TestCluster, eventually, http};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

const STALL: Duration = Duration::from_secs(2);
const TRACE_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

type Line = BTreeMap<String, String>;

/// Returns the fields of a node's log lines about slow requests.
fn slow_lines(cluster: &TestCluster, node: usize) -> Vec<Line> {
    let fields = |line: &str| {
        let pairs = line.split(' ').filter_map(|word| word.split_once('='));
        pairs
            .map(|(name, value)| (name.to_owned(), value.trim_matches('"').to_owned()))
            .collect()
    };
    let log = cluster.log(node);
    log.lines()
        .filter(|line| line.contains("a request was slow"))
        .map(fields)
        .collect()
}

async fn line_of_message(cluster: &TestCluster, node: usize, id: i64) -> Line {
    let find = || {
        let mut lines = slow_lines(cluster, node).into_iter();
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn locked_database_is_in_the_trace_of_a_message_from_any_node() {
    let (collector, endpoint) = Collector::start().await;
    let mut cluster = TestCluster::prepare(2, &["d0"]).sharded();
    cluster.telemetry = format!("otlp_endpoint = \"{endpoint}\"\ntrace_ratio = 0.0\n");
    cluster.run_all().await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let file = cluster.directory.path().join("data/d0.db");
    for (node, name, to) in [(0, "alice", &bob), (1, "bob", &alice)] {
        let mut sender = cluster.login(node, name).await;
        sender.send_text(to, &format!("fast from {name}")).await;
        let lock = WriteLock::take(&file).await;
        let release = async {
            tokio::time::sleep(STALL).await;
            lock.release().await;
        };
        let slow = format!("slow from {name}");
        let (sent, ()) = tokio::join!(sender.send_text(to, &slow), release);
        let id = sent.id.unwrap();
        let line = line_of_message(&cluster, node, id).await;

        let root = || {
            let mut spans = collector.spans().into_iter();
            spans.find(|span| span.attributes.get("messaging.message.id") == Some(&id.to_string()))
        };
        eventually("the trace", async || root().is_some()).await;
        let root = root().unwrap();
        let trace_id: String = root.trace.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(line["trace_id"], trace_id.as_str());
        let mut waits = collector.spans();
        waits.retain(|span| span.parent == root.id);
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
        sender.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn slow_admin_call_continues_the_trace_of_its_caller() {
    let it = Administered::start_on(TestCluster::prepare(1, &["d0"]), "").await;
    let lock = WriteLock::take(&it.cluster.directory.path().join("data/d0.db")).await;
    let release = async {
        tokio::time::sleep(STALL).await;
        lock.release().await;
    };
    let body = json!({"name": "carol", "password": "a long password"}).to_string();
    let traceparent = format!("00-{TRACE_ID}-00f067aa0ba902b7-00");
    let bearer = format!("Bearer {}", it.admin);
    let headers = [
        ("Authorization", bearer.as_str()),
        ("traceparent", traceparent.as_str()),
    ];
    let port = it.cluster.nodes[0].admin_port;
    let call = http::request_with(port, ("POST", "/api/v1/accounts"), &headers, body.as_bytes());
    let (response, ()) = tokio::join!(call, release);
    assert_eq!(response.unwrap().0, 201);
    let lines = slow_lines(&it.cluster, 0);
    let line = lines.iter().find(|line| line["trace_id"] == TRACE_ID).unwrap();
    assert_eq!(line["waited_at"], "d0", "{line:?}");
}
