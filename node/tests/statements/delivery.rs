//! Confirmations, offline messages and history (`docs/protocols/wire.md#message-states`).

use super::stage::{SHARED_CLASSES, Stage};
use super::statements;
use crate::support::people::PRIVATE;
use crate::support::person::{DIRECT_HISTORY, Person, business_request, direct, history, numbers, refusal};
use std::time::Duration;
use tim_wire::structs::{business, operation};
use tim_wire::{Command, Tid, TimMessage, TimMessageList, TimReq, WireStruct};

statements!(
    "delivery":
    "a pipelined query sees the preceding change" => pipelined_requests,
    "messages need a confirmation, but the sender's echo does not" => confirmed_messages,
    "notices, revocations, burns and application messages need a confirmation" => confirmed_notices,
    "an unconfirmed message is sent again after 10 s, with a new sync ID and the same ID" => redelivery [waits],
    "messages of one sender arrive in the order sent" => the_order_sent,
    "each device of an account gets every message" => every_device,
    "without offline messages the end marker comes at once" => nothing_waits,
    "offline messages come in batches of ten, oldest first, each after the previous is confirmed" => batches,
    "a message revoked while offline is replaced by a notice with its mid" => a_notice_waits,
    "an unconfirmed batch is delivered again at the next login" => an_unconfirmed_batch,
    "devices that share a cursor get offline messages once, and other devices get them too" => a_shared_cursor,
    "history is inclusive, newest first, and limited by count" => history_by_number,
    "a page of history has at most a hundred messages" => history_has_pages,
    "history goes back from a time" => history_by_time,
    "history needs no friendship" => history_without_friendship,
    "an empty history is an empty list" => an_empty_history,
    "a history request needs type, conversation, mid and count" => history_needs_its_fields,
    "messages in history are as stored" => history_as_stored,
);

/// Covers clients that pipeline their requests.
async fn pipelined_requests(stage: &Stage) {
    /// If the database stalls for longer, the node responds before the messages are stored.
    const OUTCOMES_LIMIT: Duration = Duration::from_secs(2);
    let (mut alice, mut bob) = stage.friends().await;
    for text in ["one", "two", "three"] {
        let sent = tokio::time::Instant::now();
        alice.say(&bob.id, text).await;
        let page = alice.pull(&history(DIRECT_HISTORY, &bob.id, 0, 1)).await;
        let newest = page.first().and_then(|newest| newest.data_string.as_deref());
        assert!(
            newest == Some(text) || sent.elapsed() >= OUTCOMES_LIMIT,
            "{text}: {newest:?}"
        );
    }
    let room = TimReq {
        req_int: Some(PRIVATE),
        ..business_request(business::NEW_ROOM, "topic", None)
    };
    alice.send_struct(Command::Business, &room).await;
    alice.asks(business::USER_ROOMS, "").await;
    let room = alice.ack(Command::Business).await.n;
    let rooms = alice.nodes().await;
    assert_eq!(rooms.nodelist, room.map(|room| vec![room]));
    for text in ["one", "two", "three"] {
        assert_eq!(bob.text().await, text);
    }
    alice.say(&bob.id, "stored").await;
    let stream = direct(&bob.id, operation::STREAM, None, "not stored");
    alice.send_struct(Command::Message, &stream).await;
    // Stored and transient messages take different paths between nodes, so their order is open.
    let mut heard = [bob.message().await.data_string, bob.message().await.data_string];
    heard.sort();
    assert_eq!(heard, ["not stored", "stored"].map(|text| Some(text.to_owned())));
    alice.asks(business::REMOVE_ROSTER, &bob.id).await;
    alice.asks(business::ROSTER, "").await;
    alice.ack(Command::Business).await;
    alice.has_nothing_of(Command::Nodes).await;
}

