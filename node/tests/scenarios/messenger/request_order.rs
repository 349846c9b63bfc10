//! The order of one connection's requests and messages while a background request waits for a locked
//! database.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::caches::SyncedList;
use crate::support::databases::Databases;
use crate::support::messenger::{in_room, request};
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use crate::support::sqlite::WriteLock;
use crate::support::{TestCluster, eventually};
use std::collections::BTreeMap;
use std::time::Duration;
use tim_core::id::RoomId;
use tim_core::placement;
use tim_wire::extension::{self, TimRequest, TimResponse, op};
use tim_wire::{Command, Encoding, ServerFrame, TimMessage, WireStruct as _};

/// A room with one message.
struct Room {
    id: String,
    mid: Option<i64>,
}

impl Room {
    fn read(&self) -> TimRequest {
        TimRequest {
            mid: self.mid,
            ..in_room(op::READ, &self.id)
        }
    }
}

async fn log_in(cluster: &TestCluster) -> Raw {
    Box::pin(Raw::online(cluster.port(0), "alice", None, Encoding::Thrift)).await
}

/// Returns a room in `d0` and one in `d1`.
async fn room_in_each_database(cluster: &TestCluster, founder: &mut Raw) -> [Room; 2] {
    let databases = Box::pin(Databases::of(cluster)).await;
    let mut rooms = BTreeMap::new();
    while rooms.len() < 2 {
        let id = founder.new_room(OPEN, &[]).await;
        let mid = founder.send_text_in(&id, "first").await.mid;
        let conversation = placement::room_conversation(&RoomId::new(&id).unwrap());
        let (database, _) = databases.at(&conversation.0);
        rooms.insert(database.name().clone(), Room { id, mid });
    }
    [(); 2].map(|()| rooms.pop_first().unwrap().1)
}

/// The node retries a write to `d0` for 5 s.
async fn lock_d0(cluster: &TestCluster) -> WriteLock {
    WriteLock::take(&cluster.directory.path().join("data/d0.db")).await
}

#[derive(Debug, PartialEq, Eq)]
enum Arrival {
    Response(i64),
    Echo(String),
}

/// Returns the next response or echo, whichever comes first.
async fn next(client: &mut Raw) -> Arrival {
    let decode = |frame: &ServerFrame| TimResponse::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
    let is_response = |frame: &ServerFrame| frame.number == extension::COMMAND && decode(frame).id.is_some();
    let fits = |frame: &ServerFrame| is_response(frame) || frame.command() == Some(Command::Message);
    let frame = client.frame_where(fits).await;
    if is_response(&frame) {
        let response = decode(&frame);
        assert_eq!(response.error, None);
        return Arrival::Response(response.id.unwrap());
    }
    let echo = TimMessage::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
    Arrival::Echo(echo.data_string.unwrap())
}

#[tim_macros::scenario]
async fn message_overtakes_background_requests_but_not_an_exclusive_one() {
    let cluster = TestCluster::start(1, &["d0", "d1"]).await;
    cluster.register(0, "alice").await;
    let mut alice = log_in(&cluster).await;
    let [locked, free] = room_in_each_database(&cluster, &mut alice).await;
    let lock = lock_d0(&cluster).await;
    let mut ids = vec![
        alice.send_request(locked.read()).await,
        alice.send_request(in_room(op::HISTORY, &free.id)).await,
        alice.send_request(in_room(op::TYPING, &free.id)).await,
        alice.send_request(request(op::CONVERSATIONS)).await,
    ];
    alice.say_in(&free.id, "overtakes").await;
    ids.push(alice.send_request(request(op::INFO)).await);
    alice.say_in(&free.id, "waits").await;
    assert_eq!(next(&mut alice).await, Arrival::Echo("overtakes".to_owned()));
    let early = tokio::time::timeout(Duration::from_millis(500), next(&mut alice)).await;
    assert!(early.is_err(), "{early:?}");

    lock.release().await;
    for id in ids {
        assert_eq!(next(&mut alice).await, Arrival::Response(id));
    }
    assert_eq!(next(&mut alice).await, Arrival::Echo("waits".to_owned()));
}

/// The first `read` is running when the connection ends, and the second has not started.
#[tim_macros::scenario]
async fn reads_sent_just_before_closing_are_stored() {
    let cluster = TestCluster::start(1, &["d0", "d1"]).await;
    cluster.register(0, "alice").await;
    let mut alice = log_in(&cluster).await;
    let rooms = room_in_each_database(&cluster, &mut alice).await;
    let lock = lock_d0(&cluster).await;
    for room in &rooms {
        alice.send_request(room.read()).await;
    }
    alice.close_with(1000).await;
    lock.release().await;

    let mut alice = log_in(&cluster).await;
    eventually("both read positions are stored", async || {
        let list = SyncedList::load(&mut alice).await.conversations;
        rooms.iter().all(|room| {
            list.iter()
                .any(|item| item.room.as_ref() == Some(&room.id) && item.read_mid == room.mid)
        })
    })
    .await;
}

#[tim_macros::scenario]
async fn message_is_not_resent_while_its_confirmation_waits_behind_a_request() {
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    cluster.extra = "[sessions]\nconfirm_timeout_millis = 1000\n".to_owned();
    cluster.run_all().await;
    let mut alice = cluster.person(0, "alice").await;
    let mut bob = cluster.person(0, "bob").await;
    alice.befriend(&mut bob).await;
    let [locked, _] = room_in_each_database(&cluster, &mut alice.raw).await;
    bob.says(&alice.id, "once").await;
    let (message, sync_id) = alice.unconfirmed_message().await;
    assert_eq!(message.data_string.as_deref(), Some("once"));
    let lock = lock_d0(&cluster).await;
    alice.send_request(locked.read()).await;
    alice.send_request(request(op::INFO)).await;
    alice.confirm(sync_id.unwrap()).await;
    assert!(alice.silent(Command::Message, Duration::from_secs(3)).await);
    lock.release().await;
    alice.has_nothing_of(Command::Message).await;
}
