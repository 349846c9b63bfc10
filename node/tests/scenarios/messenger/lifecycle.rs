//! Edits, reactions, member states, mutes and attachments through a split, across data centres, and when they
//! are deleted.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::administered::Administered;
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::{PRIVATE, to_room};
use crate::support::person::direct;
use crate::support::raw::Raw;
use crate::support::repartition::{await_control_group, split_request, start, until_phase};
use crate::support::{TestCluster, Wait, http, operator};
use serde_json::Value;
use std::time::Duration;
use tim_core::id::{AccountId, Seq};
use tim_core::placement;
use tim_proto::control::v1::RepartitionPhase;
use tim_store::{Annotated, annotation, attachment, member_state};
use tim_wire::extension::{TimConversation, TimEvent, TimHistoryItem, TimRequest, event, message, op};
use tim_wire::structs::operation;
use tim_wire::{Command, Encoding};

const CONTENT: &[u8] = b"the content of the file";
/// A data centre may not know yet that a session in the other one has ended.
const SESSIONS: &str = "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n";

fn one_node(databases: &[&str]) -> TestCluster {
    TestCluster::prepare(1, databases).with_attachments("sweep_interval_seconds = 1")
}

fn data_center() -> TestCluster {
    let mut cluster = one_node(&["d0"]);
    SESSIONS.clone_into(&mut cluster.extra);
    cluster
}

/// Ends the grace period of an account's uploads. Until then the sweep keeps a file without a message, as not
/// sent yet.
async fn end_grace_period(cluster: &TestCluster, owner: &AccountId) {
    let (database, epoch) = Databases::of(cluster).await.at(owner.as_bytes());
    for mut attachment in attachment::scan(&database, None).await.unwrap().0 {
        attachment.expires_ms = 0;
        assert!(
            attachment::replace(&database, epoch, &attachment)
                .await
                .unwrap()
                .is_some()
        );
    }
}

