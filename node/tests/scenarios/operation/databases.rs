//! Databases that are added while a node runs, or are unavailable when it starts. The other databases keep
//! serving.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "helpers of tests, which fail by it"
)]

use crate::support::administered::Administered;
use crate::support::person::texts;
use crate::support::repartition::{await_control_group, split_request};
use crate::support::{TestCluster, operator, raw, replace_file};
use std::time::Duration;
use tim_core::id::AccountId;
use tim_core::placement;
use tim_proto::control::v1::RepartitionPhase;
use tim_wire::{Command, Encoding, ServerFrame, TimAck, WireStruct};

/// First slot of the second database, of two that share the slots evenly.
const SECOND_FROM: u32 = placement::SLOT_COUNT / 2;
/// Enough accounts that some land in the database that a test needs.
const ACCOUNTS: usize = 24;

/// Whether `wanted` holds for a database's entry in `/status`.
fn database_is(body: &str, name: &str, wanted: impl Fn(&serde_json::Value) -> bool) -> bool {
    let status: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    let databases = status["databases"].as_array().cloned().unwrap_or_default();
    databases
        .iter()
        .any(|database| database["name"] == name && wanted(database))
}

/// Replaces the list of databases in the first node's configuration file.
fn rename_databases(cluster: &TestCluster, from: &str, to: &str) {
    let file = cluster.nodes[0].directory.join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(text.contains(from), "{text}");
    replace_file(&file, &text.replace(from, to));
}

#[tim_macros::scenario]
async fn added_database_is_opened_and_a_split_waits_for_it() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut control = operator::connect(&cluster, 0).await;
    let request = |id: &str| split_request(id, SECOND_FROM, 1_000);
    let refused = control
        .start_repartition(request("early"))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(refused.cause.unwrap().code, "TIM-R101", "nobody has named it");
    rename_databases(&cluster, "databases = [\"d0\"]", "databases = [\"d0\", \"d1\"]");
    cluster
        .until(0, "/status", "d1 is named and has no DSN", |_, body| {
            database_is(body, "d1", |database| database["cause"]["code"] == "TIM-S102")
        })
        .await;
    assert_eq!(cluster.status(0).await["ready"], true, "d0 is served");
    let refused = control
        .start_repartition(request("closed"))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(refused.cause.unwrap().code, "TIM-R106", "it is not open");
    let file = cluster.directory.path().join("data").join("d1.db");
    let dsn = cluster.directory.path().join("dsn").join("d1");
    replace_file(&dsn, &format!("sqlite:{}", file.display()));
    // The request waits until the node has opened the database.
    let started = control
        .start_repartition(request("split"))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(started.cause, None);
    loop {
        let status = tim_proto::control::v1::RepartitionStatusRequest {
            operation_id: "split".to_owned(),
        };
        let reply = control.repartition_status(status).await.unwrap().into_inner();
        match reply.repartition.unwrap().phase() {
            RepartitionPhase::Succeeded => break,
            RepartitionPhase::Failed | RepartitionPhase::Cancelled => panic!("the split has failed"),
            _ => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
    let mut sender = cluster.login(0, "alice").await;
    sender.say(&bob, "still here").await;
    assert_eq!(sender.text().await, "still here");
}

#[tim_macros::scenario]
async fn database_without_slots_is_not_missed_in_lists() {
    let it = Administered::start(1, "").await;
    let dsn = it.cluster.directory.path().join("dsn").join("d2");
    replace_file(&dsn, "postgres://tim:secret@127.0.0.1:1/tim");
    rename_databases(&it.cluster, "\"d1\"]", "\"d1\", \"d2\"]");
    let code = tim_catalogue::storage::UNREACHABLE.code;
    it.cluster
        .until(0, "/status", "d2 is named and away", |_, body| {
            database_is(body, "d2", |database| database["cause"]["code"] == code)
        })
        .await;
    for path in ["/blocks", "/deletions"] {
        let (status, told) = it.get(0, path).await;
        assert_eq!(status, 200, "{path}: {told}");
    }
}

#[tim_macros::scenario]
async fn database_with_another_id_scheme_is_refused() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    cluster.register(0, "alice").await;
    // With a stored map the node accepts clients although it refuses its database.
    let has_map = |_, _: &str| {
        cluster
            .log(0)
            .contains("partition map given to the control group")
    };
    cluster.until(0, "/status", "a stored map", has_map).await;
    cluster.kill(0);
    cluster.extra = "[accounts]\nids = \"names\"\n".to_owned();
    cluster.spawn(0);
    cluster.until_text(0, "/status", "TIM-S118").await;
    assert_eq!(cluster.status(0).await["ready"], false);
    // Otherwise a second account could take Alice's name.
    let taken = raw::auth("alice", "another");
    let answer = raw::post(cluster.port(0), Command::Register, Encoding::Thrift, &taken);
    assert!(!answer.await.ok);
    cluster.kill(0);
    cluster.extra.clear();
    cluster.run(0).await;
    cluster.login(0, "alice").await.ping().await;
}

#[tim_macros::scenario]
async fn invalid_configuration_reload_is_reported_and_ignored() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    rename_databases(&cluster, "databases = [\"d0\"]", "database = [\"d0\"]");
    cluster.until_text(0, "/status", "TIM-C101").await;
    assert_eq!(cluster.status(0).await["ready"], true);
    rename_databases(&cluster, "database = [\"d0\"]", "databases = [\"d0\"]");
    cluster
        .until(0, "/status", "healed", |_, body| !body.contains("TIM-C101"))
        .await;
}

