//! Accounts across data centres: the registrar, replicated changes, duplicate names and deletion.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::too_many_lines,
    reason = "tests stop at the first failure, and a scenario reads best in one piece"
)]

use crate::support::Wait;
use crate::support::administered::make_token;
use crate::support::datacenters::{Deployment, EAST, NORTH, WEST};
use crate::support::people::to_room;
use crate::support::person::{by_token, code, password_change};
use crate::support::raw::{self, DOMAIN, Raw};
use crate::support::receiver::Receiver;
use serde_json::{Value, json};
use std::time::Duration;
use tim_core::border::account::DUPLICATE_BLOCKED_UNTIL_MS;
use tim_wire::structs::operation;
use tim_wire::{Command, Encoding, TimAck, TimAuth, Token};
use tokio::time::Instant;

const CONFIG: &str = "[sessions]\nper_account_max = 20\nper_device_class_max = 20\n\
                      [accounts.deletion]\nsettle_seconds = 2\n";

/// A deployment with one admin token for all data centres.
struct Sites {
    all: Deployment,
    token: String,
}

impl Sites {
    fn prepare(nodes: &[usize]) -> Self {
        let mut all = Deployment::prepare(nodes);
        let (token, lines) = make_token("admin", "admin");
        for site in 0..nodes.len() {
            let file = all[site].directory.path().join("administrators.toml");
            std::fs::write(&file, &lines).unwrap();
            all[site].extra = format!("[admin]\ntokens_file = {file:?}\n{CONFIG}");
        }
        Self { all, token }
    }

    async fn start(nodes: &[usize]) -> Self {
        let mut sites = Self::prepare(nodes);
        sites.all.run_all().await;
        sites
    }

    async fn call(&self, site: usize, method: &str, path: &str, body: Value) -> (u16, Value) {
        self.all[site]
            .admin_call(0, &self.token, (method, path), body)
            .await
    }

    async fn change(&self, site: usize, method: &str, path: &str, body: Value) -> Value {
        let (code, body) = self.call(site, method, path, body).await;
        assert!((200..300).contains(&code), "{method} {path}: {code} {body}");
        body
    }

