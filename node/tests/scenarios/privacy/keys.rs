//! The server's side of end-to-end encryption. Nodes do not parse key material, so these clients send
//! arbitrary bytes.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::database::{Kind, Server};
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::{PRIVATE, to_room};
use crate::support::raw::{Raw, auth};
use crate::support::repartition::{await_control_group, split_request, start, until_phase};
use crate::support::{TestCluster, eventually, operator};
use bytes::Bytes;
use tim_core::account_keys::KeysUpdate;
use tim_core::id::AccountId;
use tim_core::placement;
use tim_proto::control::v1::RepartitionPhase;
use tim_store::{account, grant};
use tim_wire::extension::message::{ENCRYPTED_PLACEHOLDER, KEY_EPOCH, REACTION};
use tim_wire::extension::{TimKeyBox, TimRequest, TimResponse, TimSessionName, event, op};
use tim_wire::structs::business;
use tim_wire::structs::operation::NORMAL;
use tim_wire::{Command, Encoding, TimAck, TimError, TimMessage, WireStruct};

/// A data centre may not know yet that a session in the other one has ended.
const SESSIONS: &str = "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n";

/// A logged-in account, and the conversation that its requests name.
struct User {
    id: String,
    client: Raw,
    chat: TimRequest,
}

fn is_transient(error: &TimError) -> bool {
    error.code >= Some(5_000)
}

#[track_caller]
fn assert_error(error: Option<TimError>, code: i32, text: &str) {
    let error = error.unwrap();
    assert!(
        error.code == Some(code) && error.info.as_ref().unwrap().contains(text),
        "{error:?}"
    );
}

impl User {
    async fn login(cluster: &TestCluster, node: usize, (name, id): (&str, &str), chat: TimRequest) -> Self {
        let encoding = if name == "alice" {
            Encoding::Thrift
        } else {
            Encoding::Json
        };
        let client = Raw::online(cluster.port(node), name, Some("phone"), encoding).await;
        let id = id.to_owned();
        Self { id, client, chat }
    }

    fn request(&self, op: &str) -> TimRequest {
        TimRequest {
            op: op.to_owned(),
            ..self.chat.clone()
        }
    }

    /// Repeats a request while it fails transiently.
    async fn try_call(&mut self, request: TimRequest) -> TimResponse {
        let mut response = TimResponse::default();
        eventually(&request.op, async || {
            response = self.client.try_call(request.clone()).await;
            !response.error.as_ref().is_some_and(is_transient)
        })
        .await;
        response
    }

    async fn call(&mut self, request: TimRequest) -> TimResponse {
        let response = self.try_call(request).await;
        assert_eq!(response.error, None);
        response
    }

    async fn put_keys(&mut self, record: &str, vault: &str, rekey: bool) {
        let token = self.call(request(op::KEYS)).await.token;
        self.call(put_keys(token, record, vault, rekey)).await;
    }

    async fn record_of(&mut self, account: &str) -> Option<Bytes> {
        let records = self.call(records(vec![account.to_owned()])).await.records;
        records.unwrap().pop().map(|found| found.record)
    }

    async fn epoch(&mut self) -> Option<String> {
        self.call(self.request(op::CONVERSATION_KEYS)).await.epoch
    }

    /// Grants a session, named after the epoch, to every member. Each box holds its account's ID. Returns the
    /// epoch.
    async fn start_session(&mut self) -> String {
        loop {
            let keys = self.call(self.request(op::CONVERSATION_KEYS)).await;
            let boxes = keys.members.unwrap().into_iter().map(|account| TimKeyBox {
                data: account.clone().into(),
                account,
            });
            let grants = TimRequest {
                epoch: keys.epoch.clone(),
                session: keys.epoch.clone(),
                header: Some("header".into()),
                boxes: Some(boxes.collect()),
                ..self.request(op::PUT_GRANTS)
            };
            match self.try_call(grants).await.error {
                None => return keys.epoch.unwrap(),
                error => assert_error(error, 4105, "TIM-P118"),
            }
        }
    }

    async fn grants(&mut self, sender: &str, session: &str) -> TimResponse {
        let sender = sender.to_owned();
        let session = session.to_owned();
        let sessions = Some(vec![TimSessionName { sender, session }]);
        self.call(TimRequest {
            sessions,
            ..self.request(op::GRANTS)
        })
        .await
    }

