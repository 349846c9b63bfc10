//! What a limit, a deletion or wrong evidence must leave alone.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::databases::Databases;
use crate::support::person::{DIRECT_HISTORY, direct, texts};
use crate::support::rewind::{Snapshot, acknowledge, await_scanned};
use crate::support::{TestCluster, eventually, sqlite};
use serde_json::{Value, json};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement::{SLOT_COUNT, room_conversation, slot};
use tim_store::token::{self, BOT_WEBHOOKS_ID, BotWebhook};
use tim_wire::extension::message::CALL;
use tim_wire::structs::operation::APPLICATION_FIRST;
use tim_wire::{Command, IdScheme, TimMessage};

#[tim_macros::scenario]
async fn person_inherits_a_room_before_an_earlier_bot() {
    let it = Administered::start(1, "").await;
    let founder = it.register("founder").await;
    let person = it.register("person").await;
    let (_, bot) = it.api("POST", "/bots", json!({"name": "bot"})).await;
    let (_, room) = it
        .api(
            "POST",
            "/rooms",
            json!({"founder": founder, "topic": "t", "private": true}),
        )
        .await;
    let room = format!("/rooms/{}", room["room"].as_str().unwrap());
    for member in [bot["account"].as_str().unwrap(), person.as_str()] {
        let (status, body) = it
            .api("PUT", &format!("{room}/members/{member}"), Value::Null)
            .await;
        assert_eq!(status, 204, "{body}");
    }
    it.api("DELETE", &format!("/accounts/{founder}"), Value::Null)
        .await;
    eventually("the room passes on", async || {
        it.get(0, &room).await.1["founder"] != founder
    })
    .await;
    assert_eq!(it.get(0, &room).await.1["founder"], person);
}

fn signal(to: &str, kind: &str) -> TimMessage {
    let signal = json!({"type": kind, "id": "call"}).to_string();
    TimMessage {
        extend: Some([(CALL.to_owned(), signal)].into()),
        ..direct(to, APPLICATION_FIRST, None, kind)
    }
}

#[tim_macros::scenario]
async fn account_at_its_budget_can_decline_a_call() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    cluster.extra = "[limits]\nstored_bytes_per_account_max = 1\n".to_owned();
    cluster.write_configs();
    cluster.restart(0).await;
    let mut alice = cluster.login(0, "alice").await;
    alice.offline().await;
    assert_eq!(
        alice.is_refused(Command::Message, &signal(&bob, "accept")).await,
        4111
    );
    alice.echo_of(&signal(&bob, "end")).await;
}

/// No test here causes an event, so the URL is never called.
fn bot_with_webhook(it: &Administered, name: &str, domain: &str) -> Value {
    json!({"name": name, "domain": domain, "webhookUrl": format!("http://127.0.0.1:{}/", it.cluster.port(0))})
}

#[tim_macros::scenario]
async fn tenant_leaves_webhooks_to_the_others_and_a_refused_bot_is_not_created() {
    let it = Administered::start(1, "[tenants]\nenabled = true\n").await;
    let create = async |name: &str, domain: &str| {
        it.api("POST", "/bots", bot_with_webhook(&it, name, domain))
            .await
            .0
    };
    assert_eq!(create("first", "shop").await, 201);
    // One long URL stands for many bots. It takes three quarters of the 4 MiB for all webhooks.
    let lengthen = |mut webhooks: Vec<(AccountId, BotWebhook)>| {
        webhooks[0].1.url += &"x".repeat(3 << 20);
        webhooks
    };
    let (database, epoch) = Databases::of(&it.cluster).await.at(BOT_WEBHOOKS_ID);
    token::change_items(&database, epoch, BOT_WEBHOOKS_ID, &lengthen)
        .await
        .unwrap();
    assert_eq!(create("last", "shop").await, 409);
    assert_eq!(it.get(0, "/accounts?name=last&domain=shop").await.0, 404);
    assert_eq!(create("first", "bank").await, 201);
}

#[tim_macros::scenario]
async fn refused_change_of_a_conversation_applies_no_field() {
    let it = Administered::start(1, "").await;
    let (alice, bob) = it.cluster.friends("alice", "bob").await;
    let list = format!("/accounts/{alice}/conversations");
    let (status, _) = it
        .api(
            "PATCH",
            &format!("{list}/{bob}"),
            json!({"pinned": true, "clearedNumber": 99}),
        )
        .await;
    let (_, page) = it.api("POST", &list, json!({})).await;
    assert!(
        status == 400 && page["conversations"][0]["pinned"] == false,
        "{status} {page}"
    );
}

#[tim_macros::scenario]
async fn wrong_clock_expires_nothing_while_running_or_after_a_restart() {
    let retention = "[storage.retention]\ndirect_seconds = 86400\ninterval_seconds = 1\n";
    let mut cluster = TestCluster::start_with(1, &["d0"], retention).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    cluster.login(0, "alice").await.send_text(&bob, "kept").await;
    let scans = Duration::from_secs(4);
    cluster.advance(scans).await;
    cluster.nodes[0].clock_step.store(2 * 86_400, Ordering::Relaxed);
    cluster.advance(scans).await;
    for (grace, expected) in [("", &["kept"][..]), ("clock_grace_seconds = 0\n", &[][..])] {
        cluster.extra += grace;
        cluster.write_configs();
        cluster.restart(0).await;
        cluster.until_text(0, "/metrics", "tim_retention_ended").await;
        let mut alice = cluster.login(0, "alice").await;
        assert_eq!(texts(alice.newest(DIRECT_HISTORY, &bob, 9).await), expected);
        alice.close().await;
    }
}

