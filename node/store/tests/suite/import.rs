//! The transaction of a bulk import. `tim_core` tests its rules.

use std::sync::Arc;

use bytes::Bytes;
use tim_core::conversation::import::{Change, Role, Rules, Unread, Verdict};
use tim_core::conversation::{ConversationOutcome, Entry, EntryKind, RoomCreation, RoomProfile, Standing};
use tim_core::id::{ConversationId, DeviceClass, Epoch, MessageKey, Mid, RoomId, Seq, Version};
use tim_core::journal::Kind;
use tim_core::placement;
use tim_store::import::{ConversationImport, ImportOptions};
use tim_store::{Database, EntriesAfter, PositionQuery};

use crate::journal;
use crate::support::{EPOCH, Engine, Fresh, NOW_NS, Pair, account, append_one, on_every_engine, state_of};

on_every_engine!(import_appends_once_and_ends_tenures);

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
    }
}

fn quote(body: &Bytes, quoted: Mid) -> Bytes {
    Bytes::from(vec![body[0], quoted.0 as u8])
}

fn options(writes: bool) -> ImportOptions {
    let rules = Rules {
        members_max: 10,
        is_comparison: false,
    };
    ImportOptions { rules, writes, quote }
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
    let results = database.import(imports, options(writes)).await.unwrap();
    results.into_iter().flat_map(Result::unwrap).collect()
}

fn read(first_unread: u8) -> Change {
    Change::Read {
        account: account("bob"),
        first_unread: Some(key(first_unread)),
    }
}

async fn import_appends_once_and_ends_tenures(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (database, other_node) = (fresh.node().await, fresh.node().await);
    let (pair, id) = (Pair::new("alice", "bob"), RoomId::new("room").unwrap());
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
        created_ns: SENT_NS,
    };
    let joining = Change::Member {
        account: account("bob"),
        role: Role::Manager,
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
    assert!(database.import(&stale, options(true)).await.unwrap()[0].is_err());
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
    record.heads.sort_by_key(|head| head.seq);
    assert_eq!(
        record.heads,
        [
            journal::head(room, 1, &["alice", "bob"]),
            journal::head(pair.id, 42, &["bob"])
        ]
    );
    let kinds = Vec::from_iter(record.marks.iter().map(|mark| mark.kind));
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
    let entries = database.entries_after(query).await.unwrap();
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
    let mut positions = database.reading_positions(&[position]).await.unwrap();
    let unread = positions.remove(0).unwrap().unread_import;
    assert_eq!((unread.after, unread.until), (Seq(41), Seq(44)));
    let runs = database.imported_runs(EPOCH, &pair.id).await.unwrap();
    assert_eq!(runs.skip_forward(Seq(2), Unread::default()), Seq(42));

    let mut members = database
        .room_accounts(&room, EPOCH, &[Standing::MEMBER])
        .await
        .unwrap();
    members.sort();
    assert_eq!(members, [account("alice"), account("bob")]);
    let state = database
        .open_conversations(&[(room, EPOCH)])
        .await
        .unwrap()
        .remove(0)
        .unwrap();
    assert_eq!(
        (state.head, &state.room.unwrap().managers),
        (Seq(1), &vec![account("bob")])
    );
}