    async fn has_grant(&mut self, sender: &str, session: &str) -> bool {
        let grants = self.grants(sender, session).await.grants.unwrap();
        matches!(&grants[..], [grant] if grant.data == self.id && grant.header == "header")
    }

    /// The ciphertext of a message is its ID.
    fn message(&self, id: i64, epoch: &str) -> TimMessage {
        let base = match (&self.chat.peer, &self.chat.room) {
            (Some(peer), _) => TimMessage::direct(peer, NORMAL),
            (None, room) => to_room(room.as_ref().unwrap(), NORMAL, ""),
        };
        TimMessage {
            id: Some(id),
            data_string: Some(ENCRYPTED_PLACEHOLDER.to_owned()),
            data_binary: Some(id.to_string().into()),
            extend: Some([(KEY_EPOCH.to_owned(), epoch.to_owned())].into()),
            ..base
        }
    }

    /// Returns the `mid` of the echo, or the refusal.
    async fn submit(&mut self, message: &TimMessage) -> Result<i64, TimError> {
        self.client.send_struct(Command::Message, message).await;
        loop {
            let frame = self.client.next().await.unwrap();
            let encoding = self.client.encoding;
            if let Some(sync_id) = frame.sync_id {
                self.client.confirm(sync_id).await;
            }
            if frame.command() == Some(Command::Message) {
                let echo = TimMessage::decode_payload(&frame.payload, encoding).unwrap();
                if echo.id == message.id {
                    return Ok(echo.mid.unwrap());
                }
            } else if frame.command() == Some(Command::Ack) {
                return Err(TimAck::decode_payload(&frame.payload, encoding)
                    .unwrap()
                    .error
                    .unwrap());
            }
        }
    }

    /// Sends like a real client: the same bytes after a transient error, and under a new session after a
    /// stale epoch.
    async fn send(&mut self, id: i64, epoch: &mut String) {
        eventually("an echo", async || {
            match self.submit(&self.message(id, epoch)).await {
                Ok(_) => true,
                Err(error) if is_transient(&error) => false,
                Err(error) => {
                    assert_error(Some(error), 4105, "TIM-P118");
                    *epoch = self.start_session().await;
                    false
                }
            }
        })
        .await;
    }

    /// Returns the next ordinary message.
    async fn receive(&mut self) -> TimMessage {
        self.client.skip_to(|message| message.od_type == NORMAL).await
    }

    /// Creates an encrypted room with another member, and selects it.
    async fn found_room(&mut self, member: &str) {
        let room = self.client.new_room(PRIVATE, &[]).await;
        self.chat = in_room("", &room);
        self.call(self.request(op::ENCRYPT)).await;
        let list = TimRequest {
            epoch: self.epoch().await,
            version: Some(1),
            member_list: Some("list".into()),
            ..self.request(op::PUT_MEMBER_LIST)
        };
        self.call(list).await;
        self.client
            .performs(business::PULL_ROOM, &room, Some(member))
            .await;
    }
}

fn put_keys(token: Option<String>, record: &str, vault: &str, rekey: bool) -> TimRequest {
    TimRequest {
        token,
        record: Some(record.to_owned().into()),
        vault: Some(vault.to_owned().into()),
        rekey: Some(rekey),
        ..request(op::PUT_KEYS)
    }
}

fn records(accounts: Vec<String>) -> TimRequest {
    TimRequest {
        accounts: Some(accounts),
        ..request(op::RECORDS)
    }
}

fn delete_account(password: &str) -> TimRequest {
    TimRequest {
        password: Some(password.to_owned()),
        ..request(op::DELETE_ACCOUNT)
    }
}

async fn friends(cluster: &TestCluster) -> (User, User) {
    let (alice, bob) = cluster.friends("alice", "bob").await;
    (
        User::login(cluster, 0, ("alice", &alice), with_peer("", &bob)).await,
        User::login(cluster, 0, ("bob", &bob), with_peer("", &alice)).await,
    )
}

