//! Session limits and blocked accounts, on one node and with the sessions spread over three.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::databases::Databases;
use crate::support::messenger::messenger_auth;
use crate::support::person::{by_token, of_class};
use crate::support::raw::{self, Raw};
use crate::support::stream::big_frame;
use crate::support::{self, TestCluster, Wait, operator};
use std::time::Duration;
use tim_core::id::AccountId;
use tim_proto::control::v1::{
    BlockAccountRequest, ListBlockedAccountsReply, ListBlockedAccountsRequest, UnblockAccountRequest,
};
use tim_store::{Block, account};
use tim_wire::{Command, Encoding, TimAck, TimAuth, Token};
use tokio::time::Instant;

on_redis!(on_redis:
    oldest_session_is_evicted_and_notified(3),
);
on_redis!(full_on_redis:
    login_within_the_interval_is_refused(3),
    each_device_class_has_its_own_limit(3),
    login_right_after_a_close_is_accepted(3),
    login_replaces_a_dead_connection(3),
    concurrent_logins_end_within_the_limit(3),
    session_on_a_crashed_node_blocks_no_login,
    session_on_a_crashed_node_causes_no_eviction,
);

on_one_node_and_on_three!(
    oldest_session_is_evicted_and_notified,
    login_within_the_interval_is_refused,
    each_device_class_has_its_own_limit,
    login_right_after_a_close_is_accepted,
    login_replaces_a_dead_connection,
    concurrent_logins_end_within_the_limit,
    block_applies_on_every_node_until_it_expires,
    a_token_works_once_in_the_whole_cluster,
);

async fn cluster(nodes: usize, sessions: &str) -> TestCluster {
    let extra = format!("[sessions]\n{sessions}\n");
    TestCluster::start_with(nodes, &["d0", "d1"], &extra).await
}

/// Logs in with JSON, and returns the connection and the ack.
async fn log_in(cluster: &TestCluster, node: usize, auth: &TimAuth) -> (Raw, TimAck) {
    let mut client = Raw::connect(cluster.port(node % cluster.nodes.len())).await;
    client.encoding = Encoding::Json;
    let ack = client.ack_of(Command::Auth, auth).await;
    (client, ack)
}

fn refusal(ack: &TimAck) -> (i32, String) {
    let error = ack.error.clone().unwrap();
    (error.code.unwrap(), error.info.unwrap())
}

async fn oldest_session_is_evicted_and_notified(nodes: usize) {
    // Upstream tim's default interval would make this test wait.
    let cluster = cluster(nodes, "login_interval_seconds = 0").await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let (mut first, ack) = log_in(&cluster, 0, &of_class("bob", 1)).await;
    assert!(ack.ok);
    let (mut second, ack) = log_in(&cluster, 1, &of_class("bob", 1)).await;
    assert!(ack.ok);
    first.logged_out().await;
    let (mut third, ack) = log_in(&cluster, 2, &of_class("bob", 1)).await;
    assert!(ack.ok);
    second.logged_out().await;
    third.offline().await;
    let mut alice = cluster.login(0, "alice").await;
    alice.say(&bob, "still there?").await;
    assert_eq!(third.text().await, "still there?");
    third.ping().await;
}

