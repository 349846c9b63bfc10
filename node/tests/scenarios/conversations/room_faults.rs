//! Rooms during node crashes and a split: no message is lost, duplicated or reordered.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::load::TRICKLE;
use crate::support::people::{OPEN, People};
use crate::support::repartition::split_request;
use crate::support::talking_room::TalkingRoom;
use crate::support::{TestCluster, operator};
use std::time::Duration;
use tim_proto::control::v1::{RepartitionPhase, RepartitionStatusRequest};
use tim_wire::structs::business;

/// The interval between one member's messages.
const PAUSE: Duration = Duration::from_millis(5);

#[tim_macros::scenario]
#[ignore = "slow"]
async fn room_messages_survive_node_crashes_once_and_in_order() {
    /// More messages than a client has in flight.
    const ROUND: usize = 12;
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]).sharded();
    cluster.run_all().await;
    // Several rooms, so that each node is the home of some.
    let mut rooms = Vec::new();
    for number in 0..4 {
        rooms.push(TalkingRoom::begin(&cluster, number, TRICKLE).await);
    }
    for victim in [2, 0] {
        more(&rooms, ROUND, PAUSE).await;
        cluster.kill(victim);
        more(&rooms, ROUND, TRICKLE).await;
        more(&rooms, 1, PAUSE).await;
        cluster.run(victim).await;
        cluster.see_each_other(3).await;
    }
    more(&rooms, ROUND, PAUSE).await;
    for room in rooms {
        assert!(room.check().await > 3 * 5 * ROUND);
    }
}

async fn more(rooms: &[TalkingRoom], count: usize, pause: Duration) {
    for room in rooms {
        room.pace(pause);
    }
    futures::future::join_all(rooms.iter().map(|room| room.more(count))).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn rooms_work_during_a_split() {
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    cluster.extra = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n".to_owned();
    cluster.extra += "[limits]\nrelationship_changes_per_minute = 0\n";
    cluster.run_all().await;
    let mut people = People::online_at(cluster, &["a", "b", "c"]).await;
    let mut rooms = Vec::new();
    for _ in 0..8 {
        let room = people.room("a", OPEN).await;
        people.join("b", &room).await;
        rooms.push(room);
    }
    let mut control = operator::connect(&people.cluster, 0).await;
    let request = split_request("split-1", 524_288, 1_000);
    let mut number = 0;
    let mut started = false;
    loop {
        // Every room gets a join, a message and a removal, whichever database holds it.
        for room in &rooms {
            people.join("c", room).await;
            let text = format!("number {number}");
            people.say("b", room, &text).await;
            people.all_hear(&["a", "b", "c"], &text).await;
            people.done("a", business::KICK_ROOM, room, Some("c")).await;
            people.at("c").notice(business::KICK_ROOM).await;
            number += 1;
        }
        if !started {
            // A node that has just become the only voter may have no leader yet.
            let reply = control.start_repartition(request.clone()).await.unwrap();
            started = reply.into_inner().cause.is_none();
            continue;
        }
        let asked = RepartitionStatusRequest {
            operation_id: "split-1".to_owned(),
        };
        let status = control.repartition_status(asked).await.unwrap().into_inner();
        match status.repartition.unwrap().phase() {
            RepartitionPhase::Succeeded => break,
            RepartitionPhase::Failed | RepartitionPhase::Cancelled => panic!("the split failed"),
            _ => assert!(number < 4_000, "the split does not end"),
        }
    }
    for room in &rooms {
        let members = people.list("b", business::ROOM_USERS, Some(room)).await.unwrap();
        assert_eq!(members.nodelist.unwrap().len(), 2, "{room}");
        assert_eq!(
            people.info("c", room).await.unwrap().topic.as_deref(),
            Some("topic")
        );
        people.say("a", room, "behind the split").await;
        people.all_hear(&["a", "b"], "behind the split").await;
    }
}
