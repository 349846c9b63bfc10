//! Account deletion while one of three nodes is killed: sessions end at once, logins are refused, and the
//! databases keep only what the deletion policy allows, on every engine.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::too_many_lines,
    reason = "tests, with each scenario in one function"
)]

use crate::support::administered::Administered;
use crate::support::database::{Kind, Server};
use crate::support::databases::Databases;
use crate::support::people::PRIVATE;
use crate::support::person::nodes_query;
use crate::support::raw::{self, Raw};
use crate::support::repartition::{split_request, until_phase};
use crate::support::{TestCluster, operator};
use serde_json::{Value, json};
use tim_core::conversation::Standing;
use tim_core::id::{AccountId, ConversationId, NodeName, RoomId, Seq};
use tim_core::placement;
use tim_proto::control::v1::RepartitionPhase;
use tim_store::{EntriesAfter, PositionQuery, account, load, room, roster};
use tim_wire::structs::node_kind;
use tim_wire::{Command, Encoding, TimNodes, TimUserBean};

const MORE: &str =
    "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n[accounts.deletion]\nsettle_seconds = 8";

/// Starts a cluster on one database engine. Also returns the database server, if there is one.
async fn start(nodes: usize, kind: Option<Kind>) -> (Administered, Option<Server>) {
    let cluster = TestCluster::prepare(nodes, &["d0", "d1"]);
    let server = kind.map(|kind| Server::start(kind).unwrap());
    if let Some(server) = &server {
        cluster.use_server(server);
    }
    (Administered::start_on(cluster, MORE).await, server)
}

impl Databases {
    /// Asserts that no cursor or entry of a conversation names the account. Returns the number of entries
    /// that still have a body.
    async fn nothing_in(&self, conversation: ConversationId, account: &AccountId) -> usize {
        let (database, epoch) = self.at(&conversation.0);
        let query = PositionQuery {
            conversation,
            epoch,
            account: account.clone(),
        };
        let position = load::positions(&database, &[query])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        assert!(position.cursors.is_empty(), "{position:?}");
        let query = EntriesAfter {
            conversation,
            epoch,
            after: Seq(0),
            limit: 500,
            max_bytes: usize::MAX,
        };
        let entries = load::entries_after(&database, query).await.unwrap();
        for entry in &entries {
            assert!(
                entry.sender != *account && !entry.audience.contains(account),
                "{entry:?}"
            );
        }
        entries.iter().filter(|entry| !entry.body.is_empty()).count()
    }

    async fn listed(&self, account: &AccountId) -> usize {
        let (database, epoch) = self.at(account.as_bytes());
        let lists = roster::conversations_of(&database, &[(account.clone(), epoch)])
            .await
            .unwrap();
        lists[0].as_ref().unwrap().len()
    }
}

/// Returns the node that runs the account's deletion.
fn deleting_node(cluster: &TestCluster, account: &AccountId) -> usize {
    let key = [b"deletion\0", account.as_bytes()].concat();
    let score = |index: &usize| placement::score(&key, &NodeName::new(&cluster.nodes[*index].name).unwrap());
    (0..cluster.nodes.len()).max_by_key(score).unwrap()
}

async fn is_refused(port: u16) {
    let mut late = Raw::connect(port).await;
    let told = late.ack_of(Command::Auth, &raw::auth("alice", "secret")).await;
    assert_eq!((told.ok, told.error.unwrap().code), (false, Some(4105)));
}

