//! The transaction of a bulk import. `tim_core` tests its rules.

use std::sync::Arc;

use bytes::Bytes;
use tim_core::conversation::import::{Change, Late, Obstacle, Role, Rules, Unread, Verdict};
use tim_core::conversation::{ConversationOutcome, Entry, EntryKind, RoomCreation, RoomProfile, Standing};
use tim_core::id::{ConversationId, DeviceClass, Epoch, MessageKey, Mid, RoomId, Seq, Version};
use tim_core::journal::Kind;
use tim_core::placement;
use tim_store::import::{self, ConversationImport, Gap, ImportOptions};
use tim_store::{
    Database, EntriesAfter, HistoryQuery, Keep, PositionQuery, Retention, history, load, message, retention,
    room,
};

use crate::journal;
use crate::support::{EPOCH, Engine, Fresh, NOW_NS, Pair, account, append_one, on_every_engine, state_of};

on_every_engine!(
    export_finds_the_newest_request_and_counts_application_messages,
    import_appends_once_and_ends_tenures,
    imported_messages_are_found_compared_and_retained_by_time
);

const SENT_NS: i64 = NOW_NS - 1_000_000_000_000;

fn key(id: u8) -> MessageKey {
    MessageKey::imported([id; 16], &id.to_string())
}

fn message(id: u8, kind: EntryKind, reply_to: Option<u8>) -> Change {
    Change::Message {
        entry: Entry {
            seq: Seq(0),
            mid: None,
            kind,
            key: key(id),
            sender: account("alice"),
            sender_class: DeviceClass(0),
            client_id: None,
            timestamp_ns: SENT_NS + i64::from(id),
            audience: Vec::new(),
            body: Bytes::from(vec![id]),
        },
        reply_to: reply_to.map(key),
        lacks_file: false,
        reactions: Default::default(),
    }
}

fn quote(body: &Bytes, quoted: Mid) -> Bytes {
    Bytes::from(vec![body[0], quoted.0 as u8])
}

fn options(writes: bool, late: Late) -> ImportOptions {
    let rules = Rules {
        members_max: 10,
        late,
        ..Rules::default()
    };
    ImportOptions {
        rules,
        writes,
        quote,
        is_same: |stored, wanted| stored[0] == wanted[0],
    }
}

fn of(conversation: ConversationId, changes: Vec<Change>) -> (Arc<ConversationImport>, Epoch) {
    (
        Arc::new(ConversationImport {
            conversation,
            changes,
        }),
        EPOCH,
    )
}

async fn import(
    database: &Database,
    imports: &[(Arc<ConversationImport>, Epoch)],
    writes: bool,
) -> Vec<Verdict> {
    let results = import::commit(database, imports, options(writes, Late::Append))
        .await
        .unwrap();
    results.into_iter().flat_map(Result::unwrap).collect()
}

fn read(first_unread: u8) -> Change {
    Change::Read {
        account: account("bob"),
        first_unread: Some(key(first_unread)),
        last_cleared: None,
    }
}

async fn import_appends_once_and_ends_tenures(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let other_node = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    let id = RoomId::new("room").unwrap();
    let room = placement::room_conversation(&id);
    pair.befriend(&database).await;
    let direct = (1..=40).map(|id| message(id, EntryKind::Message, (id == 40).then_some(1)));
    let founding = Change::Room {
        room: Box::new(RoomCreation {
            id,
            private: true,
            profile: RoomProfile::default(),
        }),
        founder: account("alice"),
        settings: Default::default(),
        created_ns: SENT_NS,
    };
    let joining = Change::Member {
        account: account("bob"),
        role: Role::Manager,
        restrictions: Default::default(),
    };
    let imports = [
        of(pair.id, direct.chain([read(39)]).collect()),
        of(
            room,
            vec![founding, joining, message(1, EntryKind::RoomMessage, None)],
        ),
    ];

    assert_eq!(import(&database, &imports, false).await, [Verdict::Created; 44]);
    let stale = [(Arc::clone(&imports[0].0), Epoch(7))];
    assert!(
        import::commit(&database, &stale, options(true, Late::Refuse))
            .await
            .unwrap()[0]
            .is_err()
    );
    assert_eq!(state_of(&database, &pair).await.version, Version(2));

    let mut reader = journal::follow(&database).await;
    let (one, other) = tokio::join!(
        Box::pin(import(&database, &imports, true)),
        Box::pin(import(&other_node, &imports, true))
    );
    let mut both = [one, other];
    both.sort_by_key(|verdicts| verdicts[0] != Verdict::Created);
    assert_eq!(both, [[Verdict::Created; 44], [Verdict::Unchanged; 44]]);
    let mut record = journal::changes(&database, &mut reader).await;
    record.deliveries.sort_by_key(|delivery| delivery.seq);
    assert_eq!(
        record.deliveries,
        [
            journal::delivery(room, 1, &["alice", "bob"]),
            journal::delivery(pair.id, 42, &["bob"])
        ]
    );
    let kinds = Vec::from_iter(record.invalidations.iter().map(|invalidation| invalidation.kind));
    assert_eq!(kinds, [[Kind::Activity; 2], [Kind::Membership; 2]].concat());

    let late = append_one(&database, pair.batch(2, vec![pair.message(b"late")])).await;
    assert!(matches!(late, ConversationOutcome::Conflict { .. }), "{late:?}");
    pair.send(&database, 3).await.unwrap();
    let more = [of(
        pair.id,
        vec![message(41, EntryKind::Message, Some(2)), read(40)],
    )];
    assert_eq!(import(&database, &more, true).await, [Verdict::Created; 2]);

    let query = EntriesAfter {
        conversation: pair.id,
        epoch: EPOCH,
        after: Seq(40),
        limit: 10,
        max_bytes: 1 << 20,
    };
    let entries = load::entries_after(&database, query).await.unwrap();
    let bodies = Vec::from_iter(
        entries
            .iter()
            .map(|entry| (entry.is_imported(), entry.body.to_vec())),
    );
    let live = (false, b"text".to_vec());
    assert_eq!(
        bodies,
        [(true, vec![39]), (true, vec![40, 3]), live, (true, vec![41, 4])]
    );
    assert_eq!(entries[3].timestamp_ns, SENT_NS + 41);

    let position = PositionQuery {
        conversation: pair.id,
        epoch: EPOCH,
        account: account("bob"),
    };
    let mut positions = load::reading_positions(&database, &[position]).await.unwrap();
    let unread = positions.remove(0).unwrap().unread_import;
    assert_eq!((unread.after, unread.until), (Seq(41), Seq(44)));
    let runs = import::runs(&database, EPOCH, &pair.id).await.unwrap();
    assert_eq!(runs.skip_forward(Seq(2), Unread::default()), Seq(42));

    let mut members = room::accounts(&database, &room, EPOCH, &[Standing::MEMBER])
        .await
        .unwrap();
    members.sort();
    assert_eq!(members, [account("alice"), account("bob")]);
    let state = load::open_conversations(&database, &[(room, EPOCH)])
        .await
        .unwrap()
        .remove(0)
        .unwrap();
    assert_eq!(
        (state.head, &state.room.unwrap().managers),
        (Seq(1), &vec![account("bob")])
    );
}

