//! Edits and reactions: their index, its removal, and room moderation in stored form.

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tim_core::conversation::{
    EntryKind, Operation, Refusal, RoomBody as _, RoomConfiguration, RoomMute, RoomOperation, RoomSettings,
    SentMessages, Submission, Verdict, Window, Windows,
};
use tim_core::id::{AccountId, ConversationId, Epoch, Mid, Seq};
use tim_core::inbox::Visibility;
use tim_core::placement;
use tim_store::{
    Annotated, Database, Deletion, EntriesAfter, HistoryQuery, Keep, PageShape, Retention, StandingQuery,
    annotation, erase, history, live, load, member_state, retention, room,
};

use crate::repartition::{HALF, Split};
use crate::replication::site::{Site, now_ns};
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, Pair, account, on_every_engine, state_of, submission};

on_every_engine!(
    annotations_are_read_within_a_byte_limit_and_erased_with_their_message,
    large_messages_are_changed_repeated_and_paged_like_small_ones,
    retention_and_account_deletion_remove_annotations,
    prefetching_changes_no_page,
    history_is_limited_to_windows_with_full_pages,
);

pub(crate) fn edit(pair: &Pair, mid: Mid, text: &[u8]) -> Submission {
    submission(pair, &pair.one, &pair.other, Operation::Edit(mid), text)
}

pub(crate) fn reaction(pair: &Pair, by: &AccountId, mid: Mid, text: &[u8]) -> Submission {
    let peer = if *by == pair.one { &pair.other } else { &pair.one };
    submission(pair, by, peer, Operation::React(mid), text)
}

fn revocation(pair: &Pair, mid: Mid) -> Submission {
    submission(pair, &pair.one, &pair.other, Operation::Revoke(mid), b"")
}

/// Returns a message's latest edit and its reactions, as text.
pub(crate) async fn annotations_of(
    database: &Database,
    epoch: Epoch,
    conversation: ConversationId,
    seq: u64,
) -> String {
    let found = annotation::read(database, &[((conversation, Seq(seq)), epoch)], 0).await;
    let Annotated { annotations, edit } = found.unwrap().remove(0).unwrap().unwrap();
    let text = |body: &Bytes| String::from_utf8_lossy(body).into_owned();
    let reactions = annotations.reactions.iter();
    let reactions =
        reactions.map(|(account, reaction)| format!("{}:{}", account.as_str(), text(&reaction.body)));
    let parts: Vec<String> = edit
        .iter()
        .map(|edit| text(&edit.body))
        .chain(reactions)
        .collect();
    parts.join(" ")
}

/// Returns the non-empty bodies of a conversation's entries.
async fn bodies(site: &Site, conversation: ConversationId) -> Vec<Bytes> {
    let query = EntriesAfter {
        conversation,
        epoch: site.epoch,
        after: Seq(2),
        limit: 100,
        max_bytes: usize::MAX,
    };
    let entries = load::entries_after(&site.database, query)
        .await
        .unwrap()
        .into_iter();
    entries
        .map(|entry| entry.body)
        .filter(|body| !body.is_empty())
        .collect()
}

async fn n_rows(fresh: &Fresh) -> String {
    fresh.sql("SELECT COUNT(*) FROM tim_annotation").await
}

async fn annotations_are_read_within_a_byte_limit_and_erased_with_their_message(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let pairs = [Pair::new("alice", "bob"), Pair::new("alice", "carol")];
    for pair in &pairs {
        pair.befriend(&site.database).await;
        site.submit(vec![pair.message(b"first"), pair.message(b"second")])
            .await;
    }
    let [pair, other] = &pairs;
    let large = vec![b'x'; 20_000];
    // More edits than one query erases.
    let edits = (0..20).map(|number| edit(pair, Mid(3), format!("edit{number}").as_bytes()));
    site.submit(edits.collect()).await;
    site.send(reaction(pair, &pair.other, Mid(3), b"no")).await;
    site.send(reaction(pair, &pair.other, Mid(3), b"yes")).await;
    site.send(edit(other, Mid(3), &large)).await;
    site.send(reaction(other, &other.other, Mid(4), &large)).await;
    assert_eq!(
        annotations_of(&site.database, EPOCH, pair.id, 3).await,
        "edit19 bob:yes"
    );

    let wanted =
        [(pair, 4), (other, 3), (other, 4), (pair, 3)].map(|(pair, seq)| ((pair.id, Seq(seq)), EPOCH));
    let read = async |max_bytes| {
        let found = annotation::read(&site.database, &wanted, max_bytes)
            .await
            .unwrap();
        found
            .into_iter()
            .map_while(Result::unwrap)
            .collect::<Vec<Annotated>>()
    };
    let all = read(usize::MAX).await;
    assert_eq!(all[0], Annotated::default());
    assert_eq!(all[1].edit.as_ref().unwrap().body, large);
    assert_eq!(all[2].annotations.reactions[&other.other].body, large);
    assert_eq!(all[3].edit.as_ref().unwrap().body, "edit19");
    assert_eq!(read(0).await, all[..2]);
    assert_eq!(read(30_000).await, all[..3]);

    site.submit(vec![edit(pair, Mid(3), b"same batch"), revocation(pair, Mid(3))])
        .await;
    assert_eq!(bodies(&site, pair.id).await, ["second"]);
    assert_eq!(n_rows(&fresh).await, "2");
}

