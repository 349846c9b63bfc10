//! The load during a rolling upgrade: direct chats, a room, two users who behave like an app, and sign-ons.

use super::staff::Staff;
use crate::support::TestCluster;
use crate::support::caches::SyncedList;
use crate::support::load::{Pair, more_of_each};
use crate::support::messenger::with_peer;
use crate::support::raw::Raw;
use crate::support::talking_room::TalkingRoom;
use std::time::Duration;
use tim_wire::Encoding;
use tim_wire::extension::{TimConversation, TimRequest, op};

pub(super) struct Traffic {
    pairs: Vec<Pair>,
    room: TalkingRoom,
    /// On nodes 0 and 1.
    apps: [App; 2],
    staff: Staff,
}

struct App {
    name: &'static str,
    id: String,
    port: u16,
    /// Its token outlives every restart.
    list: SyncedList,
}

impl App {
    async fn log_in(&self) -> Box<Raw> {
        Box::new(Box::pin(Raw::online(self.port, self.name, None, Encoding::Thrift)).await)
    }

    /// Returns the only direct conversation.
    async fn sync(&mut self, session: &mut Raw) -> &TimConversation {
        self.list.sync(session).await;
        self.list
            .conversations
            .iter()
            .find(|item| item.peer.is_some())
            .unwrap()
    }
}

impl Traffic {
    pub(super) async fn begin(cluster: &TestCluster, staff: Staff) -> Self {
        let mut pairs = Vec::new();
        for number in 0..6 {
            pairs.push(Pair::begin(cluster, number, Duration::from_millis(50)).await);
        }
        let room = TalkingRoom::begin(cluster, 0, Duration::from_millis(200)).await;
        let (alice, bob) = cluster.friends("alice", "bob").await;
        let apps = [("alice", alice, 0), ("bob", bob, 1)].map(|(name, id, node)| App {
            name,
            id,
            port: cluster.port(node),
            list: SyncedList::default(),
        });
        Self {
            pairs,
            room,
            apps,
            staff,
        }
    }

    /// Waits until every chat has made progress.
    pub(super) async fn more(&mut self) {
        self.apps.reverse();
        let apps = Box::pin(converse(&mut self.apps));
        tokio::join!(more_of_each(&self.pairs, 30), self.room.more(3), apps);
        Box::pin(self.staff.more()).await;
    }

    /// Stops, and checks that no message was lost, duplicated or reordered.
    pub(super) async fn check(self, cluster: &TestCluster) {
        self.room.check().await;
        for (number, pair) in self.pairs.into_iter().enumerate() {
            pair.check_stored(cluster, number).await;
        }
    }
}

/// Each sync must show what the other node has just acknowledged.
async fn converse([writer, reader]: &mut [App; 2]) {
    let mut writing = writer.log_in().await;
    let mut reading = reader.log_in().await;
    for _ in 0..5 {
        writing.call(with_peer(op::TYPING, &reader.id)).await;
        let mid = writing.send_text(&reader.id, "hello").await.mid;
        assert_eq!(reader.sync(&mut reading).await.unread, 1);
        assert_ne!(writer.sync(&mut writing).await.peer_read_mid, mid);
        let read = with_peer(op::READ, &writer.id);
        reading.call(TimRequest { mid, ..read }).await;
        assert_eq!(writer.sync(&mut writing).await.peer_read_mid, mid);
        assert_eq!(reader.sync(&mut reading).await.unread, 0);
    }
    writing.close().await;
    reading.close().await;
}
