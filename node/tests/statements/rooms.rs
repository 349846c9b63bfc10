//! The parts of sections 10.4, 10.5, 11.2, 12 and 13 that concern rooms.

use super::stage::Stage;
use super::statements;
use crate::support::people::{OPEN, PRIVATE, to_room};
use crate::support::person::{Person, ROOM_HISTORY, history, nodes_query, numbers, refusal, room_change};
use std::collections::BTreeMap;
use tim_wire::structs::{business, message_kind, node_kind, operation};
use tim_wire::{Command, Tid, TimMessage, TimReq, TimRoomBean};

statements!(
    "10.1" "in rooms a burn, a notice or a reserved operation gets 4104" => operations_in_rooms,
    "10.4" "a room message reaches every member, including the sender, and needs a confirmation" => to_every_member,
    "10.4" "a non-member's message gets 4105" => no_member,
    "10.4" "an offline member gets the room's messages in order" => offline_member,
    "10.5" "a revocation in a room gets an ack and reaches all members" => revoked,
    "10.7" "a stream message to a room reaches its online members" => streamed,
    "10.3" "a private message within a room needs both to be members" => private_within,
    "9" "room notices need a confirmation" => confirmed_notices,
    "11.2" "members read a room's history by mid and by time" => room_history,
    "12.2" "an account's rooms are listed, and an empty list gets no response" => own_rooms,
    "12.3" "only members can list the members" => members,
    "12.8" "creating a room needs topic and type, and returns its ID" => new_room,
    "12.9" "an open room is joined at once" => joining_an_open_room,
    "12.9" "an application to a private room reaches its leaders, and one of them accepts it" => applying,
    "12.9" "a repeated application gets 4101 until a leader has rejected it" => applying_again,
    "12.9" "joining gets 4101 for a member, 4110 if banned, and 4104 for an unknown room" => not_joining,
    "12" "room notices are delivered offline" => notices_wait,
    "12" "a failed room operation gets an ack that names it, and most get a second, bare one" => failed_operations,
    "12.11" "a rejected applicant is notified; rejecting gets 4109 without an application and 4103 for a member" => refusing,
    "12.12" "an added account is notified, and adding needs permission" => pulling,
    "12.12" "adding to a cancelled room gets 4108" => pulling_into_a_cancelled_room,
    "12.13" "a removed manager returns as an ordinary member" => a_lost_role,
    "12.13" "leaders remove a member, who is notified" => kicking,
    "12.13" "a former member gets no later message, and one that joins gets no earlier one" => former_members,
    "12.14" "blocking a room leaves it and prevents being added" => blocking,
    "12.15" "a banned member is removed silently and cannot return" => banning,
    "12.16" "a member can leave, but the founder cannot" => leaving,
    "12.17" "the founder can cancel a room that has no other members" => cancelling,
    "12.19" "blocked rooms and banned members are listed" => lists_of_blocks,
    "13.5" "only members see a private room's details" => room_data,
    "13.7" "leaders change a room's details, and only the founder its managers" => changing_room_data,
    "13.7" "the founder can hand a room over and leave it" => handing_over,
);

fn request(rtype: i32, room: &str, account: Option<&str>) -> TimReq {
    TimReq {
        rtype: Some(rtype),
        node: Some(room.to_owned()),
        node2: account.map(str::to_owned),
        req_str: (rtype == business::ADD_ROOM).then(|| "let me in".to_owned()),
        ..TimReq::default()
    }
}

async fn asks(person: &mut Person, rtype: i32, room: &str, account: Option<&str>) {
    person
        .send_struct(Command::Business, &request(rtype, room, account))
        .await;
}

/// Sends a room request that must succeed.
async fn done(person: &mut Person, rtype: i32, room: &str, account: Option<&str>) {
    asks(person, rtype, room, account).await;
    let ack = person.ack(Command::Business).await;
    assert_eq!((ack.ok, ack.t), (true, Some(i64::from(rtype))), "{ack:?}");
    assert_eq!((ack.n.as_deref(), ack.n2.as_deref()), (Some(room), account));
}

