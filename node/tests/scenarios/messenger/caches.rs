//! Syncs, read positions and typing on nodes that trust their caches: with other writers and with failures.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::caches::{SCOPES, SyncedList, UNTRUSTED_FOR, sync_counts};
use crate::support::databases::Databases;
use crate::support::messenger::{in_room, with_peer};
use crate::support::older_node::OlderNode;
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use crate::support::{TestCluster, eventually, virtual_time};
use serde_json::Value;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_core::placement;
use tim_wire::Encoding;
use tim_wire::complete::{TimConversation, TimRequest, op};
use tim_wire::structs::business;

const SESSIONS: &str = "[sessions]\nper_account_max = 10\n";
const PERMISSION_DENIED: i32 = 4105;

/// A session and its copy of the conversation list.
struct Device {
    session: Box<Raw>,
    list: SyncedList,
    admin_port: u16,
}

impl Device {
    async fn log_in(cluster: &TestCluster, node: usize, name: &str) -> Self {
        let device = format!("device{node}");
        let login = Raw::online(cluster.port(node), name, Some(device.as_str()), Encoding::Thrift);
        Self {
            session: Box::new(Box::pin(login).await),
            list: SyncedList::default(),
            admin_port: cluster.nodes[node].admin_port,
        }
    }

    /// Syncs, asserts that the result equals the list without a token, and returns the scope of the sync.
    async fn sync(&mut self) -> &'static str {
        let before = sync_counts(self.admin_port).await;
        self.list.sync(&mut self.session).await;
        let after = sync_counts(self.admin_port).await;
        let loaded = SyncedList::load(&mut self.session).await;
        assert_eq!(self.list.conversations, loaded.conversations);
        let scope = before.iter().zip(&after).position(|(old, new)| old < new);
        SCOPES[scope.unwrap()]
    }

    /// Returns the list's only direct conversation.
    fn direct(&self) -> Option<&TimConversation> {
        self.list.conversations.iter().find(|item| item.peer.is_some())
    }

    async fn read(&mut self, peer: &str, mid: Option<i64>) {
        let read = TimRequest {
            mid,
            ..with_peer(op::READ, peer)
        };
        self.session.call(read).await;
    }

    /// Returns the error code of a `typing` request.
    async fn typing_error(&mut self, typing: TimRequest) -> Option<i32> {
        // A repeat within 2 s succeeds without a check.
        tokio::time::sleep(Duration::from_millis(2_100)).await;
        self.session.try_call(typing).await.error?.code
    }
}

/// Alice has a device on each node, so that one of them is not on the writer's.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn next_sync_shows_messages_reads_retention_and_deletion() {
    let sections = format!(
        "{SESSIONS}[storage.retention]\nroom_seconds = 3\ninterval_seconds = 1\n\
         [accounts.deletion]\nsettle_seconds = 1"
    );
    let site = Administered::start(2, &sections).await;
    let cluster = &site.cluster;
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = [
        Device::log_in(cluster, 0, "alice").await,
        Device::log_in(cluster, 1, "alice").await,
    ];
    let mut bob = Device::log_in(cluster, 1, "bob").await;
    cluster.await_trusted_caches().await;
    for device in &mut alice {
        assert_eq!(device.sync().await, "all");
        assert_eq!(device.sync().await, "none");
    }

    let mid = bob.session.send_text(&alice_id, "hello").await.mid;
    for device in &mut alice {
        device.sync().await;
        assert_eq!(device.direct().unwrap().unread, 1);
    }
    bob.read(&alice_id, mid).await;
    for device in &mut alice {
        assert_eq!(device.sync().await, "changed");
        assert_eq!(device.direct().unwrap().peer_read_mid, mid);
        assert_eq!(device.sync().await, "none");
    }

    let room = alice[0].session.new_room(OPEN, &[]).await;
    alice[0].session.send_text_in(&room, "expires").await;
    let has_expired = |list: &SyncedList| list.conversations.iter().any(|item| item.preview.is_none());
    for device in &mut alice {
        device.sync().await;
        assert!(device.list.conversations.len() == 2 && !has_expired(&device.list));
    }
    cluster.advance(Duration::from_secs(3)).await;
    let session = &mut *alice[0].session;
    eventually("retention deletes the message", async || {
        has_expired(&SyncedList::load(session).await)
    })
    .await;
    // A commit is visible in the database a moment before its node logs it.
    virtual_time::settle();
    for device in &mut alice {
        assert_eq!(device.sync().await, "changed");
        assert!(has_expired(&device.list));
    }

    let path = format!("/accounts/{bob_id}");
    assert_eq!(site.api("DELETE", &path, Value::Null).await.0, 202);
    site.await_deletions(0).await;
    for device in &mut alice {
        device.sync().await;
        assert_eq!(device.direct(), None);
    }
}

