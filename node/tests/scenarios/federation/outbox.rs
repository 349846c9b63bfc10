//! The limits of the request `outbox`. The host model covers its purpose.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::federation::users::{Master, User, assert_error, befriend, in_chat, join_with_standby};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::messenger::request;
use bytes::Bytes;
use tim_wire::extension::{TimOutbox, TimRequest, op};

async fn outbox(user: &mut User, chat: &str) -> TimOutbox {
    user.client.call(in_chat(op::OUTBOX, chat)).await.outbox.unwrap()
}

async fn is_lost(user: &mut User, mut request: TimRequest, checkpoint: String) -> Option<bool> {
    request.checkpoint = Some(checkpoint);
    user.client.call(request).await.outbox.unwrap().lost
}

fn data(outbox: TimOutbox) -> Vec<Bytes> {
    outbox.events.into_iter().filter_map(|event| event.data).collect()
}

#[tim_macros::scenario]
async fn device_gets_and_hands_over_only_the_events_of_its_own_hosts_and_conversations() {
    let mut net = Federation::prepare(&[1, 1, 1]);
    net.pair(ALPHA, BETA);
    net.pair(GAMMA, BETA);
    net.run_all().await;
    let (mut owner, mut alice) = join_with_standby(&net, (ALPHA, BETA), "alice", Master(1)).await;
    let (_, mut bob) = join_with_standby(&net, (GAMMA, BETA), "bob", Master(2)).await;
    let (_, mut carol) = join_with_standby(&net, (ALPHA, BETA), "carol", Master(3)).await;
    befriend(&mut alice, &mut bob).await;
    net.isolate(BETA);

    let room = alice.create_room().await;
    alice.send(&room, "small").await;
    let kept = data(outbox(&mut alice, &room).await);
    assert_eq!(kept.len(), 2);
    assert_eq!(outbox(&mut carol, &room).await, TimOutbox::default());
    alice.send(&room, &"x".repeat(300 << 10)).await;
    let listed = outbox(&mut alice, &room).await.events;
    let has_data = Vec::from_iter(listed.iter().map(|event| event.data.is_some()));
    assert_eq!(has_data, [true, true, false]);

    let hand_over = |chat: &str, events| TimRequest {
        events: Some(events),
        ..in_chat(op::OUTBOX, chat)
    };
    alice.client.call(hand_over(&room, kept.clone())).await;
    assert_eq!(alice.history(&room).await.len(), 2);

    bob.send(&alice.id, "signed by gamma").await;
    let foreign = data(outbox(&mut bob, &alice.id).await);
    let mut damaged = kept[1].to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    for (request, problem) in [
        (hand_over(&bob.id, foreign), "one of the address's hosts"),
        (
            hand_over(&room, vec!["text".into()]),
            "one of the address's hosts",
        ),
        (hand_over(&room, vec![damaged.into()]), "request.events"),
        (hand_over(&room, vec![kept[0].clone(); 65]), "at most 64"),
        (hand_over(&bob.id, kept), "another conversation"),
    ] {
        assert_error(alice.client.try_call(request).await.error, problem);
    }

    // A host that has lost a write is like one that is shown a later checkpoint than it has reached.
    let mute = TimRequest {
        muted: Some(true),
        ..in_chat(op::PREFERENCES, &room)
    };
    alice.client.call(mute).await;
    let checkpoint = outbox(&mut alice, &room).await.checkpoint.unwrap();
    let numbers = Vec::from_iter(checkpoint.split('.').map(|number| number.parse::<u64>().unwrap()));
    let later = (0..numbers.len()).map(|raised| {
        let all = numbers.iter().enumerate();
        Vec::from_iter(all.map(|(index, number)| (number + u64::from(index == raised)).to_string())).join(".")
    });
    for text in later.chain(["damaged".to_owned(), checkpoint.clone()]) {
        let expected = (text != checkpoint).then_some(true);
        assert_eq!(
            is_lost(&mut alice, in_chat(op::OUTBOX, &room), text).await,
            expected
        );
    }
    let foreign = is_lost(
        &mut carol,
        in_chat(op::OUTBOX, &room),
        format!("{}.{}", numbers[0], numbers[1]),
    );
    assert_eq!(foreign.await, Some(true));
    for (text, expected) in [
        ("0.0.0.1".to_owned(), None),
        (format!("0.0.0.{}", u64::MAX), Some(true)),
    ] {
        assert_eq!(is_lost(&mut alice, request(op::OUTBOX), text).await, expected);
    }

    let refused = owner.client.try_call(in_chat(op::OUTBOX, &room)).await;
    assert_error(refused.error, "a local account");
}