/// Sends a room request that must fail, and returns the error code. The first ack names the operation and the room.
async fn refused(person: &mut Person, rtype: i32, room: &str, account: Option<&str>) -> i32 {
    asks(person, rtype, room, account).await;
    let ack = person.ack(Command::Business).await;
    let code = refusal(&ack);
    if ack.t.is_some() {
        assert_eq!((ack.t, ack.n.as_deref()), (Some(i64::from(rtype)), Some(room)));
    }
    // A second ack without those fields may follow. The ping's response comes after both.
    person.ping().await;
    while let Some(second) = person.waiting_ack(Command::Business) {
        assert_eq!(refusal(&second), code);
    }
    code
}

/// Creates a room with Alice as its founder and Bob, on the far node, as a member.
async fn room_of_two(stage: &Stage, kind: i64) -> (Person, Person, String) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let room = alice.new_room(kind, &[]).await;
    done(&mut alice, business::PULL_ROOM, &room, Some(&bob.id)).await;
    bob.notice(business::PULL_ROOM).await;
    (alice, bob, room)
}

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

async fn list(person: &mut Person, rtype: i32, room: &str) -> (i32, Vec<String>) {
    person.asks(rtype, room).await;
    let answer = person.nodes().await;
    let mut listed = answer.nodelist.unwrap();
    listed.sort();
    (answer.ntype, listed)
}

async fn own_rooms(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    for member in [&mut alice, &mut bob] {
        let listed = list(member, business::USER_ROOMS, "").await;
        assert_eq!(listed, (node_kind::USER_ROOMS, vec![room.clone()]));
    }
    let mut carol = stage.person(stage.far(), "carol").await;
    carol.asks(business::USER_ROOMS, "").await;
    carol.has_nothing_of(Command::Nodes).await;
}

async fn members(stage: &Stage) {
    let (alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let mut expected = vec![alice.id.clone(), bob.id.clone()];
    expected.sort();
    let listed = list(&mut bob, business::ROOM_USERS, &room).await;
    assert_eq!(listed, (node_kind::ROOM_USERS, expected));
    let mut carol = stage.person(stage.far(), "carol").await;
    for (room, code) in [
        (room.as_str(), 4104),
        ("9Du8P7srDKT", 4106),
        ("UHuS8PoK2Mi", 4106),
    ] {
        carol.asks(business::ROOM_USERS, room).await;
        assert_eq!(refusal(&carol.ack(Command::Business).await), code, "{room}");
    }
}

async fn new_room(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let (one, other) = (
        alice.new_room(OPEN, &[]).await,
        alice.new_room(PRIVATE, &[]).await,
    );
    assert_ne!(one, other);
    // Every type but 1 creates an open room.
    for kind in [0, 7] {
        let room = alice.new_room(kind, &[]).await;
        assert_eq!(
            data_of(&mut alice, &[&room]).await[&room].gtype,
            Some(2),
            "kind {kind}"
        );
    }
    for (topic, kind) in [(None, Some(OPEN)), (Some("topic"), None)] {
        let request = TimReq {
            rtype: Some(business::NEW_ROOM),
            node: topic.map(str::to_owned),
            req_int: kind,
            ..TimReq::default()
        };
        assert_eq!(alice.is_refused(Command::Business, &request).await, 4104);
    }
}

async fn joining_an_open_room(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let room = alice.new_room(OPEN, &[]).await;
    asks(&mut bob, business::ADD_ROOM, &room, None).await;
    let notice = bob.notice(business::PASS_ROOM).await;
    assert_eq!((notice.from_tid, notice.to_tid), (None, None));
    assert_eq!(notice.room_tid.unwrap().node, room);
    bob.has_nothing_of(Command::Ack).await;
    bob.says_in(&room, "here I am").await;
}

async fn applying(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, PRIVATE).await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let mut dave = stage.person(stage.near(), "dave").await;
    done(&mut alice, business::PULL_ROOM, &room, Some(&dave.id)).await;
    dave.notice(business::PULL_ROOM).await;
    let id = bob.id.clone();
    manage(&mut alice, &room, &[&id]).await;
    asks(&mut carol, business::ADD_ROOM, &room, None).await;
    for leader in [&mut alice, &mut bob] {
        let application = leader.notice(business::ADD_ROOM).await;
        assert_eq!(application.from_node(), Some(&*carol.id));
        assert_eq!(application.to_node(), Some(&*leader.id));
        assert_eq!(application.data_string.as_deref(), Some("let me in"));
        assert_eq!(application.room_tid.unwrap().node, room);
    }
    carol.has_nothing_of(Command::Ack).await;
    let early = to_room(&room, operation::NORMAL, "hello?");
    assert_eq!(carol.is_refused(Command::Message, &early).await, 4105, "not yet");
    done(&mut bob, business::PULL_ROOM, &room, Some(&carol.id)).await;
    let passed = carol.notice(business::PASS_ROOM).await;
    assert_eq!(passed.from_node(), Some(&*bob.id));
    assert_eq!(passed.room_tid.unwrap().node, room);
    carol.says_in(&room, "thank you").await;
    // A room's entries arrive in order, so this shows that an ordinary member gets no notice of an application.
    for member in [&mut dave, &mut alice, &mut bob] {
        assert_eq!(member.text().await, "thank you");
    }
}

