//! A node with so many active accounts that it batches their requests and defers their `typing` and `read`
//! events.

#![allow(clippy::unwrap_used, reason = "tests")]

use super::events::typing_precedes;
use crate::support::caches::{SyncedList, counted};
use crate::support::messenger::{in_room, messenger_auth, with_peer};
use crate::support::people::OPEN;
use crate::support::person::Person;
use crate::support::raw::Raw;
use crate::support::{TestCluster, eventually};
use futures::future::join_all;
use std::time::Duration;
use tim_wire::Encoding;
use tim_wire::extension::{TimEvent, TimRequest, event, login, op};
use tim_wire::structs::business;
use tokio::time::{Instant, timeout};

/// A node is busy from 24 accounts on.
const MEMBERS: usize = 25;
const PERMISSION_DENIED: i32 = 4105;

/// A room whose founder is on node 1, and whose other members are on node 0.
struct Room {
    id: String,
    founder: Person,
    members: Vec<Person>,
    /// The founder's messages.
    mids: Vec<i64>,
}

async fn join(cluster: &TestCluster, node: usize, name: &str) -> Person {
    let id = cluster.register(node, name).await;
    let raw = Box::pin(Raw::online(cluster.port(node), name, None, Encoding::Thrift)).await;
    Person { id, raw }
}

fn read(room: &str, mid: i64) -> TimRequest {
    TimRequest {
        mid: Some(mid),
        ..in_room(op::READ, room)
    }
}

/// Reads up to the message with this index, and checks the list before and after.
async fn read_and_sync(member: &mut Raw, room: &str, mids: &[i64], index: usize) {
    let shown = |list: &SyncedList| {
        let item = &list.conversations[0];
        (item.read_mid, item.unread as usize)
    };
    let mut list = SyncedList::load(member).await;
    assert_eq!(shown(&list), (None, mids.len()));
    member.call(read(room, mids[index])).await;
    list.sync(member).await;
    assert_eq!(shown(&list), (Some(mids[index]), mids.len() - 1 - index));
}

impl Room {
    async fn create(cluster: &TestCluster) -> Self {
        let mut founder = join(cluster, 1, "founder").await;
        let mut members = Vec::new();
        for number in 0..MEMBERS {
            members.push(join(cluster, 0, &format!("member{number}")).await);
        }
        let ids = Vec::from_iter(members.iter().map(|member| member.id.as_str()));
        let id = founder.new_room(OPEN, &ids).await;
        let mut mids = Vec::new();
        for text in ["one", "two", "three"] {
            mids.push(founder.send_text_in(&id, text).await.mid.unwrap());
        }
        for member in &mut members {
            member.skip_to_text("three").await;
        }
        Self {
            id,
            founder,
            members,
            mids,
        }
    }

    /// Makes node 0 busy for some seconds, with requests that have no other effect.
    async fn make_busy(&mut self) {
        // The node's counting window may end during the first round.
        for _ in 0..2 {
            let mut calls = Vec::new();
            for Person { id, raw } in &mut self.members {
                calls.push(raw.call(with_peer(op::TYPING, id)));
            }
            join_all(calls).await;
        }
    }

    async fn typing_event_is_deferred_but_arrives(&mut self) {
        self.make_busy().await;
        let began = Instant::now();
        self.founder.call(in_room(op::TYPING, &self.id)).await;
        for member in &mut self.members {
            let typist = member.event(event::TYPING).await.account;
            assert_eq!(typist.as_ref(), Some(&self.founder.id));
        }
        assert!(
            began.elapsed() >= Duration::from_millis(80),
            "the node is not busy"
        );
    }

    /// Neighbours in a batch have different positions.
    async fn each_member_gets_its_own_list_and_all_read_events(&mut self) {
        self.make_busy().await;
        let mut reads = Vec::new();
        let mut positions = Vec::new();
        for (number, Person { id, raw }) in self.members.iter_mut().enumerate() {
            let index = number % self.mids.len();
            positions.push((id.clone(), self.mids[index]));
            reads.push(read_and_sync(raw, &self.id, &self.mids, index));
        }
        join_all(reads).await;
        for receiver in [&mut self.founder, &mut self.members[0]] {
            for (reader, mid) in &positions {
                let fits =
                    |found: &TimEvent| found.kind == event::READ && found.account.as_ref() == Some(reader);
                assert_eq!(receiver.event_where(fits).await.mid, Some(*mid));
            }
        }
    }

    /// Returns the message's `mid`.
    async fn message_overtakes_its_typing_event(&mut self) -> i64 {
        self.make_busy().await;
        // This starts a cycle. Without a recent one, the next request would not wait.
        self.members[3].call(read(&self.id, self.mids[0])).await;
        self.members[0].send_request(in_room(op::TYPING, &self.id)).await;
        self.members[0].say_in(&self.id, "typed").await;
        let typist = self.members[0].id.clone();
        assert!(!typing_precedes(&mut self.members[1], &typist).await);
        self.members[2].skip_to_text("typed").await.mid.unwrap()
    }

    async fn reads_share_a_frame_for_a_session_that_opts_in(&mut self, cluster: &TestCluster, mid: i64) {
        let id = cluster.register(0, "modern").await;
        let mut auth = messenger_auth("modern", None);
        auth.extend
            .get_or_insert_default()
            .insert(login::BATCHED_READS.to_owned(), "1".to_owned());
        let mut modern = Box::pin(Raw::logged_in(cluster.port(0), &auth)).await;
        self.founder
            .performs(business::PULL_ROOM, &self.id, Some(&id))
            .await;
        self.make_busy().await;
        let readers = self.members[5..].iter_mut();
        let mut missing = join_all(readers.map(|reader| reader.call(read(&self.id, mid))))
            .await
            .len();
        let mut frames = 0;
        while missing > 0 {
            missing -= modern
                .event(event::READ)
                .await
                .receipts
                .map_or(1, |receipts| receipts.len());
            frames += 1;
        }
        assert!(frames <= 2, "{frames} frames");
    }

