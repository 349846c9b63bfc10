//! Syncs, read positions and typing on nodes that trust their caches: with other writers and with failures.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::caches::{JOURNALS_READ_WITHIN, SCOPES, SyncedList, counted, sync_counts};
use crate::support::database::{Kind, Server};
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use crate::support::repartition::{self, await_control_group, split_request, until_phase};
use crate::support::{TestCluster, eventually, operator, replace_file};
use serde_json::Value;
use std::time::Duration;
use tim_core::id::RoomId;
use tim_core::placement;
use tim_proto::control::v1::RepartitionPhase;
use tim_test_support::Proxy;
use tim_wire::Encoding;
use tim_wire::extension::{TimConversation, TimRequest, op};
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

    /// Syncs, and returns the conversations that the node has read and the items that it has sent to peers,
    /// apart from its heartbeats.
    async fn cost_of_sync(&mut self) -> [u64; 2] {
        let port = self.admin_port;
        let totals = async || {
            let mut items = 0;
            for kind in ["submission", "delivery", "lookup", "transient"] {
                items += counted(port, &["tim_peer_items", kind]).await;
            }
            [counted(port, &["tim_conversation_reads", "sync"]).await, items]
        };
        let before = totals().await;
        self.list.sync(&mut self.session).await;
        let after = totals().await;
        [after[0] - before[0], after[1] - before[1]]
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
    async fn start(nodes: usize, sections: &str) -> Self {
        let cluster = TestCluster::start_with(nodes, &["d0", "d1"], &format!("{SESSIONS}{sections}")).await;
        let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
        let mut alice = Device::log_in(&cluster, 0, "alice").await;
        let mut bob = Device::log_in(&cluster, 1, "bob").await;
        let room = bob.session.new_room(OPEN, &[alice_id.as_str()]).await;
        alice.session.notice(business::PULL_ROOM).await;
        let mid = alice.session.send_text(&bob_id, "hello").await.mid;
        bob.session.skip_to_text("hello").await;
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
        let room = &self.room;
        let alice = Some(self.alice_id.as_str());
        self.bob.session.performs(business::KICK_ROOM, room, alice).await;
    }

    /// Asserts that a sync with the cached token shows Bob's read position and the removal, and that Alice
    /// may not type.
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
    let mut scene = Box::pin(Scene::start(3, "")).await;
    scene.cluster.cut(0, 1);
    scene.cluster.cut(0, 2);
    // No node has noticed the cut yet.
    scene.bob.read(&scene.alice_id, scene.mid).await;
    assert_eq!(scene.alice.sync().await, "changed");
    assert_eq!(scene.alice.direct().unwrap().peer_read_mid, scene.mid);

    for (node, view_size) in [(0, 1), (1, 2), (2, 2)] {
        scene.cluster.see_each_other_at(node, view_size).await;
    }
    scene.remove_alice().await;
    scene.assert_current().await;

    scene.cluster.heal(0, 1);
    scene.cluster.heal(0, 2);
    scene.cluster.see_each_other(3).await;
    scene.assert_current().await;
    assert_eq!(scene.alice.sync().await, "none");
}

#[tim_macros::scenario]
async fn sync_reads_only_its_own_changes_whatever_happens_to_other_nodes() {
    let mut scene = Box::pin(Scene::start(2, "")).await;
    let Scene {
        cluster,
        alice,
        bob,
        room,
        ..
    } = &mut scene;
    let mid = bob.session.send_text_in(room, "news").await.mid;
    assert_eq!(alice.cost_of_sync().await[0], 1);
    let read = TimRequest {
        mid,
        ..in_room(op::READ, room)
    };
    bob.session.call(read.clone()).await;
    assert_eq!(alice.cost_of_sync().await[0], 0, "another member's position");
    alice.session.call(read).await;
    assert_eq!(alice.cost_of_sync().await[0], 1, "her own");
    let other = alice.session.new_room(OPEN, &[]).await;
    assert_eq!(alice.cost_of_sync().await[0], 1, "a new conversation");
    assert_eq!(alice.list.conversations.len(), 3);
    alice.session.performs(business::CANCEL_ROOM, &other, None).await;
    cluster.advance(JOURNALS_READ_WITHIN).await;
    assert_eq!(alice.sync().await, "changed");

    cluster.pause(1);
    assert_eq!(alice.cost_of_sync().await, [0, 0], "a node is slow");
    cluster.resume(1);

    // Alice sends no request between the changes and the crash.
    scene.remove_alice().await;
    scene.bob.read(&scene.alice_id, scene.mid).await;
    scene.cluster.kill(1);
    scene.assert_current().await;
    scene.cluster.see_each_other_at(0, 1).await;
    assert_eq!(scene.alice.cost_of_sync().await, [0, 0], "a node is missing");
    scene.cluster.run(1).await;
    scene.cluster.see_each_other(2).await;
    assert_eq!(scene.alice.cost_of_sync().await, [0, 0], "a node has joined");
}