async fn not_joining(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    assert_eq!(refused(&mut bob, business::ADD_ROOM, &room, None).await, 4101);
    done(&mut alice, business::BLOCK_ROOM_MEMBER, &room, Some(&bob.id)).await;
    assert_eq!(refused(&mut bob, business::ADD_ROOM, &room, None).await, 4110);
    assert_eq!(
        refused(&mut bob, business::ADD_ROOM, "9Du8P7srDKT", None).await,
        4104
    );
    let wordless = TimReq {
        req_str: None,
        ..request(business::ADD_ROOM, &room, None)
    };
    assert_eq!(bob.is_refused(Command::Business, &wordless).await, 4104);
}

async fn refusing(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, PRIVATE).await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let (id, member) = (carol.id.clone(), bob.id.clone());
    for (account, code) in [(&id, 4109), (&member, 4103)] {
        let refused = refused(&mut alice, business::REFUSE_ROOM, &room, Some(account)).await;
        assert_eq!(refused, code, "no application");
    }
    asks(&mut carol, business::ADD_ROOM, &room, None).await;
    alice.notice(business::ADD_ROOM).await;
    assert_eq!(
        refused(&mut bob, business::REFUSE_ROOM, &room, Some(&id)).await,
        4105,
        "a member"
    );
    let with_reason = TimReq {
        req_str: Some("not today".to_owned()),
        ..request(business::REFUSE_ROOM, &room, Some(&id))
    };
    let ack = alice.ack_of(Command::Business, &with_reason).await;
    assert_eq!((ack.t, ack.n, ack.n2), (Some(11), Some(room.clone()), Some(id)));
    let notice = carol.notice(business::REFUSE_ROOM).await;
    assert_eq!((notice.room_tid.unwrap().node, notice.data_string), (room, None));
}

async fn notices_wait(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let bob = stage.register("bob").await;
    let room = alice.new_room(PRIVATE, &[]).await;
    done(&mut alice, business::PULL_ROOM, &room, Some(&bob)).await;
    done(&mut alice, business::KICK_ROOM, &room, Some(&bob)).await;
    let mut bob = stage.returning(stage.far(), "bob").await;
    let waited = bob.offline().await;
    let kinds: Vec<Option<i32>> = waited.iter().map(|notice| notice.bn_type).collect();
    assert_eq!(kinds, [business::PULL_ROOM, business::KICK_ROOM].map(Some));
    let of_the_room = |notice: &TimMessage| notice.room_tid.as_ref().is_some_and(|tid| tid.node == room);
    assert!(waited.iter().all(of_the_room));
}