async fn login_within_the_interval_is_refused(nodes: usize) {
    let sessions = "[sessions]\nlogin_interval_seconds = 8\nlogin_timeout_millis = 60000\ntoken_lifetime_seconds = 60\nlogin_probe_timeout_millis = 60000";
    let admin = Administered::start_steady(nodes, sessions).await;
    let cluster = &admin.cluster;
    let name = "bob";
    cluster.register(0, name).await;
    let port = cluster.port(0);
    let token = raw::post(port, Command::Token, Encoding::Json, &raw::auth(name, "secret")).await;
    let (mut first, ack) = log_in(cluster, 0, &of_class(name, 1)).await;
    assert!(ack.ok);
    // A refused login does not consume the token.
    let auth = TimAuth {
        token: token.n.map(Token::Text),
        termtyp: Some(1),
        ..TimAuth::default()
    };
    let login = log_in(cluster, 1, &auth);
    let (mut second, ack) = raw::while_there(&mut [&mut first], login).await;
    assert!(!ack.ok);
    let (code, info) = refusal(&ack);
    assert_eq!(code, 4111);
    assert!(
        info.starts_with("TIM-P105 sessions.per_device_class_max is 1"),
        "{info}"
    );
    // No session was evicted, and the connection stays open for another attempt.
    first.ping().await;
    let wait: u64 = info
        .rsplit_once("again in ")
        .and_then(|(_, rest)| rest.strip_suffix(" ms"))
        .and_then(|wait| wait.parse().ok())
        .unwrap_or_else(|| panic!("no time to wait in: {info}"));
    assert!(wait <= 8_000);
    // The wait that the error states is sufficient.
    raw::while_there(&mut [&mut first], tokio::time::sleep(Duration::from_millis(wait))).await;
    second.encoding = Encoding::Thrift;
    second.send_struct(Command::Auth, &auth).await;
    let ack = raw::while_there(&mut [&mut first], second.ack(Command::Auth)).await;
    assert!(ack.ok, "{ack:?}");
    first.logged_out().await;
}

async fn each_device_class_has_its_own_limit(nodes: usize) {
    let cluster = cluster(
        nodes,
        "per_account_max = 3\nper_device_class_max = 1\nlogin_interval_seconds = 0",
    )
    .await;
    cluster.register(0, "bob").await;
    let (mut phone, _) = log_in(&cluster, 0, &of_class("bob", 1)).await;
    let (mut browser, _) = log_in(&cluster, 1, &of_class("bob", 2)).await;
    let (mut tablet, _) = log_in(&cluster, 2, &of_class("bob", 3)).await;
    for client in [&mut phone, &mut browser, &mut tablet] {
        client.ping().await;
    }
    // The other browser is evicted, although the phone is older.
    let (mut other_browser, ack) = log_in(&cluster, 0, &of_class("bob", 2)).await;
    assert!(ack.ok);
    browser.logged_out().await;
    // A fourth class exceeds the account's limit, so its oldest session is evicted.
    let (mut watch, ack) = log_in(&cluster, 1, &of_class("bob", 4)).await;
    assert!(ack.ok);
    phone.logged_out().await;
    for client in [&mut other_browser, &mut tablet, &mut watch] {
        client.ping().await;
    }
}

async fn login_right_after_a_close_is_accepted(nodes: usize) {
    let cluster = cluster(nodes, "login_interval_seconds = 600").await;
    cluster.register(0, "bob").await;
    for number in 0..6 {
        let (client, ack) = log_in(&cluster, number, &of_class("bob", 1)).await;
        assert!(ack.ok, "{number}: {ack:?}");
        client.close().await;
    }
}

async fn login_replaces_a_dead_connection(nodes: usize) {
    let cluster = cluster(
        nodes,
        "login_interval_seconds = 600\nlogin_probe_timeout_millis = 100",
    )
    .await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    // The old connection stays open, but never reads or responds, and the node's send buffer for it is full.
    let mut lost = Raw::connect_with_small_window(cluster.port(1 % nodes)).await;
    lost.login("bob", "secret").await;
    let mut alice = cluster.login(0, "alice").await;
    alice
        .send(big_frame(Command::BigBinary, &bob, &vec![7; 7 << 20]))
        .await;
    // While data is still flowing, the node treats the connection as slow, not dead.
    lost.await_stall().await;
    let (mut client, ack) = log_in(&cluster, 0, &of_class("bob", 1)).await;
    assert!(ack.ok, "{ack:?}");
    client.ping().await;
}