async fn deletion_survives_a_node_crash(kind: Option<Kind>) {
    let (mut it, _server) = start(3, kind).await;
    let (alice, bob) = it.cluster.friends("alice", "bob").await;
    let carol = it.cluster.register(0, "carol").await;
    let mut devices = Vec::new();
    for node in 0..3 {
        devices.push(it.cluster.login(node, "alice").await);
        devices[node].offline().await;
    }
    let mut friend = it.cluster.login(1, "bob").await;
    friend.offline().await;
    let room = devices[0].new_room(PRIVATE, &[&bob, &carol]).await;
    for device in &mut devices[1..] {
        // Only the first device gets the acks of its requests.
        device.ping().await;
    }
    devices[0].say(&bob, "a secret").await;
    devices[0].message().await;
    devices[0].says_in(&room, "a secret for all").await;
    let nickname = json!({"nickname": "Ally"});
    let path = format!("/accounts/{alice}/profile");
    let (code, _) = it.call(0, &it.operate, ("PATCH", &path), nickname).await;
    assert_eq!(code, 200);
    let told = json!({"accounts": [alice], "text": "you have won"});
    assert_eq!(
        it.call(0, &it.operate, ("POST", "/system-messages"), told)
            .await
            .0,
        200
    );
    let path = format!("/accounts/{alice}/tokens");
    let (_, token) = it.api("POST", &path, Value::Null).await;

    let id = AccountId::new(&alice).unwrap();
    let victim = deleting_node(&it.cluster, &id);
    let path = format!("/accounts/{alice}");
    let (code, problem) = it.call(0, &it.operate, ("DELETE", &path), Value::Null).await;
    assert_eq!((code, problem["code"].as_str()), (403, Some("TIM-A103")));
    let (code, begun) = it.api("DELETE", &path, Value::Null).await;
    assert_eq!(
        (code, begun["deletion"]["messages"].as_str()),
        (202, Some("erase")),
        "{begun}"
    );
    assert_eq!(begun["untoldNodes"], json!([]));
    for device in &mut devices {
        let told = device.ack(Command::Logout).await;
        assert!(told.ok);
        // Reads the remaining frames until the connection closes.
        while device.next().await.is_some() {}
    }
    it.cluster.kill(victim);
    let alive = (victim + 1) % 3;
    let port = it.cluster.port(alive);
    is_refused(port).await;
    let again = raw::post(
        port,
        Command::Register,
        Encoding::Json,
        &raw::auth("alice", "other"),
    )
    .await;
    assert_eq!(
        again.error.unwrap().code,
        Some(4101),
        "its ID cannot be registered"
    );
    let mut with_token = Raw::connect(port).await;
    let auth = tim_wire::TimAuth {
        token: Some(tim_wire::Token::Text(token["token"].as_str().unwrap().to_owned())),
        ..tim_wire::TimAuth::default()
    };
    with_token.send_struct(Command::Auth, &auth).await;
    assert_eq!(with_token.error_code(Command::Auth).await, 4115);

    it.await_deletions(alive).await;
    let mut friend = it.cluster.login(alive, "bob").await;
    let missed = friend.offline().await;
    assert!(
        missed
            .iter()
            .all(|message| message.data_string.as_deref() != Some("a secret")),
        "{missed:?}"
    );
    friend.say(&alice, "are you there?").await;
    assert_eq!(friend.error_code(Command::Message).await, 4106);
    friend.add_friend(&alice).await;
    assert_eq!(friend.error_code(Command::Business).await, 4106);
    // Bob joined first, so he inherits the room.
    friend.says_in(&room, "mine now").await;
    let asked = nodes_query(node_kind::ROOM_INFO, &[&room]);
    friend.send_struct(Command::Nodes, &asked).await;
    let frame = friend.frame(Command::Nodes).await;
    let told = String::from_utf8_lossy(&frame.payload).into_owned();
    assert!(told.contains(&bob) && !told.contains(&alice), "{told}");
    let (code, _) = it.call(alive, &it.admin, ("DELETE", &path), Value::Null).await;
    assert_eq!(code, 404, "it is done");

    let looked = Databases::of(&it.cluster).await;
    let peer = AccountId::new(&bob).unwrap();
    assert_eq!(
        looked
            .nothing_in(placement::direct_conversation(&id, &peer), &id)
            .await,
        0
    );
    assert_eq!(
        looked.nothing_in(placement::system_conversation(&id), &id).await,
        0
    );
    let conversation = placement::room_conversation(&RoomId::new(&room).unwrap());
    looked.nothing_in(conversation, &id).await;
    // Bob keeps the room, and the direct conversation with his own messages.
    assert_eq!((looked.listed(&id).await, looked.listed(&peer).await), (0, 2));
    let (database, epoch) = looked.at(&conversation.0);
    let members = room::accounts(&database, &conversation, epoch, &[Standing::MEMBER])
        .await
        .unwrap();
    assert_eq!(members.len(), 2);
    let (database, epoch) = looked.at(id.as_bytes());
    assert_eq!(account::find(&database, epoch, &id).await.unwrap(), None);
    it.cluster.run(victim).await;
    is_refused(it.cluster.port(victim)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn deletion_survives_a_node_crash_on_sqlite() {
    deletion_survives_a_node_crash(None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_deletion_survives_a_node_crash_on_postgresql() {
    deletion_survives_a_node_crash(Some(Kind::Postgres)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_deletion_survives_a_node_crash_on_mariadb() {
    deletion_survives_a_node_crash(Some(Kind::MariaDb)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn deletion_completes_during_a_split() {
    let layout = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    let it = Administered::start(1, &format!("{MORE}\n{layout}")).await;
    let mut ids = Vec::new();
    for number in 0..8 {
        let one = format!("one-{number}");
        let other = format!("other-{number}");
        ids.push(it.cluster.friends(&one, &other).await);
    }
    let mut control = operator::connect(&it.cluster, 0).await;
    let request = split_request("split", placement::SLOT_COUNT / 2, 1_000);
    assert_eq!(
        control
            .start_repartition(request)
            .await
            .unwrap()
            .into_inner()
            .cause,
        None
    );
    for (one, _) in &ids {
        let path = format!("/accounts/{one}?messages=keep");
        assert_eq!(it.api("DELETE", &path, Value::Null).await.0, 202);
    }
    it.await_deletions(0).await;
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    // Clients show a kept message only if its author has a profile.
    let query = TimNodes {
        ntype: node_kind::USER_INFO,
        nodelist: Some(ids.iter().map(|(one, _)| one.clone()).collect()),
        ..TimNodes::default()
    };
    let mut friend = it.cluster.login(0, "other-0").await;
    let told = friend.query(&query).await;
    let profiles = told.usermap.unwrap();
    assert_eq!(profiles.len(), ids.len());
    assert!(
        profiles
            .values()
            .all(|profile| *profile == TimUserBean::default())
    );
    let looked = Databases::of(&it.cluster).await;
    for (one, other) in &ids {
        let one = AccountId::new(one).unwrap();
        let other = AccountId::new(other).unwrap();
        looked
            .nothing_in(placement::direct_conversation(&one, &other), &one)
            .await;
        assert_eq!(looked.listed(&one).await, 0);
    }
}