    /// Polls the admin API until `wanted` holds for the status and the body.
    async fn until(&self, site: usize, path: &str, wanted: impl Fn(u16, &Value) -> bool) -> Value {
        let mut wait = Wait::start();
        loop {
            let (code, body) = self.call(site, "GET", path, Value::Null).await;
            if wanted(code, &body) {
                return body;
            }
            assert!(
                wait.continues(),
                "{path}: {code} {body}\n{}",
                self.all[site].log(0)
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn register(&self, site: usize, name: &str, password: &str) -> TimAck {
        let port = self.all[site].port(0);
        raw::post(
            port,
            Command::Register,
            Encoding::Json,
            &raw::auth(name, password),
        )
        .await
    }

    /// Logs in at a data centre's last node. Returns the session or the error code.
    async fn authenticate(&self, site: usize, auth: &TimAuth) -> Result<Raw, i32> {
        self.all[site]
            .try_login(self.all[site].nodes.len() - 1, auth)
            .await
    }

    async fn login(&self, site: usize, name: &str, password: &str) -> Result<Raw, i32> {
        self.authenticate(site, &raw::auth(name, password)).await
    }
}

fn is_empty(list: &Value) -> bool {
    list.as_array().is_some_and(Vec::is_empty)
}

#[tim_macros::scenario]
async fn one_registration_wins_and_changes_hold_everywhere() {
    let sites = Sites::start(&[1, 2, 1]).await;
    let attempts = [(EAST, "east"), (WEST, "west"), (NORTH, "north")];
    let acks = attempts.map(|(site, password)| sites.register(site, "alice", password));
    let acks = futures::future::join_all(acks).await;
    let mut codes: Vec<_> = acks.iter().map(code).collect();
    let winner = codes.iter().position(Option::is_none).unwrap();
    codes.sort_unstable();
    assert_eq!(codes, [None, Some(4101), Some(4101)]);
    let alice = acks[winner].n.clone().unwrap();
    let password = attempts[winner].1;

    // Neither a login nor a friend request has to wait for replication.
    let bob = sites.all[EAST].register(0, "bob").await;
    sites.login(WEST, "bob", "secret").await.unwrap();
    let carol = sites.all[EAST].register(0, "carol").await;
    sites
        .change(
            WEST,
            "PUT",
            &format!("/accounts/{bob}/roster/{carol}"),
            Value::Null,
        )
        .await;

    // From here on, changes between east and north are relayed by west.
    sites.all.cut(EAST, NORTH);
    let path = |tail: &str| format!("/accounts/{alice}{tail}");
    let sessions = async |password: &str| {
        let mut sessions = Vec::new();
        for site in [EAST, WEST, NORTH] {
            sessions.push(sites.login(site, "alice", password).await.unwrap());
        }
        sessions
    };
    let all_end = async |what: &str, sessions: Vec<Raw>| {
        let since = Instant::now();
        for mut session in sessions {
            assert!(session.ack(Command::Logout).await.ok);
        }
        println!("{what} closed all sessions after {:?}", since.elapsed());
    };
    let all_refuse = async |password: &str| {
        for site in [EAST, WEST, NORTH] {
            assert_eq!(
                sites.login(site, "alice", password).await.err(),
                Some(4105),
                "site {site}"
            );
        }
    };

    let open = sessions(password).await;
    let token = sites.change(EAST, "POST", &path("/tokens"), Value::Null).await;
    sites
        .change(NORTH, "PUT", &path("/password"), json!({"password": "new"}))
        .await;
    all_end("a password change", open).await;
    all_refuse(password).await;
    let with_token = by_token(Token::Text(token["token"].as_str().unwrap().to_owned()));
    assert_eq!(sites.authenticate(EAST, &with_token).await.err(), Some(4115));

    let open = sessions("new").await;
    sites
        .change(EAST, "PUT", &path("/block"), json!({"seconds": 3600}))
        .await;
    all_end("a block", open).await;
    all_refuse("new").await;
    sites.change(EAST, "DELETE", &path("/block"), Value::Null).await;
    sites
        .change(NORTH, "PATCH", &path("/profile"), json!({"nickname": "Ally"}))
        .await;
    for site in [EAST, WEST, NORTH] {
        sites
            .until(site, "/blocks", |_, body| is_empty(&body["blocks"]))
            .await;
        sites
            .until(site, &path("/profile"), |_, body| body["nickname"] == "Ally")
            .await;
    }

    let open = sessions("new").await;
    sites.change(NORTH, "DELETE", &path(""), Value::Null).await;
    all_end("a deletion", open).await;
    all_refuse("new").await;
    assert_eq!(code(&sites.register(WEST, "alice", "again").await), Some(4101));
}

#[tim_macros::scenario]
async fn unreachable_registrar_stops_only_registrations() {
    let mut sites = Sites::start(&[1, 1]).await;
    let (_, bob) = sites.all[WEST].friends("alice", "bob").await;

    let laptop = TimAuth {
        termtyp: Some(2),
        ..raw::auth("bob", "secret")
    };
    let mut first_login = sites.authenticate(EAST, &laptop).await.unwrap();
    first_login.offline().await;
    first_login.close().await;
    // The record that brings this profile to west has the laptop's class as well.
    let profile = format!("/accounts/{bob}/profile");
    sites
        .change(EAST, "PATCH", &profile, json!({"nickname": "Bobby"}))
        .await;
    sites
        .until(WEST, &profile, |_, body| body["nickname"] == "Bobby")
        .await;

    // The connection breaks while the registrar's response is on its way.
    sites.all.delay(EAST, WEST, Duration::from_millis(700));
    let lose_response = async {
        let path = format!("/accounts?name=carol&domain={DOMAIN}&selfRegistered=true");
        sites.until(EAST, &path, |code, _| code == 200).await;
        sites.all.cut(EAST, WEST);
        sites.all.until_peer(WEST, EAST, "Unreachable").await;
        sites.all.heal(EAST, WEST);
    };
    let (ack, ()) = tokio::join!(sites.register(WEST, "carol", "secret"), lose_response);
    assert!(ack.ok, "{ack:?}");

    sites.all.kill(EAST);
    sites.all.until_peer(WEST, EAST, "Unreachable").await;
    let error = sites.register(WEST, "dave", "secret").await.error.unwrap();
    assert_eq!(error.code, Some(5104));
    assert!(error.info.unwrap().starts_with("TIM-N170"));
    let line = json!({"name": "dave", "domain": DOMAIN, "passwordHash": "-8617911111022407800"});
    let account = json!({"name": "dave", "domain": DOMAIN, "password": "secret"});
    for (path, body) in [("/accounts", account), ("/accounts/import", line)] {
        let (status, problem) = sites.call(WEST, "POST", path, body).await;
        assert_eq!(
            (status, problem["code"].as_str()),
            (503, Some("TIM-N170")),
            "{path}"
        );
    }
    assert_eq!(code(&sites.register(WEST, "carol", "other").await), Some(4101));
    assert_eq!(sites.login(WEST, "dave", "secret").await.err(), Some(5104));
    sites.login(WEST, "carol", "secret").await.unwrap();
    let mut alice = sites.login(WEST, "alice", "secret").await.unwrap();
    alice.say(&bob, "still here").await;
    assert_eq!(alice.text().await, "still here");

    // A class that first logged in elsewhere is not new here, so it also gets what the phone has read.
    sites.all[WEST].nothing_waits("bob").await;
    let missed = sites.authenticate(WEST, &laptop).await.unwrap().offline().await;
    assert!(
        missed
            .iter()
            .any(|message| message.data_string.as_deref() == Some("still here"))
    );

    sites.all.retire(EAST);
    sites.all.until_peer(WEST, EAST, "Retired").await;
    assert!(sites.register(WEST, "dave", "secret").await.ok);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn valid_login_is_never_refused_for_good_because_replication_is_behind() {
    let sites = Sites::start(&[1, 1]).await;
    let alice = sites.all[WEST].register(0, "alice").await;
    let path = |tail: &str| format!("/accounts/{alice}{tail}");
    for (round, (here, there)) in [(EAST, WEST), (WEST, EAST), (EAST, WEST)].into_iter().enumerate() {
        let password = format!("new {round}");
        sites
            .change(here, "PUT", &path("/password"), json!({"password": password}))
            .await;
        assert_eq!(sites.login(there, "alice", &password).await.err(), None);
        assert_eq!(sites.login(there, "alice", "wrong").await.err(), Some(4105));
        assert_eq!(sites.login(there, "unknown", "wrong").await.err(), Some(4105));
    }
    sites
        .change(EAST, "PUT", &path("/block"), json!({"seconds": 3600}))
        .await;
    sites
        .until(WEST, "/blocks", |_, body| !is_empty(&body["blocks"]))
        .await;
    sites.change(EAST, "DELETE", &path("/block"), Value::Null).await;
    assert_eq!(sites.login(WEST, "alice", "new 2").await.err(), None);

    for (name, interrupt) in [
        ("bob", Deployment::black_hole as fn(&Deployment, _, _)),
        ("carol", Deployment::cut),
    ] {
        interrupt(&sites.all, EAST, WEST);
        let id = sites.all[EAST].register(0, name).await;
        sites
            .change(EAST, "PUT", &path("/password"), json!({"password": name}))
            .await;
        assert_eq!(sites.login(WEST, name, "secret").await.err(), Some(5104));
        assert_eq!(sites.login(WEST, "alice", name).await.err(), Some(5104));
        let (status, _) = sites
            .call(WEST, "PUT", &path(&format!("/roster/{id}")), Value::Null)
            .await;
        assert_eq!(status, 503);
        sites.all.until_peer(WEST, EAST, "Unreachable").await;
        sites.all.heal(EAST, WEST);
        sites.all.in_sync().await;
        assert_eq!(sites.login(WEST, name, "secret").await.err(), None);
        assert_eq!(sites.login(WEST, "alice", name).await.err(), None);
    }
}

#[tim_macros::scenario]
async fn reset_outranks_a_later_change_with_the_stolen_password() {
    let sites = Sites::start(&[1, 1]).await;
    let alice = sites.all[WEST].register(0, "alice").await;
    let mut thief = sites.login(WEST, "alice", "secret").await.unwrap();
    sites.all.cut(EAST, WEST);
    let path = format!("/accounts/{alice}/password");
    sites
        .change(EAST, "PUT", &path, json!({"password": "reset"}))
        .await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let change = password_change(Some("secret"), Some("stolen"));
    thief.accepted(Command::Business, &change).await;
    sites.all.heal(EAST, WEST);
    assert!(thief.ack(Command::Logout).await.ok);
    sites.all.in_sync().await;
    for site in [EAST, WEST] {
        assert_eq!(sites.login(site, "alice", "stolen").await.err(), Some(4105));
        assert_eq!(sites.login(site, "alice", "reset").await.err(), None);
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn name_created_twice_is_blocked_until_it_gets_a_new_password() {
    let mut sites = Sites::start(&[1, 1]).await;
    let backup = sites.all.backup(EAST);
    let alice = sites.register(WEST, "alice", "first").await.n.unwrap();
    sites.all.cut(EAST, WEST);
    sites.all.restore(EAST, &backup);
    sites.all.run(EAST).await;
    assert!(sites.register(EAST, "alice", "second").await.ok);
    let first = sites.login(WEST, "alice", "first").await.unwrap();
    let second = sites.login(EAST, "alice", "second").await.unwrap();

    sites.all.heal(EAST, WEST);
    let blocked = json!([{"account": alice, "untilUnixMillis": DUPLICATE_BLOCKED_UNTIL_MS}]);
    for (site, mut session) in [(WEST, first), (EAST, second)] {
        assert!(session.ack(Command::Logout).await.ok);
        assert_eq!(
            sites.call(site, "GET", "/blocks", Value::Null).await.1["blocks"],
            blocked
        );
        assert!(sites.all[site].log(0).contains("TIM-N171"));
        for password in ["first", "second"] {
            assert_eq!(sites.login(site, "alice", password).await.err(), Some(4105));
        }
    }
    let is_counted = |line: &str| line.starts_with("tim_border_account_duplicates") && line.ends_with(" 1");
    let counts = |_, body: &str| body.lines().any(is_counted);
    sites.all[EAST]
        .until(0, "/metrics", "counting the duplicate", counts)
        .await;
    let (status, problem) = sites
        .call(WEST, "DELETE", &format!("/accounts/{alice}/block"), Value::Null)
        .await;
    assert_eq!((status, problem["code"].as_str()), (409, Some("TIM-N171")));

    let path = format!("/accounts/{alice}/password");
    sites
        .change(WEST, "PUT", &path, json!({"password": "third"}))
        .await;
    for site in [WEST, EAST] {
        sites
            .until(site, "/blocks", |_, body| is_empty(&body["blocks"]))
            .await;
        sites.login(site, "alice", "third").await.unwrap();
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn deleted_account_stays_detached_and_its_room_gets_one_founder() {
    let mut sites = Sites::prepare(&[1, 1]);
    let webhooks = [Receiver::start().await, Receiver::start().await];
    for (site, receiver) in webhooks.iter().enumerate() {
        let port = receiver.port;
        let secret = sites.all[site].directory.path().join("webhook.secret");
        std::fs::write(&secret, "0123456789abcdef0123456789abcdef").unwrap();
        let section = format!(
            "[webhooks]\nurl = \"http://127.0.0.1:{port}/hook\"\nsecret_file = {secret:?}\nevents = [\"room.changed\"]\n"
        );
        sites.all[site].extra.push_str(&section);
    }
    sites.all.run_all().await;
    let alice = sites.all[WEST].register(0, "alice").await;
    let bob = sites.all[WEST].register(0, "bob").await;
    let carol = sites.all[WEST].register(0, "carol").await;
    let room = sites
        .change(
            EAST,
            "POST",
            "/rooms",
            json!({"founder": alice, "topic": "ours", "private": false}),
        )
        .await;
    let room = room["room"].as_str().unwrap();
    let room_path = |tail: &str| format!("/rooms/{room}{tail}");
    sites.until(WEST, &room_path(""), |code, _| code == 200).await;

    // Each side knows a different successor, and west lets alice go on.
    sites.all.cut(EAST, WEST);
    for (site, account) in [(EAST, &bob), (WEST, &carol)] {
        sites
            .change(
                site,
                "PUT",
                &format!("/accounts/{account}/rooms/{room}"),
                Value::Null,
            )
            .await;
    }
    for (one, other) in [(&alice, &carol), (&carol, &alice)] {
        sites
            .change(
                WEST,
                "PUT",
                &format!("/accounts/{one}/roster/{other}"),
                Value::Null,
            )
            .await;
    }
    let mut session = sites.login(WEST, "alice", "secret").await.unwrap();
    session
        .send_struct(Command::Message, &to_room(room, operation::NORMAL, "too late"))
        .await;
    session.skip_to_text("too late").await;
    sites
        .change(EAST, "DELETE", &format!("/accounts/{alice}"), Value::Null)
        .await;
    sites
        .until(EAST, "/deletions", |_, body| is_empty(&body["deletions"]))
        .await;
    sites
        .until(EAST, &room_path(""), |_, body| body["founder"] == bob)
        .await;

    sites.all.heal(EAST, WEST);
    assert!(session.ack(Command::Logout).await.ok);
    sites
        .until(WEST, "/deletions", |_, body| is_empty(&body["deletions"]))
        .await;
    // Once this has reached east, so has everything that west wrote to the room before.
    let mut speaker = sites.login(WEST, "carol", "secret").await.unwrap();
    speaker
        .send_struct(Command::Message, &to_room(room, operation::NORMAL, "afterwards"))
        .await;
    let mut members = [bob.as_str(), carol.as_str()];
    members.sort_unstable();
    let mut founders = Vec::new();
    for site in [EAST, WEST] {
        let has_arrived = |_, body: &Value| body.to_string().contains("afterwards");
        let history = sites
            .until(site, &room_path("/history"), has_arrived)
            .await
            .to_string();
        assert!(
            !history.contains("too late") && !history.contains(&alice),
            "{history}"
        );
        sites
            .until(site, &room_path("/members"), |_, body| {
                body["accounts"] == json!(members)
            })
            .await;
        sites.all.in_sync().await;
        let (_, friends) = sites
            .call(site, "GET", &format!("/accounts/{carol}/roster"), Value::Null)
            .await;
        assert!(is_empty(&friends["accounts"]), "{friends}");
        founders.push(sites.call(site, "GET", &room_path(""), Value::Null).await.1["founder"].clone());
    }
    assert_eq!(founders[0], founders[1]);
    assert!(members.contains(&founders[0].as_str().unwrap()));

    let has_left = |receiver: &Receiver, account: &str| {
        let events = receiver.events();
        events
            .iter()
            .any(|event| event["change"] == "left" && event["account"] == account)
    };
    webhooks[EAST]
        .until("the deletion", |receiver| has_left(receiver, &alice))
        .await;
    let other = members.into_iter().find(|member| founders[0] != *member).unwrap();
    sites
        .change(
            WEST,
            "DELETE",
            &format!("/accounts/{other}/rooms/{room}"),
            Value::Null,
        )
        .await;
    webhooks[WEST]
        .until("a later event", |receiver| has_left(receiver, other))
        .await;
    assert!(!has_left(&webhooks[WEST], &alice));
}