/// Alice's node is cut off, so only the databases can report the cutover to it.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn node_with_the_old_map_shows_the_changes_after_a_cutover() {
    let layout = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    let mut scene = Box::pin(Scene::start(3, layout)).await;
    await_control_group(&scene.cluster).await;
    let mut control = operator::connect(&scene.cluster, 1).await;
    let split = split_request("split", 1, 10_000);
    assert_eq!(repartition::start(&mut control, split).await, None);
    scene.cluster.cut(0, 1);
    scene.cluster.cut(0, 2);
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    scene.bob.read(&scene.alice_id, scene.mid).await;
    scene.alice.sync().await;
    assert_eq!(scene.alice.direct().unwrap().peer_read_mid, scene.mid);
    scene.cluster.see_each_other_at(1, 2).await;
    scene.remove_alice().await;
    scene.assert_current().await;
    assert_eq!(scene.alice.sync().await, "none");
}

/// Returns Alice, and her room in each of the two databases.
async fn alice_with_rooms(cluster: &TestCluster) -> (Device, [String; 2]) {
    cluster.register(0, "alice").await;
    let mut alice = Device::log_in(cluster, 0, "alice").await;
    let mut rooms = [String::new(), String::new()];
    while rooms.contains(&String::new()) {
        let room = alice.session.new_room(OPEN, &[]).await;
        let slot = placement::slot(&placement::room_conversation(&RoomId::new(&room).unwrap()).0);
        rooms[usize::from(slot.0 >= placement::SLOT_COUNT / 2)] = room;
    }
    alice.sync().await;
    (alice, rooms)
}

fn shows(list: &SyncedList, room: &str, mid: Option<i64>) -> bool {
    let item = list
        .conversations
        .iter()
        .find(|item| item.room.as_deref() == Some(room));
    item.unwrap()
        .preview
        .as_ref()
        .is_some_and(|preview| preview.mid == mid)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn partial_list_skips_a_database_that_hangs() {
    let server = Server::start(Kind::Postgres).unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    let name = server.create_database().unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    cluster.use_server(&server);
    let dsn = format!("postgres://postgres@127.0.0.1:{}/{name}", proxy.port());
    replace_file(&cluster.directory.path().join("dsn/d1"), &dsn);
    cluster.run_all().await;
    let (mut alice, rooms) = Box::pin(alice_with_rooms(&cluster)).await;
    let shown = alice.session.send_text_in(&rooms[0], "shown").await.mid;
    let skipped = alice.session.send_text_in(&rooms[1], "skipped").await.mid;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    proxy.switch_to(silent.local_addr().unwrap().port());
    proxy.silence();
    assert!(alice.list.sync_partially(&mut alice.session).await);
    assert!(shows(&alice.list, &rooms[0], shown) && !shows(&alice.list, &rooms[1], skipped));
    alice.session.call(in_room(op::TYPING, &rooms[0])).await;

    proxy.switch_to(server.port());
    proxy.cut();
    eventually("a complete list", async || {
        !alice.list.sync_partially(&mut alice.session).await
    })
    .await;
    assert!(shows(&alice.list, &rooms[1], skipped));
    eventually("the caches are on again", async || {
        alice.cost_of_sync().await[0] == 0
    })
    .await;
}

#[tim_macros::scenario]
async fn partial_list_skips_a_failed_database_until_it_is_back() {
    let cluster = TestCluster::start(1, &["d0", "d1"]).await;
    let (mut alice, rooms) = Box::pin(alice_with_rooms(&cluster)).await;
    // One of the two also holds Alice's list.
    for (failed, other) in [(0, 1), (1, 0)] {
        let skipped = alice.session.send_text_in(&rooms[failed], "skipped").await.mid;
        let shown = alice.session.send_text_in(&rooms[other], "shown").await.mid;
        let file = cluster.directory.path().join(format!("data/d{failed}.db"));
        let rename = |name: &str| {
            crate::support::virtual_time::settle();
            crate::support::sqlite::query(&file, &format!("UPDATE tim_binding SET name = '{name}'"));
        };
        rename("unusable");
        cluster.until_text(0, "/status", "unusable").await;
        let exact = TimRequest {
            token: alice.list.token.clone(),
            ..request(op::CONVERSATIONS)
        };
        assert!(alice.session.try_call(exact).await.error.is_some());
        assert!(alice.list.sync_partially(&mut alice.session).await);
        assert!(shows(&alice.list, &rooms[other], shown) && !shows(&alice.list, &rooms[failed], skipped));

        rename(&format!("d{failed}"));
        eventually("a complete list", async || {
            !alice.list.sync_partially(&mut alice.session).await
        })
        .await;
        assert!(shows(&alice.list, &rooms[failed], skipped));
    }
}
