//! The send hook and webhooks continue the trace of a message, or of the backend's request that has sent it.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::collector::{Collector, Span};
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, eventually, http};
use serde_json::json;

const STATE: &str = "vendor=1,other=2";

/// Starts two nodes, of which one posts the events. Also returns the send hook and the webhook.
async fn start(telemetry: String) -> (Administered, Receiver, Receiver) {
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady();
    cluster.telemetry = telemetry;
    let (hook, section) = Receiver::send_hook(cluster.directory.path()).await;
    let webhook = Receiver::start().await;
    let url = format!("http://127.0.0.1:{}/hook", webhook.port);
    let secret = cluster.directory.path().join("hook.secret");
    let events = "events = [\"message.sent\"]";
    let more = format!("{section}[webhooks]\nurl = {url:?}\nsecret_file = {secret:?}\n{events}\n");
    (Administered::start_on(cluster, &more).await, hook, webhook)
}

/// Returns the `traceparent` header of the latest request, or an empty text.
fn header(receiver: &Receiver, path: &str) -> String {
    named_header(receiver, path, "traceparent")
}

fn named_header(receiver: &Receiver, path: &str, name: &str) -> String {
    let latest = receiver.requests(path).pop().unwrap();
    let value = latest.headers.get(name);
    value.map_or("", |value| value.to_str().unwrap()).to_owned()
}

#[tim_macros::scenario]
async fn trace_of_a_backend_returns_to_it_from_any_node() {
    let (it, hook, webhook) = start(String::new()).await;
    let (alice, bob) = it.cluster.friends("alice", "bob").await;
    let path = format!("/api/v1/accounts/{alice}/messages");
    let bearer = format!("Bearer {}", it.admin);
    for (number, node) in it.cluster.nodes.iter().enumerate() {
        let trace = format!("00-{:032x}-", number + 1);
        let traceparent = format!("{trace}00f067aa0ba902b7-01");
        let headers = [
            ("Authorization", bearer.as_str()),
            ("traceparent", &traceparent),
            ("tracestate", STATE),
        ];
        let body = json!({"id": number + 1, "peer": bob, "text": "hello"}).to_string();
        let response = http::request_with(node.admin_port, ("POST", &path), &headers, body.as_bytes());
        assert_eq!(response.await.unwrap().0, 201);
        assert!(header(&hook, "/send").starts_with(&trace));
        webhook.until("the event", |it| it.events().len() > number).await;
        assert!(header(&webhook, "/hook").starts_with(&trace));
        let event = &webhook.events()[number];
        assert!(
            event["traceparent"].as_str().unwrap().starts_with(&trace),
            "{event}"
        );
        assert_eq!(event["tracestate"], STATE);
        assert_eq!(named_header(&hook, "/send", "tracestate"), STATE);
        assert_eq!(named_header(&webhook, "/hook", "tracestate"), STATE);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn parent_based_sampler_follows_only_an_authenticated_caller() {
    let (collector, endpoint) = Collector::start().await;
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady();
    cluster.telemetry = format!("otlp_endpoint = \"{endpoint}\"\nslow_request_millis = 0\n");
    let mut it = Administered::start_on(cluster, "").await;
    it.cluster.kill(0);
    let script = "export OTEL_BSP_SCHEDULE_DELAY=20 OTEL_TRACES_SAMPLER=parentbased_always_off";
    it.cluster.spawn_after(0, script);
    it.cluster.ready(0).await;

    let port = it.cluster.nodes[0].admin_port;
    let token = it.admin.as_str();
    for (trace, token, flags, status) in [(1, "wrong", 1, 401), (2, token, 0, 200), (3, token, 1, 200)] {
        let bearer = format!("Bearer {token}");
        let traceparent = format!("00-{trace:032x}-00f067aa0ba902b7-0{flags}");
        let headers = [
            ("Authorization", bearer.as_str()),
            ("traceparent", traceparent.as_str()),
            ("tracestate", STATE),
        ];
        let response = http::request_with(port, ("GET", "/api/v1/deletions"), &headers, &[]).await;
        assert_eq!(response.unwrap().0, status);
    }
    let last = format!("{:032x}", 3);
    let call = collector.span("tim.admin call", |span| span.trace_id() == last);
    assert_eq!(call.await.tracestate, STATE);
    let mut calls = collector.spans();
    calls.retain(|span| span.name == "tim.admin call");
    assert_eq!(calls.len(), 1, "{calls:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn requests_for_a_sampled_message_are_spans_of_its_trace() {
    let (collector, endpoint) = Collector::start().await;
    let telemetry = format!("otlp_endpoint = \"{endpoint}\"\ntrace_ratio = 1.0\n");
    let (it, hook, webhook) = start(telemetry).await;
    let (_, bob) = it.cluster.friends("alice", "bob").await;
    let mut alice = it.cluster.login(0, "alice").await;
    let mut id = String::new();
    // On a busy machine, an event can overtake its context.
    eventually("a traced event", async || {
        webhook.take_events();
        id = alice.send_text(&bob, "hello").await.id.unwrap().to_string();
        webhook.until("the event", |it| !it.events().is_empty()).await;
        webhook.events()[0]["traceparent"].is_string()
    })
    .await;
    let headers = [header(&hook, "/send"), header(&webhook, "/hook")];
    let event = webhook.take_events().remove(0);
    webhook.answers(503);
    alice.send_text(&bob, "refused").await;

    let root = collector.span("tim.frame message", |span| span.has("messaging.message.id", &id));
    let root = root.await;
    assert_eq!(event["traceparent"], root.traceparent());
    for (name, header) in ["tim.send_hook call", "tim.webhook post"]
        .into_iter()
        .zip(headers)
    {
        let call = collector.span(name, |span| span.parent == root.id).await;
        assert_eq!(header, call.traceparent());
    }
    let has_failed = |span: &Span| span.attributes.contains_key("error.type");
    collector.span("tim.webhook post", has_failed).await;
}
