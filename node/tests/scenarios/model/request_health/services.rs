//! The external services that requests wait for. No request waits for a webhook, a push service or Redis,
//! whose own tests check their reports.

use super::{set_hidden, until_cleared, until_reported};
use crate::model::tenants::table::Values;
use crate::support::datacenters::Deployment;
use crate::support::operators::Operators;
use crate::support::provider::{Provider, step};
use crate::support::raw::{self, auth};
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, eventually};
use serde_json::json;
use tim_catalogue::{Cause, node, protocol, storage};
use tim_wire::{Command, Encoding, TimAuth, Token};

async fn check(cluster: &TestCluster, kind: &str, cause: &Cause, request: impl AsyncFnMut()) {
    until_reported(
        cluster,
        &format!("{kind} requests keep failing: {}", cause.code),
        request,
    )
    .await;
    assert_eq!(cluster.status(0).await["ready"], true);
}

async fn check_login(cluster: &TestCluster, kind: &str, cause: &Cause, auth: &TimAuth) {
    check(cluster, kind, cause, async || {
        assert!(cluster.try_login(0, auth).await.is_err())
    })
    .await;
}

#[tim_macros::scenario]
async fn login_callback_that_hangs() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let config = format!("[accounts.callback]\nurl = 'http://{address}/'\ntimeout_millis = 30000\n");
    let cluster = TestCluster::start_with(1, &["d0"], &config).await;
    cluster.register(0, "alice").await;
    check_login(
        &cluster,
        "login",
        &node::LOGIN_CALLBACK_FAILS,
        &auth("alice", "secret"),
    )
    .await;
}

#[tim_macros::scenario]
async fn user_database() {
    let users = Operators::new(None);
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    users
        .run("CREATE TABLE people (id TEXT, name TEXT, secret TEXT)")
        .await;
    cluster.extra = users.configuration(
        &cluster,
        "login = 'SELECT id FROM people WHERE name = ? AND secret = ?'",
    );
    cluster.run_all().await;
    users.run("ALTER TABLE people RENAME TO gone").await;
    check_login(
        &cluster,
        "login",
        &node::USER_DATABASE_FAILS,
        &auth("alice", "secret"),
    )
    .await;
}

#[tim_macros::scenario]
async fn token_issuer() {
    let provider = Provider::start().await;
    let config = provider.jwt_section("").replace("/jwks", "/missing");
    let cluster = TestCluster::start_with(1, &["d0"], &config).await;
    let auth = TimAuth {
        token: Some(Token::Text(
            provider.token(&provider.authenticate("alice"), json!({})),
        )),
        ..TimAuth::default()
    };
    check_login(&cluster, "tokenLogin", &node::ISSUER_KEYS_UNREADABLE, &auth).await;
}

#[tim_macros::scenario]
async fn sign_on_provider_and_the_database_behind_a_sign_on() {
    let provider = Provider::start().await;
    let cluster = TestCluster::start_with(1, &["d0"], &provider.entry("staff", "")).await;
    let port = cluster.port(0);
    let cookie = provider.authenticate("alice");
    eventually("sign-on is enabled", async || {
        step(port, "begin", json!({})).await["error"].is_null()
    })
    .await;
    let fails =
        async || assert!(provider.sign_on(port, json!({}), &cookie, "laptop").await["error"].is_string());
    set_hidden(&cluster, "tim_account", true);
    until_reported(&cluster, "finishSignOn requests keep failing: TIM-S116", fails).await;
    set_hidden(&cluster, "tim_account", false);
    provider.records().outage = Some(503);
    fails().await;
    assert!(
        cluster.status(0).await["causes"]
            .to_string()
            .contains(node::PROVIDER_FAILS.code)
    );
}

#[tim_macros::scenario]
async fn send_hook() {
    let hook = Receiver::start().await;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    hook.answers(500);
    let secret = cluster.directory.path().join("hook.secret");
    std::fs::write(&secret, "s".repeat(32)).unwrap();
    cluster.extra = format!(
        "[accounts]\nallow_non_friend_messages = true\n[send_hook]\nurl = 'http://127.0.0.1:{}/'\nsecret_file = {secret:?}\n",
        hook.port
    );
    cluster.run_all().await;
    cluster.register(0, "alice").await;
    let mut alice = cluster.login(0, "alice").await;
    let bob = cluster.register(0, "bob").await;
    check(&cluster, "moderation", &protocol::HOOK_UNAVAILABLE, async || {
        alice.say(&bob, "text").await;
        assert!(!alice.ack(Command::Message).await.ok);
    })
    .await;
}

#[tim_macros::scenario]
async fn attachment_store() {
    let (cluster, mut app, _push) = Box::pin(super::tables::start()).await;
    let directory = cluster.directory.path().join("attachments");
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::write(&directory, "not a directory").unwrap();
    check(&cluster, "uploadFile", &storage::ATTACHMENT_STORE, async || {
        let upload = r#"POST:/accounts/$me/attachments {"room":"$room","name":"file","size":1}"#;
        let path = app
            .send("root", upload, &Values::new())
            .await
            .field("/path")
            .unwrap();
        let put = format!("PUT:{} x", path.as_str().unwrap());
        assert!(!app.send("file", &put, &Values::new()).await.is_success());
    })
    .await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn registrar_in_another_data_centre() {
    let sites = Deployment::start(&[1, 1]).await;
    sites.cut(0, 1);
    check(&sites[1], "register", &node::REGISTRAR_UNAVAILABLE, async || {
        let alice = auth("alice", "secret");
        assert!(
            !raw::post(sites[1].port(0), Command::Register, Encoding::Json, &alice)
                .await
                .ok
        );
    })
    .await;
    sites.heal(0, 1);
    until_cleared(&sites[1]).await;
}