async fn pulling(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, PRIVATE).await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let (bob_id, carol_id, alice_id) = (bob.id.clone(), carol.id.clone(), alice.id.clone());
    assert_eq!(
        refused(&mut bob, business::PULL_ROOM, &room, Some(&carol_id)).await,
        4105,
        "a member"
    );
    assert_eq!(
        refused(&mut alice, business::PULL_ROOM, &room, Some(&bob_id)).await,
        4101,
        "already a member"
    );
    assert_eq!(
        refused(&mut alice, business::PULL_ROOM, &room, Some(&alice_id)).await,
        4105,
        "herself"
    );
    assert_eq!(
        refused(&mut alice, business::PULL_ROOM, "9Du8P7srDKT", Some(&carol_id)).await,
        4109
    );
    done(&mut alice, business::PULL_ROOM, &room, Some(&carol_id)).await;
    let notice = carol.notice(business::PULL_ROOM).await;
    assert_eq!(notice.from_node(), Some(&*alice_id));
    // Any member can add accounts to an open room.
    let open = bob.new_room(OPEN, &[]).await;
    done(&mut bob, business::PULL_ROOM, &open, Some(&carol_id)).await;
    done(&mut carol, business::PULL_ROOM, &open, Some(&alice_id)).await;
}

async fn pulling_into_a_cancelled_room(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let bob = stage.register("bob").await;
    let room = alice.new_room(OPEN, &[]).await;
    done(&mut alice, business::CANCEL_ROOM, &room, None).await;
    let code = refused(&mut alice, business::PULL_ROOM, &room, Some(&bob)).await;
    assert_eq!(code, 4108);
}

async fn a_lost_role(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let carol = stage.register("carol").await;
    let id = bob.id.clone();
    manage(&mut alice, &room, &[&id]).await;
    done(&mut alice, business::KICK_ROOM, &room, Some(&id)).await;
    for account in [&id, &carol] {
        done(&mut alice, business::PULL_ROOM, &room, Some(account)).await;
    }
    let code = refused(&mut bob, business::KICK_ROOM, &room, Some(&carol)).await;
    assert_eq!(code, 4105);
    let data = data_of(&mut bob, &[&room]).await.remove(&room).unwrap();
    assert_eq!(data.managers.unwrap_or_default(), [""; 0]);
}

async fn manage(founder: &mut Person, room: &str, managers: &[&str]) {
    let bean = TimRoomBean {
        managers: Some(managers.iter().map(|id| (*id).to_owned()).collect()),
        ..TimRoomBean::default()
    };
    let ack = change(founder, room, bean).await;
    assert_eq!((ack.ok, ack.t), (true, Some(7)), "{ack:?}");
}

async fn change(person: &mut Person, room: &str, bean: TimRoomBean) -> tim_wire::TimAck {
    person.ack_of(Command::Nodes, &room_change(room, bean)).await
}

async fn kicking(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let (bob_id, carol_id, alice_id) = (bob.id.clone(), carol.id.clone(), alice.id.clone());
    done(&mut alice, business::PULL_ROOM, &room, Some(&carol_id)).await;
    assert_eq!(
        refused(&mut carol, business::KICK_ROOM, &room, Some(&bob_id)).await,
        4105,
        "a member"
    );
    manage(&mut alice, &room, &[&bob_id, &carol_id]).await;
    assert_eq!(
        refused(&mut bob, business::KICK_ROOM, &room, Some(&carol_id)).await,
        4105,
        "a manager"
    );
    assert_eq!(
        refused(&mut bob, business::KICK_ROOM, &room, Some(&bob_id)).await,
        4105,
        "himself"
    );
    manage(&mut alice, &room, &[&bob_id]).await;
    done(&mut bob, business::KICK_ROOM, &room, Some(&carol_id)).await;
    assert_eq!(
        carol.notice(business::KICK_ROOM).await.room_tid.unwrap().node,
        room
    );
    done(&mut alice, business::KICK_ROOM, &room, Some(&bob_id)).await;
    bob.notice(business::KICK_ROOM).await;
    assert_eq!(list(&mut alice, business::ROOM_USERS, &room).await.1, [alice_id]);
}

async fn blocking(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    done(&mut bob, business::BLOCK_ROOM, &room, None).await;
    bob.asks(business::USER_ROOMS, "").await;
    bob.has_nothing_of(Command::Nodes).await;
    let id = bob.id.clone();
    assert_eq!(
        refused(&mut alice, business::PULL_ROOM, &room, Some(&id)).await,
        4110
    );
    let blocked = list(&mut bob, business::BLOCK_ROOM_LIST, "").await;
    assert_eq!(blocked, (node_kind::BLOCKED_ROOMS, vec![room.clone()]));
    done(&mut alice, business::CANCEL_ROOM, &room, None).await;
}

