//! The outbox: one event per message, written in its transaction and kept until it is delivered.

use tim_core::conversation::{ConversationOutcome, Operation, RoomOperation};
use tim_core::placement;
use tim_core::repartition::{Done, Step};
use tim_store::{
    Announce, Database, Event, EventBody, Recipient, RoomEvent, StorageKeys, Store, StoreConfig, migration,
    outbox,
};

use crate::jobs::expire;
use crate::repartition::{HALF, Split};
use crate::room::Room;
use crate::support::{
    CLUSTER, EPOCH, Engine, Fresh, KEY, NOW_NS, Pair, Raw, account, append_one, database_name,
    on_every_engine, stored, submission, whole,
};

pub(crate) async fn announcing(fresh: &Fresh) -> Database {
    let config = StoreConfig {
        cluster: CLUSTER.to_owned(),
        keys: StorageKeys::single(KEY.into()).unwrap(),
    };
    let announce = Announce {
        messages: true,
        rooms: true,
        ..Announce::default()
    };
    let store = Store::announcing(config, announce);
    let name = database_name("d0");
    store.configure([(name.clone(), fresh.dsn.as_str())]).unwrap();
    let database = store.database(&name).unwrap();
    migration::prepare(&database).await.unwrap();
    migration::create_fences(&database, &whole("d0")).await.unwrap();
    database
}

fn texts(events: &[Event]) -> Vec<&[u8]> {
    events
        .iter()
        .map(|event| match &event.happened {
            Some(EventBody::Message { entry, .. }) => &entry.body[..],
            other => panic!("{other:?}"),
        })
        .collect()
}

async fn every_message_leaves_one_event_until_it_is_removed(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = announcing(&fresh).await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let messages = [pair.message(b"one"), pair.message(b"two")];
    let outcome = append_one(&database, pair.batch(2, messages.to_vec())).await;
    assert_eq!(stored(&outcome).len(), 2);
    // A duplicate adds no event.
    append_one(&database, pair.batch(3, messages.to_vec())).await;
    let events = outbox::waiting_events(&database, Recipient::Webhook, 10)
        .await
        .unwrap();
    assert_eq!(events.len(), 2, "and none of the friend requests: {events:?}");
    assert_eq!(texts(&events), [b""; 2], "a copy would outlive an erasure");
    let Some(EventBody::Message {
        conversation,
        to,
        entry,
    }) = &events[0].happened
    else {
        panic!("{events:?}");
    };
    assert_eq!(
        (conversation, to, &entry.sender),
        (&pair.id, &pair.other, &pair.one)
    );
    assert_eq!((events[0].id, events[0].at_ns), (entry.key.0, entry.timestamp_ns));
    assert_eq!(
        outbox::count_waiting_events(&database, Recipient::Webhook, 10)
            .await
            .unwrap(),
        2
    );
    outbox::remove_events(&database, &events[..1]).await.unwrap();
    let left = outbox::waiting_events(&database, Recipient::Webhook, 10)
        .await
        .unwrap();
    assert_eq!(left, &events[1..]);
    outbox::remove_events(&database, &events).await.unwrap();
    assert_eq!(
        outbox::count_waiting_events(&database, Recipient::Webhook, 10)
            .await
            .unwrap(),
        0
    );
}

async fn moved_event_has_one_copy_per_recipient(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let accounts = [(account("alice"), EPOCH)];
    let put = outbox::put_presence_events(&database, &accounts, true, &[Recipient::Router], NOW_NS);
    put.await.unwrap();
    let events = outbox::waiting_events(&database, Recipient::Router, 10)
        .await
        .unwrap();
    let recipients = [
        Recipient::Webhook,
        Recipient::Tenant(100),
        Recipient::Tenant(32_767),
    ];
    let copies = recipients.map(|to| (events[0].clone(), to));
    for _ in 0..2 {
        outbox::move_events(&database, &events, &copies).await.unwrap();
    }
    assert_eq!(
        outbox::waiting_events(&database, Recipient::Router, 10)
            .await
            .unwrap(),
        []
    );
    // A repartition leaves such a row.
    let mut raw = Raw::open(&fresh).await;
    raw.run("UPDATE tim_outbox SET sent = 1 WHERE target = 32767")
        .await;
    assert_eq!(expire(&database, 0).await, 1);
    for to in &recipients[..2] {
        let queued = outbox::waiting_events(&database, *to, 10).await.unwrap();
        assert_eq!((queued.len(), queued[0].at_ns), (1, NOW_NS));
        assert_eq!(queued[0].happened, events[0].happened);
    }
}

