//! Retention and account deletion in replicated conversations.

use tim_core::conversation::SentMessages;
use tim_core::id::{AccountId, ConversationId};
use tim_store::{Deletion, Detached, Keep, Removal, Retention, erase, load, outbox, replication, retention};

use super::*;
use crate::secrets::contains;

on_every_engine!(
    retention_waits_for_peers_and_a_baseline_replaces_trimmed_events,
    cursor_does_not_wait_for_an_event_older_than_an_expired_one,
    room_baseline_carries_every_member,
    deleted_account_leaves_events_and_replicas,
);

async fn keep_newest(site: &Site, entries: u64) -> u64 {
    let keep = Keep {
        entries_max: Some(entries),
        ..Keep::default()
    };
    let retention = Retention {
        direct: keep,
        room: keep,
        system: keep,
    };
    retention::trim_page(&site.database, &retention, None, now_ns())
        .await
        .unwrap()
        .removed
}

/// Returns the number of parts on each page.
async fn send_baseline(from: &Site, to: &Site, conversation: &ConversationId) -> Vec<usize> {
    let mut after = None;
    let mut pages = Vec::new();
    loop {
        let page = replication::baseline(&from.database, EPOCH, conversation, after.as_ref())
            .await
            .unwrap();
        pages.push(page.parts.len());
        assert!(page.parts.is_empty() || to.receive(page.parts).await);
        after = page.next;
        if after.is_none() {
            return pages;
        }
    }
}

async fn retention_waits_for_peers_and_a_baseline_replaces_trimmed_events(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let east = &two.east;
    let west = &two.west;
    let pair = Pair::new("carol", "dave");
    east.send(submission(
        &pair,
        &pair.one,
        &pair.other,
        Operation::AddFriend,
        b"",
    ))
    .await;
    east.send(submission(
        &pair,
        &pair.other,
        &pair.one,
        Operation::AddFriend,
        b"",
    ))
    .await;
    east.submit(["3", "4", "5"].map(|text| pair.message(text.as_bytes())).into())
        .await;
    let first = east.log(pair.id, 1).await[0].event().unwrap().0;
    assert_eq!(keep_newest(east, 2).await, 0);
    assert_eq!(send_baseline(east, west, &pair.id).await, [0]);
    // West acknowledges entries and then loses them.
    east.settle(2, pair.id, 1, 2).await;
    assert_eq!(keep_newest(east, 2).await, 2);
    east.settle(2, pair.id, 3, 5).await;
    assert_eq!(keep_newest(east, 2).await, 1);
    assert_eq!(two.databases[0].sql("SELECT COUNT(*) FROM tim_event").await, "2");
    let wanted = [((pair.id, vec![first]), EPOCH)];
    assert_eq!(
        replication::has_events(&east.database, &wanted).await.unwrap(),
        [Ok(true)]
    );

    assert!(!west.receive(east.log(pair.id, 0).await).await);
    send_baseline(east, west, &pair.id).await;
    assert!(west.receive(east.log(pair.id, 0).await).await);
    assert_eq!(west.texts(pair.id).await, ["5", "4"]);
    assert!(state_of(&west.database, &pair).await.relations.are_friends());
    let Page::Events(events) = west.page(pair.id, 1, 1).await else {
        panic!("a read must pass over the baseline's entries")
    };
    assert_eq!(events[0].submission.body, "4");
    west.send(pair.message(b"6")).await;
    two.exchange().await;
    assert_eq!(east.texts(pair.id).await, ["6", "5", "4"]);
    // The floor survives appends, although retention changed the replica without the conversation.
    assert_eq!(
        replication::has_events(&east.database, &wanted).await.unwrap(),
        [Ok(true)]
    );
    let newest = east.log(pair.id, 6).await[0].event().unwrap().0;
    assert_eq!(east.page(pair.id, 7, 7).await, Page::End(vec![newest]));
}

async fn cursor_does_not_wait_for_an_event_older_than_an_expired_one(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let east = &two.east;
    let west = &two.west;
    let pair = &two.pair;
    east.send(pair.message(b"never shipped")).await;
    west.send(pair.message(b"expired")).await;
    west.send(pair.message(b"kept")).await;
    let cursor = CursorId {
        conversation: pair.id,
        account: pair.other.clone(),
        class: DeviceClass(1),
    };
    east.confirm(&cursor, 3).await;
    assert_eq!(east.ship_cursors(west).await, 1);
    west.settle(1, pair.id, 3, 4).await;
    keep_newest(west, 1).await;
    assert_eq!(east.ship_cursors(west).await, 0);
    assert!(west.cursor(&cursor).await < Some(4));
}

