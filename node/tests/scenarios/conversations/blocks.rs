//! A block between accounts holds on the paths that need no friendship.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::people::{OPEN, PRIVATE, People};
use crate::support::raw::{DOMAIN, Raw};
use crate::support::thrift_client::{ThriftClient, Value, only, texts};
use tim_wire::structs::{business, operation};
use tim_wire::{Command, Tid, TimMessage, TimPresence, TimRoomBean};

async fn block(people: &mut People, blocker: &str, blocked: &str) {
    let id = people.id(blocked);
    people.done(blocker, business::BLOCK_ROSTER, &id, None).await;
    people.at(blocked).notice(business::BLOCK_ROSTER).await;
}

/// Room operations fail with two acks.
async fn assert_blocked(client: &mut Raw) {
    for _ in 0..2 {
        assert_eq!(client.refusal(Command::Business).await.0, 4110);
    }
}

#[tim_macros::scenario]
async fn rooms_carry_no_invitation_or_request_text_past_a_block() {
    let mut people = People::online(2, &["alice", "bob", "carol"]).await;
    block(&mut people, "bob", "alice").await;
    for kind in [OPEN, PRIVATE] {
        let room = people.room("alice", kind).await;
        people.ask("alice", business::PULL_ROOM, &room, Some("bob")).await;
        assert_blocked(people.at("alice")).await;
    }
    assert_eq!(people.list("bob", business::USER_ROOMS, None).await, None);

    let of_bob = people.room("bob", PRIVATE).await;
    people.ask("alice", business::ADD_ROOM, &of_bob, None).await;
    assert_blocked(people.at("alice")).await;
    // Another leader can still decide on the request.
    people
        .done("bob", business::PULL_ROOM, &of_bob, Some("carol"))
        .await;
    let invitation = people.at("carol").notice(business::PULL_ROOM).await;
    assert_eq!(invitation.data_string.as_deref(), Some("please"));
    let managers = TimRoomBean {
        managers: Some(vec![people.id("carol")]),
        ..TimRoomBean::default()
    };
    assert!(people.modify("bob", &of_bob, managers).await.ok);
    people.ask("alice", business::ADD_ROOM, &of_bob, None).await;
    for leader in ["bob", "carol"] {
        assert_eq!(
            people.at(leader).notice(business::ADD_ROOM).await.data_string,
            None
        );
    }

    let of_alice = people.room("alice", OPEN).await;
    people.join("bob", &of_alice).await;
    people
        .done("alice", business::KICK_ROOM, &of_alice, Some("bob"))
        .await;
    assert_eq!(
        people.at("bob").notice(business::KICK_ROOM).await.data_string,
        None
    );

    let alice = people.id("alice");
    people.done("bob", business::REMOVE_ROSTER, &alice, None).await;
    people
        .done("alice", business::PULL_ROOM, &of_alice, Some("bob"))
        .await;
}

#[tim_macros::scenario]
async fn nothing_addressed_to_the_blocker_arrives_where_non_friends_may_write() {
    let cluster = TestCluster::start_with(1, &["d0"], "[accounts]\nallow_non_friend_messages = true\n").await;
    let mut people = People::online_at(cluster, &["alice", "bob", "carol"]).await;
    block(&mut people, "bob", "alice").await;
    let room = people.room("bob", OPEN).await;
    people.join("alice", &room).await;
    let bob = people.id("bob");
    let carol = people.id("carol");

    let alice = people.at("alice");
    for od_type in [operation::NORMAL, operation::STREAM, operation::APPLICATION_FIRST] {
        for room_tid in [None, Some(Tid::of(room.as_str()))] {
            let message = TimMessage {
                room_tid,
                ..TimMessage::direct(&bob, od_type)
            };
            alice.send_struct(Command::Message, &message).await;
            assert_eq!(alice.refusal(Command::Message).await.0, 4110, "{message:?}");
        }
    }
    for command in [Command::BigString, Command::BigBinary] {
        alice.send_big(command, &bob, b"data").await;
        assert_eq!(alice.refusal(command).await.0, 4110);
    }
    alice.add_friend(&bob).await;
    assert_eq!(alice.refusal(Command::Business).await.0, 4110);

    let presence = |status: &str| TimPresence {
        to_list: Some(vec![bob.clone(), carol.clone()]),
        status: Some(status.to_owned()),
        ..TimPresence::default()
    };
    for command in [Command::Presence, Command::BroadcastPresence] {
        people
            .at("alice")
            .send_struct(command, &presence("of alice"))
            .await;
        assert_eq!(people.at("carol").presence().await.status.unwrap(), "of alice");
    }
    people.hears_nothing("alice").await;
    people
        .at("carol")
        .send_struct(Command::Presence, &presence("of carol"))
        .await;
    assert_eq!(people.at("bob").presence().await.status.unwrap(), "of carol");
}

#[tim_macros::scenario]
async fn backend_acting_for_a_blocked_account_is_blocked_too() {
    let it = Administered::start_with_server_api(1, "", "enabled = true").await;
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let mut of_bob = it.cluster.login(0, "bob").await;
    let mut backend = ThriftClient::authenticated(it.cluster.nodes[0].server_api_port);
    backend.done("Blockroster", texts(&[&bob, DOMAIN, &alice]));
    let created = backend.done("CreateRoom", texts(&[&alice, DOMAIN, "topic"]));
    let invitation = texts(&[&alice, DOMAIN, created.text(5).unwrap(), &bob]);
    assert_eq!(backend.refused("PullInRoom", invitation), 4110);
    for (from, status) in [(alice.as_str(), "of alice"), ("", "of the system")] {
        let presence = Value::Struct(vec![(4, from.into()), (5, (&bob).into()), (8, status.into())]);
        backend.done("TimPresenceBroadcast", only(vec![(2, presence)]));
    }
    assert_eq!(of_bob.presence().await.status.unwrap(), "of the system");
}
