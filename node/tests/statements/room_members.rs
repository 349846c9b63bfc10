//! Joining and leaving rooms, removals and bans (`docs/protocols/wire.md#rooms`).

use super::room_requests::{asks, data_of, done, list, manage, refused, request, room_of_two};
use super::stage::Stage;
use super::statements;
use crate::support::people::{OPEN, PRIVATE, to_room};
use crate::support::person::Person;
use tim_wire::structs::{business, node_kind, operation};
use tim_wire::{Command, TimMessage, TimReq};

statements!(
    "room_members":
    "an open room is joined at once" => joining_an_open_room,
    "an application to a private room reaches its leaders, and one of them accepts it" => applying,
    "a repeated application gets 4101 until a leader has rejected it" => applying_again,
    "joining gets 4101 for a member, 4110 if banned, and 4104 for an unknown room" => not_joining,
    "room notices are delivered offline" => notices_wait,
    "a rejected applicant is notified; rejecting gets 4109 without an application and 4103 for a member" => refusing,
    "an added account is notified, and adding needs permission" => pulling,
    "adding to a cancelled room gets 4108" => pulling_into_a_cancelled_room,
    "a removed manager returns as an ordinary member" => a_lost_role,
    "leaders remove a member, who is notified" => kicking,
    "a former member gets no later message, and one that joins gets no earlier one" => former_members,
    "blocking a room leaves it and prevents being added" => blocking,
    "a banned member is removed silently and cannot return" => banning,
    "a member can leave, but the founder cannot" => leaving,
    "blocked rooms and banned members are listed" => lists_of_blocks,
);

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
    // A room's entries arrive in order, so this shows that an ordinary member gets no notice of an
    // application.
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
    let id = carol.id.clone();
    let member = bob.id.clone();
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
    let bob_id = bob.id.clone();
    let carol_id = carol.id.clone();
    let alice_id = alice.id.clone();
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

async fn kicking(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let bob_id = bob.id.clone();
    let carol_id = carol.id.clone();
    let alice_id = alice.id.clone();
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

async fn lists_of_blocks(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let id = bob.id.clone();
    done(&mut alice, business::BLOCK_ROOM_MEMBER, &room, Some(&id)).await;
    let banned = list(&mut alice, business::BLOCK_ROOM_MEMBER_LIST, &room).await;
    assert_eq!(banned, (node_kind::BANNED_MEMBERS, vec![id]));
    bob.asks(business::BLOCK_ROOM_MEMBER_LIST, &room).await;
    bob.has_nothing_of(Command::Nodes).await;
    let other = alice.new_room(OPEN, &[]).await;
    let carol = stage.register("carol").await;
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