async fn room_baseline_carries_every_member(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let east = &two.east;
    let west = &two.west;
    let room = Room::named("room");
    east.send(in_room(&room, "alice", "alice", RoomOperation::Create))
        .await;
    let pull = |number| in_room(&room, "alice", &format!("member-{number}"), RoomOperation::Pull);
    east.submit((0..260).map(pull).collect()).await;
    east.send(in_room(&room, "alice", "alice", RoomOperation::Message))
        .await;
    east.settle(2, room.conversation, 1, 262).await;
    keep_newest(east, 1).await;
    assert_eq!(
        send_baseline(east, west, &room.conversation).await,
        [1 + 256, 5 + 1]
    );
    assert!(west.receive(east.log(room.conversation, 0).await).await);
    assert_eq!(members(west, &room).await, members(east, &room).await);
    assert_eq!(west.texts(room.conversation).await, ["from alice"]);
}

async fn deleted_account_leaves_events_and_replicas(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let east = &two.east;
    let west = &two.west;
    let room = Room::named("room");
    let pair = Pair::new("mallory", "bob");
    let database = &two.east.database;
    for (sender, peer) in [(&pair.one, &pair.other), (&pair.other, &pair.one)] {
        east.send(submission(&pair, sender, peer, Operation::AddFriend, b""))
            .await;
    }
    east.send(pair.message(b"erased")).await;
    east.send(submission(
        &pair,
        &pair.other,
        &pair.one,
        Operation::Message,
        b"kept",
    ))
    .await;
    east.send(in_room(&room, "mallory", "mallory", RoomOperation::Create))
        .await;
    east.send(in_room(&room, "mallory", "bob", RoomOperation::Pull))
        .await;
    let webhooks = async || {
        outbox::count_waiting_events(database, Recipient::Webhook, 100)
            .await
            .unwrap()
    };
    let before = webhooks().await;

    let detach = async || {
        erase::detach_from_room(database, EPOCH, &room.id, &pair.one, now_ns(), false)
            .await
            .unwrap()
    };
    erase::detach_from_chat(database, EPOCH, &pair.id).await.unwrap();
    assert_eq!([detach().await, detach().await], [Detached::Restate; 2]);
    assert_eq!(webhooks().await, before);
    let system = AccountId::system();
    east.send(room.submission(&system, &system, RoomOperation::Restate, Bytes::new()))
        .await;
    assert_eq!(detach().await, Detached::Done);
    let deletion = Deletion {
        account: pair.one.clone(),
        begun_ms: 1,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    for conversation in [pair.id, room.conversation] {
        erase::entries(database, EPOCH, &conversation, &deletion, Seq(0))
            .await
            .unwrap();
        for event in east.log(conversation, 1).await {
            assert!(
                !contains(&event.encode_replicated().unwrap(), b"mallory"),
                "{event:?}"
            );
        }
    }
    east.ship(west).await;
    for site in [east, west] {
        assert_eq!(site.texts(pair.id).await, ["kept"]);
        assert!(!state_of(&site.database, &pair).await.relations.are_friends());
        let mut states = load::open_conversations(&site.database, &[(room.conversation, EPOCH)])
            .await
            .unwrap();
        assert_eq!(states.remove(0).unwrap().room.unwrap().founder, pair.other);
    }
    keep_newest(east, 1).await;
    let baseline = replication::baseline(database, EPOCH, &pair.id, None)
        .await
        .unwrap()
        .parts;
    assert!(!baseline.is_empty());
    assert!(
        !baseline
            .iter()
            .any(|part| contains(&part.encode_replicated().unwrap(), b"mallory"))
    );

    east.send(submission(
        &pair,
        &pair.other,
        &account("carol"),
        Operation::AddFriend,
        b"",
    ))
    .await;
    for conversation in [pair.id, room.conversation] {
        while erase::remove_conversation(database, EPOCH, &conversation)
            .await
            .unwrap()
            == Removal::Some
        {}
    }
    for table in ["tim_event", "tim_replica", "tim_owed"] {
        assert_eq!(
            two.databases[0]
                .sql(&format!("SELECT COUNT(*) FROM {table}"))
                .await,
            "0",
            "{table}"
        );
    }
}