async fn imported_messages_are_found_compared_and_retained_by_time(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    let direct = |id| message(id, EntryKind::Message, None);
    let run = async |changes: Vec<Change>, late| {
        let imports = [of(pair.id, changes)];
        let results = Box::pin(import::commit(&database, &imports, options(true, late))).await;
        results.unwrap().remove(0).unwrap()
    };
    // The two notices are newer than the messages. With 70 entries, a search reads the second one and then
    // the fourth.
    pair.befriend(&database).await;
    assert_eq!(
        run((1..=68).rev().map(direct).collect(), Late::Refuse).await,
        [Verdict::Created; 68]
    );
    let query = HistoryQuery {
        conversation: pair.id,
        epoch: EPOCH,
        up_to: None,
        not_after_ns: Some(SENT_NS + 1),
        limit: 10,
        max_bytes: 1 << 20,
    };
    let history = history::page(&database, query).await.unwrap();
    assert_eq!(Vec::from_iter(history.iter().map(|entry| entry.key)), [key(1)]);

    let mut changes = vec![direct(1), direct(2), direct(3), Change::Locate(key(4))];
    if let [
        Change::Message { entry: one, .. },
        Change::Message { entry: other, .. },
        ..,
    ] = &mut changes[..]
    {
        one.sender = account("bob");
        other.body = Bytes::from_static(b"other");
    }
    let expected = [
        Verdict::Differs(Seq(3)),
        Verdict::Differs(Seq(4)),
        Verdict::Unchanged,
        Verdict::At(Some(Seq(6))),
    ];
    assert_eq!(run(changes, Late::Refuse).await, expected);

    pair.send(&database, 3).await.unwrap();
    for id in [69, 70] {
        assert_eq!(
            run(vec![direct(id)], Late::Refuse).await,
            [Verdict::Refused(Obstacle::Late)]
        );
        assert_eq!(run(vec![direct(id)], Late::Append).await, [Verdict::Created]);
    }
    let gap = Gap {
        conversation: pair.id,
        after: Seq(69),
        until: Seq(u64::MAX),
    };
    let mut found = import::imported_within(&database, &[(gap, EPOCH)]).await.unwrap();
    assert_eq!(found.remove(0).unwrap(), [70, 72, 73].map(Seq));

    let retention = Retention {
        direct: Keep {
            entries_max: Some(2),
            ..Keep::default()
        },
        ..Retention::default()
    };
    retention::trim_page(&database, &retention, None, NOW_NS)
        .await
        .unwrap();
    let trimmed = message::trimmed_up_to(&database, EPOCH, &pair.id).await.unwrap();
    assert_eq!(trimmed, Seq(70), "the newest message stays");
    assert_eq!(run(vec![direct(68)], Late::Refuse).await, [Verdict::Expired]);
}

async fn export_finds_the_newest_request_and_counts_application_messages(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    let request = EntryKind::FriendRequest;
    let application = EntryKind::Application;
    let kinds = [
        application,
        request,
        request,
        application,
        EntryKind::Message,
        application,
    ];
    let changes = Vec::from_iter((1..).zip(kinds).map(|(id, kind)| message(id, kind, None)));
    import(&database, &[of(pair.id, changes)], true).await;
    let newest = import::newest_friend_request(&database, EPOCH, &pair.id)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(newest.key, key(3));
    let gap = Gap {
        conversation: pair.id,
        after: newest.seq,
        until: Seq(u64::MAX),
    };
    assert_eq!(
        import::count_outside_history(&database, EPOCH, &gap)
            .await
            .unwrap(),
        2
    );
}
