//! Messages, notices and history in rooms (`docs/protocols/wire.md#rooms`).

use super::room_requests::{asks, done, room_of_two, unknown_room};
use super::stage::Stage;
use super::statements;
use crate::support::people::{OPEN, PRIVATE, to_room};
use crate::support::person::{ROOM_HISTORY, history, numbers};
use tim_wire::structs::{business, message_kind, operation};
use tim_wire::{Command, Tid, TimMessage, TimReq};

statements!(
    "room_messages":
    "in rooms a burn, a notice or a reserved operation gets 4104" => operations_in_rooms,
    "a room message reaches every member, including the sender, and needs a confirmation" => to_every_member,
    "a non-member's message gets 4105" => no_member,
    "an offline member gets the room's messages in order" => offline_member,
    "a revocation in a room gets an ack and reaches all members" => revoked,
    "a stream message to a room reaches its online members" => streamed,
    "a private message within a room needs both to be members" => private_within,
    "room notices need a confirmation" => confirmed_notices,
    "members read a room's history by mid and by time" => room_history,
);

async fn operations_in_rooms(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    // atim sends transient messages like this.
    let stream = TimMessage {
        data_binary: Some(bytes::Bytes::from_static(b"frame")),
        ..to_room(&room, 0, "")
    };
    alice.send_struct(Command::Message, &stream).await;
    let (heard, sync_id) = bob.unconfirmed_message().await;
    assert_eq!(
        (heard.od_type, heard.data_binary),
        (operation::STREAM, stream.data_binary)
    );
    assert_eq!(sync_id, None);
    for od_type in [operation::BURN, operation::BUSINESS, 20, 21, 30, 0, 9] {
        let message = TimMessage {
            mid: Some(1),
            ..to_room(&room, od_type, "no")
        };
        assert_eq!(
            alice.is_refused(Command::Message, &message).await,
            4104,
            "{od_type}"
        );
    }
    let without_a_room = TimMessage {
        room_tid: None,
        ..to_room(&room, operation::NORMAL, "where?")
    };
    assert_eq!(alice.is_refused(Command::Message, &without_a_room).await, 4105);
    let unknown = to_room(&unknown_room(), operation::NORMAL, "anyone?");
    assert_eq!(alice.is_refused(Command::Message, &unknown).await, 4106);
}

async fn to_every_member(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let mut carol = stage.person(stage.near(), "carol").await;
    done(&mut alice, business::PULL_ROOM, &room, Some(&carol.id)).await;
    carol.notice(business::PULL_ROOM).await;
    bob.send_struct(Command::Message, &to_room(&room, operation::NORMAL, "hello, all"))
        .await;
    let by = bob.id.clone();
    let mut mids = Vec::new();
    for member in [&mut alice, &mut bob, &mut carol] {
        let (message, sync_id) = member.unconfirmed_message().await;
        assert_eq!(message.data_string.as_deref(), Some("hello, all"));
        assert_eq!((message.ms_type, message.to_tid), (message_kind::ROOM, None));
        assert_eq!(message.room_tid.unwrap().node, room);
        assert_eq!(message.from_tid.unwrap().node, by);
        member.confirm(sync_id.unwrap()).await;
        mids.push(message.mid.unwrap());
    }
    mids.dedup();
    assert_eq!(mids.len(), 1);
}

async fn no_member(stage: &Stage) {
    let (mut alice, bob, room) = room_of_two(stage, OPEN).await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let private = alice.new_room(PRIVATE, &[]).await;
    for (room, od_type) in [
        (&room, operation::NORMAL),
        (&private, operation::NORMAL),
        (&private, operation::STREAM),
    ] {
        let message = to_room(room, od_type, "may I?");
        assert_eq!(carol.is_refused(Command::Message, &message).await, 4105);
    }
    let message = to_room(&room, operation::NORMAL, "may I?");
    done(&mut alice, business::KICK_ROOM, &room, Some(&bob.id)).await;
    let mut bob = bob;
    assert_eq!(
        bob.is_refused(Command::Message, &message).await,
        4105,
        "it counts at once"
    );
}

async fn offline_member(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let mut online = stage.person(stage.far(), "bob").await;
    let bob = online.id.clone();
    let room = alice.new_room(OPEN, &[]).await;
    alice.says_in(&room, "before he joins").await;
    done(&mut alice, business::PULL_ROOM, &room, Some(&bob)).await;
    online.notice(business::PULL_ROOM).await;
    online.ping().await;
    online.close().await;
    let mut sent = Vec::new();
    for number in 0..25 {
        let text = number.to_string();
        sent.push((Some(alice.says_in(&room, &text).await), Some(text)));
    }
    done(&mut alice, business::KICK_ROOM, &room, Some(&bob)).await;
    alice.says_in(&room, "after his removal").await;
    let mut bob = stage.returning(stage.near(), "bob").await;
    let mut waited = bob.offline().await;
    assert!(waited.iter().all(|message| message.is_offline == Some(true)));
    assert_eq!(waited.last().unwrap().bn_type, Some(business::KICK_ROOM));
    waited.retain(|message| message.ms_type == message_kind::ROOM);
    let received: Vec<_> = waited
        .into_iter()
        .map(|message| (message.mid, message.data_string))
        .collect();
    assert_eq!(received, sent);
}

