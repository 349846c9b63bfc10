//! The times that a JWT needs to be revocable. The reference model covers the withdrawals themselves.

use crate::support::administered::Administered;
use crate::support::backend;
use crate::support::eventually;
use crate::support::person::code;
use crate::support::raw::Raw;
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::TimAuth;

const HOLD: &str = "[upgrade]\nhold_feature_level = 7\n";

/// Returns tokens without `iat`, and with one in milliseconds.
fn undated() -> [TimAuth; 2] {
    let now = tim_environment::clock::unix_time().as_secs();
    [json!({}), json!({"iat": now * 1_000})].map(|mut claims| {
        claims["sub"] = json!("alice");
        claims["exp"] = json!(now + 3_600);
        backend::login_with(claims)
    })
}

#[tim_macros::boxed]
async fn assert_refused_for_iat(it: &Administered) {
    for auth in undated() {
        let (_, ack) = Raw::attempt(it.cluster.port(0), &auth).await;
        assert_eq!(code(&ack), Some(4115));
        assert!(format!("{:?}", ack.error).contains("iat is missing"), "{ack:?}");
    }
}

#[tim_macros::boxed]
async fn is_reported(it: &Administered) -> bool {
    // A node caches the overview for a second.
    it.cluster.advance(Duration::from_secs(2)).await;
    let (status, cluster) = it.get(0, "/cluster").await;
    assert_eq!(status, 200);
    cluster["advice"].to_string().contains("TIM-N272")
}

#[tim_macros::boxed]
async fn log_out(it: &Administered) {
    it.must("DELETE", "/accounts/name:alice/sessions", Value::Null)
        .await;
}

#[tim_macros::scenario]
async fn new_cluster_refuses_a_token_without_iat() {
    let it = Box::pin(backend::start(1, "[security]\n")).await;
    assert_refused_for_iat(&it).await;
    assert_eq!(it.get(0, "/accounts/name:alice").await.0, 404);
    assert!(!is_reported(&it).await);
}

#[tim_macros::scenario]
async fn older_cluster_accepts_and_reports_a_token_without_iat_until_a_withdrawal() {
    let mut it = Box::pin(backend::start(1, &format!("[security]\n{HOLD}"))).await;
    assert!(!is_reported(&it).await);
    for auth in undated() {
        assert_eq!(it.cluster.try_login(0, &auth).await.err(), None);
    }
    assert!(is_reported(&it).await);
    // It is stored like a withdrawal of 0.8.0.
    log_out(&it).await;

    it.cluster.extra = it.cluster.extra.replace(HOLD, "");
    it.cluster.terminate(0).await;
    Box::pin(it.cluster.run_all()).await;
    it.cluster.advance(Duration::from_secs(30)).await;
    eventually("the level rises", async || {
        it.cluster.status(0).await["featureLevel"]["active"] != 7
    })
    .await;
    for auth in undated() {
        assert_eq!(it.cluster.try_login(0, &auth).await.err(), None);
    }
    let beyond_leeway = ahead(45);
    assert_eq!(it.cluster.try_login(0, &beyond_leeway).await.err(), None);
    log_out(&it).await;
    assert_refused_for_iat(&it).await;
    it.cluster.advance(Duration::from_secs(60)).await;
    assert_eq!(it.cluster.try_login(0, &beyond_leeway).await.err(), Some(4115));
    let dated = backend::login("alice", 60);
    assert_eq!(it.cluster.try_login(0, &dated).await.err(), None);
}

#[tim_macros::scenario]
async fn token_from_the_second_of_a_withdrawal_gets_a_retryable_error() {
    let it = Box::pin(backend::start(1, "[security]\n")).await;
    let log_in = async || it.cluster.try_login(0, &backend::login("alice", 60)).await;
    let mut session = log_in().await.unwrap();
    let millis = tim_environment::clock::unix_time().subsec_millis();
    let to_next_second = Duration::from_millis((1_001 - millis).into());
    it.cluster.advance(to_next_second).await;
    let reconnect = async {
        session.closed().await;
        Box::pin(log_in()).await.err()
    };
    let ((), refusal) = tokio::join!(log_out(&it), Box::pin(reconnect));
    assert_eq!(refusal, Some(5104));
    assert_eq!(log_in().await.err(), None);
}

/// Returns a login whose token comes from a clock that is ahead.
fn ahead(seconds: u64) -> TimAuth {
    let iat = tim_environment::clock::unix_time().as_secs() + seconds;
    backend::login_with(json!({"sub": "alice", "iat": iat, "exp": iat + 3_600}))
}

#[tim_macros::scenario]
async fn withdrawal_revokes_a_used_token_from_a_clock_that_is_ahead() {
    let it = Box::pin(backend::start(1, "[security]\n")).await;
    for _ in 0..2 {
        let token = ahead(20);
        assert_eq!(it.cluster.try_login(0, &token).await.err(), None);
        log_out(&it).await;
        assert_eq!(it.cluster.try_login(0, &token).await.err(), Some(4115));
    }
}

#[tim_macros::scenario]
async fn exported_account_keeps_its_tokens_revoked() {
    const DERIVED: &str = "[security]\n[accounts]\nids = \"derived\"\n";
    let it = Box::pin(backend::start(1, DERIVED)).await;
    let token = backend::login("alice", 3_600);
    assert_eq!(it.cluster.try_login(0, &token).await.err(), None);
    log_out(&it).await;
    eventually("the export has it", async || {
        json!(it.export_tenant("").await)
            .to_string()
            .contains("tokensRevokedAt")
    })
    .await;
    let copy = Box::pin(backend::start(1, DERIVED)).await;
    copy.import_all(&it.export_tenant("").await).await;
    assert_eq!(copy.cluster.try_login(0, &token).await.err(), Some(4115));
    let fresh = backend::login("alice", 60);
    assert_eq!(copy.cluster.try_login(0, &fresh).await.err(), None);
}