async fn banning(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let id = bob.id.clone();
    let alice_id = alice.id.clone();
    assert_eq!(
        refused(&mut bob, business::BLOCK_ROOM_MEMBER, &room, Some(&alice_id)).await,
        4105
    );
    done(&mut alice, business::BLOCK_ROOM_MEMBER, &room, Some(&id)).await;
    let message = to_room(&room, operation::NORMAL, "still here");
    assert_eq!(bob.is_refused(Command::Message, &message).await, 4105);
    assert_eq!(refused(&mut bob, business::ADD_ROOM, &room, None).await, 4110);
    alice.says_in(&room, "without him").await;
    bob.has_nothing_of(Command::Message).await;
    // A late delivery would be among the offline messages.
    bob.close().await;
    let mut bob = stage.returning(stage.near(), "bob").await;
    let waited = bob.offline().await;
    let is_of_before = |notice: &TimMessage| notice.bn_type == Some(business::PULL_ROOM);
    assert!(waited.iter().all(is_of_before), "{waited:?}");
}

async fn leaving(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    done(&mut bob, business::LEAVE_ROOM, &room, None).await;
    let message = to_room(&room, operation::NORMAL, "I am gone");
    assert_eq!(bob.is_refused(Command::Message, &message).await, 4105);
    assert_eq!(refused(&mut alice, business::LEAVE_ROOM, &room, None).await, 4105);
}

async fn cancelling(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    assert_eq!(
        refused(&mut bob, business::CANCEL_ROOM, &room, None).await,
        4105,
        "a member"
    );
    assert_eq!(
        refused(&mut alice, business::CANCEL_ROOM, &room, None).await,
        4105,
        "not alone"
    );
    done(&mut bob, business::LEAVE_ROOM, &room, None).await;
    done(&mut alice, business::CANCEL_ROOM, &room, None).await;
    assert_eq!(refused(&mut bob, business::ADD_ROOM, &room, None).await, 4108);
    assert_eq!(data_of(&mut bob, &[&room]).await.get(&room), None);
}

async fn lists_of_blocks(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let id = bob.id.clone();
    done(&mut alice, business::BLOCK_ROOM_MEMBER, &room, Some(&id)).await;
    let banned = list(&mut alice, business::BLOCK_ROOM_MEMBER_LIST, &room).await;
    assert_eq!(banned, (node_kind::BANNED_MEMBERS, vec![id]));
    bob.asks(business::BLOCK_ROOM_MEMBER_LIST, &room).await;
    bob.has_nothing_of(Command::Nodes).await;
    let (other, carol) = (alice.new_room(OPEN, &[]).await, stage.register("carol").await);
    done(&mut alice, business::PULL_ROOM, &other, Some(&bob.id)).await;
    done(&mut alice, business::BLOCK_ROOM_MEMBER, &other, Some(&carol)).await;
    // Of the members, only leaders see the list.
    bob.asks(business::BLOCK_ROOM_MEMBER_LIST, &other).await;
    bob.has_nothing_of(Command::Nodes).await;
    let dave = stage.register("dave").await;
    manage(&mut alice, &other, &[&bob.id]).await;
    done(&mut bob, business::BLOCK_ROOM_MEMBER, &other, Some(&dave)).await;
    let mut expected = vec![carol, dave];
    expected.sort();
    assert_eq!(
        list(&mut bob, business::BLOCK_ROOM_MEMBER_LIST, &other).await.1,
        expected
    );
    let other = alice.new_room(OPEN, &[]).await;
    bob.asks(business::BLOCK_ROOM_LIST, "").await;
    bob.has_nothing_of(Command::Nodes).await;
    done(&mut bob, business::BLOCK_ROOM, &other, None).await;
    let blocked = list(&mut bob, business::BLOCK_ROOM_LIST, "").await;
    assert_eq!(blocked, (node_kind::BLOCKED_ROOMS, vec![other]));
}