    /// The syncs arrive one by one, and would each read the journals on an idle node.
    async fn syncs_share_cycles_that_an_interactive_request_does_not_wait_for(&mut self, admin_port: u16) {
        const CYCLE: Duration = Duration::from_millis(400);
        let mut lists = join_all(
            self.members
                .iter_mut()
                .map(|member| SyncedList::load(&mut member.raw)),
        )
        .await;
        self.founder.send_text_in(&self.id, "four").await;
        self.make_busy().await;
        let reads = async || counted(admin_port, &["tim_journal_reads"]).await;
        let before = reads().await;
        let mut syncs = Vec::new();
        for (number, (member, list)) in (0..).zip(self.members.iter_mut().zip(&mut lists)) {
            syncs.push(async move {
                tokio::time::sleep(number * CYCLE / 10).await;
                let began = Instant::now();
                list.sync(member).await;
                assert!(began.elapsed() < 2 * CYCLE, "{:?}", began.elapsed());
            });
        }
        join_all(syncs).await;
        let reads = reads().await - before;
        assert!(reads <= 2 * 5, "{reads} reads of two journals");

        let member = &mut self.members[0];
        let mut took = Vec::new();
        for next in [read(&self.id, self.mids[0]), in_room(op::RECEIPTS, &self.id)] {
            let began = Instant::now();
            for _ in 0..5 {
                member.send_request(read(&self.id, self.mids[0])).await;
                member.call(next.clone()).await;
            }
            took.push(began.elapsed());
        }
        assert!(took[0] >= 4 * CYCLE && took[1] < 3 * CYCLE / 2, "{took:?}");
    }

    /// A read that left its cycle would need a journal read and a transaction of its own.
    async fn opening_a_watched_room_shares_cycles(&mut self, admin_port: u16) {
        self.make_busy().await;
        let reads = async || counted(admin_port, &["tim_journal_reads"]).await;
        let before = reads().await;
        let room = self.id.as_str();
        let mid = self.mids[0];
        let mut openings = Vec::new();
        for (number, member) in (0..).zip(&mut self.members) {
            openings.push(async move {
                tokio::time::sleep(number * Duration::from_millis(20)).await;
                member.call(in_room(op::WATCH, room)).await;
                member.send_request(read(room, mid)).await;
                let receipts = member.call(in_room(op::RECEIPTS, room)).await.receipts.unwrap();
                assert!(receipts.iter().any(|receipt| receipt.account == member.id));
            });
        }
        join_all(openings).await;
        let reads = reads().await - before;
        assert!(reads <= 2 * 6, "{reads} reads of two journals");
    }

    /// The node has cached the members for the earlier events.
    async fn removed_member_gets_and_causes_no_events(&mut self, mid: i64) {
        let removed = self.members[1].id.clone();
        let typist = self.members[2].id.clone();
        self.founder
            .performs(business::KICK_ROOM, &self.id, Some(removed.as_str()))
            .await;
        self.make_busy().await;
        self.members[2].call(in_room(op::TYPING, &self.id)).await;
        self.members[3].call(read(&self.id, mid)).await;
        let is_new = |found: &TimEvent| match found.kind.as_str() {
            event::TYPING => found.account.as_ref() == Some(&typist),
            event::READ => found.mid == Some(mid),
            _ => false,
        };
        for _ in 0..2 {
            self.members[4].event_where(is_new).await;
        }
        let removed = &mut self.members[1];
        let late = timeout(Duration::from_millis(300), removed.event_where(is_new)).await;
        assert!(late.is_err(), "{late:?}");
        for request in [in_room(op::TYPING, &self.id), read(&self.id, mid)] {
            let error = removed.try_call(request).await.error.unwrap();
            assert_eq!(error.code, Some(PERMISSION_DENIED));
        }
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn lists_and_events_are_correct_on_a_busy_node() {
    let cluster = TestCluster::start(2, &["d0", "d1"]).await;
    let mut room = Box::pin(Room::create(&cluster)).await;
    cluster.await_trusted_caches().await;
    room.typing_event_is_deferred_but_arrives().await;
    room.each_member_gets_its_own_list_and_all_read_events().await;
    let mid = room.message_overtakes_its_typing_event().await;
    let admin_port = cluster.nodes[0].admin_port;
    Box::pin(room.syncs_share_cycles_that_an_interactive_request_does_not_wait_for(admin_port)).await;
    Box::pin(room.opening_a_watched_room_shares_cycles(admin_port)).await;
    Box::pin(room.removed_member_gets_and_causes_no_events(mid)).await;
    Box::pin(room.reads_share_a_frame_for_a_session_that_opts_in(&cluster, mid)).await;
}

#[tim_macros::scenario]
async fn wait_for_the_cycle_does_not_make_a_request_slow() {
    let databases = ["d0", "d1", "d2", "d3"];
    let mut cluster = TestCluster::prepare(1, &databases);
    cluster.telemetry = "slow_request_millis = 200\n".to_owned();
    cluster.run_all().await;
    let mut people = Vec::new();
    for number in 0..MEMBERS {
        let mut person = join(&cluster, 0, &format!("member{number}")).await;
        people.push((SyncedList::load(&mut person).await, person));
    }
    eventually("syncs wait for longer than the threshold", async || {
        let began = Instant::now();
        join_all(people.iter_mut().map(|(list, person)| list.sync(&mut person.raw))).await;
        began.elapsed() > Duration::from_millis(300)
    })
    .await;
    assert!(!cluster.log(0).contains("operation=\"conversations\""));
}
