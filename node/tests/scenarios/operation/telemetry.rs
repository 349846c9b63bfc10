//! Telemetry export: one trace spans two nodes and holds no personal data, and an unavailable collector
//! delays nothing.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::collector::{Collector, Span};
use crate::support::repartition::{await_control_group, split_request, start, until_phase};
use crate::support::thrift_client::{ThriftClient, Value, texts};
use crate::support::{self, TestCluster, WAIT_TIMEOUT, Wait, node_binary};
use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;
use tim_proto::control::v1::{RepartitionPhase, UpdateRepartitionRequest};
use tim_telemetry::OperationTrace;
use tokio::net::TcpListener;
use tokio::time::timeout;

const STAGES: [&str; 6] = [
    "tim.frame message",
    "tim.home append",
    "tim.home commit",
    "INSERT tim_message",
    "tim.presence lookup",
    "tim.deliver",
];

/// Returns the spans of a trace that has all stages on at least two nodes.
fn whole_trace(spans: &[Span]) -> Option<Vec<Span>> {
    // A slow lookup, transit or echo adds a delivery span, on any node.
    let is_slow =
        |span: &Span| span.name == "tim.deliver" && span.attributes.contains_key("tim.slow.operation");
    let traces: BTreeSet<&Vec<u8>> = spans.iter().map(|span| &span.trace).collect();
    traces.into_iter().find_map(|trace| {
        let of_trace: Vec<Span> = spans
            .iter()
            .filter(|span| span.trace == *trace && !is_slow(span))
            .cloned()
            .collect();
        let nodes: BTreeSet<&String> = of_trace.iter().map(|span| &span.node).collect();
        let whole = STAGES
            .iter()
            .all(|stage| of_trace.iter().any(|span| span.name == *stage));
        (whole && nodes.len() >= 2).then_some(of_trace)
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn one_trace_shows_a_message_over_two_nodes_to_its_confirmation() {
    let (collector, endpoint) = Collector::start().await;
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]).steady().sharded();
    cluster.telemetry = format!("otlp_endpoint = \"{endpoint}\"\ntrace_ratio = 1.0\n");
    cluster.run_all().await;
    let (_, bob) = cluster.friends("canary-alice", "canary-bob").await;
    let mut sender = cluster.login(0, "canary-alice").await;
    let mut receiver = cluster.login(1, "canary-bob").await;
    receiver.offline().await;
    let mut wait = Wait::start();
    let trace = loop {
        sender.say(&bob, "canary text").await;
        sender.message().await;
        receiver.message().await;
        if let Some(trace) = whole_trace(&collector.spans()) {
            break trace;
        }
        assert!(wait.continues(), "{:?}", collector.spans());
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    let stage = |name: &str| trace.iter().find(|span| span.name == name).unwrap();
    let frame = stage("tim.frame message");
    let append = stage("tim.home append");
    assert!(frame.parent.is_empty(), "the root");
    assert_eq!(append.parent, frame.id);
    assert_eq!(stage("tim.home commit").parent, append.id);
    assert_eq!(stage("INSERT tim_message").parent, stage("tim.home commit").id);
    assert!(frame.begin_ns <= append.begin_ns && append.end_ns <= frame.end_ns);
    assert_eq!(
        stage("tim.deliver").attributes["tim.deliver.outcome"],
        "confirmed"
    );
    assert_ne!(stage("tim.deliver").node, frame.node);
    let listed: BTreeSet<&str> = tim_telemetry::names::SPANS.iter().map(|span| span.name).collect();
    let known: BTreeSet<&str> = tim_telemetry::names::ATTRIBUTES
        .iter()
        .map(|attribute| attribute.name)
        .collect();
    for span in collector.spans() {
        assert!(
            listed.contains(span.name.as_str()) || span.name.starts_with("tim.wait "),
            "{} is in no reference",
            span.name
        );
        for (name, value) in &span.attributes {
            assert!(known.contains(name.as_str()), "{name} is in no reference");
            assert!(
                !value.contains("canary") && !value.contains(&bob),
                "{name} is personal"
            );
        }
    }
}

/// Only a process exports telemetry.
#[tokio::test]
async fn every_trace_shows_its_commit_and_the_stage_that_failed() {
    let (collector, endpoint) = Collector::start().await;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.telemetry = format!("otlp_endpoint = \"{endpoint}\"\ntrace_ratio = 1.0\n");
    let mut command = Command::new(node_binary());
    command
        .args(["run", "--config"])
        .arg(cluster.nodes[0].directory.join("node.toml"))
        .env("OTEL_BSP_SCHEDULE_DELAY", "20");
    cluster.spawn_as(0, command);
    cluster.ready(0).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let (carol, _) = cluster.friends("carol", "dave").await;
    let mut alice = cluster.login(0, "alice").await;
    let login = collector.span("tim.frame login", |_| true).await;
    assert_eq!(login.attributes["tim.login.outcome"], "accepted");

    let mut wait = Wait::start();
    while collector.spans().iter().all(|span| span.links.len() < 2) {
        assert!(wait.continues(), "no batch of three messages");
        for _ in 0..8 {
            alice.say(&bob, "together").await;
        }
        for _ in 0..8 {
            alice.message().await;
        }
    }
    let first = collector
        .span("tim.home commit", |span| span.links.len() > 1)
        .await;
    let statement = collector
        .span("INSERT tim_message", |span| span.parent == first.id)
        .await;
    assert_eq!(statement.attributes["db.system.name"], "sqlite");
    for link in &first.links {
        let other = collector.span("tim.home commit", |span| span.id == *link).await;
        assert_ne!(other.trace, first.trace);
        assert_eq!(other.links, std::slice::from_ref(&first.id));
        assert!(other.attributes.contains_key("tim.partition.epoch"));
    }

    assert!(cluster.log(0).contains("tim.session.id="));

    let failed = |span: &Span| span.attributes.contains_key("error.type");
    assert!(!failed(&first) && !failed(&statement));
    alice.say(&carol, "not a friend").await;
    collector.span("tim.home append", failed).await;
    support::sqlite::query(
        &cluster.directory.path().join("data/d0.db"),
        "CREATE TRIGGER broken BEFORE INSERT ON tim_message BEGIN SELECT RAISE(ABORT, 'broken'); END",
    );
    alice.say(&bob, "not stored").await;
    let statement = collector.span("INSERT tim_message", failed).await;
    let commit = collector
        .span("tim.home commit", |span| span.id == statement.parent)
        .await;
    assert_eq!(
        commit.attributes["error.type"],
        statement.attributes["error.type"]
    );
}

/// Starts a node whose slots are all in `d0`. Only a process exports telemetry.
async fn before_a_split() -> (TestCluster, Collector) {
    let (collector, endpoint) = Collector::start().await;
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    cluster.telemetry = format!("otlp_endpoint = \"{endpoint}\"\n");
    cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    let mut command = Command::new(node_binary());
    command
        .args(["run", "--config"])
        .arg(cluster.nodes[0].directory.join("node.toml"))
        .env("OTEL_BSP_SCHEDULE_DELAY", "20");
    cluster.spawn_as(0, command);
    cluster.ready(0).await;
    await_control_group(&cluster).await;
    (cluster, collector)
}

#[tokio::test]
#[ignore = "starts processes"]
async fn failed_step_of_a_repartition_has_an_error_type() {
    let (cluster, collector) = before_a_split().await;
    support::sqlite::query(
        &cluster.directory.path().join("data/d1.db"),
        "CREATE TRIGGER broken BEFORE INSERT ON tim_fence BEGIN SELECT RAISE(ABORT, 'broken'); END",
    );
    let mut control = support::operator::connect(&cluster, 0).await;
    assert_eq!(
        start(&mut control, split_request("broken", 1, 60_000)).await,
        None
    );
    let failed = |span: &Span| span.attributes.contains_key("error.type");
    let span = collector.span("tim.repartition prepare", failed).await;
    assert_eq!(span.trace, OperationTrace::of("broken").context().trace_id());
}

#[tokio::test]
async fn all_steps_and_waits_of_a_repartition_are_in_the_trace_of_its_operation() {
    let (cluster, collector) = before_a_split().await;
    let mut control = support::operator::connect(&cluster, 0).await;
    let mut request = split_request("traced", 1, 60_000);
    request.manual_cutover = true;
    assert_eq!(start(&mut control, request).await, None);
    until_phase(&mut control, "traced", RepartitionPhase::ReadyToCutOver).await;
    let approval = UpdateRepartitionRequest {
        operation_id: "traced".to_owned(),
        approved: true,
        ..UpdateRepartitionRequest::default()
    };
    control.update_repartition(approval).await.unwrap();
    until_phase(&mut control, "traced", RepartitionPhase::Succeeded).await;

    for step in ["prepare", "mark", "copy", "verify", "cutover", "clean"] {
        collector.span(&format!("tim.repartition {step}"), |_| true).await;
    }
    let wait = collector.span("tim.repartition wait", |_| true).await;
    assert_eq!(wait.attributes["tim.repartition.wait"], "approval");
    let root = OperationTrace::of("traced").context();
    for span in collector.spans() {
        if span.name.starts_with("tim.repartition ") {
            assert_eq!(span.trace, root.trace_id(), "{span:?}");
            assert_eq!(span.parent, root.span_id(), "{span:?}");
            assert_eq!(span.attributes["tim.database.target"], "d1");
        }
    }
}

/// Returns the number of acknowledged messages and their total latency, from the first node's metrics.
async fn acknowledged(cluster: &TestCluster) -> (f64, f64) {
    let metrics = cluster.metrics(0).await;
    let value = |name: &str| -> f64 {
        let line = metrics.lines().find(|line| line.starts_with(name)).unwrap();
        line.split_whitespace().next_back().unwrap().parse().unwrap()
    };
    (
        value("tim_message_ack_duration_seconds_count"),
        value("tim_message_ack_duration_seconds_sum"),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn spans_account_for_the_acknowledgement_latency() {
    const MESSAGES: usize = 20;
    const MILLISECOND: f64 = 1e-3;
    let (collector, endpoint) = Collector::start().await;
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    cluster.telemetry = format!("otlp_endpoint = \"{endpoint}\"\ntrace_ratio = 1.0\n");
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    let mut measured = Vec::new();
    for number in 0..MESSAGES {
        let before = acknowledged(&cluster).await;
        sender.say(&bob, &number.to_string()).await;
        sender.message().await;
        let after = acknowledged(&cluster).await;
        assert!((after.0 - before.0 - 1.0).abs() < 0.5, "{before:?} {after:?}");
        measured.push(after.1 - before.1);
    }
    let seconds = |span: &Span| (span.end_ns - span.begin_ns) as f64 / 1e9;
    let mut wait = Wait::start();
    // In the order sent.
    let pairs: Vec<(f64, f64)> = loop {
        let spans = collector.spans();
        let stages = |name: &'static str| spans.iter().filter(move |span| span.name == name);
        let mut frames: Vec<&Span> = stages("tim.frame message").collect();
        frames.sort_by_key(|frame| frame.begin_ns);
        let pairs: Vec<_> = frames
            .into_iter()
            .filter_map(|frame| {
                let append = stages("tim.home append").find(|append| append.parent == frame.id)?;
                Some((seconds(frame), seconds(append)))
            })
            .collect();
        if pairs.len() >= MESSAGES {
            break pairs;
        }
        assert!(wait.progresses(|| pairs.len()), "{} traces", pairs.len());
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    // The trace agrees with the metrics for at least half the messages. A busy machine can delay one
    // measurement but not the other.
    let mut off: Vec<f64> = pairs
        .iter()
        .zip(measured)
        .map(|((frame, _), measured)| (frame - measured).abs())
        .collect();
    off.sort_by(f64::total_cmp);
    assert!(off[MESSAGES / 2] < MILLISECOND, "{off:?}");
    // No stage is missing: the smallest gap between the spans of any message is below a millisecond.
    let gaps = pairs.iter().map(|(frame, append)| frame - append);
    let smallest = gaps.fold(f64::INFINITY, f64::min);
    assert!((0.0..MILLISECOND).contains(&smallest), "{smallest} s");
}

/// The collector never responds, and an export's timeout is ten times the limit of any wait here. So a node
/// that waited for an export, or for room in the queue, would fail. Only a process exports telemetry.
#[tokio::test]
#[ignore = "starts processes"]
async fn unavailable_collector_delays_nothing() {
    let collector = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = collector.local_addr().unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.telemetry = format!("otlp_endpoint = \"http://{address}\"\ntrace_ratio = 1.0\n");
    let mut command = Command::new(node_binary());
    command
        .args(["run", "--config"])
        .arg(cluster.nodes[0].directory.join("node.toml"))
        .env(
            "OTEL_EXPORTER_OTLP_TIMEOUT",
            (10 * WAIT_TIMEOUT).as_millis().to_string(),
        )
        .envs([
            ("OTEL_BSP_MAX_QUEUE_SIZE", "4"),
            ("OTEL_BLRP_MAX_QUEUE_SIZE", "1"),
        ]);
    cluster.spawn_as(0, command);
    cluster.ready(0).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let _export = timeout(WAIT_TIMEOUT, collector.accept()).await.unwrap().unwrap();

    let mut sender = cluster.login(0, "alice").await;
    let mut receiver = cluster.login(0, "bob").await;
    receiver.offline().await;
    for number in 0..10 {
        sender.send_text(&bob, &number.to_string()).await;
        assert_eq!(receiver.text().await, number.to_string());
    }
    let log = cluster.log(0);
    assert!(
        log.contains("SpanDroppingStarted") && log.contains("LogDroppingStarted"),
        "both queues have overflowed: {log}"
    );
    assert!(
        !log.contains("ExportError"),
        "the exports are still pending: {log}"
    );
    sender.close().await;
    receiver.close().await;
    cluster.drain(0);
    assert_eq!(cluster.ended(0).await, Some(0));
}

/// The interface, operation, outcome and error type of an admin call.
type Called = (String, String, String, Option<String>);

fn calls(spans: &[Span]) -> BTreeSet<Called> {
    let calls = spans.iter().filter(|span| span.name == "tim.admin call");
    calls
        .filter_map(|span| {
            let of = |name: &str| span.attributes.get(name).cloned();
            Some((
                of("tim.admin.interface")?,
                of("tim.admin.operation")?,
                of("tim.admin.outcome")?,
                of("error.type"),
            ))
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn admin_calls_have_spans_on_every_interface() {
    use futures::{SinkExt as _, StreamExt as _};
    use tokio_tungstenite::tungstenite::Message;
    let (collector, endpoint) = Collector::start().await;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.telemetry = format!("otlp_endpoint = \"{endpoint}\"\ntrace_ratio = 1.0\n");
    cluster.server_api = "enabled = true".to_owned();
    let it = Administered::start_on(cluster, "tim_2_0_api = true\ntim_2_1_websocket = true").await;
    let none = serde_json::Value::Null;
    it.call(0, &it.read, ("GET", "/blocks"), none.clone()).await;
    it.call(0, "tim-admin-canary", ("GET", "/blocks"), none.clone())
        .await;
    let missing = ("PUT", "/accounts/canary-account/password");
    it.call(0, &it.admin, missing, serde_json::json!({"password": "canary"}))
        .await;
    it.post("/timBlockList", support::administered::JSON, "").await;
    let node = &it.cluster.nodes[0];
    let mut thrift = ThriftClient::authenticated(node.server_api_port);
    thrift.call("SysBlockList", Value::Struct(Vec::new())).unwrap();
    let _ = thrift.call("Roster", texts(&["canary-account", ""]));
    let url = format!("ws://127.0.0.1:{}/tim", node.admin_port);
    let (mut socket, _) = tokio_tungstenite::connect_async(url).await.unwrap();
    let text = |text: &str| [&[0x18, u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    for frame in [
        [vec![12], text("console"), text("wrong"), vec![0]].concat(),
        [vec![12], text("console"), text("let me in"), vec![0]].concat(),
    ] {
        socket.send(Message::Binary(frame.into())).await.unwrap();
        socket.next().await.unwrap().unwrap();
    }
    socket
        .send(Message::Binary(vec![13, 0x13, 1, 0].into()))
        .await
        .unwrap();

    let wanted = [
        ("api_v1", "list_blocks", "done", None),
        ("api_v1", "authenticate", "refused", Some("not_authenticated")),
        ("api_v1", "set_password", "refused", Some("no_such_account")),
        ("tim_2_0", "list_blocks", "done", None),
        ("server_api", "list_blocks", "done", None),
        ("websocket", "authenticate", "refused", Some("not_authenticated")),
        ("websocket", "watch_online", "done", None),
    ];
    let wanted = wanted.map(
        |(interface, operation, outcome, error): (&str, &str, &str, Option<&str>)| {
            let error = error.map(str::to_owned);
            (
                interface.to_owned(),
                operation.to_owned(),
                outcome.to_owned(),
                error,
            )
        },
    );
    let mut wait = Wait::start();
    while !wanted.iter().all(|call| calls(&collector.spans()).contains(call)) {
        let seen = calls(&collector.spans());
        assert!(wait.progresses(|| &seen), "{seen:#?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    for span in collector.spans() {
        let personal = span.attributes.values().any(|value| value.contains("canary"));
        assert!(!personal, "{span:?}");
    }
}
