//! Checks without a clear response, and checks without a database.

use super::{log_in, sign_on, start};
use crate::support::messenger::request;
use crate::support::provider::Provider;
use crate::support::raw::Raw;
use crate::support::{TestCluster, sqlite};
use serde_json::json;
use std::time::Duration;
use tim_wire::Command;
use tim_wire::extension::op;

async fn connect(cluster: &TestCluster, provider: &Provider, user: &str, node: usize) -> Raw {
    let finished = sign_on(cluster, provider, user, json!({})).await;
    log_in(cluster, node, &finished).await.unwrap()
}

/// Returns a function that makes the accounts' devices unreadable.
fn database_fault(cluster: &TestCluster) -> Box<dyn FnOnce() + Send> {
    let data = cluster.directory.path().join("data");
    Box::new(move || {
        for file in ["d0.db", "d1.db"] {
            sqlite::query(
                &data.join(file),
                "ALTER TABLE tim_account_conversation RENAME TO gone",
            );
        }
    })
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn errors_end_a_sign_on_only_while_another_user_is_confirmed() {
    let provider = Provider::start().await;
    let it = start(2, &provider.entry("staff", "recheck_seconds = 1")).await;
    let cluster = &it.cluster;
    let mut alice = connect(cluster, &provider, "alice", 0).await;
    let mut bob = connect(cluster, &provider, "bob", 1).await;
    provider.records().failing = ["alice", "bob"].map(str::to_owned).into();
    cluster.advance(Duration::from_secs(14)).await;
    assert!(cluster.status(0).await.to_string().contains("TIM-N240"));
    // The provider recovers for one user before the other.
    for user in ["bob", "alice"] {
        provider.records().failing.remove(user);
        cluster.advance(Duration::from_secs(4)).await;
    }
    alice.call(request(op::DEVICES)).await;
    provider.records().failing.insert("alice".to_owned());
    alice.ack(Command::Logout).await;
    bob.call(request(op::DEVICES)).await;
    assert!(!cluster.status(0).await.to_string().contains("TIM-N240"));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn by_default_users_deleted_in_dex_are_out_within_five_minutes() {
    let provider = Provider::start().await;
    let it = start(1, &provider.entry("staff", "single_refresh_token = true")).await;
    let cluster = &it.cluster;
    let offline = sign_on(cluster, &provider, "alice", json!({})).await;
    let mut deleted = Vec::new();
    for user in ["bob", "carol", "dave"] {
        deleted.push(sign_on(cluster, &provider, user, json!({})).await);
        provider.records().failing.insert(user.to_owned());
    }
    // Dave stays offline, and is the first candidate for a control check.
    deleted.pop();
    cluster.nodes[0]
        .clock_step
        .store(240, std::sync::atomic::Ordering::Relaxed);
    for finished in &deleted {
        drop(log_in(cluster, 0, finished).await.unwrap());
    }
    cluster.advance(Duration::from_secs(45)).await;
    for finished in &deleted {
        assert_eq!(log_in(cluster, 0, finished).await.err(), Some(4115));
    }
    assert_eq!(log_in(cluster, 0, &offline).await.err(), None);
    let log = cluster.log(0);
    assert!(log.contains("TIM-N258") && !log.contains("TIM-N240"), "{log}");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn a_firewalls_responses_log_nobody_out() {
    let provider = Provider::start().await;
    provider.records().has_minimal_tokens = true;
    let keys = "recheck_seconds = 1\nrequired_claims = { groups = ['chat'] }";
    let it = start(1, &provider.entry("staff", keys)).await;
    let mut alice = connect(&it.cluster, &provider, "alice", 0).await;
    let mut bob = connect(&it.cluster, &provider, "bob", 0).await;
    for path in ["/userinfo", "/token"] {
        for status in [403, 401, 200] {
            for body in ["<h1>Blocked</h1>", r#"{"error": "access_denied"}"#] {
                provider.records().firewall = Some((path, status, body));
                it.cluster.advance(Duration::from_secs(3)).await;
                assert!(std::mem::take(&mut provider.records().blocked_requests) > 0);
                alice.call(request(op::DEVICES)).await;
                bob.call(request(op::DEVICES)).await;
            }
        }
    }
    provider.records().firewall = None;
    provider.records().without_group.insert("alice".to_owned());
    alice.ack(Command::Logout).await;
    bob.call(request(op::DEVICES)).await;
}

#[tim_macros::scenario]
async fn a_session_closes_at_the_outage_limit_if_its_database_is_unreadable() {
    let provider = Provider::start().await;
    let it = start(
        1,
        &provider.entry("staff", "recheck_seconds = 2\noutage_seconds = 5"),
    )
    .await;
    let mut session = connect(&it.cluster, &provider, "alice", 0).await;
    let began = tokio::time::Instant::now();
    database_fault(&it.cluster)();
    assert_eq!(session.closed().await, Some(1013));
    let virtual_seconds = began.elapsed().as_secs();
    assert!((5..=11).contains(&virtual_seconds), "{virtual_seconds}");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn a_check_that_cannot_store_its_token_keeps_no_session_open_and_logs_the_loss() {
    let provider = Provider::start().await;
    let it = start(
        1,
        &provider.entry("staff", "recheck_seconds = 2\noutage_seconds = 5"),
    )
    .await;
    let mut session = connect(&it.cluster, &provider, "alice", 0).await;
    provider.records().on_request = Some(database_fault(&it.cluster));
    assert_eq!(session.closed().await, Some(1013));
    assert!(
        !it.cluster.log(0).contains("TIM-N257"),
        "the check is still running"
    );
    it.cluster.advance(Duration::from_secs(15)).await;
    assert!(it.cluster.log(0).contains("TIM-N257"));
}