/// Alice's node has cached her list, and her permission to type in Bob's room. Bob is on node 1.
struct Scene {
    cluster: TestCluster,
    alice: Device,
    alice_id: String,
    bob: Device,
    room: String,
    /// Alice's message to Bob.
    mid: Option<i64>,
    /// Alice's list before any change.
    cached: SyncedList,
}

impl Scene {
    async fn start(nodes: usize) -> Self {
        let cluster = TestCluster::start_with(nodes, &["d0", "d1"], SESSIONS).await;
        let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
        let mut alice = Device::log_in(&cluster, 0, "alice").await;
        let mut bob = Device::log_in(&cluster, 1, "bob").await;
        let room = bob.session.new_room(OPEN, &[alice_id.as_str()]).await;
        alice.session.notice(business::PULL_ROOM).await;
        let mid = alice.session.send_text(&bob_id, "hello").await.mid;
        bob.session.skip_to_text("hello").await;
        cluster.await_trusted_caches().await;
        assert_eq!(alice.typing_error(in_room(op::TYPING, &room)).await, None);
        assert_eq!(alice.sync().await, "all");
        assert_eq!(alice.sync().await, "none");
        Self {
            cached: alice.list.clone(),
            cluster,
            alice,
            alice_id,
            bob,
            room,
            mid,
        }
    }

    async fn remove_alice(&mut self) {
        let (room, alice) = (&self.room, Some(self.alice_id.as_str()));
        self.bob.session.performs(business::KICK_ROOM, room, alice).await;
    }

    /// Asserts that a sync with the cached token shows Bob's read position and the removal, and that Alice may not type.
    async fn assert_current(&mut self) {
        let alice = &mut self.alice;
        alice.list.clone_from(&self.cached);
        alice.sync().await;
        assert_eq!(alice.list.conversations.len(), 1);
        assert_eq!(alice.direct().unwrap().peer_read_mid, self.mid);
        let error = alice.typing_error(in_room(op::TYPING, &self.room)).await;
        assert_eq!(error, Some(PERMISSION_DENIED));
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn changes_behind_a_cut_show_during_and_after_it() {
    let mut scene = Box::pin(Scene::start(3)).await;
    scene.cluster.cut(0, 1);
    scene.cluster.cut(0, 2);
    // No node has noticed the cut yet.
    scene.bob.read(&scene.alice_id, scene.mid).await;
    assert_eq!(scene.alice.sync().await, "all");
    assert_eq!(scene.alice.direct().unwrap().peer_read_mid, scene.mid);

    for (node, view_size) in [(0, 1), (1, 2), (2, 2)] {
        scene.cluster.see_each_other_at(node, view_size).await;
    }
    scene.remove_alice().await;
    scene.assert_current().await;

    scene.cluster.heal(0, 1);
    scene.cluster.heal(0, 2);
    scene.cluster.see_each_other(3).await;
    scene.cluster.await_trusted_caches().await;
    scene.assert_current().await;
    assert_eq!(scene.alice.sync().await, "none");
}

/// Alice sends no request between the changes and the crash, so her node never reads them from the lost log.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn changes_of_a_crashed_node_show_before_and_after_its_restart() {
    let mut scene = Box::pin(Scene::start(2)).await;
    scene.remove_alice().await;
    scene.bob.read(&scene.alice_id, scene.mid).await;
    scene.cluster.kill(1);
    scene.assert_current().await;

    scene.cluster.run(1).await;
    scene.cluster.see_each_other(2).await;
    scene.assert_current().await;
    scene.cluster.await_trusted_caches().await;
    scene.assert_current().await;
    assert_eq!(scene.alice.sync().await, "none");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn caches_are_bypassed_while_an_older_node_is_a_member() {
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    cluster.run(0).await;
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = Device::log_in(&cluster, 0, "alice").await;
    let _older = OlderNode::join(&cluster, 1).await;
    cluster.see_each_other_at(0, 2).await;
    cluster.advance(2 * UNTRUSTED_FOR).await;
    assert_eq!(alice.typing_error(with_peer(op::TYPING, &bob_id)).await, None);
    for _ in 0..2 {
        assert_eq!(alice.sync().await, "all");
    }
    assert!(alice.direct().is_some());

    // Like a commit of the older node, this one is in no node's change log.
    let [one, other] = [&alice_id, &bob_id].map(|id| AccountId::new(id).unwrap());
    let conversation = placement::direct_conversation(&one, &other);
    let (database, epoch) = Databases::of(&cluster).await.at(&conversation.0);
    database.detach_from_chat(epoch, &conversation).await.unwrap();
    alice.sync().await;
    assert_eq!(alice.direct(), None);
    let error = alice.typing_error(with_peer(op::TYPING, &bob_id)).await;
    assert_eq!(error, Some(PERMISSION_DENIED));
}