async fn only_reminders_expire_unsent(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    put(&database, &["alice"], true, NOW_NS).await;
    let events = outbox::waiting_events(&database, Recipient::Webhook, 10)
        .await
        .unwrap();
    let copies = [Recipient::Router, Recipient::Reminders].map(|to| (events[0].clone(), to));
    outbox::move_events(&database, &events, &copies).await.unwrap();
    let after_days = |days: i64| NOW_NS / 1_000_000 + days * 86_400_000;
    assert_eq!(expire(&database, after_days(6)).await, 0);
    assert_eq!(expire(&database, after_days(8)).await, 1);
    let left = outbox::count_waiting_events(&database, Recipient::Reminders, 10);
    assert_eq!(left.await.unwrap(), 0);
}

async fn events_are_off_by_default(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = announcing(&fresh).await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    append_one(&database, pair.batch(2, vec![pair.message(b"secret")])).await;
    let silent = fresh.node().await;
    append_one(&silent, pair.batch(3, vec![pair.message(b"more")])).await;
    let refused = submission(&pair, &pair.one, &account("carol"), Operation::Message, b"x");
    let outcome = append_one(&silent, pair.batch(4, vec![refused])).await;
    assert!(matches!(outcome, ConversationOutcome::Done { .. }));
    assert_eq!(
        outbox::count_waiting_events(&silent, Recipient::Webhook, 10)
            .await
            .unwrap(),
        1
    );
}

