//! Messages with many reactions: the rows of those, their counts, and their removal.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use tim_core::conversation::{
    Annotations, EntryKind, FIRST_REACTIONS, RoomOperation, SentMessages, Submission, Verdict,
};
use tim_core::feature::FeatureLevel;
use tim_core::id::{AccountId, Mid, Seq};
use tim_core::inbox::Visibility;
use tim_core::placement;
use tim_core::repartition::{Done, Step};
use tim_store::repair::{Findings, Options};
use tim_store::{
    Database, Deletion, EntriesAfter, HistoryQuery, Keep, PageShape, Retention, Store, annotation, erase,
    history, load, retention,
};

use crate::repair::repair;
use crate::repartition::{HALF, Split};
use crate::replication::site::{Site, now_ns};
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, account, on_every_engine};

on_every_engine!(
    reaction_writes_one_row_and_readers_get_counts_or_all,
    deletion_revocation_and_retention_remove_counted_reactions,
    reaction_erased_during_a_cutover_leaves_an_empty_row,
);

const MEMBERS: usize = 41;
/// The two messages of a [`crowded`] room, which follow its creation and its members.
pub(crate) const FIRST: Mid = Mid(MEMBERS as u64 + 2);
const SECOND: Mid = Mid(FIRST.0 + 1);

fn member(number: usize) -> AccountId {
    account(&format!("m{number}"))
}

/// Makes a store count reactions whose bodies are their texts.
pub(crate) fn count_reactions(store: &Store) {
    store.count_reactions_with(|body| String::from_utf8(body.to_vec()).ok());
    store.features().raise(FeatureLevel(8));
}

fn of_founder(room: &Room, operation: RoomOperation, body: Bytes) -> Submission {
    room.submission(&account("f"), &account("f"), operation, body)
}

pub(crate) async fn crowded(database: &Database) -> Room {
    crowd(database, Room::named("room")).await
}

async fn crowd(database: &Database, mut room: Room) -> Room {
    room.ask(database, "f", "f", RoomOperation::Create).await.unwrap();
    let pull = |number| room.submission(&account("f"), &member(number), RoomOperation::Pull, Bytes::new());
    let pulls = (0..MEMBERS).map(pull).collect();
    room.run(database, pulls).await;
    for mid in [FIRST, SECOND] {
        let seq = room.ask(database, "f", "f", RoomOperation::Message).await;
        assert_eq!(seq, Ok(Seq(mid.0)));
    }
    room
}

pub(crate) fn reactions(room: &Room, members: Range<usize>, mid: Mid, text: &'static str) -> Vec<Submission> {
    let react =
        |author: AccountId| room.submission(&author, &author, RoomOperation::React(mid), Bytes::from(text));
    members.map(member).map(react).collect()
}

async fn store(site: &Site, submissions: Vec<Submission>) {
    for verdict in site.submit(submissions).await {
        assert!(matches!(verdict, Verdict::Store { .. }), "{verdict:?}");
    }
}

/// Returns what the row of the first message holds.
pub(crate) async fn first_row(database: &Database, room: &Room) -> Annotations {
    let found = annotation::read(database, &[((room.conversation, Seq(FIRST.0)), EPOCH)], 0).await;
    found.unwrap().remove(0).unwrap().unwrap().annotations
}

