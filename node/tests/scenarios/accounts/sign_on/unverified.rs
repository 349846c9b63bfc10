//! A claim that the provider calls unverified grants nothing.

use super::console::{CONSOLE, enter, role};
use super::{by_jwt, dave, link, log_in, sign_on, start};
use crate::support::administered::Administered;
use crate::support::eventually;
use crate::support::messenger::{messenger_auth, request};
use crate::support::provider::{Provider, text};
use crate::support::raw::Raw;
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::TimAuth;
use tim_wire::extension::{TimRequest, op};

const ADDRESS: &str = "alice@example.org";
const BY_EMAIL: &str = "account_claim = 'email'";
const CAUSE: &str = "email_verified is not true";

/// Gives a user Alice's address.
fn set_address(provider: &Provider, user: &'static str, flag: Value) {
    let claims = json!({"email": ADDRESS, "email_verified": flag});
    provider.records().users.insert(user, claims);
}

fn token(provider: &Provider, user: &str) -> String {
    provider.token(&provider.authenticate(user), json!({}))
}

fn assert_refused(response: &Value, setting: &str) {
    assert_eq!(response["error"], "notAllowed", "{response}");
    assert!(text(response, "setting").ends_with(setting), "{response}");
    assert!(text(response, "message").contains(CAUSE), "{response}");
    assert_ne!(response["user"], ADDRESS);
}

fn has_logged(it: &Administered, message: &str) -> bool {
    let log = it.cluster.log(0);
    log.lines()
        .any(|line| line.contains(message) && line.contains(CAUSE))
}

#[tim_macros::scenario]
async fn an_unverified_address_gives_no_console_role() {
    let provider = Provider::start().await;
    let keys = format!(
        "recheck_seconds = 1\nconsole = {{ redirect_url = '{CONSOLE}', claim = 'email', admin = ['{ADDRESS}'] }}"
    );
    let it = start(1, &provider.entry("staff", &keys)).await;
    set_address(&provider, "bob", json!(false));
    assert_refused(&enter(&it, &provider, "bob", "").await, "console");
    assert!(has_logged(&it, "a sign-on was refused"));
    let chat = sign_on(&it.cluster, &provider, "bob", json!({})).await;
    assert!(
        chat["credential"].is_string(),
        "no setting of the chat needs it: {chat}"
    );

    // Okta's ID token can have the address, while only its user info has the flag.
    provider
        .records()
        .users
        .insert("carol", json!({"email": ADDRESS}));
    let info = json!({"email": ADDRESS, "email_verified": false});
    provider.records().user_info.insert("carol", info);
    assert_refused(&enter(&it, &provider, "carol", "").await, "console");

    set_address(&provider, "alice", json!(true));
    let token = text(&enter(&it, &provider, "alice", "").await, "token");
    assert_eq!(role(&it, &token).await, "admin");
    set_address(&provider, "alice", json!("false"));
    it.cluster.advance(Duration::from_secs(1)).await;
    // The login stays valid while the check that has just become due is in progress.
    eventually("the role ends", async || role(&it, &token).await == 401).await;
    assert!(has_logged(&it, "a sign-on has ended"));

    provider.records().firewall = Some(("/userinfo", 429, "slow down"));
    assert_eq!(enter(&it, &provider, "carol", "").await["error"], "unavailable");
}

#[tim_macros::scenario]
async fn an_unverified_address_meets_no_required_claim() {
    let provider = Provider::start().await;
    let required = format!("required_claims = {{ email = ['{ADDRESS}'] }}");
    let sections = provider.jwt_section(&required)
        + &provider.entry(
            "staff",
            &format!("{required}\nrecheck_seconds = 1\nshow_deactivated = true"),
        )
        + &provider
            .entry("app", "required_claims = { email_verified = ['true'] }")
            .replace("'chat'", "'app'");
    let it = start(1, &sections).await;
    let cluster = &it.cluster;
    set_address(&provider, "bob", json!(false));
    assert_refused(
        &sign_on(cluster, &provider, "bob", json!({})).await,
        "required_claims",
    );
    let refused = cluster.try_login(0, &by_jwt(token(&provider, "bob"))).await;
    assert_eq!(refused.err(), Some(4115));

    set_address(&provider, "alice", json!("true"));
    provider.records().claims.insert("aud", json!("app"));
    for (user, error) in [("alice", Value::Null), ("bob", json!("notAllowed"))] {
        let response = sign_on(cluster, &provider, user, json!({"provider": "app"})).await;
        assert_eq!(response["error"], error, "{response}");
    }
    provider.records().claims.clear();

    let finished = sign_on(cluster, &provider, "alice", json!({})).await;
    log_in(cluster, 0, &finished).await.unwrap();
    set_address(&provider, "alice", json!(false));
    cluster.advance(Duration::from_secs(1)).await;
    eventually("the login is refused", async || {
        log_in(cluster, 0, &finished).await.err() == Some(4115)
    })
    .await;
    let (_, listed) = it.get(0, "/accounts").await;
    assert_ne!(listed["accounts"][0]["deactivated"], true, "she has not left");
}

#[tim_macros::scenario]
async fn an_unverified_address_opens_no_linked_account() {
    let provider = Provider::start().await;
    let it = start(
        1,
        &provider.entry("staff", &format!("{BY_EMAIL}\nrecheck_seconds = 1")),
    )
    .await;
    let cluster = &it.cluster;
    let (account, _) = dave(cluster).await;
    let identity = json!({"provider": "staff", "subject": ADDRESS});
    it.must("POST", &format!("/accounts/{account}/identities"), identity)
        .await;
    set_address(&provider, "bob", json!(false));
    for begin in [json!({}), link("secret")] {
        assert_refused(&sign_on(cluster, &provider, "bob", begin).await, "account_claim");
    }

    set_address(&provider, "alice", json!(true));
    let finished = sign_on(cluster, &provider, "alice", json!({})).await;
    assert_eq!(text(&finished, "account"), account);
    set_address(&provider, "alice", json!(false));
    cluster.advance(Duration::from_secs(1)).await;
    eventually("the login is refused", async || {
        log_in(cluster, 0, &finished).await.err() == Some(4115)
    })
    .await;
}

#[tim_macros::scenario]
async fn a_jwt_with_an_unverified_address_neither_logs_in_nor_confirms_a_deletion() {
    let provider = Provider::start().await;
    let it = start(
        1,
        &provider.jwt_section(&format!("{BY_EMAIL}\nallow_registration = true")),
    )
    .await;
    let cluster = &it.cluster;
    set_address(&provider, "alice", json!(false));
    let unverified = token(&provider, "alice");
    let (_, ack) = Raw::attempt(cluster.port(0), &by_jwt(unverified.clone())).await;
    let error = ack.error.unwrap();
    assert_eq!(error.code, Some(4115));
    assert!(error.info.unwrap().contains(CAUSE));
    assert!(has_logged(&it, "account_claim"));

    let (_, password) = dave(cluster).await;
    let with_both = TimAuth {
        token: by_jwt(unverified.clone()).token,
        ..password
    };
    assert_eq!(cluster.try_login(0, &with_both).await.err(), None);

    set_address(&provider, "alice", json!(true));
    let with_extensions = TimAuth {
        extend: messenger_auth("", None).extend,
        ..by_jwt(token(&provider, "alice"))
    };
    let mut session = cluster.try_login(0, &with_extensions).await.unwrap();
    let deletion = TimRequest {
        password: Some(unverified),
        ..request(op::DELETE_ACCOUNT)
    };
    let response = session.try_call(deletion).await;
    assert_eq!(response.error.and_then(|error| error.code), Some(4105));
}