async fn data_of(person: &mut Person, rooms: &[&str]) -> BTreeMap<String, TimRoomBean> {
    let answer = person.query(&nodes_query(node_kind::ROOM_INFO, rooms)).await;
    assert_eq!((answer.ntype, answer.nodelist), (node_kind::ROOM_INFO, None));
    answer.roommap.unwrap_or_default()
}

async fn room_data(stage: &Stage) {
    let (alice, mut bob, room) = room_of_two(stage, PRIVATE).await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let only_type = TimRoomBean {
        gtype: Some(1),
        ..TimRoomBean::default()
    };
    assert_eq!(
        data_of(&mut carol, &[&room]).await[&room],
        only_type,
        "an outsider"
    );
    let found = data_of(&mut bob, &[&room, "9Du8P7srDKT"]).await;
    assert_eq!(
        found.keys().collect::<Vec<_>>(),
        [&room],
        "an unknown room is left out"
    );
    let bean = &found[&room];
    assert_eq!(
        (bean.founder.as_deref(), bean.topic.as_deref()),
        (Some(&*alice.id), Some("topic"))
    );
    assert_eq!(bean.gtype, Some(1));
    assert!(bean.create_time > Some(0));
}

async fn changing_room_data(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let id = bob.id.clone();
    let label = |text: &str| TimRoomBean {
        label: Some(text.to_owned()),
        founder: Some(id.clone()),
        gtype: Some(1),
        ..TimRoomBean::default()
    };
    assert_eq!(
        refusal(&change(&mut bob, &room, label("mine")).await),
        4105,
        "a member"
    );
    manage(&mut alice, &room, &[&id]).await;
    assert!(change(&mut bob, &room, label("ours")).await.ok);
    let managers = TimRoomBean {
        managers: Some(vec![]),
        ..TimRoomBean::default()
    };
    let before = data_of(&mut bob, &[&room]).await.remove(&room).unwrap();
    let _ = change(&mut bob, &room, managers).await;
    let bean = data_of(&mut bob, &[&room]).await.remove(&room).unwrap();
    assert_eq!(bean.managers, before.managers, "only the founder changes them");
    assert_eq!(
        (bean.label.as_deref(), bean.topic.as_deref()),
        (Some("ours"), Some("topic"))
    );
    assert_eq!(
        (bean.founder.as_deref(), bean.gtype),
        (Some(&*alice.id), Some(2)),
        "these stay"
    );
}

async fn handing_over(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, PRIVATE).await;
    let bean = TimRoomBean {
        founder: Some(bob.id.clone()),
        label: Some("new".to_owned()),
        ..TimRoomBean::default()
    };
    let ack = change(&mut alice, &room, bean).await;
    assert_eq!((ack.ok, ack.t), (true, Some(7)));
    let bean = data_of(&mut alice, &[&room]).await.remove(&room).unwrap();
    assert_eq!(
        (bean.founder, bean.label.as_deref()),
        (Some(bob.id.clone()), Some("new"))
    );
    done(&mut alice, business::LEAVE_ROOM, &room, None).await;
    done(&mut bob, business::CANCEL_ROOM, &room, None).await;
}

async fn applying_again(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, PRIVATE).await;
    manage(&mut alice, &room, &[&bob.id]).await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let id = carol.id.clone();
    asks(&mut carol, business::ADD_ROOM, &room, None).await;
    for leader in [&mut alice, &mut bob] {
        leader.notice(business::ADD_ROOM).await;
    }
    asks(&mut carol, business::ADD_ROOM, &room, None).await;
    for ack in ["named", "bare"] {
        let (code, info) = carol.refusal(Command::Business).await;
        assert!(
            code == 4101 && info.contains("after a minute"),
            "{ack}: {code} {info}"
        );
    }
    carol.close().await;
    done(&mut bob, business::REFUSE_ROOM, &room, Some(&id)).await;
    let mut raw = stage.returning(stage.far(), "carol").await;
    let kinds: Vec<_> = raw.offline().await.iter().map(|notice| notice.bn_type).collect();
    assert_eq!(kinds, [Some(business::REFUSE_ROOM)]);
    asks(&mut Person { id, raw }, business::ADD_ROOM, &room, None).await;
    for leader in [&mut alice, &mut bob] {
        leader.notice(business::ADD_ROOM).await;
    }
}