async fn concurrent_logins_end_within_the_limit(nodes: usize) {
    let cluster = cluster(
        nodes,
        "per_account_max = 2\nper_device_class_max = 2\nlogin_interval_seconds = 0",
    )
    .await;
    cluster.register(0, "bob").await;
    let devices: Vec<TimAuth> = (0..8).map(|_| of_class("bob", 1)).collect();
    let logins = devices
        .iter()
        .enumerate()
        .map(|(number, auth)| log_in(&cluster, number, auth));
    let clients = futures::future::join_all(logins).await;
    let ends = clients.into_iter().map(|(mut client, ack)| async move {
        assert!(ack.ok);
        // Evicted sessions get a logout ack.
        (client.silent(Command::Ack, Duration::from_secs(4)).await, client)
    });
    let ends = futures::future::join_all(ends).await;
    let mut stayed = 0;
    for (silent, mut client) in ends {
        if silent {
            client.ping().await;
            stayed += 1;
        }
    }
    assert_eq!(stayed, 2);
}

#[tim_macros::scenario]
async fn session_without_pings_is_closed_despite_other_frames() {
    let cluster = cluster(1, "ping_timeout_seconds = 10").await;
    cluster.register(0, "alice").await;
    cluster.register(0, "bob").await;
    let begun = Instant::now();
    let mut pinging = cluster.login(0, "alice").await;
    let mut talking = cluster.login(0, "bob").await;
    loop {
        talking.ask_offline().await;
        pinging.ping().await;
        // Waits briefly for the connection to close.
        let answered = async { while talking.next().await.is_some() {} };
        if tokio::time::timeout(Duration::from_millis(250), answered)
            .await
            .is_ok()
        {
            break;
        }
        assert!(begun.elapsed() < support::WAIT_TIMEOUT, "it is still there");
    }
    assert!(begun.elapsed() > Duration::from_secs(9), "{:?}", begun.elapsed());
    pinging.ping().await;
}

async fn session_on_a_crashed_node_blocks_no_login() {
    let mut cluster = cluster(3, "login_interval_seconds = 600").await;
    cluster.register(0, "bob").await;
    for victim in [2, 1] {
        let (_lost, ack) = log_in(&cluster, victim, &of_class("bob", 1)).await;
        assert!(ack.ok);
        cluster.kill(victim);
        let (client, ack) = log_in(&cluster, 0, &of_class("bob", 1)).await;
        assert!(ack.ok, "{ack:?}");
        client.close().await;
    }
}

async fn session_on_a_crashed_node_causes_no_eviction() {
    let limits = "per_account_max = 2\nper_device_class_max = 2\nlogin_interval_seconds = 600";
    let mut cluster = cluster(3, limits).await;
    cluster.register(0, "bob").await;
    let (mut first, _) = log_in(&cluster, 0, &of_class("bob", 1)).await;
    let (_lost, ack) = log_in(&cluster, 2, &of_class("bob", 1)).await;
    assert!(ack.ok);
    cluster.kill(2);
    let (mut second, ack) = log_in(&cluster, 1, &of_class("bob", 1)).await;
    assert!(ack.ok, "{ack:?}");
    cluster.see_each_other(2).await;
    assert!(first.silent(Command::Ack, Duration::from_secs(2)).await);
    first.ping().await;
    second.ping().await;
    let auth = of_class("bob", 1);
    let login = log_in(&cluster, 0, &auth);
    let (_, ack) = raw::while_there(&mut [&mut first, &mut second], login).await;
    assert_eq!(refusal(&ack).0, 4111, "there are two again");
}

#[tim_macros::scenario]
async fn ids_derive_from_the_seed_or_equal_the_names() {
    let with = async |accounts: &str| {
        let extra = format!("[accounts]\n{accounts}\n");
        TestCluster::start_with(1, &["d0"], &extra).await
    };
    for seed in ["seed = 9589443", "mask_seed = \"j\""] {
        let cluster = with(seed).await;
        assert_eq!(cluster.register(0, "tim1").await, "UHuS8PoK2Mi", "{seed}");
        assert_eq!(cluster.register(0, "tim2").await, "QdH6CCms5FV", "{seed}");
    }
    let cluster = with("ids = \"names\"").await;
    let (alice, bob) = cluster.friends("alice@example.org", "哈-4711").await;
    assert_eq!((alice.as_str(), bob.as_str()), ("alice@example.org", "哈-4711"));
    let mut one = cluster.login(0, "alice@example.org").await;
    let mut other = cluster.login(0, "哈-4711").await;
    other.offline().await;
    one.say(&bob, "hello").await;
    let message = other.message().await;
    assert_eq!(message.from_node(), Some(alice.as_str()));
    let auth = raw::auth("a|b", "secret");
    let ack = raw::post(cluster.port(0), Command::Register, Encoding::Json, &auth).await;
    assert_eq!(refusal(&ack).0, 4104);
}