async fn revoked(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let mid = alice.says_in(&room, "a word too much").await;
    assert_eq!(bob.message().await.mid, Some(mid));
    let revoke = TimMessage {
        mid: Some(mid),
        data_string: None,
        ..to_room(&room, operation::REVOKE, "")
    };
    assert_eq!(
        bob.is_refused(Command::RevokeMessage, &revoke).await,
        4105,
        "not his own"
    );
    let unknown = TimMessage {
        mid: Some(mid + 1_000),
        ..revoke.clone()
    };
    assert_eq!(bob.is_refused(Command::RevokeMessage, &unknown).await, 4104);
    let ack = alice.ack_of(Command::RevokeMessage, &revoke).await;
    assert_eq!((ack.ok, ack.t, ack.t2), (true, Some(3), Some(mid)));
    assert_eq!(ack.n.as_deref(), Some(&*room));
    for member in [&mut alice, &mut bob] {
        let told = member.message().await;
        assert_eq!((told.od_type, told.mid), (operation::REVOKE, Some(mid)));
    }
}

async fn confirmed_notices(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let room = alice.new_room(PRIVATE, &[]).await;
    asks(&mut bob, business::ADD_ROOM, &room, None).await;
    let (application, sync_id) = alice.unconfirmed_message().await;
    assert_eq!(application.bn_type, Some(business::ADD_ROOM));
    alice.confirm(sync_id.unwrap()).await;
    for (rtype, kind) in [
        (business::PULL_ROOM, business::PASS_ROOM),
        (business::KICK_ROOM, business::KICK_ROOM),
        (business::PULL_ROOM, business::PULL_ROOM),
    ] {
        done(&mut alice, rtype, &room, Some(&bob.id)).await;
        let (notice, sync_id) = bob.unconfirmed_message().await;
        assert_eq!(notice.bn_type, Some(kind));
        bob.confirm(sync_id.unwrap()).await;
    }
}

async fn streamed(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    alice
        .send_struct(
            Command::Message,
            &to_room(&room, operation::STREAM, "now or never"),
        )
        .await;
    let (message, sync_id) = bob.unconfirmed_message().await;
    assert_eq!(
        (message.od_type, message.mid, sync_id),
        (operation::STREAM, None, None)
    );
    assert_eq!(message.data_string.as_deref(), Some("now or never"));
}

async fn private_within(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let carol = stage.register("carol").await;
    let to = |account: &str| TimMessage {
        room_tid: Some(Tid::of(room.as_str())),
        data_string: Some("between us".to_owned()),
        ..TimMessage::direct(account, operation::NORMAL)
    };
    alice.send_struct(Command::Message, &to(&bob.id)).await;
    let delivered = bob.message().await;
    assert_eq!(
        delivered.data_string.as_deref(),
        Some("between us"),
        "they are no friends"
    );
    assert_eq!(delivered.room_tid.unwrap().node, room);
    assert_eq!(alice.is_refused(Command::Message, &to(&carol)).await, 4105);
    // A private message can be burnt after its sender has left the room.
    bob.send_struct(Command::Message, &to(&alice.id)).await;
    let from_bob = loop {
        let message = alice.message().await;
        if message.from_node() == Some(bob.id.as_str()) {
            break message;
        }
    };
    done(&mut bob, business::LEAVE_ROOM, &room, None).await;
    let burn = TimMessage {
        mid: from_bob.mid,
        room_tid: from_bob.room_tid,
        ..TimMessage::direct(&bob.id, operation::BURN)
    };
    let ack = alice.ack_of(Command::BurnMessage, &burn).await;
    assert!(ack.ok, "{ack:?}");
}

async fn room_history(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let mut mids = Vec::new();
    let mut times = Vec::new();
    for number in 0..4 {
        mids.push(alice.says_in(&room, &number.to_string()).await);
        times.push(bob.message().await.timestamp.unwrap());
    }
    mids.reverse();
    let pull = history(ROOM_HISTORY, &room, mids[1], 2);
    assert_eq!(numbers(&bob.pull(&pull).await), mids[1..3]);
    let by_time = TimReq {
        node2: Some(times[1].to_string()),
        ..history(ROOM_HISTORY, &room, 0, 10)
    };
    assert_eq!(numbers(&bob.pull(&by_time).await), mids[2..]);
    let mut carol = stage.person(stage.far(), "carol").await;
    assert_eq!(carol.is_refused(Command::PullMessages, &pull).await, 4105);
}