async fn eventually_equals<T: PartialEq + std::fmt::Debug>(expected: T, mut read: impl AsyncFnMut() -> T) {
    let mut wait = Wait::start();
    loop {
        let found = read().await;
        if found == expected {
            return;
        }
        assert!(wait.continues(), "expected {expected:?}, found {found:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// A logged-in account and its friend.
struct User {
    client: Raw,
    port: u16,
    friend: String,
}

impl User {
    async fn login(cluster: &TestCluster, name: &str, friend: &str) -> Self {
        let port = cluster.port(0);
        let client = Raw::online(port, name, None, Encoding::Thrift).await;
        let friend = friend.to_owned();
        Self { client, port, friend }
    }

    fn request(&self, op: &str, mid: Option<i64>) -> TimRequest {
        TimRequest {
            mid,
            ..with_peer(op, &self.friend)
        }
    }

    async fn send(&mut self, od_type: i8, mid: Option<i64>, text: &str) -> i64 {
        let message = direct(&self.friend, od_type, mid, text);
        self.client.echo_of(&message).await.mid.unwrap()
    }

    async fn send_file(&mut self, text: &str) -> i64 {
        let upload = TimRequest {
            name: Some("notes.txt".to_owned()),
            media_type: Some("text/plain".to_owned()),
            size: Some(CONTENT.len() as i64),
            ..self.request(op::UPLOAD, None)
        };
        let attachment = self.client.call(upload).await.attachment.unwrap();
        let (code, _) = http::request(self.port, "PUT", &attachment.path, CONTENT)
            .await
            .unwrap();
        assert_eq!(code, 201);
        let mut message = direct(&self.friend, operation::NORMAL, None, text);
        message.extend = Some([(message::ATTACHMENT.to_owned(), attachment.id)].into());
        self.client.echo_of(&message).await.mid.unwrap()
    }

    async fn download(&mut self, mid: i64) -> Vec<u8> {
        let response = self.client.call(self.request(op::DOWNLOAD, Some(mid))).await;
        let path = response.attachment.unwrap().path;
        http::request(self.port, "GET", &path, &[]).await.unwrap().1
    }

    async fn mark_read(&mut self, mid: i64) {
        self.client.call(self.request(op::READ, Some(mid))).await;
    }

    async fn set_preferences(&mut self, pinned: Option<bool>, muted: Option<bool>) {
        let preferences = TimRequest {
            pinned,
            muted,
            ..self.request(op::PREFERENCES, None)
        };
        self.client.call(preferences).await;
    }

    /// Returns each message's text followed by its reactions, newest first.
    async fn history(&mut self) -> String {
        let shown = |item: TimHistoryItem| {
            let reactions = item.reactions.into_iter().flatten().map(|reaction| reaction.text);
            let texts: Vec<String> = item.message.data_string.into_iter().chain(reactions).collect();
            texts.join(" ")
        };
        let page = self.client.call(self.request(op::HISTORY, None)).await;
        let items: Vec<String> = page.messages.into_iter().flatten().map(shown).collect();
        items.join(", ")
    }

    async fn listed(&mut self, is_room: bool) -> Option<TimConversation> {
        let list = self.client.call(request(op::CONVERSATIONS)).await.conversations;
        list.into_iter()
            .flatten()
            .find(|item| item.room.is_some() == is_room)
    }

    /// Returns the read position in the chat, and whether it is pinned and muted.
    async fn state(&mut self) -> Option<(Option<i64>, bool, bool)> {
        let item = self.listed(false).await?;
        Some((item.read_mid, item.pinned, item.muted))
    }

    /// Creates a room with hidden history in which the friend is muted.
    async fn moderated_room(&mut self) -> String {
        let room = self.client.new_room(PRIVATE, &[&self.friend]).await;
        let mute = TimRequest {
            account: Some(self.friend.clone()),
            seconds: Some(3_600),
            ..in_room(op::MUTE_MEMBER, &room)
        };
        self.client.call(mute).await;
        let hide = TimRequest {
            history_hidden: Some(true),
            ..in_room(op::CONFIGURE_ROOM, &room)
        };
        self.client.call(hide).await;
        room
    }

    async fn assert_muted_in(&mut self, room: &str) {
        let is_hidden = async || self.listed(true).await.and_then(|room| room.history_hidden);
        eventually_equals(Some(true), is_hidden).await;
        assert!(self.listed(true).await.unwrap().muted_until.is_some());
        let message = to_room(room, operation::NORMAL, "refused");
        self.client.send_struct(Command::Message, &message).await;
        assert_eq!(self.client.error_code(Command::Message).await, 4105);
    }
}

/// Returns alice and bob, who are friends.
async fn friends(cluster: &TestCluster) -> (User, User) {
    let (alice, bob) = cluster.friends("alice", "bob").await;
    (
        User::login(cluster, "alice", &bob).await,
        User::login(cluster, "bob", &alice).await,
    )
}

/// Alice sends a file and edits its text; bob reacts, reads it and pins the chat. Returns the `mid`.
async fn chat(alice: &mut User, bob: &mut User) -> i64 {
    let mid = alice.send_file("original").await;
    alice.send(message::EDIT, Some(mid), "edited").await;
    bob.send(message::REACTION, Some(mid), "+1").await;
    bob.mark_read(mid).await;
    bob.set_preferences(Some(true), None).await;
    mid
}

#[tim_macros::scenario]
async fn messenger_state_survives_a_split() {
    let mut cluster = one_node(&["d0", "d1"]);
    cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    cluster.run_all().await;
    await_control_group(&cluster).await;
    let (mut alice, mut bob) = friends(&cluster).await;
    let mid = chat(&mut alice, &mut bob).await;
    let room = alice.moderated_room().await;

    let mut control = operator::connect(&cluster, 0).await;
    let split = split_request("split", 1, 60_000);
    assert_eq!(start(&mut control, split).await, None);
    bob.set_preferences(None, Some(true)).await;
    alice.send(message::EDIT, Some(mid), "moved").await;
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;

    assert_eq!(bob.history().await, "moved +1");
    assert_eq!(bob.state().await, Some((Some(mid), true, true)));
    assert_eq!(bob.download(mid).await, CONTENT);
    bob.assert_muted_in(&room).await;
    bob.send(message::REACTION, Some(mid), "+2").await;
    assert_eq!(alice.history().await, "moved +2");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn messenger_state_joins_merges_and_is_restored_across_data_centers() {
    let mut deployment = Deployment::default();
    assert_eq!(deployment.adopt(data_center()), EAST);
    deployment.run_all().await;
    let (mut alice, mut bob) = friends(&deployment[EAST]).await;
    let first = chat(&mut alice, &mut bob).await;

    // The join copies what exists.
    assert_eq!(deployment.adopt(data_center()), WEST);
    deployment.run_all().await;
    let alice_id = bob.friend;
    bob.client.close().await;
    let backup = deployment.backup(WEST);
    let mut bob = User::login(&deployment[WEST], "bob", &alice_id).await;
    assert_eq!(bob.history().await, "edited +1");
    assert_eq!(bob.state().await, Some((Some(first), true, false)));
    assert_eq!(bob.download(first).await, CONTENT);

    // Changes on both sides of a cut are merged.
    deployment.cut(EAST, WEST);
    alice.send(message::EDIT, Some(first), "east").await;
    let room = alice.moderated_room().await;
    bob.send(message::REACTION, Some(first), "west").await;
    let second = bob.send(operation::NORMAL, None, "second").await;
    bob.mark_read(second).await;
    bob.set_preferences(Some(false), Some(true)).await;
    deployment.heal(EAST, WEST);
    for user in [&mut alice, &mut bob] {
        eventually_equals("second, east west".to_owned(), async || user.history().await).await;
    }
    eventually_equals(Some(second), async || {
        alice.listed(false).await.unwrap().peer_read_mid
    })
    .await;
    bob.assert_muted_in(&room).await;

    // Nothing is owed any more, so only the sweep can return what the backup lacks.
    bob.client.close().await;
    deployment.in_sync().await;
    deployment.isolate(WEST);
    deployment.restore(WEST, &backup);
    deployment.run(WEST).await;
    let mut bob = User::login(&deployment[WEST], "bob", &alice_id).await;
    assert_eq!(bob.state().await, Some((Some(first), true, false)));
    deployment.reconnect(WEST);
    eventually_equals(Some((Some(second), false, true)), async || bob.state().await).await;
    let is_chat = |event: &TimEvent| event.kind == event::CHANGED && event.peer.is_some();
    bob.client.event_where(is_chat).await;
    eventually_equals("second, east west".to_owned(), async || bob.history().await).await;
}

#[tim_macros::scenario]
async fn retention_and_account_deletion_remove_messenger_state() {
    let sections = "[storage.retention]\nentries_per_conversation_max = 6\ninterval_seconds = 1\n\
                    [accounts.deletion]\nsettle_seconds = 1";
    let it = Administered::start_on(one_node(&["d0", "d1"]), sections).await;
    let (mut alice, mut bob) = friends(&it.cluster).await;
    let [alice_id, bob_id] = [&bob, &alice].map(|user| AccountId::new(&user.friend).unwrap());
    let conversation = placement::direct_conversation(&alice_id, &bob_id);
    let (database, epoch) = Databases::of(&it.cluster).await.at(&conversation.0);
    let is_annotated = async |mid: i64| {
        let message = [((conversation, Seq(mid.unsigned_abs())), epoch)];
        annotation::read(&database, &message, 0).await.unwrap() != [Ok(Some(Annotated::default()))]
    };
    let old = chat(&mut alice, &mut bob).await;
    assert!(is_annotated(old).await);

    let of_alice = alice.send_file("draft").await;
    alice.send(message::EDIT, Some(of_alice), "of alice").await;
    let of_bob = bob.send(operation::NORMAL, None, "of bob").await;
    alice.send(message::REACTION, Some(of_bob), "like").await;
    alice.mark_read(of_bob).await;
    eventually_equals("of bob like, of alice".to_owned(), async || bob.history().await).await;
    assert!(!is_annotated(old).await);
    let expired = bob.client.try_call(bob.request(op::DOWNLOAD, Some(old))).await;
    assert!(expired.error.is_some());
    end_grace_period(&it.cluster, &alice_id).await;
    eventually_equals(1, async || it.cluster.attachment_files().len()).await;
    assert_eq!(bob.download(of_alice).await, CONTENT);

    let path = format!("/accounts/{}", alice_id.as_str());
    assert_eq!(it.api("DELETE", &path, Value::Null).await.0, 202);
    let readers = async || {
        member_state::receipts(&database, epoch, &conversation, None, 10)
            .await
            .unwrap()
            .receipts
            .len()
    };
    eventually_equals(1, readers).await;
    assert_eq!(bob.history().await, "of bob");
    assert!(!is_annotated(of_alice).await && !is_annotated(of_bob).await);
    eventually_equals(0, async || it.cluster.attachment_files().len()).await;
}