/// The names and IDs of accounts whose rows and conversations are in known databases.
struct People {
    sender: (String, String),
    /// An account in d0 whose conversation with the sender is in d0.
    near: (String, String),
    /// An account in d0 whose conversation with the sender is in d1.
    far: (String, String),
}

async fn people(cluster: &TestCluster) -> People {
    let in_second = |bytes: &[u8]| placement::slot(bytes).0 >= SECOND_FROM;
    let mut first = Vec::new();
    for number in 0..ACCOUNTS {
        let name = format!("user{number}");
        let id = cluster.register(0, &name).await;
        if !in_second(id.as_bytes()) {
            first.push((name, id));
        }
    }
    let together = |one: &str, other: &str| {
        let [one, other] = [one, other].map(|id| AccountId::new(id).unwrap());
        in_second(&placement::direct_conversation(&one, &other).0)
    };
    let sender = first.remove(0);
    let mut of = |second: bool| {
        let place = first.iter().position(|(_, id)| together(&sender.1, id) == second);
        first.remove(place.unwrap())
    };
    let near = of(false);
    let far = of(true);
    let people = People { near, far, sender };
    for (name, id) in [&people.near, &people.far] {
        let mut one = cluster.login(0, &people.sender.0).await;
        let mut other = cluster.login(0, name).await;
        one.add_friend(id).await;
        other.notice(4).await;
        other.add_friend(&people.sender.1).await;
        for friend in [&mut one, &mut other] {
            friend.notice(5).await;
            // Any frame confirms the echoes that the client received before it.
            friend.ping().await;
        }
    }
    people
}

/// Sends a message, and waits for its echo or its error code and text.
pub(super) async fn outcome(client: &mut raw::Raw, to: &str, text: &str) -> Result<(), (i32, String)> {
    client.say(to, text).await;
    let answers = |frame: &ServerFrame| match frame.command() {
        Some(Command::Ack) => true,
        Some(Command::Message) => frame.sync_id.is_none(),
        _ => false,
    };
    let frame = client.frame_where(answers).await;
    if frame.command() == Some(Command::Message) {
        return Ok(());
    }
    let error = TimAck::decode_payload(&frame.payload, Encoding::Thrift)
        .unwrap()
        .error
        .unwrap();
    Err((error.code.unwrap(), error.info.unwrap()))
}

#[tim_macros::scenario]
async fn unavailable_database_affects_only_its_slots() {
    let mut cluster = TestCluster::start(1, &["d0", "d1"]).await;
    let people = people(&cluster).await;
    cluster.nothing_waits(&people.sender.0).await;
    for (friend, _) in [&people.near, &people.far] {
        let mut client = cluster.login(0, friend).await;
        client.offline().await;
        assert_eq!(outcome(&mut client, &people.sender.1, friend).await, Ok(()));
    }
    cluster.terminate(0).await;
    let dsn = cluster.directory.path().join("dsn").join("d1");
    let right = std::fs::read_to_string(&dsn).unwrap();
    replace_file(&dsn, "postgres://tim:hunter2@127.0.0.1:1/chat");
    cluster.run(0).await;
    let mut sender = cluster.login(0, &people.sender.0).await;
    let waited = sender.offline().await;
    let texts = texts(waited);
    assert_eq!(texts, [people.near.0], "only the available database's messages");
    replace_file(&dsn, &right);
    assert_eq!(sender.message().await.data_string, Some(people.far.0));
}

async fn starts_without_a_database(lose_the_control_group: bool) {
    let mut cluster = TestCluster::start(1, &["d0", "d1"]).await;
    let people = people(&cluster).await;
    // Without a stored map, the node would read the fences in both cases.
    Box::pin(await_control_group(&cluster)).await;
    cluster.terminate(0).await;
    if lose_the_control_group {
        std::fs::remove_dir_all(cluster.nodes[0].directory.join("state")).unwrap();
    }
    let dsn = cluster.directory.path().join("dsn").join("d1");
    let right = std::fs::read_to_string(&dsn).unwrap();
    replace_file(&dsn, "postgres://tim:hunter2@127.0.0.1:1/chat");
    cluster.run(0).await;
    cluster
        .until(0, "/readyz", "d1 is reported", |code, body| {
            code == 200 && body.contains("TIM-S103")
        })
        .await;
    let mut sender = cluster.login(0, &people.sender.0).await;
    assert_eq!(outcome(&mut sender, &people.near.1, "near").await, Ok(()));
    let refused = outcome(&mut sender, &people.far.1, "far").await.unwrap_err();
    assert_eq!(refused.0, 5103);
    assert!(refused.1.starts_with("TIM-S103"), "{refused:?}");
    replace_file(&dsn, &right);
    cluster
        .until(0, "/status", "d1 is back", |_, body| {
            database_is(body, "d1", |database| database["reachable"] == true)
        })
        .await;
    assert_eq!(outcome(&mut sender, &people.far.1, "far").await, Ok(()));
}

#[tim_macros::scenario]
async fn node_starts_and_serves_with_one_database_unavailable() {
    starts_without_a_database(false).await;
}

#[tim_macros::scenario]
async fn node_reads_the_map_from_fences_with_one_database_unavailable() {
    starts_without_a_database(true).await;
}
