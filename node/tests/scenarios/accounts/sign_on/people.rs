//! Locked names, handles and deactivated people.

use super::{log_in, sign_on, start};
use crate::support::directory::ENABLED;
use crate::support::eventually;
use crate::support::messenger::request;
use crate::support::person::{nodes_query, profile_change};
use crate::support::provider::{Provider, text};
use crate::support::raw::Raw;
use serde_json::{Value, json};
use std::time::Duration;
use tim_test_support::push::PushReceiver;
use tim_wire::extension::profile::{DEACTIVATED, HANDLE};
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::node_kind;
use tim_wire::{Command, TimUserBean};

const KEYS: &str = "recheck_seconds = 1\nhandle_claim = 'email'\nshow_deactivated = true";

/// Returns the name, the handle and whether the person is deactivated.
async fn seen(viewer: &mut Raw, account: &str) -> (String, Option<String>, bool) {
    let mut profiles = viewer
        .query(&nodes_query(node_kind::USER_INFO, &[account]))
        .await
        .usermap
        .unwrap();
    let profile = profiles.remove(account).unwrap();
    let mut extend = profile.extend.unwrap_or_default();
    (
        profile.nick_name.unwrap(),
        extend.remove(HANDLE),
        extend.contains_key(DEACTIVATED),
    )
}

#[tim_macros::scenario]
async fn name_and_handle_follow_the_provider_and_nobody_else() {
    let provider = Provider::start().await;
    let it = start(1, &(provider.entry("staff", KEYS) + ENABLED)).await;
    let cluster = &it.cluster;
    provider.records().users = [
        ("alice", json!({"email": "a.martin@example.org"})),
        (
            "carol",
            json!({"email": "a.martin@example.org", "email_verified": false}),
        ),
    ]
    .into();
    let first = sign_on(cluster, &provider, "alice", json!({})).await;
    let second = sign_on(cluster, &provider, "carol", json!({})).await;
    let [alice_id, carol_id] = [&first, &second].map(|finished| text(finished, "account"));
    let mut alice = log_in(cluster, 0, &first).await.unwrap();
    let mut carol = log_in(cluster, 0, &second).await.unwrap();

    let forged = TimUserBean {
        extend: Some([(HANDLE.to_owned(), "a.martin@example.org".to_owned())].into()),
        ..TimUserBean::default()
    };
    carol
        .accepted(Command::Nodes, &profile_change(forged.clone()))
        .await;
    let renamed = TimUserBean {
        nick_name: Some("ALICE".to_owned()),
        ..forged
    };
    assert_eq!(
        carol.is_refused(Command::Nodes, &profile_change(renamed)).await,
        4105
    );
    let path = format!("/accounts/{carol_id}/profile");
    assert_eq!(it.api("PATCH", &path, json!({"name": "ALICE"})).await.0, 409);
    assert_eq!(
        seen(&mut alice, &carol_id).await,
        ("CAROL".to_owned(), None, false)
    );

    carol.await_directory().await;
    for text in ["mart", "a.martin@example.org"] {
        assert_eq!(
            carol.search_directory(op::SEARCH_PEOPLE, text).await,
            [alice_id.as_str()]
        );
    }
    provider
        .records()
        .users
        .insert("alice", json!({"name": "Alice Ito", "email": "ito@example.org"}));
    let followed = ("Alice Ito".to_owned(), Some("ito@example.org".to_owned()), false);
    eventually("a check updates the profile", async || {
        seen(&mut carol, &alice_id).await == followed
    })
    .await;
    let (_, found) = it.get(0, "/accounts?search=ito%40ex").await;
    assert_eq!(found["accounts"][0]["handle"], "ito@example.org", "{found}");
}

#[tim_macros::scenario]
async fn leaver_is_deactivated_with_closed_devices_but_not_for_an_expired_session() {
    let provider = Provider::start().await;
    let it = start(1, &(provider.entry("staff", KEYS) + ENABLED)).await;
    let cluster = &it.cluster;
    let mut alice = log_in(cluster, 0, &sign_on(cluster, &provider, "alice", json!({})).await)
        .await
        .unwrap();
    let bob = sign_on(cluster, &provider, "bob", json!({})).await;
    let bob_id = text(&bob, "account");
    provider.records().description = Some("Token is not active");
    provider.records().disabled.insert("bob".to_owned());
    cluster.advance(Duration::from_secs(1)).await;
    eventually("Bob is refused", async || log_in(cluster, 0, &bob).await.is_err()).await;
    assert!(!seen(&mut alice, &bob_id).await.2);

    provider.records().description = Some("User disabled");
    let cookie = provider.authenticate("sam");
    provider
        .sign_on(cluster.port(0), json!({}), &cookie, "phone")
        .await;
    let sam = text(&sign_on(cluster, &provider, "sam", json!({})).await, "account");
    provider.records().disabled.insert("sam".to_owned());
    let deactivated = ("SAM".to_owned(), None, true);
    eventually("Sam is deactivated", async || {
        seen(&mut alice, &sam).await == deactivated
    })
    .await;
    assert_eq!(
        it.get(0, &format!("/accounts/{sam}/profile")).await.1["deactivated"],
        true
    );
    alice.await_directory().await;
    assert_eq!(alice.search_directory(op::SEARCH_PEOPLE, "").await, [bob_id]);

    provider.records().disabled.clear();
    sign_on(cluster, &provider, "sam", json!({})).await;
    let block = format!("/accounts/{sam}/block");
    for (method, body, is_deactivated) in [
        ("PUT", json!({"seconds": 600}), true),
        ("DELETE", Value::Null, false),
    ] {
        let (status, response) = it.api(method, &block, body).await;
        assert!(status < 300, "{response}");
        assert_eq!(seen(&mut alice, &sam).await.2, is_deactivated, "{method}");
    }
}

#[tim_macros::scenario]
async fn leaver_with_a_closed_client_loses_its_push_registration() {
    let provider = Provider::start().await;
    let push = Box::pin(PushReceiver::start()).await.unwrap();
    let entry = provider.entry("staff", "recheck_seconds = 1");
    let it = start(1, &format!("{entry}\n{}\n", push.config())).await;
    let finished = sign_on(&it.cluster, &provider, "alice", json!({})).await;
    let mut alice = log_in(&it.cluster, 0, &finished).await.unwrap();
    let registration = TimRequest {
        provider: Some("web".to_owned()),
        address: Some(push.endpoint("laptop")),
        ..request(op::REGISTER_PUSH)
    };
    alice.call(registration).await;
    alice.close().await;
    let path = format!("/accounts/{}/push", text(&finished, "account"));
    let is_registered = async || it.get(0, &path).await.1["registrations"] != json!([]);
    it.cluster.advance(Duration::from_secs(20)).await;
    assert!(is_registered().await);

    provider.records().disabled.insert("alice".to_owned());
    it.cluster.advance(Duration::from_secs(15)).await;
    eventually("the registration is deleted", async || !is_registered().await).await;
}