/// Without a head, a page looks up the annotations of exactly its messages.
async fn prefetching_changes_no_page(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&site.database).await;
    let mut random = StdRng::seed_from_u64(1);
    let mut mids = Vec::new();
    for round in 0..6 {
        let head = state_of(&site.database, &pair).await.head.0;
        site.submit(Vec::from_iter((0..4).map(|_| pair.message(b"text"))))
            .await;
        mids.extend((1..=4).map(|offset| Mid(head + offset)));
        let change = |number: u8| {
            let mid = mids[random.random_range(0..mids.len())];
            let text = [b'a' + number];
            if random.random() {
                edit(&pair, mid, &text)
            } else {
                reaction(&pair, &pair.other, mid, &text)
            }
        };
        site.submit((0..=3 * round).map(change).collect()).await;
    }
    let database = &site.database;
    let all = Visibility::all();
    let head = history::reader(database, EPOCH, &pair.id, &pair.one)
        .await
        .unwrap()
        .head;
    for _ in 0..30 {
        let mid = Some(Mid(random.random_range(0..=head.unwrap().0)));
        let query = HistoryQuery {
            conversation: pair.id,
            epoch: EPOCH,
            up_to: mid,
            not_after_ns: None,
            limit: random.random_range(1..8),
            max_bytes: usize::MAX,
        };
        let after = mid.filter(|_| random.random());
        let page =
            |head| history::annotated_page(database, query, &all, after, PageShape::MESSENGER.up_to(head));
        let expected = page(None).await.unwrap().messages;
        assert_eq!(
            page(head).await.unwrap().messages,
            expected,
            "{query:?} {after:?}"
        );
    }
    // More annotations lie between these two than are prefetched.
    let by_mid = async |mids: &[Mid]| {
        history::messages_by_mid(database, EPOCH, &pair.id, &all, mids, usize::MAX)
            .await
            .unwrap()
            .messages
            .remove(0)
    };
    assert_eq!(by_mid(&[mids[0], mids[23]]).await, by_mid(&mids[..1]).await);
}

async fn large_messages_are_changed_repeated_and_paged_like_small_ones(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let pair = Pair::new("alice", "bob");
    site.store
        .merge_edits_with(|message, edit| Some([&message[..], &edit[..]].concat().into()));
    pair.befriend(&site.database).await;
    let large = vec![b'x'; 20_000];
    let messages = Vec::from_iter((0..3).map(|_| pair.message(&large)));
    site.submit(messages.clone()).await;
    let changes = vec![
        edit(&pair, Mid(3), b"!"),
        revocation(&pair, Mid(4)),
        reaction(&pair, &pair.other, Mid(5), b"yes"),
        messages[2].clone(),
    ];
    let verdicts = site.submit(changes).await;
    assert!(matches!(&verdicts[3], Verdict::Known(_)));

    let database = &site.database;
    let mids = [3, 4, 5, 99].map(Mid);
    let all = Visibility::all();
    let everything = Visibility::all();
    let existing = history::existing_messages(database, EPOCH, &pair.id, &everything, &mids).await;
    assert_eq!(existing.unwrap(), [Mid(3), Mid(5)]);
    for (max_bytes, expected) in [(0, &[(20_001, 1)][..]), (50_000, &[(20_001, 1), (20_000, 3)][..])] {
        let page = history::messages_by_mid(database, EPOCH, &pair.id, &all, &mids, max_bytes);
        let page = page.await.unwrap();
        let sizes = page
            .messages
            .iter()
            .map(|(entry, annotated)| (entry.body.len(), annotated.bytes()));
        assert_eq!(Vec::from_iter(sizes), expected);
        assert_eq!(page.is_cut, max_bytes == 0);
    }
    let wanted = [4, 5].map(|seq| ((pair.id, Seq(seq)), EPOCH));
    let sizes = live::sizes(database, &wanted).await.unwrap();
    assert!(matches!(sizes[..], [Ok(0), Ok(20_001..)]));
    let live = live::entries(database, &wanted).await.unwrap();
    assert!(matches!(&live[..], [Ok(None), Ok(Some(entry))] if entry.body == large));
}