#[tim_macros::scenario]
async fn wrong_clock_dates_nothing_while_running_or_after_a_restart() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.nodes[0].has_uptime = true;
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    cluster.nodes[0].clock_step.store(40 * 86_400, Ordering::Relaxed);
    for text in ["running", "restarted"] {
        cluster.login(0, "alice").await.send_text(&bob, text).await;
        cluster.until_text(0, "/status", "about 960 h ahead").await;
        cluster.restart(0).await;
    }
    let hour_ns = (tim_environment::clock::unix_time() + Duration::from_hours(1)).as_nanos();
    let ahead = format!("SELECT seq FROM tim_message WHERE timestamp_ns > {hour_ns}");
    let file = cluster.directory.path().join("data/d0.db");
    assert!(sqlite::query(&file, &ahead).is_empty());
}

#[tim_macros::scenario]
async fn wrong_clock_that_the_node_believes_packs_nothing() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.storage = "pack_after_days = 30\n";
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    for number in 0..20 {
        alice.send_text(&bob, &number.to_string()).await;
    }
    let history = |status: &Value| status["databases"][0]["history"].clone();
    let has_scanned = |status: &Value| !history(status).is_null();
    // A new database has no recorded time before its first job.
    cluster.until_status(0, "the first scan", has_scanned).await;
    cluster.nodes[0].clock_step.store(40 * 86_400, Ordering::Relaxed);
    cluster.restart(0).await;
    cluster.until_status(0, "the second scan", has_scanned).await;
    assert_eq!(history(&cluster.status(0).await)["packed"], 0);
}

#[tim_macros::scenario]
async fn call_signals_displace_no_message() {
    let retention = "[storage.retention]\nentries_per_conversation_max = 2\ninterval_seconds = 1\n";
    let cluster = TestCluster::start_with(1, &["d0"], retention).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    alice.offline().await;
    for text in ["1", "2", "3"] {
        alice.send_text(&bob, text).await;
    }
    for kind in ["accept", "media", "end"] {
        alice.echo_of(&signal(&bob, kind)).await;
    }
    cluster.advance(Duration::from_secs(5)).await;
    assert_eq!(texts(alice.newest(DIRECT_HISTORY, &bob, 9).await), ["3", "2"]);
}

#[tim_macros::scenario]
async fn lost_bot_keeps_its_webhook_until_confirmation_and_a_lost_founder_has_a_successor() {
    let it = Administered::start_on(
        TestCluster::prepare(1, &["d0", "d1"]),
        "[tenants]\nenabled = true\n",
    )
    .await;
    let database_of = |id: &[u8]| slot(id).0 / (SLOT_COUNT / 2);
    let kept = database_of(b"bot webhooks");
    let data = it.cluster.directory.path().join("data");
    let named = |prefix: &str, database: u32| {
        let names = (0..100).map(|number| format!("{prefix}{number}"));
        let mut all = names.map(|name| (IdScheme::default().account_id(&name, "shop"), name));
        all.find(|(id, _)| database_of(id.as_bytes()) == database)
            .unwrap()
    };
    let before = Snapshot::take(&data.join(format!("d{}.db", 1 - kept))).await;
    let founder = named("founder", 1 - kept);
    let member = named("member", kept);
    for (_, name) in [&founder, &member] {
        it.api(
            "POST",
            "/accounts",
            json!({"name": name, "domain": "shop", "password": "secret"}),
        )
        .await;
    }
    let room = loop {
        let (_, made) = it
            .api(
                "POST",
                "/rooms",
                json!({"founder": founder.0, "topic": "t", "private": false}),
            )
            .await;
        let room = RoomId::new(made["room"].as_str().unwrap()).unwrap();
        if database_of(&room_conversation(&room).0) == kept {
            break format!("/rooms/{}", room.as_str());
        }
    };
    it.api("PUT", &format!("{room}/members/{}", member.0), Value::Null)
        .await;
    let bot = bot_with_webhook(&it, &named("bot", 1 - kept).1, "shop");
    assert_eq!(it.api("POST", "/bots", bot).await.0, 201);
    let webhooks = || sqlite::sum(&data, "SELECT COALESCE(SUM(version), 0) FROM tim_bot_webhook");
    let version = webhooks();

    before.promote().await;
    let epoch = await_scanned(&it.cluster, 0).await;
    it.cluster.advance(Duration::from_secs(6)).await;
    assert_eq!(webhooks(), version);
    acknowledge(&it.cluster, epoch).await;
    eventually("the webhook is removed", async || webhooks() != version).await;
    eventually("the member inherits the room", async || {
        it.get(0, &room).await.1["founder"] == member.0
    })
    .await;
}
