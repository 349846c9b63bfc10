//! The cost of a returning member's backlog and of a first list sync, each at two sizes.

#![allow(clippy::print_stderr, reason = "the counts are published")]

use super::inbox::{post, text};
use super::{membership, start_with, user};
use crate::support::TestCluster;
use crate::support::caches::{SyncedList, counted};
use crate::support::messenger::{auth_with_gaps, request};
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use futures::future::join_all;
use std::time::Duration;
use tim_core::conversation::RoomOperation;
use tim_core::id::RoomId;
use tim_node_service::messenger::Chat;
use tim_wire::Encoding;
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::operation::NORMAL;
use tokio::time::sleep;

/// Returns the statements from a login's response until the end of its backlog: with gaps, and without.
async fn backlog_statements(missed: usize) -> [u64; 2] {
    let (service, (_node, cluster)) = start_with(|_| {}).await;
    cluster.register(0, "alice").await;
    let auths = [
        auth_with_gaps("alice", "phone", true),
        auth_with_gaps("alice", "laptop", false),
    ];
    let mut room = None;
    for auth in &auths {
        let mut device = Raw::logged_in(cluster.port(0), auth).await;
        device.offline().await;
        room = Some(RoomId::new(device.new_room(OPEN, &[]).await).unwrap());
        device.close().await;
    }
    let room = room.unwrap();
    let bob = user(&service, "bob").await;
    service
        .send_path
        .submit(&bob, membership(&room, RoomOperation::Join, None))
        .await
        .unwrap();
    let chat = Chat::Room(room);
    for _ in 0..missed / 100 {
        join_all((0..100).map(|_| post(&service, &bob, text(&chat, "missed")))).await;
    }
    let store = service.runtime.databases.store();
    let database = store.database(&store.databases()[0]).unwrap();
    let mut counts = [0; 2];
    for (index, expected) in [19, missed + 1].into_iter().enumerate() {
        sleep(Duration::from_secs(10)).await;
        let before_login = database.statements_sent();
        let mut device = Raw::logged_in(cluster.port(0), &auths[index]).await;
        let before = database.statements_sent();
        let mut backlog = device.offline().await;
        counts[index] = database.statements_sent() - before;
        eprintln!(
            "{missed} missed: {} statements after {} of the login",
            counts[index],
            before - before_login
        );
        backlog.retain(|message| message.od_type == NORMAL);
        assert_eq!(backlog.len(), expected);
        post(&service, &bob, text(&chat, "live")).await;
        assert_eq!(device.text().await, "live");
        device.close().await;
    }
    counts
}

async fn check_backlog(missed: usize) {
    let [with_gap, whole] = Box::pin(backlog_statements(missed)).await;
    assert!(with_gap <= 20, "{with_gap} statements with a gap");
    assert!(
        whole <= 50 + missed as u64 / 16,
        "{whole} statements for {missed} messages"
    );
}

#[tim_macros::scenario]
async fn gap_costs_the_same_at_any_length_and_a_whole_backlog_is_read_in_hundreds() {
    for missed in [300, 3_000] {
        check_backlog(missed).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_gap_of_fifty_thousand_messages() {
    check_backlog(50_000).await;
}

#[tim_macros::scenario]
async fn first_sync_reads_each_conversation_once_and_later_ones_send_a_handle() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    cluster.register(0, "alice").await;
    let mut alice = Raw::online(cluster.port(0), "alice", None, Encoding::Thrift).await;
    let reads = || counted(cluster.nodes[0].admin_port, &["tim_conversation_reads", "sync"]);
    let mut rooms = Vec::new();
    let mut list = SyncedList::default();
    for count in [6, 60] {
        while rooms.len() < count {
            rooms.push(alice.new_room(OPEN, &[]).await);
        }
        cluster.await_trusted_caches().await;
        let before = reads().await;
        list = SyncedList::default();
        assert!(list.sync_page(&mut alice, 2).await);
        // The oldest room changes while its summary waits for the last page.
        alice.send_text_in(&rooms[count / 60], "news").await;
        while list.sync_page(&mut alice, 2).await {}
        assert_eq!(reads().await - before, count as u64 + 1);
        assert_eq!(
            list.conversations,
            SyncedList::load(&mut alice).await.conversations
        );
    }
    alice.send_text_in(&rooms[9], "more news").await;
    for (changed, suffix_bytes) in [(1, 21), (0, 0)] {
        assert_eq!(list.handle.as_ref().map(String::len), Some(17));
        let sync = TimRequest {
            token: list.handle.clone(),
            short_token: Some(true),
            ..request(op::CONVERSATIONS)
        };
        let page = alice.call(sync).await;
        assert_eq!(page.conversations.iter().flatten().count(), changed);
        assert_eq!(
            (&page.token, page.token_suffix.as_ref().map(String::len)),
            (&None, Some(suffix_bytes))
        );
        list.apply(page);
    }
    let page = alice
        .call(TimRequest {
            token: list.token,
            ..request(op::CONVERSATIONS)
        })
        .await;
    assert_eq!(
        (page.conversations.iter().flatten().count(), page.token_handle),
        (0, None)
    );
}
