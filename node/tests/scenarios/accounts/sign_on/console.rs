//! Administrators' sign-on.

use super::{log_in, sign_on, start};
use crate::support::administered::Administered;
use crate::support::http;
use crate::support::provider::{Provider, back_channel, step, text};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const CONSOLE: &str = "http://127.0.0.1/console";

fn entry(provider: &Provider, more: &str) -> String {
    let console = format!("console = {{ redirect_url = '{CONSOLE}', admin = ['it'], read = ['support'] }}");
    provider.entry(
        "staff",
        &format!("recheck_seconds = 2\nhandle_claim = 'email'\n{more}\n{console}"),
    )
}

fn set_groups(provider: &Provider, user: &'static str, groups: &[&str]) {
    let claims = json!({"groups": groups, "email": format!("{user}@example.org")});
    provider.records().users.insert(user, claims);
}

async fn post(it: &Administered, name: &str, token: &str, body: Value) -> Value {
    let path = format!("/console/sign-on/{name}");
    let bearer = format!("Bearer {token}");
    let port = it.cluster.nodes[0].admin_port;
    let body = body.to_string();
    let response = http::request_with(
        port,
        ("POST", &path),
        &[("Authorization", &bearer)],
        body.as_bytes(),
    )
    .await;
    serde_json::from_slice(&response.unwrap().1).unwrap()
}

async fn finish(it: &Administered, provider: &Provider, user: &str, begun: Value) -> Value {
    let response = provider.redirect(&begun, &provider.authenticate(user));
    post(
        it,
        "finish",
        "",
        json!({"flow": begun["flow"], "response": response}),
    )
    .await
}

pub(super) async fn enter(it: &Administered, provider: &Provider, user: &str, tenant: &str) -> Value {
    let begun = post(it, "begin", "", json!({"provider": "staff", "tenant": tenant})).await;
    finish(it, provider, user, begun).await
}

/// Returns the token's role, or the status of its refusal.
pub(super) async fn role(it: &Administered, token: &str) -> Value {
    let (status, body) = it.call(1, token, ("GET", "/permissions"), Value::Null).await;
    if status == 200 {
        body["role"].clone()
    } else {
        json!(status)
    }
}

#[tim_macros::scenario]
async fn groups_give_a_role_that_ends_like_a_chats_sign_on() {
    let provider = Provider::start().await;
    provider.records().has_single_token = true;
    let it = start(1, &entry(&provider, "single_refresh_token = true")).await;
    let cluster = &it.cluster;
    set_groups(&provider, "bob", &["chat"]);
    let refused = enter(&it, &provider, "bob", "").await;
    assert_eq!(
        (&refused["error"], &refused["user"]),
        (&json!("notAllowed"), &json!("bob@example.org"))
    );
    assert_eq!(it.get(0, "/accounts").await.1["accounts"], json!([]));

    set_groups(&provider, "alice", &["support", "it"]);
    let of_chat = step(cluster.port(0), "begin", json!({})).await;
    assert_eq!(finish(&it, &provider, "alice", of_chat).await["error"], "invalid");
    let chat = sign_on(cluster, &provider, "alice", json!({})).await;
    let account = text(&chat, "account");
    let token = text(&enter(&it, &provider, "alice", "").await, "token");
    assert_eq!(role(&it, &token).await, "admin");
    assert_eq!(role(&it, &text(&chat, "credential")).await, 401);
    let body = json!({"name": "dave", "password": "secret"});
    assert_eq!(it.call(0, &token, ("POST", "/accounts"), body).await.0, 201);
    let is_audited =
        |line: &str| line.contains("staff:alice@example.org") && line.contains("register_account");
    assert!(cluster.log(0).lines().any(is_audited));

    for way in [
        "sign-out",
        "forced logout",
        "back channel",
        "disabled",
        "check",
        "chat's sign-on",
    ] {
        set_groups(&provider, "alice", &["support", "it"]);
        provider.records().disabled.clear();
        cluster.advance(Duration::from_secs(1)).await;
        let token = text(&enter(&it, &provider, "alice", "").await, "token");
        assert_eq!(role(&it, &token).await, "admin", "{way}");
        match way {
            "sign-out" => _ = post(&it, "end", &token, json!({})).await,
            "forced logout" => {
                _ = it
                    .api("DELETE", &format!("/accounts/{account}/sessions"), Value::Null)
                    .await
            }
            "back channel" => {
                back_channel(
                    cluster.port(0),
                    &provider.logout_token(&provider.authenticate("alice"), None),
                )
                .await;
            }
            "disabled" => _ = provider.records().disabled.insert("alice".to_owned()),
            _ => set_groups(&provider, "alice", &["support"]),
        }
        if way == "chat's sign-on" {
            let chat = sign_on(cluster, &provider, "alice", json!({})).await;
            log_in(cluster, 0, &chat).await.unwrap();
        } else if ["disabled", "check"].contains(&way) {
            cluster.advance(Duration::from_secs(2)).await;
        }
        assert_eq!(role(&it, &token).await, 401, "{way}");
    }

    let token = text(&enter(&it, &provider, "alice", "").await, "token");
    provider.records().outage = Some(503);
    cluster.advance(Duration::from_secs(2)).await;
    assert_eq!(
        [role(&it, &token).await, role(&it, &it.admin).await],
        ["read", "admin"]
    );
}

#[tim_macros::scenario]
async fn a_tenants_provider_opens_only_that_tenant() {
    let provider = Provider::start().await;
    let entry = entry(&provider, "tenant = 'shop'").replace("?provider=staff", "?tenant=shop");
    let it = start(
        1,
        &format!("[tenants]\nenabled = true\n[[tenants.list]]\ndomain = 'shop'\n{entry}"),
    )
    .await;
    set_groups(&provider, "alice", &["it"]);
    let token = text(&enter(&it, &provider, "alice", "shop").await, "token");
    let (_, permissions) = it.call(0, &token, ("GET", "/permissions"), Value::Null).await;
    assert_eq!(permissions["tenant"], "shop");
    let (_, encrypted) = token.split_once('.').unwrap();
    assert_eq!(role(&it, &format!("tim-console-.{encrypted}")).await, 401);
}