fn unix_ms() -> i64 {
    let now = tim_environment::clock::unix_time();
    i64::try_from(now.as_millis()).unwrap()
}

async fn block_applies_on_every_node_until_it_expires(nodes: usize) {
    let cluster = cluster(nodes, "per_account_max = 3\nper_device_class_max = 3").await;
    let bob = cluster.register(0, "bob").await;
    let carol = cluster.register(0, "carol").await;
    let mut devices = Vec::new();
    for node in 0..3 {
        devices.push(log_in(&cluster, node, &of_class("bob", 1)).await.0);
    }
    let mut other = cluster.login(0, "carol").await;
    let mut control = operator::connect(&cluster, nodes - 1).await;
    let until_ms = unix_ms() + 3_600_000;
    let block = |account: &str, until_ms| BlockAccountRequest {
        account: account.to_owned(),
        until_ms,
    };
    let reply = control
        .block_account(block(&bob, until_ms))
        .await
        .unwrap()
        .into_inner();
    assert!(reply.done && reply.untold_nodes.is_empty(), "{reply:?}");
    for client in &mut devices {
        client.logged_out().await;
    }
    other.ping().await;
    for node in 0..nodes {
        let (_, ack) = log_in(&cluster, node, &of_class("bob", 1)).await;
        let (code, info) = refusal(&ack);
        assert_eq!(code, 4105);
        let seconds = (until_ms / 1_000).to_string();
        assert!(info.starts_with("TIM-P106") && info.contains(&seconds), "{info}");
        let mut control = operator::connect(&cluster, node).await;
        let listed = list(control.list_blocked_accounts(ListBlockedAccountsRequest {}).await);
        assert_eq!(listed, [(bob.clone(), until_ms)]);
    }
    control
        .block_account(block(&carol, unix_ms() + 10_000))
        .await
        .unwrap();
    other.logged_out().await;
    control
        .unblock_account(UnblockAccountRequest { account: bob.clone() })
        .await
        .unwrap();
    let (_, ack) = log_in(&cluster, 0, &of_class("bob", 1)).await;
    assert!(ack.ok, "{ack:?}");
    let mut wait = Wait::start();
    while !log_in(&cluster, 1, &of_class("carol", 1)).await.1.ok {
        assert!(wait.continues(), "a block ends by itself");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let listed = list(control.list_blocked_accounts(ListBlockedAccountsRequest {}).await);
    assert_eq!(listed, []);
    let unknown = control.block_account(block("QdH6CCms5EU", until_ms)).await;
    assert_eq!(unknown.unwrap_err().code(), tonic::Code::NotFound);
}

#[tim_macros::scenario]
async fn node_that_missed_a_block_ends_the_session_later() {
    let cluster = cluster(3, "").await;
    let bob = cluster.register(0, "bob").await;
    let (mut client, ack) = log_in(&cluster, 2, &of_class("bob", 1)).await;
    assert!(ack.ok);
    let mut control = operator::connect(&cluster, 0).await;
    let block = BlockAccountRequest {
        account: bob,
        until_ms: unix_ms() + 3_600_000,
    };
    let reply = loop {
        cluster.pause(2);
        match control.block_account(block.clone()).await {
            Ok(reply) if !reply.get_ref().untold_nodes.is_empty() => break reply.into_inner(),
            Ok(_) => {}
            // A node that was paused during a write holds the lock of the shared SQLite file.
            Err(status) => assert_eq!(status.code(), tonic::Code::Cancelled, "{status}"),
        }
        cluster.resume(2);
        // The other nodes may have marked it as failed, and would not try to notify it.
        cluster.see_each_other(3).await;
    };
    assert_eq!(
        (reply.done, reply.untold_nodes),
        (true, vec!["chat-2".to_owned()])
    );
    cluster.resume(2);
    client.logged_out().await;
}

#[tim_macros::scenario]
async fn node_that_missed_an_unblock_accepts_the_login() {
    let cluster = cluster(1, "").await;
    let bob = cluster.register(0, "bob").await;
    let mut control = operator::connect(&cluster, 0).await;
    let block = BlockAccountRequest {
        account: bob.clone(),
        until_ms: unix_ms() + 3_600_000,
    };
    assert!(control.block_account(block).await.unwrap().into_inner().done);
    let (_, ack) = log_in(&cluster, 0, &of_class("bob", 1)).await;
    assert_eq!(refusal(&ack).0, 4105);
    // Lifts the block as a node would that cannot reach this one.
    let account = AccountId::new(&bob).unwrap();
    let (database, epoch) = Databases::of(&cluster).await.at(account.as_bytes());
    let lifted = Block { account, until_ms: 0 };
    account::block(&database, epoch, &lifted, unix_ms())
        .await
        .unwrap();
    let (_, ack) = log_in(&cluster, 0, &of_class("bob", 1)).await;
    assert!(ack.ok, "{ack:?}");
}

fn list(reply: Result<tonic::Response<ListBlockedAccountsReply>, tonic::Status>) -> Vec<(String, i64)> {
    let reply = reply.unwrap().into_inner();
    assert_eq!(reply.cause, None);
    let accounts = reply.accounts.into_iter();
    accounts
        .map(|blocked| (blocked.account, blocked.until_ms))
        .collect()
}

async fn a_token_works_once_in_the_whole_cluster(nodes: usize) {
    let cluster = cluster(nodes, "login_interval_seconds = 0").await;
    let bob = cluster.register(0, "bob").await;
    let port = cluster.port(0);
    let ack = raw::post(port, Command::Token, Encoding::Json, &raw::auth("bob", "secret")).await;
    let number = ack.t.unwrap();
    let text = ack.n.unwrap();
    assert!((1..1_i64 << 53).contains(&number), "browsers can hold it");
    let by = |token: Token| by_token(token);
    // All forms of one token are presented on all nodes at once. Exactly one login succeeds.
    let forms = [
        by(Token::Number(number)),
        by(Token::Text(text)),
        by(Token::Text(number.to_string())),
    ];
    let logins = forms
        .iter()
        .enumerate()
        .map(|(node, auth)| log_in(&cluster, node, auth));
    let answers: Vec<TimAck> = futures::future::join_all(logins)
        .await
        .into_iter()
        .map(|(_, ack)| ack)
        .collect();
    let accepted: Vec<&TimAck> = answers.iter().filter(|ack| ack.ok).collect();
    assert_eq!(accepted.len(), 1, "{answers:?}");
    assert_eq!(accepted[0].n.as_deref(), Some(bob.as_str()));
    let refused = answers.iter().filter(|ack| !ack.ok);
    refused.for_each(|ack| assert_eq!(refusal(ack).0, 4115));
}

#[tim_macros::scenario]
async fn login_of_a_client_that_has_left_evicts_no_session() {
    let cluster = TestCluster::start_with(1, &["d0"], "[sessions]\nlogin_interval_seconds = 0\n").await;
    cluster.register(0, "bob").await;
    let mut abandoned = 0;
    for device in [Some("phone"), None] {
        for sends_close_frame in [false, true] {
            let mut successor = Raw::messenger(cluster.port(0), "bob", device, Encoding::Thrift).await;
            let mut earlier = Raw::connect(cluster.port(0)).await;
            cluster.pause(0);
            earlier
                .send_struct(Command::Auth, &messenger_auth("bob", device))
                .await;
            if sends_close_frame {
                earlier.close().await;
            } else {
                drop(earlier);
            }
            cluster.resume(0);
            abandoned += 1;
            support::eventually("the login ends", async || {
                cluster.log(0).matches("disconnected during its login").count() == abandoned
            })
            .await;
            successor.ping().await;
        }
    }
}