async fn room_messages_and_changes_add_events(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = announcing(&fresh).await;
    let mut room = Room::named("room");
    for (sender, target, operation) in [
        ("f", "f", RoomOperation::Create),
        ("f", "p", RoomOperation::Pull),
        ("a", "a", RoomOperation::Join),
        ("p", "p", RoomOperation::Message),
        ("f", "p", RoomOperation::Kick),
        ("f", "f", RoomOperation::Cancel),
    ] {
        room.ask(&database, sender, target, operation).await.unwrap();
    }
    let events = outbox::waiting_events(&database, Recipient::Webhook, 10)
        .await
        .unwrap();
    let mut changes = Vec::new();
    let mut said = 0;
    for event in &events {
        match event.happened.as_ref().unwrap() {
            EventBody::RoomChanged { room: of, change, by } => {
                assert_eq!((of, by), (&room.id, &account("f")));
                changes.push(change.clone());
            }
            EventBody::RoomMessage { room: of, entry } => {
                assert_eq!((of, &entry.sender), (&room.id, &account("p")));
                assert!(entry.body.is_empty());
                said += 1;
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(said, 1);
    // A join request adds no event. All events have the same timestamp, so their order is arbitrary.
    let expected = [
        RoomEvent::Created,
        RoomEvent::Joined(account("p")),
        RoomEvent::Left(account("p")),
        RoomEvent::Cancelled,
    ];
    assert_eq!(changes.len(), expected.len());
    assert!(expected.iter().all(|news| changes.contains(news)), "{changes:?}");
}

const RECIPIENTS: [Recipient; 2] = [Recipient::Webhook, Recipient::LoginStates];

async fn presence_events_are_queued_per_recipient(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let alice = account("alice");
    for news in [true, false] {
        assert_eq!(put(&database, &["alice"], true, NOW_NS).await, [news]);
    }
    for to in RECIPIENTS {
        let events = outbox::waiting_events(&database, to, 10).await.unwrap();
        let [event] = &events[..] else {
            panic!("{events:?}");
        };
        let happened = EventBody::Presence {
            account: alice.clone(),
            online: true,
        };
        assert_eq!((event.at_ns, event.happened.as_ref()), (NOW_NS, Some(&happened)));
        outbox::remove_events(&database, &events).await.unwrap();
        assert!(
            outbox::waiting_events(&database, to, 10)
                .await
                .unwrap()
                .is_empty()
        );
    }
}

async fn put(database: &Database, names: &[&str], online: bool, at_ns: i64) -> Vec<bool> {
    let accounts: Vec<_> = names.iter().map(|name| (account(name), EPOCH)).collect();
    let put = outbox::put_presence_events(database, &accounts, online, &RECIPIENTS, at_ns);
    let news = put.await.unwrap().into_iter().map(Result::unwrap);
    news.collect()
}

async fn presence_change_is_reported_once_and_online_accounts_are_listed(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    assert_eq!(put(&database, &["alice"], false, NOW_NS).await, [false]);
    assert_eq!(
        put(&database, &["alice", "bob"], true, NOW_NS).await,
        [true, true]
    );
    assert_eq!(
        put(&database, &["bob", "carol"], true, NOW_NS + 1).await,
        [false, true]
    );
    let first = outbox::reported_online(&database, None, 2).await.unwrap();
    let rest = outbox::reported_online(&database, first.last().map(Event::position), 2)
        .await
        .unwrap();
    assert_eq!((first.len(), rest.len(), rest[0].at_ns), (2, 1, NOW_NS + 1));
    assert_eq!(
        put(&database, &["bob", "carol"], false, NOW_NS + 2).await,
        [true, true]
    );
    assert_eq!(put(&database, &["bob"], false, NOW_NS + 3).await, [false]);
    assert_eq!(
        outbox::reported_online(&database, None, 10).await.unwrap().len(),
        1
    );
    // The change is reported whether or not the old marker has been swept.
    assert_eq!(put(&database, &["carol"], true, NOW_NS + 4).await, [true]);
    expire(&database, 0).await;
    assert_eq!(put(&database, &["bob"], true, NOW_NS + 4).await, [true]);
    assert_eq!(
        outbox::reported_online(&database, None, 10).await.unwrap().len(),
        3
    );
    let events = outbox::waiting_events(&database, Recipient::Webhook, 100)
        .await
        .unwrap();
    assert_eq!(events.len(), 7);
}

/// Old events of a range that has moved away or is incoming do not hide the others.
async fn events_of_a_moved_range_do_not_block_the_others(engine: Engine) {
    let split = Split::new(engine, Engine::Sqlite).await;
    let store = split.node().await;
    let database = store.database(&database_name("d0")).unwrap();
    let names: Vec<String> = (0..60).map(|number| format!("account-{number}")).collect();
    let is_moved = |name: &&str| placement::slot(name.as_bytes()) >= HALF;
    let (moved, stays): (Vec<&str>, Vec<&str>) = names.iter().map(String::as_str).partition(is_moved);
    put(&database, &moved, true, NOW_NS).await;
    put(&database, &stays, true, NOW_NS + 1).await;
    split.copied(&store).await;
    split.step(&store, Step::Close { attempt: 1 }).await;
    split.drain_all(&store).await;
    let done = split.step(&store, Step::Move { attempt: 1 }).await;
    assert_eq!(done, Done::Moved(true));
    let events = outbox::waiting_events(&database, Recipient::Webhook, 5)
        .await
        .unwrap();
    assert_eq!(events.len(), 5);
    assert!(events.iter().all(|event| event.at_ns == NOW_NS + 1));
}

async fn older_database_gets_the_outbox(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    drop(fresh.node().await);
    let mut raw = Raw::open(&fresh).await;
    raw.run("DROP TABLE tim_outbox").await;
    raw.run("DELETE FROM tim_migration WHERE version = 'm0002_outbox'")
        .await;
    let database = fresh.node().await;
    put(&database, &["alice"], true, NOW_NS).await;
    assert_eq!(
        outbox::count_waiting_events(&database, Recipient::Webhook, 10)
            .await
            .unwrap(),
        1
    );
}

on_every_engine!(
    every_message_leaves_one_event_until_it_is_removed,
    events_are_off_by_default,
    only_reminders_expire_unsent,
    moved_event_has_one_copy_per_recipient,
    room_messages_and_changes_add_events,
    presence_events_are_queued_per_recipient,
    presence_change_is_reported_once_and_online_accounts_are_listed,
    events_of_a_moved_range_do_not_block_the_others,
    older_database_gets_the_outbox,
);
