//! The measurements that the leader gives the operator for a balanced layout.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::raw::DOMAIN;
use crate::support::{TestCluster, eventually, operator, sqlite};
use std::time::Duration;
use tim_proto::control::v1::{BalanceReply, BalanceRequest, DatabaseCapacity};

async fn await_reply(cluster: &TestCluster, what: &str, is_wanted: fn(&BalanceReply) -> bool) {
    let mut control = operator::connect(cluster, 0).await;
    eventually(what, async || {
        cluster.advance(Duration::from_secs(1)).await;
        let reply = control.balance(BalanceRequest::default()).await.unwrap();
        is_wanted(reply.get_ref())
    })
    .await;
}

#[tim_macros::scenario]
async fn failed_sample_withdraws_the_measurements_until_the_next_one_succeeds() {
    let cluster = TestCluster::start(1, &["d0", "d1"]).await;
    let file = cluster.directory.path().join("data/d1.db");
    let is_measured = |reply: &BalanceReply| reply.usage.is_some() && reply.cause.is_none();
    await_reply(&cluster, "the first sample", is_measured).await;

    sqlite::query(&file, "ALTER TABLE tim_trimmed RENAME TO renamed");
    let has_failed = |reply: &BalanceReply| reply.usage.is_none() && reply.cause.is_some();
    await_reply(&cluster, "a failed sample", has_failed).await;

    sqlite::query(&file, "ALTER TABLE renamed RENAME TO tim_trimmed");
    await_reply(&cluster, "a further sample", is_measured).await;
}

#[tim_macros::scenario]
async fn new_key_causes_a_sample_before_the_pause_is_over() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let mut control = operator::connect(&cluster, 0).await;
    let mut times = Vec::new();
    for key in ["first", "second"] {
        eventually("a sample with the key", async || {
            let request = BalanceRequest {
                sample_key: key.to_owned(),
                ..BalanceRequest::default()
            };
            let usage = control.balance(request).await.unwrap().into_inner().usage;
            let usage = usage.filter(|usage| usage.sample_key.as_deref() == Some(key));
            times.extend(usage.as_ref().map(|usage| usage.sampled_unix_ms));
            usage.is_some()
        })
        .await;
    }
    assert!((0..10_000).contains(&(times[1] - times[0])), "{times:?}");
}

#[tim_macros::scenario]
async fn growth_causes_a_sample_before_the_pause_is_over() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let mut control = operator::connect(&cluster, 0).await;
    let mut times = Vec::new();
    for bytes_min in [0, 20_000] {
        eventually("a sample with the data", async || {
            let reply = control.balance(BalanceRequest::default()).await.unwrap();
            let usage = reply.into_inner().usage;
            let usage = usage.filter(|usage| usage.bytes.iter().sum::<u64>() > bytes_min);
            times.extend(usage.as_ref().map(|usage| usage.sampled_unix_ms));
            usage.is_some()
        })
        .await;
        alice.send_text(&bob, &"x".repeat(50_000)).await;
    }
    assert!((1..10_000).contains(&(times[1] - times[0])), "{times:?}");
}

#[tim_macros::scenario]
async fn import_waits_at_the_capacity_until_there_is_room() {
    let it = Administered::start(1, "").await;
    let mut control = operator::connect(&it.cluster, 0).await;
    let with_capacity = |bytes: u64| BalanceRequest {
        capacities: Vec::from(["d0", "d1"].map(|name| DatabaseCapacity {
            database: name.to_owned(),
            bytes,
        })),
        ..BalanceRequest::default()
    };
    let import = async |batch: usize| {
        let line = |number: usize| {
            let account = serde_json::json!({"name": format!("user{batch}x{number}"), "domain": DOMAIN});
            format!("{}\n", serde_json::json!({"type": "account", "account": account}))
        };
        let body: String = (0..20).map(line).collect();
        let call = ("POST", "/import");
        it.cluster.admin_send(0, &it.admin, call, body.as_bytes()).await
    };
    control.balance(with_capacity(10_000)).await.unwrap();
    let mut imported = 0;
    let (status, refusal) = loop {
        let response = import(imported).await;
        if response.0 != 200 {
            break response;
        }
        imported += 1;
        assert!(imported < 20, "the import never waits");
    };
    assert_eq!(
        (status, refusal["code"].as_str()),
        (503, Some("TIM-S265")),
        "{refusal}"
    );
    assert!(imported > 0);

    control.balance(with_capacity(1 << 30)).await.unwrap();
    assert_eq!(import(imported).await.0, 200);
}
