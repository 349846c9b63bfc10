//! Clients that reconnect by repeating their used login token, and the limits on that.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::databases::Databases;
use crate::support::person::by_token;
use crate::support::raw::{self, Raw, while_there};
use crate::support::{TestCluster, WAIT_TIMEOUT};
use serde_json::{Value, json};
use std::time::Duration;
use tim_store::token;
use tim_wire::{Command, Encoding, LoginToken, Tid, TimAuth, TimReq, Token, WireStruct};

/// Starts a cluster whose unused tokens outlast the test, with more lines for `[sessions]`.
async fn start(nodes: usize, sessions: &str) -> Administered {
    let more = format!("[sessions]\ntoken_lifetime_seconds = 600\n{sessions}");
    Administered::start_steady(nodes, &more).await
}

/// Returns a login as timgo and atim send it: the token as text, with name and domain.
async fn token_login(cluster: &TestCluster, name: &str) -> TimAuth {
    let port = cluster.port(0);
    let issued = raw::post(port, Command::Token, Encoding::Thrift, &raw::auth(name, "secret")).await;
    TimAuth {
        pwd: None,
        token: Some(Token::Text(issued.n.unwrap())),
        ..raw::auth(name, "")
    }
}

/// Drops a connection without a close frame and waits until its node has noticed.
async fn lose_connection(it: &Administered, account: &str, client: Raw) {
    drop(client);
    let noticed = async {
        loop {
            let (code, online) = it.get(0, "/sessions").await;
            if code == 200 && !online.to_string().contains(account) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, noticed).await.unwrap();
}

#[tim_macros::scenario]
async fn session_resumes_on_another_node_after_a_kill_until_logout() {
    let mut it = Administered::start(3, "[sessions]\ntoken_lifetime_seconds = 600").await;
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let with_name = token_login(&it.cluster, "alice").await;
    // As timjs sends it: a number, without name or domain.
    let issued = token_login(&it.cluster, "bob").await.token.unwrap();
    let bare = by_token(Token::Number(issued.login_token().unwrap().number()));
    let _on_killed_node = (
        it.cluster.try_login(0, &with_name).await.unwrap(),
        it.cluster.try_login(0, &bare).await.unwrap(),
    );
    it.cluster.kill(0);
    let cluster = &it.cluster;

    let resource = Some("laptop".to_owned());
    let termtyp = Some(2);
    let other_devices = [
        TimAuth {
            resource,
            ..with_name.clone()
        },
        TimAuth {
            termtyp,
            ..with_name.clone()
        },
    ];
    for other in &other_devices {
        assert_eq!(cluster.try_login(1, other).await.err(), Some(4115));
    }
    let mut of_alice = cluster.try_login(1, &with_name).await.unwrap();
    let mut of_bob = cluster.try_login(2, &bare).await.unwrap();
    of_alice.add_friend(&bob).await;
    assert_eq!(of_bob.notice(4).await.from_tid.unwrap().node, alice);

    let replay = while_there(&mut [&mut of_alice], cluster.try_login(2, &with_name)).await;
    assert_eq!(replay.err(), Some(4115), "the session is open");
    of_alice.ping().await;
    of_alice.close_with(1000).await;
    assert_eq!(
        cluster.try_login(2, &with_name).await.err(),
        Some(4115),
        "logged out"
    );
}

#[tim_macros::scenario]
async fn close_frame_of_atim_is_a_logout_only_before_it_has_resumed() {
    let it = start(1, "").await;
    let alice = it.register("alice").await;
    let as_atim = async |auth: &TimAuth| {
        let mut client = Raw::connect(it.cluster.port(0)).await;
        client.is_like_atim = true;
        client.send_struct(Command::Auth, auth).await;
        let ack = client.login_answer().await;
        assert!(ack.ok, "{ack:?}");
        // The login has no padding if it happens to fill atim's buffer, and this request always has some.
        client
            .send_struct(
                Command::Business,
                &TimReq {
                    rtype: Some(1),
                    ..TimReq::default()
                },
            )
            .await;
        client.ping().await;
        client
    };
    let auth = token_login(&it.cluster, "alice").await;
    as_atim(&auth).await.close_with(1000).await;
    assert_eq!(it.cluster.try_login(0, &auth).await.err(), Some(4115));

    let auth = token_login(&it.cluster, "alice").await;
    lose_connection(&it, &alice, as_atim(&auth).await).await;
    for _ in 0..2 {
        as_atim(&auth).await.close_with(1000).await;
    }
    it.cluster.try_login(0, &auth).await.unwrap();
}

#[tim_macros::scenario]
async fn administrators_revoke_used_and_unused_tokens() {
    let it = start(1, "").await;
    let cluster = &it.cluster;
    for (name, method, path, body) in [
        ("kicked", "DELETE", "/sessions", Value::Null),
        ("reset", "PUT", "/password", json!({"password": "secret"})),
        ("banned", "PUT", "/block", json!({"seconds": 600})),
        ("deleted", "DELETE", "", Value::Null),
    ] {
        let account = it.register(name).await;
        let used = token_login(cluster, name).await;
        let unused = token_login(cluster, name).await;
        // The second round resumes the first.
        for _ in 0..2 {
            lose_connection(&it, &account, cluster.try_login(0, &used).await.unwrap()).await;
        }
        let path = format!("/accounts/{account}{path}");
        let (code, response) = it.api(method, &path, body).await;
        assert!(code < 300, "{name}: {response}");
        if name == "banned" {
            for auth in [&used, &unused, &raw::auth(name, "secret")] {
                assert_eq!(cluster.try_login(0, auth).await.err(), Some(4105));
            }
            assert!(it.api("DELETE", &path, Value::Null).await.0 < 300);
        }
        for auth in [&used, &unused] {
            assert_eq!(cluster.try_login(0, auth).await.err(), Some(4115), "{name}");
        }
        if name != "deleted" {
            let fresh = token_login(cluster, name).await;
            cluster.try_login(0, &fresh).await.unwrap();
        }
    }
}

#[tim_macros::scenario]
async fn evicted_session_does_not_resume() {
    let it = start(1, "login_interval_seconds = 0").await;
    it.register("alice").await;
    let auth = token_login(&it.cluster, "alice").await;
    let mut evicted = it.cluster.try_login(0, &auth).await.unwrap();
    let _newer = it.cluster.login(0, "alice").await;
    evicted.ack(Command::Logout).await;
    assert_eq!(it.cluster.try_login(0, &auth).await.err(), Some(4115));
}

#[tim_macros::scenario]
async fn each_time_limit_ends_resumption() {
    let refuses = async |limit: &str, wait_ms: u64| {
        let it = start(1, limit).await;
        let alice = it.register("alice").await;
        let auth = token_login(&it.cluster, "alice").await;
        lose_connection(&it, &alice, it.cluster.try_login(0, &auth).await.unwrap()).await;
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        assert_eq!(it.cluster.try_login(0, &auth).await.err(), Some(4115), "{limit}");
    };
    tokio::join!(
        refuses("token_resume_seconds = 0", 0),
        refuses("token_resume_seconds = 1", 2_500),
        refuses("token_resume_max_age_seconds = 1", 1_100),
    );
}

#[tim_macros::scenario]
async fn guessing_stops_resumption_but_no_other_login() {
    let it = start(1, "[limits]\nfailed_logins_per_address_per_minute = 1").await;
    let alice = it.register("alice").await;
    let auth = token_login(&it.cluster, "alice").await;
    lose_connection(&it, &alice, it.cluster.try_login(0, &auth).await.unwrap()).await;
    let guess = by_token(Token::Number(LoginToken::from_random(1).number()));
    for refused in [&guess, &guess, &auth] {
        assert_eq!(it.cluster.try_login(0, refused).await.err(), Some(4115));
    }
    let fresh = token_login(&it.cluster, "alice").await;
    it.cluster.try_login(0, &fresh).await.unwrap();
}

#[tim_macros::scenario]
async fn token_stored_by_the_previous_release_logs_in_and_resumes() {
    let it = start(1, "").await;
    let alice = it.register("alice").await;
    let token = LoginToken::from_random(7);
    let key = token.number().to_be_bytes();
    let (database, epoch) = Databases::of(&it.cluster).await.at(&key);
    let owner = Tid::of(alice.as_str()).encode_payload(Encoding::Thrift);
    token::put(&database, epoch, &key, &owner, i64::MAX)
        .await
        .unwrap();
    let auth = by_token(Token::Number(token.number()));
    lose_connection(&it, &alice, it.cluster.try_login(0, &auth).await.unwrap()).await;
    it.cluster.try_login(0, &auth).await.unwrap();
}

/// The session outlives its first lease, and then its client stops responding without closing the connection.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn renewed_session_resumes_after_a_network_change() {
    let it = start(2, "token_resume_seconds = 15").await;
    it.register("alice").await;
    let auth = token_login(&it.cluster, "alice").await;
    let mut old = it.cluster.try_login(0, &auth).await.unwrap();
    it.cluster.advance(Duration::from_secs(16)).await;
    let replay = while_there(&mut [&mut old], it.cluster.try_login(1, &auth)).await;
    assert_eq!(replay.err(), Some(4115), "the client responds");
    it.cluster.try_login(1, &auth).await.unwrap();
    assert_eq!(old.closed().await, Some(1001));
}

#[tim_macros::scenario]
async fn session_on_a_frozen_node_ends_after_a_takeover() {
    let it = start(
        2,
        "token_resume_seconds = 30\nper_account_max = 9\nper_device_class_max = 9",
    )
    .await;
    it.register("alice").await;
    let auth = token_login(&it.cluster, "alice").await;
    let mut old = it.cluster.try_login(1, &auth).await.unwrap();
    it.cluster.pause(1);
    let mut resumed = it.cluster.try_login(0, &auth).await.unwrap();
    it.cluster.resume(1);
    old.ack(Command::Logout).await;
    resumed.ping().await;
    // The end of the old session leaves the new one's lease alone.
    drop(resumed);
    it.cluster.try_login(0, &auth).await.unwrap();
}
