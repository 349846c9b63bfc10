//! An event that the webhook endpoint always refuses does not block later events.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use crate::support::{TestCluster, WAIT_TIMEOUT};
use axum::http::StatusCode;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::mpsc;

const BODY_BYTES_MAX: usize = 100 << 10;

/// Starts an endpoint with a size limit. It fails on the word "poison" until `fixed` is set.
async fn endpoint(fixed: Arc<AtomicBool>) -> (u16, mpsc::UnboundedReceiver<Value>) {
    let (sender, messages) = mpsc::unbounded_channel();
    let receive = move |body: String| async move {
        if body.len() > BODY_BYTES_MAX {
            return StatusCode::PAYLOAD_TOO_LARGE;
        }
        if body.contains("poison") && !fixed.load(Ordering::Relaxed) {
            return StatusCode::INTERNAL_SERVER_ERROR;
        }
        let body: Value = serde_json::from_str(&body).unwrap();
        for event in body["events"].as_array().unwrap() {
            sender.send(event["message"].clone()).unwrap();
        }
        StatusCode::NO_CONTENT
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let router = axum::Router::new().fallback(axum::routing::post(receive));
    tokio::spawn(async move { axum::serve(listener, router).await });
    (port, messages)
}

#[tim_macros::scenario]
async fn oversized_event_loses_its_content_and_rejected_event_is_deferred() {
    let fixed = Arc::new(AtomicBool::new(false));
    let (port, mut messages) = endpoint(Arc::clone(&fixed)).await;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let secret = cluster.directory.path().join("webhook.secret");
    std::fs::write(&secret, "secret").unwrap();
    cluster.extra = format!(
        "[webhooks]\nurl = \"http://127.0.0.1:{port}/\"\nsecret_file = \"{}\"\n\
         events = [\"message.sent\"]\ninclude_content = true\n",
        secret.display()
    );
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    for text in ["x".repeat(110_000).as_str(), "poison", "later"] {
        alice.say(&bob, text).await;
        alice.message().await;
    }
    let mut next = async || {
        let message = tokio::time::timeout(WAIT_TIMEOUT, messages.recv()).await;
        message.expect("delivery is blocked").unwrap()
    };

    let oversized = next().await;
    assert!(
        oversized["content"].is_null() && oversized["contentOmitted"] == true,
        "{oversized}"
    );
    assert_eq!(next().await["content"]["dataString"], "later");
    let is_reported = |_, body: &str| body.contains("TIM-N137") && body.contains("returned 500");
    cluster
        .until(0, "/status", "the deferred event", is_reported)
        .await;
    let is_counted = |_, body: &str| body.contains("tim_webhook_outcome=\"content_omitted\"");
    cluster
        .until(0, "/metrics", "the omitted content", is_counted)
        .await;

    fixed.store(true, Ordering::Relaxed);
    assert_eq!(next().await["content"]["dataString"], "poison");
    let is_clear = |_, body: &str| !body.contains("TIM-N137");
    cluster.until(0, "/status", "an empty outbox", is_clear).await;
}
