//! The habits of particular providers, and what administrators learn about refusals.

use super::{log_in, sign_on, start};
use crate::support::provider::{Provider, back_channel, query, step, text, with_credential};
use crate::support::sqlite::WriteLock;
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::Command;

#[tim_macros::scenario]
async fn a_logout_ends_one_device_and_the_log_names_who_lost_access() {
    let provider = Provider::start().await;
    let keys =
        "recheck_seconds = 1\nrequired_claims = { groups = ['chat'] }\nparameters = 'prompt=select_account'";
    let it = start(1, &provider.entry("staff", keys)).await;
    let cluster = &it.cluster;
    let port = cluster.port(0);
    let begun = step(port, "begin", json!({"prompt": "login"})).await;
    assert_eq!(
        query(&text(&begun, "url"))["prompt"],
        "login",
        "Entra ID refuses two values"
    );

    provider.records().revokes_all = true;
    let cookie = provider.authenticate("alice");
    let phone = provider.sign_on(port, json!({}), &cookie, "phone").await;
    step(port, "end", sign_on(cluster, &provider, "alice", json!({})).await).await;
    cluster.advance(Duration::from_secs(1)).await;
    let auth = with_credential(&text(&phone, "credential"), "phone");
    let mut session = cluster.try_login(0, &auth).await.unwrap();
    assert!(provider.records().refreshes > 0);

    let bob = sign_on(cluster, &provider, "bob", json!({})).await;
    provider.records().claims.insert("sub", Value::Null);
    assert_eq!(
        back_channel(port, &provider.logout_token(&cookie, None)).await,
        400
    );
    let by_session = provider.logout_token(&cookie, Some(&cookie.sid));
    provider.records().claims.clear();
    assert_eq!(back_channel(port, &by_session).await, 200);
    session.ack(Command::Logout).await;
    log_in(cluster, 0, &bob).await.unwrap();

    provider.records().without_group.insert("guest".to_owned());
    assert_eq!(
        sign_on(cluster, &provider, "guest", json!({})).await["user"],
        "GUEST"
    );
    provider.records().issues_no_refresh_token = true;
    assert_eq!(
        sign_on(cluster, &provider, "carol", json!({})).await["error"],
        "misconfigured"
    );
    assert!(cluster.status(0).await.to_string().contains("TIM-N240"));
    let log = cluster.log(0);
    for words in [
        ["alice", "back-channel"],
        ["guest", "claim groups"],
        ["carol", "no refresh token"],
    ] {
        assert!(
            log.lines()
                .any(|line| words.iter().all(|word| line.contains(word))),
            "{words:?}: {log}"
        );
    }
}

#[tim_macros::scenario]
async fn without_auth_time_a_configured_prompt_makes_one_login_suffice() {
    let provider = Provider::supporting(&[]).await;
    provider.records().claims.insert("auth_time", Value::Null);
    let it = start(1, &provider.entry("staff", "parameters = 'prompt=login'")).await;
    let account = text(
        &sign_on(&it.cluster, &provider, "alice", json!({})).await,
        "account",
    );
    let (_, listed) = it.get(0, &format!("/accounts/{account}/identities")).await;
    assert_eq!(listed["withoutAuthTime"], json!(["staff"]));
    it.api("DELETE", &format!("/accounts/{account}/sessions"), Value::Null)
        .await;
    let silent = sign_on(&it.cluster, &provider, "alice", json!({"prompt": "none"})).await;
    assert_eq!(silent["error"], "reauthenticate");
    assert_eq!(
        sign_on(&it.cluster, &provider, "alice", json!({})).await["account"],
        account
    );
}

#[tim_macros::scenario]
async fn logout_without_subject_ends_every_account_of_its_session_after_the_provider_hangs_up() {
    let provider = Provider::start().await;
    let it = start(1, &provider.entry("staff", "")).await;
    let cluster = &it.cluster;
    let port = cluster.port(0);
    let alice = provider.authenticate("alice");
    let mut bob = provider.authenticate("bob");
    bob.sid.clone_from(&alice.sid);
    let mut sessions = Vec::new();
    for cookie in [&alice, &bob] {
        let finished = provider.sign_on(port, json!({}), cookie, "laptop").await;
        sessions.push(log_in(cluster, 0, &finished).await.unwrap());
    }
    provider.records().claims.insert("sub", Value::Null);
    let token = provider.logout_token(&alice, Some(&alice.sid));
    provider.records().claims.clear();

    let mut locks = Vec::new();
    for file in ["data/d0.db", "data/d1.db"] {
        locks.push(WriteLock::take(&cluster.directory.path().join(file)).await);
    }
    let response = tokio::time::timeout(Duration::from_millis(500), back_channel(port, &token)).await;
    assert!(response.is_err(), "the logout waits for the databases");
    cluster.advance(Duration::from_millis(500)).await;
    for lock in locks {
        lock.release().await;
    }
    for mut session in sessions {
        session.ack(Command::Logout).await;
    }
}