async fn retention_and_account_deletion_remove_annotations(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&site.database).await;
    let of_bob = submission(&pair, &pair.other, &pair.one, Operation::Message, b"of bob");
    site.submit(vec![pair.message(b"old"), pair.message(b"of alice"), of_bob])
        .await;
    let reactions = [
        (&pair.other, 3),
        (&pair.other, 4),
        (&pair.other, 5),
        (&pair.one, 5),
    ];
    let reactions = reactions.map(|(by, mid)| reaction(&pair, by, Mid(mid), b"+"));
    site.submit(reactions.into()).await;
    site.send(edit(&pair, Mid(4), b"edited")).await;
    let direct = Keep {
        entries_max: Some(7),
        ..Keep::default()
    };
    let retention = Retention {
        direct,
        ..Retention::default()
    };
    retention::trim_page(&site.database, &retention, None, now_ns())
        .await
        .unwrap();

    let version = state_of(&site.database, &pair).await.version;
    for (sent, expected) in [
        (SentMessages::Kept, ["", "edited bob:+", "alice:+ bob:+"]),
        (SentMessages::Erased, ["", "", "bob:+"]),
    ] {
        let deletion = Deletion {
            account: pair.one.clone(),
            begun_ms: 1,
            sent,
            foreign: false,
            is_lost: false,
        };
        let mut behind = Some(Seq(0));
        while let Some(seq) = behind {
            behind = erase::entries(&site.database, EPOCH, &pair.id, &deletion, seq)
                .await
                .unwrap()
                .next;
        }
        for (seq, expected) in (3..).zip(expected) {
            assert_eq!(
                annotations_of(&site.database, EPOCH, pair.id, seq).await,
                expected,
                "{sent:?}"
            );
        }
    }
    assert_eq!(n_rows(&fresh).await, "1");
    let erased = state_of(&site.database, &pair).await.version;
    assert!(
        erased > version,
        "conversation lists detect the erasure by the version"
    );
    while erase::remove_conversation(&site.database, EPOCH, &pair.id)
        .await
        .unwrap()
        != tim_store::Removal::Done
    {}
    assert_eq!(n_rows(&fresh).await, "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn annotations_that_change_during_a_repartition_are_moved() {
    let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
    let store = split.node().await;
    let mut pairs = (0..).map(|number| Pair::new("alice", &format!("bob{number}")));
    let pair = pairs.find(|pair| placement::slot(&pair.id.0) >= HALF).unwrap();
    let source = Site::of(&store, "d0", EPOCH, 1);
    pair.befriend(&source.database).await;
    source
        .submit(vec![pair.message(b"revoked"), pair.message(b"kept")])
        .await;
    source
        .submit(vec![
            edit(&pair, Mid(3), b"secret"),
            edit(&pair, Mid(4), b"early"),
        ])
        .await;
    crate::member_state::read_up_to(&source, &pair, &pair.other, Mid(3)).await;
    split.copied(&store).await;

    source
        .submit(vec![revocation(&pair, Mid(3)), edit(&pair, Mid(4), b"late")])
        .await;
    crate::member_state::read_up_to(&source, &pair, &pair.other, Mid(4)).await;
    split.drain_all(&store).await;
    assert!(split.is_equal(&store).await);
    split.finish(&store).await;

    let target = Site::of(&store, "d1", Epoch(2), 1);
    assert_eq!(
        annotations_of(&target.database, target.epoch, pair.id, 3).await,
        ""
    );
    assert_eq!(
        annotations_of(&target.database, target.epoch, pair.id, 4).await,
        "late"
    );
    assert_eq!(bodies(&target, pair.id).await, ["kept", "late"]);
    let receipts = member_state::receipts(&target.database, target.epoch, &pair.id, None, 10).await;
    assert_eq!(receipts.unwrap().receipts, [(pair.other, Mid(4))]);
    assert_eq!(n_rows(&split.source).await, "0");
}

