//! A room on three clusters.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::eventually;
use crate::support::federation::users::{Master, User, assert_error, befriend, ciphertext, in_chat, join};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use tim_wire::TimError;
use tim_wire::extension::{TimRequest, event, op};
use tim_wire::structs::business;

fn was_sent(net: &Federation, [one, other]: [usize; 2], text: &str) -> bool {
    let traffic = [net.traffic(one, other), net.traffic(other, one)].concat();
    traffic
        .windows(text.len())
        .any(|window| window == text.as_bytes())
}

async fn expect(user: &mut User, texts: &[&str]) {
    for text in texts {
        assert_eq!(ciphertext(&user.receive().await), *text);
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn room_stays_in_order_around_a_cut_link_and_follows_its_members() {
    let net = Federation::start(&[1, 1, 1]).await;
    let (_alice, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_bob, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    let (_carol, mut carol) = join(&net, GAMMA, "carol", Master(3)).await;
    befriend(&mut alice, &mut bob).await;
    befriend(&mut alice, &mut carol).await;
    let room = alice.create_room().await;
    alice.pull(&room, &mut bob).await;
    alice.pull(&room, &mut carol).await;
    alice.send(&room, "welcome").await;
    expect(&mut bob, &["welcome"]).await;
    expect(&mut carol, &["welcome"]).await;

    // Beta and gamma share no friends: they know each other only through the room.
    net.cut(ALPHA, GAMMA);
    alice.send(&room, "question").await;
    expect(&mut bob, &["question"]).await;
    let answer = bob.send(&room, "answer").await;
    expect(&mut carol, &["question", "answer"]).await;
    carol.send(&room, "thanks").await;
    expect(&mut alice, &["answer", "thanks"]).await;
    expect(&mut bob, &["thanks"]).await;
    let read = TimRequest {
        mid: Some(answer),
        ..in_chat(op::READ, &room)
    };
    carol.client.call(read).await;
    let receipt = bob.client.event(event::READ).await;
    assert_eq!(
        (receipt.account.as_ref(), receipt.mid),
        (Some(&carol.id), Some(answer))
    );

    net.isolate(ALPHA);
    bob.send(&room, "without-founder").await;
    expect(&mut carol, &["without-founder"]).await;

    net.reconnect(ALPHA);
    expect(&mut alice, &["without-founder"]).await;
    let history = alice.history(&room).await;
    assert_eq!(history.len(), 5);
    assert_eq!(bob.history(&room).await, history);
    assert_eq!(carol.history(&room).await, history);

    remove_member(&net, &room, [&mut alice, &mut bob, &mut carol]).await;
    let epoch = alice.epoch(&room).await;
    assert!(bob.business(business::LEAVE_ROOM, &room, None).await.ok);
    eventually("the founder's host knows that bob has left", async || {
        alice.epoch(&room).await != epoch
    })
    .await;
    net.nothing_owed().await;
}

/// The removed member's host gets the removal and nothing after it.
async fn remove_member(net: &Federation, room: &str, [alice, bob, carol]: [&mut User; 3]) {
    assert!(
        alice
            .business(business::KICK_ROOM, room, Some(&carol.id))
            .await
            .ok
    );
    alice.send(room, "without-carol").await;
    carol.notice(business::KICK_ROOM).await;
    expect(bob, &["without-carol"]).await;
    net.nothing_owed().await;
    assert!(was_sent(net, [ALPHA, BETA], "without-carol"));
    assert!(!was_sent(net, [ALPHA, GAMMA], "without-carol"));
    assert!(!was_sent(net, [BETA, GAMMA], "without-carol"));
}

async fn continuation(user: &mut User, room: &str) -> Result<String, TimError> {
    let response = user.client.try_call(in_chat(op::CONTINUE_ROOM, room)).await;
    response.room.ok_or_else(|| response.error.unwrap())
}

#[tim_macros::scenario]
async fn member_continues_a_room_with_its_members_only() {
    let mut net = Federation::start(&[1, 1, 1]).await;
    let (_, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    let (_, mut carol) = join(&net, GAMMA, "carol", Master(3)).await;
    let (_, mut dave) = join(&net, BETA, "dave", Master(4)).await;
    let (_, mut erin) = join(&net, BETA, "erin", Master(5)).await;
    let room = alice.create_room().await;
    for member in [&mut bob, &mut carol, &mut dave, &mut erin] {
        befriend(&mut alice, member).await;
        alice.pull(&room, member).await;
    }
    let ack = dave.business(business::LEAVE_ROOM, &room, None).await;
    assert!(ack.ok);
    assert!(erin.business(business::BLOCK_ROSTER, &bob.id, None).await.ok);
    alice.send(&room, "last").await;
    expect(&mut bob, &["last"]).await;
    expect(&mut carol, &["last"]).await;
    net.wipe(ALPHA);

    assert_error(continuation(&mut dave, &room).await.err(), "not in the room");
    let unrelated = bob.create_room().await;
    let continued = continuation(&mut bob, &room).await.unwrap();
    assert!(continued.starts_with(&bob.id));
    assert_eq!(continuation(&mut bob, &room).await.unwrap(), continued);
    for (room, outsider) in [(&unrelated, &carol), (&continued, &dave), (&continued, &erin)] {
        let ack = bob.business(business::PULL_ROOM, room, Some(&outsider.id)).await;
        assert_error(ack.error, "friend");
    }
    bob.pull(&continued, &mut carol).await;
    bob.send(&continued, "we go on").await;
    expect(&mut carol, &["we go on"]).await;
    assert_eq!(carol.history(&room).await, ["last"]);
}

#[tim_macros::scenario]
async fn room_has_one_successor_which_keeps_its_removals_and_departures() {
    let mut net = Federation::start(&[1, 1, 1]).await;
    let (_, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    let (_, mut carol) = join(&net, GAMMA, "carol", Master(3)).await;
    let (_, mut removed) = join(&net, GAMMA, "dave", Master(4)).await;
    let (_, mut departed) = join(&net, BETA, "erin", Master(5)).await;
    let first = alice.create_room().await;
    for member in [&mut bob, &mut carol, &mut removed, &mut departed] {
        befriend(&mut alice, member).await;
        alice.pull(&first, member).await;
    }
    alice.send(&first, "last").await;
    expect(&mut bob, &["last"]).await;
    expect(&mut carol, &["last"]).await;
    net.wipe(ALPHA);
    let second = continuation(&mut bob, &first).await.unwrap();
    for member in [&mut carol, &mut removed, &mut departed] {
        bob.pull(&second, member).await;
    }
    assert!(
        bob.business(business::KICK_ROOM, &second, Some(&removed.id))
            .await
            .ok
    );
    assert!(departed.business(business::LEAVE_ROOM, &second, None).await.ok);
    bob.send(&second, "the two of us").await;
    expect(&mut carol, &["the two of us"]).await;

    assert_eq!(continuation(&mut carol, &first).await.unwrap(), second);
    let repeated = bob.client.call(in_chat(op::CONTINUE_ROOM, &first)).await;
    let mut former = vec![removed.id.clone(), departed.id.clone()];
    former.sort();
    assert_eq!(
        (repeated.room.as_ref(), repeated.removed),
        (Some(&second), Some(former))
    );
    let third = continuation(&mut carol, &second).await.unwrap();
    for outsider in [&mut removed, &mut departed] {
        assert_error(continuation(outsider, &first).await.err(), "not in the room");
        for (founder, room) in [(&mut bob, &second), (&mut carol, &third)] {
            let ack = founder
                .business(business::PULL_ROOM, room, Some(&outsider.id))
                .await;
            assert_error(ack.error, "friend");
        }
    }
    carol.pull(&third, &mut bob).await;
    assert_eq!(continuation(&mut bob, &first).await.unwrap(), third);
}