#[tim_macros::scenario]
async fn direct_conversation_from_setup_to_account_deletion() {
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]).steady();
    cluster.extra = format!("{SESSIONS}[accounts.deletion]\nsettle_seconds = 1\n");
    cluster.run_all().await;
    let (mut alice, mut bob) = friends(&cluster).await;
    keys_are_swapped_atomically(&mut alice, &mut bob).await;
    Box::pin(other_sessions_learn_of_new_keys(&cluster, &mut alice)).await;
    let epoch = only_the_current_epoch_is_accepted(&cluster, &mut alice, &mut bob).await;
    Box::pin(deletion_removes_keys_and_grants(&cluster, alice, bob, &epoch)).await;
}

async fn other_sessions_learn_of_new_keys(cluster: &TestCluster, alice: &mut User) {
    let mut laptop = Raw::online(cluster.port(0), "alice", Some("laptop"), Encoding::Json).await;
    alice.put_keys("alice", "a private name", false).await;
    laptop.event(event::KEYS).await;
    laptop.close().await;
}

async fn keys_are_swapped_atomically(alice: &mut User, bob: &mut User) {
    assert_error(
        alice.try_call(alice.request(op::ENCRYPT)).await.error,
        4104,
        "TIM-P120 the caller",
    );
    let token = alice.call(put_keys(None, "first", "vault", false)).await.token;
    assert_error(
        alice.try_call(alice.request(op::ENCRYPT)).await.error,
        4104,
        "TIM-P120 the peer",
    );
    assert_error(
        alice
            .try_call(put_keys(None, "other", "vault", false))
            .await
            .error,
        4104,
        "TIM-P119",
    );

    let record = "r".repeat(16 << 10);
    let vault = "v".repeat(1 << 20);
    for (record, vault, field) in [
        (record.clone() + "r", vault.clone(), "record"),
        (record.clone(), vault.clone() + "v", "vault"),
    ] {
        let response = alice
            .try_call(put_keys(token.clone(), &record, &vault, false))
            .await;
        assert_error(response.error, 4104, &format!("request.{field}: "));
    }
    let token = alice.call(put_keys(token, &record, &vault, false)).await.token;
    let keys = alice.call(request(op::KEYS)).await;
    assert!(keys.token == token && keys.vault.unwrap() == vault);

    let page = bob
        .call(records(
            [[bob.id.clone()].as_slice(), &vec![alice.id.clone(); 255]].concat(),
        ))
        .await;
    let found = page.records.unwrap();
    assert!(page.more == Some(true) && found.len() > 40, "{}", found.len());
    assert!(
        found
            .iter()
            .all(|found| found.account == alice.id && found.record == record)
    );
    alice.put_keys("alice", "vault", false).await;
    bob.put_keys("bob", "vault", false).await;
}

/// Returns the epoch of alice's latest session.
async fn only_the_current_epoch_is_accepted(
    cluster: &TestCluster,
    alice: &mut User,
    bob: &mut User,
) -> String {
    assert_eq!(alice.epoch().await, None);
    for user in [&mut *alice, &mut *bob] {
        user.call(user.request(op::ENCRYPT)).await;
    }
    let list = bob.call(request(op::CONVERSATIONS)).await.conversations;
    assert_eq!(list.unwrap()[0].encrypted, Some(true));

    let mut old_client = cluster.login(0, "bob").await;
    old_client.offline().await;
    old_client.say(&alice.id, "plain").await;
    assert_error(old_client.ack(Command::Message).await.error, 4105, "TIM-P117");
    let epoch = alice.start_session().await;
    let first = alice.message(1, &epoch);
    let mid = alice.submit(&first).await.unwrap();
    assert_eq!(old_client.text().await, ENCRYPTED_PLACEHOLDER);
    old_client.ping().await;
    assert_eq!(bob.receive().await.data_binary, first.data_binary);
    assert!(bob.has_grant(&alice.id, &epoch).await);
    assert_eq!(
        bob.grants(&alice.id, &epoch).await.records.unwrap()[0].record,
        "alice"
    );

    let reaction = TimMessage {
        od_type: REACTION,
        mid: Some(mid),
        ..alice.message(2, &epoch)
    };
    alice.submit(&reaction).await.unwrap();
    let item = bob
        .call(bob.request(op::HISTORY))
        .await
        .messages
        .unwrap()
        .remove(0);
    assert_eq!(item.reactions.unwrap()[0].data, reaction.data_binary);

    bob.put_keys("new device", "vault", false).await;
    assert_eq!(alice.epoch().await.unwrap(), epoch);
    bob.put_keys("new reader", "vault", true).await;
    assert_error(
        alice.submit(&alice.message(3, &epoch)).await.err(),
        4105,
        "TIM-P118",
    );
    assert_eq!(
        alice.submit(&first).await,
        Ok(mid),
        "a retry needs no current epoch"
    );
    alice.start_session().await
}

