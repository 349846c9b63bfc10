//! Passwords that an administrator sets for the user to replace.

use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::messenger::{messenger_auth, request};
use crate::support::raw::{Raw, auth};
use serde_json::json;
use std::sync::atomic::Ordering;
use tim_wire::extension::op;

#[tim_macros::scenario]
async fn password_is_temporary_on_request_until_its_user_chooses_another() {
    let it = Administered::with_lists(TestCluster::prepare(1, &["d0"]), "").await;
    let path = format!("/accounts/{}/password", it.register("alice").await);
    let (status, problem) = it
        .api("PUT", &path, json!({"password": "1", "temporary": true}))
        .await;
    assert!(
        status == 400 && problem.to_string().contains("8 characters"),
        "{problem}"
    );

    for (password, temporary) in [("1", None), ("handed over", Some(true))] {
        it.must(
            "PUT",
            &path,
            json!({"password": password, "temporary": temporary}),
        )
        .await;
        let mut auth = messenger_auth("alice", None);
        auth.pwd = Some(password.to_owned());
        let mut alice = Raw::logged_in(it.cluster.port(0), &auth).await;
        for new in [password, "her own"] {
            assert_eq!(alice.call(request(op::INFO)).await.temporary_password, temporary);
            alice.change_password(password, new).await;
        }
        assert_eq!(alice.call(request(op::INFO)).await.temporary_password, None);
    }
}

#[tim_macros::scenario]
async fn temporary_password_expires_after_a_week_unless_it_is_replaced() {
    let it = Box::pin(Administered::start(1, "")).await;
    for (name, new) in [("keeps", "handed over"), ("replaces", "her own secret")] {
        let path = format!("/accounts/{}/password", it.register(name).await);
        let temporary = json!({"password": "handed over", "temporary": true});
        it.must("PUT", &path, temporary).await;
        skip(&it, 1);
        let mut session = Raw::logged_in(it.cluster.port(0), &auth(name, "handed over")).await;
        session.change_password("handed over", new).await;
    }
    let kept = auth("keeps", "handed over");
    skip(&it, 4);
    assert_eq!(it.cluster.try_login(0, &kept).await.err(), None);

    skip(&it, 1);
    let (_, ack) = Raw::attempt(it.cluster.port(0), &kept).await;
    assert!(format!("{:?}", ack.error).contains("TIM-P222"), "{ack:?}");
    skip(&it, 7);
    let replaced = auth("replaces", "her own secret");
    assert_eq!(it.cluster.try_login(0, &replaced).await.err(), None);
}

/// Sets the node's wall clock ahead.
fn skip(it: &Administered, days: i64) {
    let step = &it.cluster.nodes[0].clock_step;
    step.fetch_add(days * 86_400, Ordering::Relaxed);
}