async fn confirmed_messages(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    alice.say(&bob.id, "hello").await;
    let (echo, sync_id) = alice.unconfirmed_message().await;
    assert!(sync_id.is_none() && echo.mid.is_some(), "{echo:?}");
    let (message, sync_id) = bob.unconfirmed_message().await;
    assert!(sync_id.is_some());
    assert_eq!((message.mid, message.id), (echo.mid, echo.id));
}

async fn confirmed_notices(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mut carol = stage.person(stage.near(), "carol").await;
    carol.add_friend(&bob.id).await;
    assert_eq!(
        wants_confirmation(&mut bob).await.bn_type,
        Some(business::ADD_ROSTER)
    );
    bob.add_friend(&carol.id).await;
    assert_eq!(
        wants_confirmation(&mut carol).await.bn_type,
        Some(business::FRIEND)
    );
    // Bob caused this notice, so it is an echo and needs no confirmation.
    bob.notice(business::FRIEND).await;
    let mid = alice.says(&bob.id, "one").await;
    bob.message().await;
    for (command, od_type) in [
        (Command::RevokeMessage, operation::REVOKE),
        (Command::Message, operation::APPLICATION_FIRST),
    ] {
        let message = direct(&bob.id, od_type, Some(mid), "");
        alice.send_struct(command, &message).await;
        assert_eq!(wants_confirmation(&mut bob).await.od_type, od_type);
        alice.message().await;
    }
    let mid = alice.says(&bob.id, "two").await;
    bob.message().await;
    let burn = direct(&alice.id, operation::BURN, Some(mid), "");
    bob.send_struct(Command::BurnMessage, &burn).await;
    assert_eq!(wants_confirmation(&mut alice).await.od_type, operation::BURN);
}

/// Returns the next message, which must request a confirmation, and confirms it.
async fn wants_confirmation(person: &mut Person) -> TimMessage {
    let (message, sync_id) = person.unconfirmed_message().await;
    person.confirm(sync_id.unwrap()).await;
    message
}

async fn redelivery(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let asked = tokio::time::Instant::now();
    alice.says(&bob.id, "did you get it?").await;
    let (first, first_number) = bob.unconfirmed_message().await;
    let (second, second_number) = bob.unconfirmed_message().await;
    assert!(asked.elapsed() > Duration::from_secs(9), "{:?}", asked.elapsed());
    assert_eq!((first.id, first.mid), (second.id, second.mid));
    assert_ne!(first_number, second_number);
}

async fn the_order_sent(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    for number in 0..25 {
        alice.say(&bob.id, &number.to_string()).await;
    }
    let mut last = 0;
    for number in 0..25 {
        let message = bob.message().await;
        assert_eq!(message.data_string, Some(number.to_string()));
        assert!(message.mid.unwrap() > last);
        last = message.mid.unwrap();
    }
}

async fn every_device(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mut tablet = stage.login(stage.near(), "bob").await;
    let mut own = stage.login(stage.far(), "alice").await;
    let mid = alice.says(&bob.id, "to all of you").await;
    for device in [&mut *bob, &mut tablet, &mut own] {
        assert_eq!(device.message().await.mid, Some(mid));
    }
}

async fn nothing_waits(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    assert_eq!(alice.offline().await, []);
    assert_eq!(alice.offline().await, [], "on every request");
}

/// Logs Bob out, sends him `count` messages, and returns their `mid`s.
async fn send_while_offline(alice: &mut Person, bob: Person, count: usize) -> Vec<i64> {
    let id = bob.id.clone();
    bob.close().await;
    let mut mids = Vec::new();
    for number in 0..count {
        mids.push(alice.says(&id, &number.to_string()).await);
    }
    mids
}