async fn erase_member(database: &Database, room: &Room, number: usize) {
    let deletion = Deletion {
        account: member(number),
        begun_ms: 1,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    let mut behind = Some(Seq(0));
    while let Some(seq) = behind {
        let page = erase::entries(database, EPOCH, &room.conversation, &deletion, seq).await;
        behind = page.unwrap().next;
    }
}

async fn n_rows(fresh: &Fresh) -> String {
    fresh.sql("SELECT COUNT(*) FROM tim_reaction").await
}

async fn reaction_writes_one_row_and_readers_get_counts_or_all(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let database = &site.database;
    let room = crowded(database).await;
    store(&site, reactions(&room, 0..9, FIRST, "+")).await;
    assert_eq!(n_rows(&fresh).await, "0", "the last release reads only one row");

    count_reactions(&site.store);
    store(&site, reactions(&room, 9..10, FIRST, "+")).await;
    assert_eq!(n_rows(&fresh).await, "2");
    let bytes_at_the_tenth = fresh.sum("LENGTH(sealed)", "tim_annotation").await;
    store(&site, reactions(&room, 10..MEMBERS - 1, FIRST, "+")).await;
    store(&site, reactions(&room, MEMBERS - 1..MEMBERS, FIRST, "+")).await;
    assert_eq!(
        fresh.sum("LENGTH(sealed)", "tim_annotation").await,
        bytes_at_the_tenth
    );
    let written_once = "SELECT COUNT(*) FROM tim_reaction WHERE version = 1";
    assert_eq!(fresh.sql(written_once).await, "33");

    store(&site, reactions(&room, 20..21, FIRST, "!")).await;
    store(&site, reactions(&room, 21..22, FIRST, "")).await;
    assert_eq!(fresh.sql(written_once).await, "31");
    assert_eq!(
        first_row(database, &room).await.unlisted.by_text(),
        [("+", 31), ("!", 1)]
    );

    let all = Visibility::all();
    let query = HistoryQuery {
        conversation: room.conversation,
        epoch: EPOCH,
        up_to: Some(FIRST),
        not_after_ns: None,
        limit: 1,
        max_bytes: usize::MAX,
    };
    for (accepts_counts, listed) in [(false, MEMBERS), (true, FIRST_REACTIONS)] {
        let shape = PageShape {
            accepts_counts,
            ..PageShape::MESSENGER
        };
        let page = history::annotated_page(database, query, &all, None, shape).await;
        let annotations = page.unwrap().messages.remove(0).1.annotations;
        assert_eq!(
            (annotations.reactions.len(), annotations.reaction_count()),
            (listed, MEMBERS)
        );
    }

    let mut authors = Vec::new();
    let mut after = None;
    for is_last in [false, false, true] {
        let page = history::reaction_page(database, EPOCH, &room.conversation, &all, FIRST, after, 20);
        let page = page.await.unwrap().unwrap();
        assert_eq!(page.next.is_none(), is_last);
        after = page.next;
        authors.extend(page.reactions.into_iter().map(|(author, _)| author));
    }
    assert_eq!(authors.len(), MEMBERS);
    assert_eq!(
        BTreeSet::from_iter(authors),
        BTreeSet::from_iter((0..MEMBERS).map(member))
    );
}

async fn deletion_revocation_and_retention_remove_counted_reactions(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let database = &site.database;
    count_reactions(&site.store);
    let room = crowded(database).await;
    store(&site, reactions(&room, 0..MEMBERS, FIRST, "+")).await;
    store(&site, reactions(&room, 0..10, SECOND, "!")).await;
    assert_eq!(n_rows(&fresh).await, "35");

    erase_member(database, &room, 20).await;
    assert_eq!(n_rows(&fresh).await, "34");
    assert_eq!(first_row(database, &room).await.unlisted.by_text(), [("+", 32)]);

    store(
        &site,
        vec![of_founder(&room, RoomOperation::Revoke(FIRST), Bytes::new())],
    )
    .await;
    assert_eq!(n_rows(&fresh).await, "2");
    let query = EntriesAfter {
        conversation: room.conversation,
        epoch: EPOCH,
        after: Seq(SECOND.0),
        limit: 100,
        max_bytes: usize::MAX,
    };
    let entries = load::entries_after(database, query).await.unwrap();
    let left = entries
        .iter()
        .filter(|entry| entry.kind == EntryKind::RoomReaction);
    assert_eq!(left.count(), 10, "only those of the second message");

    let keep = Keep {
        entries_max: Some(1),
        ..Keep::default()
    };
    let retention = Retention {
        room: keep,
        ..Retention::default()
    };
    retention::trim_page(database, &retention, None, now_ns())
        .await
        .unwrap();
    assert_eq!(n_rows(&fresh).await, "0");
}

async fn reaction_erased_during_a_cutover_leaves_an_empty_row(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let site = Site::of(&split.node().await, "d0", EPOCH, 1);
    let database = &site.database;
    count_reactions(&site.store);
    // During a cutover, the part of the range that stays accepts writes but no deletions.
    let staying = (0..20)
        .map(|number| Room::named(&format!("room-{number}")))
        .find(|room| placement::slot(&room.conversation.0) < HALF);
    let room = crowd(database, staying.unwrap()).await;
    store(&site, reactions(&room, 0..MEMBERS, FIRST, "+")).await;
    split.copied(&site.store).await;
    assert_eq!(
        split.step(&site.store, Step::Close { attempt: 1 }).await,
        Done::Ok
    );

    erase_member(database, &room, 20).await;
    assert_eq!(n_rows(&split.source).await, "33");
    assert_eq!(first_row(database, &room).await.unlisted.by_text(), [("+", 32)]);
    let all = Visibility::all();
    let page = history::reaction_page(database, EPOCH, &room.conversation, &all, FIRST, None, MEMBERS);
    let page = page.await.unwrap().unwrap();
    assert_eq!(
        BTreeSet::from_iter(page.reactions.into_iter().map(|(author, _)| author)),
        BTreeSet::from_iter((0..MEMBERS).filter(|number| *number != 20).map(member))
    );
    assert_eq!(repair(database, Options::default()).await, Findings::default());

    // A new reaction reuses the row, whose version keeps rising.
    store(&site, reactions(&room, 20..21, FIRST, "!")).await;
    let written_thrice = "SELECT COUNT(*) FROM tim_reaction WHERE version = 3";
    assert_eq!(split.source.sql(written_thrice).await, "1");
    assert_eq!(
        first_row(database, &room).await.unlisted.by_text(),
        [("+", 32), ("!", 1)]
    );
}