async fn deletion_removes_keys_and_grants(
    cluster: &TestCluster,
    mut alice: User,
    mut bob: User,
    epoch: &str,
) {
    assert_error(
        alice.try_call(delete_account("wrong")).await.error,
        4105,
        "password",
    );
    let mut other_session = cluster.login(0, "alice").await;
    assert!(bob.has_grant(&alice.id, epoch).await);
    alice.call(delete_account("secret")).await;
    for session in [&mut alice.client, &mut other_session] {
        session.ack(Command::Logout).await;
    }
    let mut refused = Raw::connect(cluster.port(0)).await;
    refused.send_struct(Command::Auth, &auth("alice", "secret")).await;
    assert!(!refused.login_answer().await.ok);

    eventually("no record", async || bob.record_of(&alice.id).await.is_none()).await;
    assert!(!bob.has_grant(&alice.id, epoch).await);
    assert_eq!(bob.call(bob.request(op::HISTORY)).await.messages.unwrap(), []);
    let [alice, bob] = [alice.id, bob.id].map(|id| AccountId::new(id).unwrap());
    let conversation = placement::direct_conversation(&alice, &bob);
    let (database, fence) = Databases::of(cluster).await.at(&conversation.0);
    let session = [(alice.clone(), epoch.to_owned())];
    assert!(
        grant::list(&database, fence, &conversation, &alice, &session)
            .await
            .unwrap()
            .is_empty()
    );
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn epoch_changes_lose_nothing_during_a_split_with_a_killed_node() {
    Box::pin(epoch_changes_lose_nothing(&[])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_epoch_changes_lose_nothing_from_postgres_to_mariadb() {
    Box::pin(epoch_changes_lose_nothing(&[Kind::Postgres, Kind::MariaDb])).await;
}

/// `engines` replaces SQLite for the source and the target of the split.
async fn epoch_changes_lose_nothing(engines: &[Kind]) {
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]);
    let servers: Vec<Server> = engines.iter().map(|kind| Server::start(*kind).unwrap()).collect();
    for (name, server) in cluster.databases.iter().zip(&servers) {
        let dsn = server.dsn(&server.create_database().unwrap());
        std::fs::write(cluster.directory.path().join("dsn").join(name), dsn).unwrap();
    }
    cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    cluster.run_all().await;
    await_control_group(&cluster).await;
    let (mut alice, mut bob) = friends(&cluster).await;
    alice.put_keys("alice", "vault", false).await;
    alice.found_room(&bob.id).await;
    bob.chat = alice.chat.clone();

    let mut control = operator::connect(&cluster, 0).await;
    let split = split_request("split", 1, 60_000);
    assert_eq!(start(&mut control, split).await, None);
    let mut epoch = alice.start_session().await;
    for id in 1..=40 {
        let send = async {
            if id % 10 == 5 {
                // The client dies without learning whether its message was stored, and returns on another
                // node.
                let message = alice.message(id, &epoch);
                alice.client.send_struct(Command::Message, &message).await;
                let node = usize::from(id % 20 == 5);
                alice = User::login(&cluster, node, ("alice", &alice.id), alice.chat.clone()).await;
            }
            alice.send(id, &mut epoch).await;
        };
        let record = format!("reader {}", id / 2);
        tokio::join!(
            Box::pin(send),
            Box::pin(bob.put_keys(&record, "vault", id % 2 == 0))
        );
        let received = bob.receive().await;
        assert_eq!(received.data_binary.unwrap(), id.to_string());
        assert!(
            bob.has_grant(&alice.id, &received.extend.unwrap()[KEY_EPOCH])
                .await
        );
        if id == 10 {
            cluster.kill(2);
        }
    }
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;

    let history = bob.call(bob.request(op::HISTORY)).await.messages.unwrap();
    assert_eq!(history.len(), 40);
    for (id, item) in (1..=40).rev().zip(history) {
        assert_eq!(item.message.data_binary.unwrap(), id.to_string());
        assert!(
            bob.has_grant(&alice.id, &item.message.extend.unwrap()[KEY_EPOCH])
                .await
        );
    }
    let keys = bob.call(bob.request(op::CONVERSATION_KEYS)).await;
    assert_eq!(
        (keys.founder, keys.member_list),
        (Some(alice.id.clone()), Some("list".into()))
    );
    interrupted_rekey_is_finished(&cluster, &mut bob).await;
}

/// Commits a new generation as a node does that dies before it changes any epoch.
async fn interrupted_rekey_is_finished(cluster: &TestCluster, user: &mut User) {
    let epoch = user.epoch().await;
    let id = AccountId::new(&user.id).unwrap();
    let update = KeysUpdate {
        token: user.call(request(op::KEYS)).await.token,
        record: "interrupted".into(),
        vault: "vault".into(),
        rekey: true,
        merged: Vec::new(),
    };
    let (database, fence) = Databases::of(cluster).await.at(id.as_bytes());
    account::put_keys(&database, fence, &id, &update).await.unwrap();
    eventually("no pending account", async || {
        account::pending_rekeys(&database, None).await.unwrap().is_empty()
    })
    .await;
    assert_ne!(user.epoch().await, epoch);
}

fn data_center() -> TestCluster {
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady();
    cluster.extra = format!("{SESSIONS}[accounts]\nself_deletion = false\n");
    cluster
}

#[tim_macros::scenario]
async fn keys_join_merge_and_are_restored_across_data_centers() {
    let mut deployment = Deployment::default();
    deployment.adopt(data_center());
    deployment.run_all().await;
    let (mut alice, mut east_bob) = friends(&deployment[EAST]).await;
    assert_error(
        alice.try_call(delete_account("secret")).await.error,
        4107,
        "accounts.self_deletion",
    );
    alice.put_keys("alice", "vault", false).await;
    east_bob.put_keys("bob", "vault", false).await;
    alice.call(alice.request(op::ENCRYPT)).await;
    let copied = alice.start_session().await;

    // The join copies keys, epochs and grants.
    deployment.adopt(data_center());
    deployment.run_all().await;
    let backup = deployment.backup(WEST);
    let mut bob = User::login(&deployment[WEST], 0, ("bob", &east_bob.id), east_bob.chat.clone()).await;
    assert_eq!(bob.record_of(&alice.id).await.unwrap(), "alice");
    assert_eq!(bob.epoch().await.unwrap(), copied);
    assert!(bob.has_grant(&alice.id, &copied).await);

    // A removed device wins over a concurrent new one, and the data centre that learns of it changes the
    // epoch again.
    deployment.cut(EAST, WEST);
    east_bob.put_keys("removed", "east", true).await;
    let cut_off = alice.epoch().await;
    bob.put_keys("added", "west", false).await;
    bob.put_keys("added", "west again", false).await;
    bob.submit(&bob.message(1, &copied)).await.unwrap();
    deployment.heal(EAST, WEST);
    assert_eq!(alice.receive().await.data_binary.unwrap(), "1");
    eventually("equal epochs after both passes", async || {
        let east = alice.epoch().await;
        east != cut_off && east == bob.epoch().await
    })
    .await;
    for user in [&mut bob, &mut east_bob] {
        assert_eq!(user.call(request(op::KEYS)).await.vault.unwrap(), "east");
        eventually("both keep the latest vault that has lost", async || {
            let displaced = user.call(request(op::KEYS)).await.displaced.unwrap_or_default();
            let mut read = request(op::KEYS);
            read.token = displaced.first().cloned();
            displaced.len() == 1 && user.call(read).await.vault == Some("west again".into())
        })
        .await;
    }
    let mut epoch = copied;
    alice.send(2, &mut epoch).await;
    while bob.receive().await.data_binary.unwrap() != "2" {}
    assert!(bob.has_grant(&alice.id, &epoch).await);

    // Nothing is owed any more, so only the sweep can return the keys that the backup lacks.
    bob.client.close().await;
    deployment.in_sync().await;
    deployment.restore(WEST, &backup);
    deployment.run(WEST).await;
    let mut bob = User::login(&deployment[WEST], 0, ("bob", &east_bob.id), east_bob.chat.clone()).await;
    eventually("restored keys", async || {
        bob.record_of(&east_bob.id).await.unwrap() == "removed"
    })
    .await;
    eventually("restored grants", async || bob.has_grant(&alice.id, &epoch).await).await;
}