async fn batches(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    let id = bob.id.clone();
    let mids = send_while_offline(&mut alice, bob, 23).await;
    let mut bob = stage.returning(stage.far(), "bob").await;
    bob.ask_offline().await;
    let mut sizes = Vec::new();
    let mut waited = Vec::new();
    loop {
        let frame = bob
            .frame_where(|frame| {
                [Some(Command::OfflineMessages), Some(Command::OfflineEnd)].contains(&frame.command())
            })
            .await;
        if frame.command() == Some(Command::OfflineEnd) {
            assert!(frame.payload.is_empty() && frame.sync_id.is_none());
            break;
        }
        let list = TimMessageList::decode_payload(&frame.payload, stage.encoding).unwrap();
        let messages = list.message_list.unwrap();
        sizes.push(messages.len());
        waited.extend(messages);
        assert!(
            bob.silent(Command::OfflineMessages, Duration::from_millis(100))
                .await,
            "it waits"
        );
        bob.confirm(frame.sync_id.unwrap()).await;
    }
    assert_eq!(sizes, [10, 10, 3]);
    let found: Vec<i64> = waited.iter().filter_map(|message| message.mid).collect();
    assert_eq!(found, mids);
    for (number, message) in waited.into_iter().enumerate() {
        assert_eq!(message.data_string, Some(number.to_string()));
        assert_eq!(message.is_offline, Some(true));
        assert_eq!(message.from_tid, Some(Tid::of(alice.id.as_str())));
    }
    alice.says(&id, "live").await;
    assert_eq!(bob.text().await, "live");
    assert_eq!(bob.offline().await, [], "everything is confirmed");
}

async fn a_notice_waits(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    let id = bob.id.clone();
    let mids = send_while_offline(&mut alice, bob, 2).await;
    let revoke = direct(&id, operation::REVOKE, Some(mids[1]), "");
    alice.accepted(Command::RevokeMessage, &revoke).await;
    let mut bob = stage.returning(stage.far(), "bob").await;
    let waited: Vec<_> = bob
        .offline()
        .await
        .into_iter()
        .map(|message| (message.od_type, message.mid, message.data_string))
        .collect();
    assert_eq!(
        waited,
        [
            (operation::NORMAL, Some(mids[0]), Some("0".to_owned())),
            (operation::REVOKE, Some(mids[1]), None),
        ]
    );
}

async fn an_unconfirmed_batch(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    let mids = send_while_offline(&mut alice, bob, 3).await;
    let mut hasty = stage.returning(stage.far(), "bob").await;
    hasty.ask_offline().await;
    hasty.frame(Command::OfflineMessages).await;
    hasty.close().await;
    let mut bob = stage.returning(stage.near(), "bob").await;
    let again: Vec<_> = bob
        .offline()
        .await
        .iter()
        .filter_map(|message| message.mid)
        .collect();
    assert_eq!(again, mids);
}