async fn former_members(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    done(&mut alice, business::KICK_ROOM, &room, Some(&bob.id)).await;
    alice.says_in(&room, "after the removal").await;
    assert_eq!(
        bob.notice(business::KICK_ROOM).await.from_node(),
        Some(&*alice.id)
    );
    bob.has_nothing_of(Command::Message).await;
    bob.asks(business::USER_ROOMS, "").await;
    bob.has_nothing_of(Command::Nodes).await;
    asks(&mut bob, business::ADD_ROOM, &room, None).await;
    assert_eq!(bob.message().await.bn_type, Some(business::PASS_ROOM));
    let mid = alice.says_in(&room, "again").await;
    assert_eq!(bob.message().await.mid, Some(mid));
    done(&mut bob, business::LEAVE_ROOM, &room, None).await;
    alice.says_in(&room, "after he has left").await;
    bob.has_nothing_of(Command::Message).await;
}

/// Returns a valid room ID that no room has.
fn unknown_room() -> String {
    tim_wire::IdScheme::default().room_id([7; 8], "")
}

/// The caller, operation, room and target, then the code and whether a bare ack follows.
type Failure<'a> = (usize, i32, &'a str, Option<usize>, i32, bool);

async fn failed_operations(stage: &Stage) {
    let (mut alice, bob, open) = room_of_two(stage, OPEN).await;
    let carol = stage.person(stage.far(), "carol").await;
    let (private, unknown) = (alice.new_room(PRIVATE, &[]).await, unknown_room());
    done(&mut alice, business::BLOCK_ROOM_MEMBER, &private, Some(&carol.id)).await;
    let (mut people, [a, b, c]) = ([alice, bob, carol], [0, 1, 2]);
    #[rustfmt::skip]
    let cases: &[Failure<'_>] = &[
        (b, business::ADD_ROOM, &open, None, 4101, true),
        (c, business::ADD_ROOM, &private, None, 4110, false),
        (c, business::ADD_ROOM, &unknown, None, 4104, true),
        (b, business::REFUSE_ROOM, &open, Some(c), 4105, true),
        (a, business::REFUSE_ROOM, &open, Some(c), 4109, true),
        (a, business::REFUSE_ROOM, &open, Some(b), 4103, true),
        (a, business::PULL_ROOM, &open, Some(a), 4105, true),
        (a, business::PULL_ROOM, &open, Some(b), 4101, true),
        (b, business::PULL_ROOM, &private, Some(b), 4105, true),
        (a, business::PULL_ROOM, &unknown, Some(b), 4109, true),
        (b, business::KICK_ROOM, &open, Some(a), 4105, true),
        (a, business::KICK_ROOM, &open, Some(a), 4105, true),
        (a, business::BLOCK_ROOM, &open, None, 4105, true),
        (b, business::BLOCK_ROOM_MEMBER, &open, Some(a), 4105, true),
        (a, business::LEAVE_ROOM, &open, None, 4105, true),
        (a, business::CANCEL_ROOM, &open, None, 4105, true),
        (b, business::LEAVE_ROOM, "nonsense", None, 4104, true),
        (c, business::ROOM_USERS, &open, None, 4104, false),
        (c, business::ROOM_USERS, &unknown, None, 4106, false),
    ];
    for &(caller, rtype, room, target, code, twice) in cases {
        let case = format!("{caller} {rtype} {room}");
        let target = target.map(|target| people[target].id.clone());
        let person = &mut people[caller];
        asks(person, rtype, room, target.as_deref()).await;
        let named = person.ack(Command::Business).await;
        assert_eq!(
            (refusal(&named), named.t),
            (code, Some(i64::from(rtype))),
            "{case}"
        );
        if twice {
            assert_eq!(named.n.as_deref(), Some(room), "{case}");
            let bare = person.ack(Command::Business).await;
            assert_eq!((refusal(&bare), bare.t, bare.n), (code, None, None), "{case}");
        }
        person.has_nothing_of(Command::Ack).await;
        person.has_nothing_of(Command::Message).await;
    }
}