async fn history_is_limited_to_windows_with_full_pages(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let pair = Pair::new("alice", "bob");
    let numbered = |seqs: std::ops::RangeInclusive<u64>| {
        let message = |seq: u64| pair.message(seq.to_string().as_bytes());
        seqs.map(message).collect::<Vec<_>>()
    };
    pair.befriend(&site.database).await;
    site.submit(numbered(3..=10)).await;
    let site = site.replicating(&[2]);
    site.submit(numbered(11..=20)).await;
    for (windows, limit, expected) in [
        (
            &[(3, Some(5)), (8, Some(12)), (18, None)][..],
            100,
            "20 19 12 11 10 9 5 4",
        ),
        (&[(3, Some(5)), (7, Some(7)), (18, None)], 3, "20 19 5"),
        (&[(13, Some(15)), (19, None)], 100, "20 15 14"),
        (&[(20, None)], 100, ""),
        (&[], 100, ""),
    ] {
        let window = |(after, until): &(u64, Option<u64>)| Window {
            after: Seq(*after),
            until: until.map(Seq),
        };
        let windows = Windows::from_stored(windows.iter().map(window).collect());
        let query = HistoryQuery {
            limit,
            ..site.newest(pair.id)
        };
        let page = history::page_within(&site.database, query, Some(&windows))
            .await
            .unwrap();
        let texts: Vec<_> = page
            .iter()
            .map(|entry| String::from_utf8_lossy(&entry.body))
            .collect();
        assert_eq!(texts.join(" "), expected, "{windows:?}");
    }
}

pub(crate) fn configuration(
    room: &Room,
    by: &AccountId,
    closed: Option<bool>,
    history_hidden: Option<bool>,
) -> Submission {
    let body = RoomConfiguration {
        closed,
        history_hidden,
        ..RoomConfiguration::default()
    }
    .to_body();
    room.submission(by, by, RoomOperation::Configure, body)
}

pub(crate) fn mute(room: &Room, by: &AccountId, member: &AccountId, until_ms: i64) -> Submission {
    room.submission(by, member, RoomOperation::Mute, RoomMute { until_ms }.to_body())
}

/// Returns a room's settings and the end of a member's mute.
pub(crate) async fn moderation(site: &Site, room: &Room, member: &AccountId) -> (RoomSettings, i64) {
    let states = load::open_conversations(&site.database, &[(room.conversation, EPOCH)]).await;
    let settings = states.unwrap().remove(0).unwrap().room.unwrap().settings;
    let query = StandingQuery {
        conversation: room.conversation,
        epoch: EPOCH,
        account: member.clone(),
    };
    let rows = room::standings(&site.database, &[query]).await;
    (settings, rows.unwrap().remove(0).unwrap().unwrap().muted_until_ms)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_settings_and_mutes_win_against_older_replicated_ones() {
    let one = Fresh::new(Engine::Sqlite).await;
    let two = Fresh::new(Engine::Sqlite).await;
    let east = Site::open(&one, 1).await.replicating(&[2]);
    let west = Site::open(&two, 2).await.replicating(&[1]);
    let room = Room::named("room");
    let alice = account("alice");
    let bob = account("bob");
    east.send(room.submission(&alice, &alice, RoomOperation::Create, room.creation()))
        .await;
    east.send(room.submission(&alice, &bob, RoomOperation::Pull, Bytes::new()))
        .await;
    east.ship(&west).await;

    west.send(mute(&room, &alice, &bob, i64::MAX)).await;
    west.send(configuration(&room, &alice, Some(true), Some(true)))
        .await;
    east.send(mute(&room, &alice, &bob, i64::MAX - 1)).await;
    let message = room.submission(&bob, &bob, RoomOperation::Message, "text".into());
    assert_eq!(
        east.submit(vec![message.clone()]).await,
        [Verdict::Refuse(Refusal::Muted)]
    );
    // These restore the default values, so only their stamps distinguish the rows from untouched ones.
    east.send(mute(&room, &alice, &bob, 0)).await;
    for closed in [true, false] {
        east.send(configuration(&room, &alice, Some(closed), None)).await;
    }
    east.ship(&west).await;
    west.ship(&east).await;

    let settings = RoomSettings {
        closed: false,
        history_hidden: true,
        ..RoomSettings::default()
    };
    for site in [&east, &west] {
        assert_eq!(moderation(site, &room, &bob).await, (settings, 0));
    }
    assert_eq!(west.send(message).await.kind, EntryKind::RoomMessage);
}
