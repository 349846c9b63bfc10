//! Password changes end the account's other sessions.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::{Administered, JSON};
use crate::support::databases::Databases;
use crate::support::raw::{DOMAIN, Raw};
use crate::support::thrift_client::{ThriftClient, texts};
use crate::support::{TestCluster, eventually, sqlite};
use serde_json::json;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_store::{Account, Block, account};
use tokio::time::Instant;

/// Opens one session of alice on each node.
async fn sessions(cluster: &TestCluster, password: &str) -> Vec<Raw> {
    let mut sessions = Vec::new();
    for node in &cluster.nodes {
        let mut session = Raw::connect(node.client_port).await;
        session.login("alice", password).await;
        sessions.push(session);
    }
    sessions
}

async fn assert_logged_out(sessions: Vec<Raw>) {
    for mut session in sessions {
        session.logged_out().await;
    }
}

#[tim_macros::scenario]
async fn every_kind_of_password_change_ends_sessions_on_all_nodes() {
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]);
    cluster.server_api = "enabled = true\nidle_timeout_millis = 60000".to_owned();
    let more = "tim_2_0_api = true\n[sessions]\nper_account_max = 9\nper_device_class_max = 9";
    let it = Administered::start_on(cluster, more).await;
    let alice = it.register("alice").await;

    let mut changer = it.cluster.login(1, "alice").await;
    let others = sessions(&it.cluster, "secret").await;
    changer.change_password("secret", "by client").await;
    assert_logged_out(others).await;
    changer.ping().await;

    let mut open = sessions(&it.cluster, "by client").await;
    open.push(changer);
    let path = format!("/accounts/{alice}/password");
    let reset = it.call(2, &it.admin, ("PUT", &path), json!({"password": "by REST"}));
    assert_eq!(reset.await.0, 204);
    assert_logged_out(open).await;

    let open = sessions(&it.cluster, "by REST").await;
    let reset = json!({"loginname": "alice", "domain": DOMAIN, "pwd": "by 2.0"}).to_string();
    assert_eq!(it.post("/timResetAuth", JSON, &reset).await.1["ok"], true);
    assert_logged_out(open).await;

    let mut open = sessions(&it.cluster, "by 2.0").await;
    let mut backend = ThriftClient::authenticated(it.cluster.nodes[0].server_api_port);
    let wrong = texts(&[&alice, "wrong", "unused", DOMAIN]);
    assert_eq!(backend.refused("ModifyPwd", wrong), 4112);
    for session in &mut open {
        session.ping().await;
    }
    // The last two are resets: without a domain, and to the current password.
    for (old, new, domain) in [
        ("by 2.0", "changed", DOMAIN),
        ("", "reset", ""),
        ("", "reset", DOMAIN),
    ] {
        backend.done("ModifyPwd", texts(&[&alice, old, new, domain]));
        assert_logged_out(open).await;
        open = sessions(&it.cluster, new).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn node_finds_a_revocation_that_it_was_not_notified_of() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let alice = AccountId::new(cluster.register(0, "alice").await).unwrap();
    cluster.register(0, "bob").await;
    let mut changer = cluster.login(0, "bob").await;
    changer.change_password("secret", "changed").await;

    let mut open = sessions(&cluster, "secret").await;
    // Past the check that follows each login.
    for _ in 0..5 {
        cluster.advance(Duration::from_secs(10)).await;
        for session in open.iter_mut().chain([&mut changer]) {
            session.ping().await;
        }
    }
    // Writes the revocation as a node would that cannot reach this one.
    let (database, epoch) = Databases::of(&cluster).await.at(alice.as_bytes());
    let revoke = |account: &mut Account| {
        account.revoke_access(0);
        true
    };
    account::change(&database, epoch, &alice, &revoke).await.unwrap();
    assert_logged_out(open).await;
    changer.ping().await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn failing_check_for_blocks_is_shown_and_keeps_its_deadline() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let alice = AccountId::new(cluster.register(0, "alice").await).unwrap();
    let mut session = sessions(&cluster, "secret").await.remove(0);
    let (database, epoch) = Databases::of(&cluster).await.at(alice.as_bytes());
    let sql = |text| sqlite::query(&cluster.directory.path().join("data/d0.db"), text);
    sql("ALTER TABLE tim_account_block RENAME TO away");
    for _ in 0..16 {
        cluster.advance(Duration::from_secs(10)).await;
        session.ping().await;
    }
    let status = cluster.status(0).await;
    let task = &status["failingTasks"][0];
    assert_eq!(task["name"], "blocks", "{status}");
    assert!(task["problem"].as_str().unwrap().starts_with("TIM-S"), "{task}");
    // The database reports each rejected statement for a while. The task adds no cause of its own.
    let mut causes = status["causes"].as_array().unwrap().iter();
    assert!(causes.all(|cause| cause["place"] == "database d0"), "{status}");
    cluster.until_text(0, "/metrics", "tim_task_failing 1").await;

    sql("ALTER TABLE away RENAME TO tim_account_block");
    let has_recovered = async || cluster.status(0).await["causes"] == json!([]);
    eventually("the database's recovery", has_recovered).await;
    session.ping().await;
    let now_ms = tim_node_runtime::clock::wall_ms();
    let block = Block {
        account: alice,
        until_ms: now_ms + 3_600_000,
    };
    account::block(&database, epoch, &block, now_ms).await.unwrap();
    let blocked_at = Instant::now();
    session.logged_out().await;
    assert!(blocked_at.elapsed().as_secs() <= 45, "on virtual time");
    assert_eq!(cluster.status(0).await["failingTasks"], json!([]));
}