async fn a_shared_cursor(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    let id = bob.id.clone();
    bob.close().await;
    for text in ["one", "two", "three"] {
        alice.says(&id, text).await;
    }
    let [phone, tablet] = SHARED_CLASSES;
    let (device, waited) = stage.device(stage.near(), "bob", phone).await;
    assert_eq!(waited, ["one", "two", "three"]);
    device.close().await;
    // The confirmations are durable once the class gets no offline messages.
    loop {
        let (device, waited) = stage.device(stage.near(), "bob", phone).await;
        device.close().await;
        if waited.is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let (mut tablet, waited) = stage.device(stage.far(), "bob", tablet).await;
    assert_eq!(waited, [""; 0], "the other device of the set has it");
    let (mut other, waited) = stage.device(stage.far(), "bob", 1).await;
    assert_eq!(waited, ["one", "two", "three"], "it has a cursor of its own");
    let mid = alice.says(&id, "to all of you").await;
    for device in [&mut tablet, &mut other] {
        assert_eq!(device.message().await.mid, Some(mid));
    }
}

fn with(other: &str, number: i64, count: i64) -> TimReq {
    history(DIRECT_HISTORY, other, number, count)
}

async fn history_by_number(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mut mids = Vec::new();
    for number in 0..6 {
        mids.push(alice.says(&bob.id, &number.to_string()).await);
    }
    mids.reverse();
    assert_eq!(numbers(&alice.pull(&with(&bob.id, 0, 4)).await), mids[..4]);
    let from_the_third = with(&alice.id, mids[2], 2);
    assert_eq!(numbers(&bob.pull(&from_the_third).await), mids[2..4]);
    assert_eq!(numbers(&bob.pull(&with(&alice.id, 0, 1_000_000)).await), mids);
    assert_eq!(numbers(&bob.pull(&with(&alice.id, 1_000_000, 1_000)).await), mids);
}

async fn history_has_pages(stage: &Stage) {
    const PAGE: usize = 100;
    let (mut alice, bob) = stage.friends().await;
    for number in 0..=PAGE {
        alice.say(&bob.id, &number.to_string()).await;
    }
    let mut mids = Vec::new();
    for _ in 0..=PAGE {
        mids.push(alice.message().await.mid.unwrap());
    }
    mids.reverse();
    for count in [1_000_000, i64::MAX] {
        assert_eq!(numbers(&alice.pull(&with(&bob.id, 0, count)).await), mids[..PAGE]);
    }
}

async fn history_without_friendship(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mid = alice.says(&bob.id, "remember").await;
    bob.asks(business::REMOVE_ROSTER, &alice.id).await;
    assert!(bob.ack(Command::Business).await.ok);
    assert_eq!(alice.history_with(&bob.id).await, [mid]);
    assert_eq!(bob.history_with(&alice.id).await, [mid]);
}

async fn history_by_time(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let first = alice.says(&bob.id, "then").await;
    let then = bob.message().await.timestamp.unwrap();
    alice.says(&bob.id, "now").await;
    let by_time = TimReq {
        node2: Some(then.to_string()),
        ..with(&bob.id, 0, 10)
    };
    assert_eq!(numbers(&alice.pull(&by_time).await), [first]);
    let by_both = TimReq {
        req_int: Some(first + 1),
        ..by_time
    };
    let both = numbers(&alice.pull(&by_both).await);
    assert_eq!(both, [first + 1, first], "a number goes before a time");
}

async fn an_empty_history(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    assert_eq!(alice.pull(&with(&bob.id, 0, 10)).await, []);
}

async fn history_needs_its_fields(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let whole = with(&alice.id, 0, 10);
    let without: [fn(&mut TimReq); 5] = [
        |request| request.rtype = None,
        |request| request.node = None,
        |request| request.req_int = None,
        |request| request.req_int2 = None,
        |request| request.node = Some("no id".to_owned()),
    ];
    for (place, change) in without.into_iter().enumerate() {
        let mut request = whole.clone();
        change(&mut request);
        let ack = {
            alice.send_struct(Command::PullMessages, &request).await;
            alice.ack(Command::PullMessages).await
        };
        assert_eq!(refusal(&ack), 4104, "request {place}");
    }
}

async fn history_as_stored(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mut message = direct(&bob.id, operation::NORMAL, None, "text");
    message.data_binary = Some(bytes::Bytes::from_static(&[0, 255, 10]));
    message.udtype = Some(5);
    alice.send_struct(Command::Message, &message).await;
    let delivered = bob.message().await;
    let stored = bob.pull(&with(&alice.id, 0, 1)).await.remove(0);
    assert_eq!(stored.data_string, delivered.data_string);
    assert_eq!((stored.id, stored.is_offline), (delivered.id, None));
    assert_eq!(
        (stored.data_binary, stored.udtype),
        (message.data_binary, Some(5))
    );
    assert_eq!(
        (stored.mid, stored.timestamp),
        (delivered.mid, delivered.timestamp)
    );
    let from = stored.from_tid.unwrap();
    assert_eq!(
        (from.node, from.resource, from.termtyp),
        (alice.id.clone(), None, None)
    );
}
