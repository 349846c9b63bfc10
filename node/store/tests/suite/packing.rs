//! Packed history: what is packed, and how blocks meet damage, repartitions, key rotation and other writers.

mod model;

use tim_core::conversation::{Entry, EntryKind, Operation, SentMessages};
use tim_core::id::{AccountId, ContentHash, ConversationId, Epoch, MessageKey, Mid, Seq};
use tim_core::placement;
use tim_store::attachment::{self, Carrier, MessageState};
use tim_store::packing::{self, Policy};
use tim_store::rotation::{self, RotationStep};
use tim_store::sample::{self, Bucket, Periods};
use tim_store::{
    Database, Deletion, EntriesAfter, HistoryQuery, Keep, Retention, StoreError, erase, history, load,
    retention,
};

use crate::repartition::{HALF, Split, pairs};
use crate::support::{
    EPOCH, Engine, Fresh, NOW_NS, Pair, append_one, database_name, on_every_engine, state_of, stored,
    submission, whole,
};

on_every_engine!(
    old_entries_are_packed_and_the_last_block_is_extended,
    failed_packing_leaves_the_rows,
    damaged_block_costs_only_its_entries,
    packing_pauses_during_a_move_which_copies_changed_blocks,
    rotation_re_encrypts_blocks,
    readers_and_writers_beside_the_job_see_each_entry_once,
    packed_message_is_not_recognised_as_a_retry,
    sampled_size_follows_the_packed_rows,
    old_page_takes_no_more_statements_than_a_new_one,
);

/// Packs everything but the newest entry, in blocks of three.
const EAGER: Policy = Policy {
    before_ns: i64::MAX,
    kept_rows: 1,
    block_entries: 3,
};

pub(crate) async fn pack(database: &Database) -> u64 {
    packing::pack_all(database, &EAGER).await.unwrap()
}

pub(crate) async fn say(database: &Database, pair: &Pair, count: usize) {
    let messages = (0..count).map(|number| pair.message(format!("message {number}").as_bytes()));
    let version = state_of(database, pair).await.version.0;
    stored(&append_one(database, pair.batch(version, messages.collect())).await);
}

pub(crate) fn carrier(key: MessageKey, client_id: Option<i64>) -> Carrier {
    Carrier {
        key,
        client_id,
        content: ContentHash([7; 16]),
    }
}

pub(crate) async fn log_of(
    database: &Database,
    epoch: Epoch,
    conversation: ConversationId,
) -> Result<Vec<Entry>, StoreError> {
    let query = EntriesAfter {
        conversation,
        epoch,
        after: Seq(0),
        limit: 500,
        max_bytes: usize::MAX,
    };
    load::entries_after(database, query).await
}

/// Returns a conversation with two notices and `count` messages.
async fn chat(database: &Database, count: usize) -> Pair {
    let pair = Pair::new("alice", "bob");
    pair.befriend(database).await;
    say(database, &pair, count).await;
    pair
}

pub(crate) async fn revoke(database: &Database, pair: &Pair, mid: u64) {
    let revocation = submission(pair, &pair.one, &pair.other, Operation::Revoke(Mid(mid)), b"");
    let version = state_of(database, pair).await.version.0;
    stored(&append_one(database, pair.batch(version, vec![revocation])).await);
}

pub(crate) async fn erase_account(database: &Database, conversation: ConversationId, account: &AccountId) {
    let deletion = Deletion {
        account: account.clone(),
        begun_ms: 1,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    let mut next = Some(Seq(0));
    while let Some(behind) = next {
        next = erase::entries(database, EPOCH, &conversation, &deletion, behind)
            .await
            .unwrap()
            .next;
    }
}

pub(crate) async fn keep_newest(database: &Database, count: u64) -> u64 {
    let keep = Keep {
        entries_max: Some(count),
        ..Keep::default()
    };
    let retention = Retention {
        direct: keep,
        room: keep,
        system: keep,
    };
    retention::trim_page(database, &retention, None, NOW_NS)
        .await
        .unwrap()
        .removed
}

/// Returns the numbers of rows and of blocks.
async fn forms(fresh: &Fresh) -> [u64; 2] {
    let mut counts = [0; 2];
    for (count, table) in counts.iter_mut().zip(["tim_message", "tim_message_block"]) {
        *count = fresh
            .sql(&format!("SELECT COUNT(*) FROM {table}"))
            .await
            .parse()
            .unwrap();
    }
    counts
}

fn newest(conversation: ConversationId, up_to: u64, limit: u32) -> HistoryQuery {
    HistoryQuery {
        conversation,
        epoch: EPOCH,
        up_to: Some(Mid(up_to)),
        not_after_ns: None,
        limit,
        max_bytes: usize::MAX,
    }
}

async fn old_entries_are_packed_and_the_last_block_is_extended(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = chat(&database, 298).await;
    let before = log_of(&database, EPOCH, pair.id).await.unwrap();
    for (before_ns, packed, expected) in [(before[10].timestamp_ns, 10, [290, 1]), (i64::MAX, 286, [4, 2])] {
        let result = packing::pack_all(&database, &Policy::before(before_ns)).await;
        assert_eq!((result.unwrap(), forms(&fresh).await), (packed, expected));
    }
    let page = packing::page(&database, &Policy::before(i64::MAX), None)
        .await
        .unwrap();
    assert_eq!((page.packed, page.unpacked, page.due.len()), (296, 4, 0));
    assert!(log_of(&database, EPOCH, pair.id).await.unwrap() == before);

    erase_account(&database, pair.id, &pair.one).await;
    assert_eq!(forms(&fresh).await, [4, 2]);
    let left = log_of(&database, EPOCH, pair.id).await.unwrap();
    assert!(left.len() == 300 && left.iter().all(|entry| entry.body.is_empty()));
}

async fn failed_packing_leaves_the_rows(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = chat(&database, 3).await;
    assert_eq!(pack(&database).await, 4);
    say(&database, &pair, 3).await;
    let before = log_of(&database, EPOCH, pair.id).await.unwrap();
    // The write comes last, after the rows and the shorter block are deleted.
    let refusal = match engine {
        Engine::Sqlite => {
            "CREATE TRIGGER fault BEFORE INSERT ON tim_message_block BEGIN SELECT RAISE(ABORT, 'refused'); END"
        }
        _ => "ALTER TABLE tim_message_block ADD CONSTRAINT fault CHECK (last_seq < 5)",
    };
    fresh.sql(refusal).await;
    assert!(packing::pack_all(&database, &EAGER).await.is_err());
    assert_eq!(forms(&fresh).await, [4, 2]);
    assert_eq!(log_of(&database, EPOCH, pair.id).await.unwrap(), before);
}

async fn damaged_block_costs_only_its_entries(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = chat(&database, 11).await;
    let before = log_of(&database, EPOCH, pair.id).await.unwrap();
    pack(&database).await;
    // A block that is authentic, but belongs to other positions.
    let other = "SELECT sealed FROM (SELECT sealed FROM tim_message_block WHERE last_seq = 12 LIMIT 1) other";
    fresh
        .sql(&format!(
            "UPDATE tim_message_block SET sealed = ({other}) WHERE last_seq = 6"
        ))
        .await;
    fresh
        .sql("UPDATE tim_message_block SET fingerprints = sealed WHERE last_seq = 9")
        .await;

    for entry in &before {
        let found = history::entry_by_mid(&database, EPOCH, &pair.id, entry.mid()).await;
        match found {
            Err(StoreError::DamagedRow { table, .. }) if (4..=6).contains(&entry.seq.0) => {
                assert_eq!(table, "tim_message_block");
            }
            found => assert_eq!(found.unwrap().as_ref(), Some(entry)),
        }
        // Otherwise its file would be deleted.
        let found = attachment::find_carrier(&database, EPOCH, &pair.id, carrier(entry.key, None)).await;
        assert_eq!(found.unwrap(), (MessageState::Live, entry.seq));
    }
    assert!(log_of(&database, EPOCH, pair.id).await.is_err());
    assert_eq!(
        history::page(&database, newest(pair.id, 13, 7))
            .await
            .unwrap()
            .len(),
        7
    );
    assert_eq!(keep_newest(&database, 6).await, 7);
    assert_eq!(log_of(&database, EPOCH, pair.id).await.unwrap(), before[7..]);
}

async fn packing_pauses_during_a_move_which_copies_changed_blocks(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let [source, target] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
    let pair = pairs(20)
        .into_iter()
        .find(|pair| placement::slot(&pair.id.0) >= HALF)
        .unwrap();
    pair.befriend(&source).await;
    say(&source, &pair, 11).await;
    assert_eq!(pack(&source).await, 12);
    split.copied(&store).await;

    say(&source, &pair, 3).await;
    revoke(&source, &pair, 8).await;
    assert_eq!(keep_newest(&source, 12).await, 4);
    assert_eq!(pack(&source).await, 0);
    assert!(packing::page(&source, &EAGER, None).await.unwrap().is_paused);
    let expected = log_of(&source, EPOCH, pair.id).await.unwrap();
    assert_eq!(
        (expected[0].seq, expected[3].kind),
        (Seq(5), EntryKind::Tombstone)
    );

    split.finish(&store).await;
    assert_eq!(
        [forms(&split.source).await, forms(&split.target).await],
        [[0, 0], [5, 3]]
    );
    assert_eq!(pack(&target).await, 4);
    assert_eq!(log_of(&target, Epoch(2), pair.id).await.unwrap(), expected);
}

async fn rotation_re_encrypts_blocks(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = chat(&database, 5).await;
    let before = log_of(&database, EPOCH, pair.id).await.unwrap();
    pack(&database).await;
    let (store, rotated) = fresh.raw_node();
    rotation::extend_keys(&store, &crate::rotation::ring()).unwrap();
    tim_store::migration::prepare(&rotated).await.unwrap();
    assert_eq!(crate::rotation::rotate(&rotated).await, RotationStep::Done);
    let with_key_of_row = "SELECT COUNT(*) FROM tim_message_block b, tim_message m \
        WHERE substr(b.sealed, 2, 4) = substr(m.sealed, 2, 4) AND substr(b.fingerprints, 2, 4) = substr(m.sealed, 2, 4)";
    assert_eq!(fresh.sql(with_key_of_row).await, "2");
    assert_eq!(log_of(&rotated, EPOCH, pair.id).await.unwrap(), before);
}

async fn readers_and_writers_beside_the_job_see_each_entry_once(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = chat(&database, 58).await;
    let revoked = Vec::from_iter((3..=60).step_by(6));
    let write = async {
        for mid in &revoked {
            revoke(&database, &pair, *mid).await;
        }
    };
    let read = async {
        for _ in 0..20 {
            let log = log_of(&database, EPOCH, pair.id).await.unwrap();
            assert!(log.len() >= 60 && log.iter().zip(1..).all(|(entry, seq)| entry.seq == Seq(seq)));
        }
    };
    let other_node = fresh.node().await;
    let work = Box::pin(futures::future::join4(
        pack(&database),
        pack(&other_node),
        write,
        read,
    ));
    let (one, other, (), ()) = work.await;
    assert_eq!(one + other + pack(&database).await, 69);
    let log = log_of(&database, EPOCH, pair.id).await.unwrap();
    let erased = log.iter().filter(|entry| entry.kind == EntryKind::Tombstone);
    assert_eq!(Vec::from_iter(erased.map(|entry| entry.seq.0)), revoked);
}

async fn packed_message_is_not_recognised_as_a_retry(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = chat(&database, 1).await;
    let send = async || {
        let mut message = pair.message(b"again");
        message.client_id = Some(1);
        let version = state_of(&database, &pair).await.version.0;
        append_one(&database, pair.batch(version, vec![message])).await;
        state_of(&database, &pair).await.head
    };
    assert_eq!([send().await, send().await], [Seq(4); 2]);
    say(&database, &pair, 1).await;
    pack(&database).await;
    assert_eq!([send().await, send().await], [Seq(6); 2]);
}

async fn old_page_takes_no_more_statements_than_a_new_one(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = chat(&database, 600).await;
    let statements = async |up_to| {
        history::page(&database, newest(pair.id, up_to, 50))
            .await
            .unwrap();
        let before = database.statements_sent();
        let page = history::page(&database, newest(pair.id, up_to, 50))
            .await
            .unwrap();
        (page, database.statements_sent() - before)
    };
    // Within a block, across two, and across a block and rows.
    let as_rows = [
        statements(100).await,
        statements(270).await,
        statements(602).await,
    ];
    packing::pack_all(&database, &Policy::before(i64::MAX))
        .await
        .unwrap();
    assert!(
        [
            statements(100).await,
            statements(270).await,
            statements(602).await
        ] == as_rows
    );
}

async fn sampled_size_follows_the_packed_rows(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    chat(&database, 298).await;
    let (store, _) = fresh.raw_node();
    tim_store::migration::prepare(&store.database(&database_name("d0")).unwrap())
        .await
        .unwrap();
    let periods = Periods {
        recent_from_ns: 0,
        expiring_until_ns: 0,
    };
    let total = async |value: fn(&Bucket) -> f64| {
        let sample = sample::take(&store, &whole("d0"), periods).await.unwrap();
        sample.buckets.iter().map(value).sum::<f64>().round()
    };
    let rows = total(|bucket| bucket.rows).await;
    packing::pack_all(&database, &Policy::before(i64::MAX))
        .await
        .unwrap();
    assert_eq!(total(|bucket| bucket.rows).await, rows - 296.0 + 2.0);
    let stored = fresh
        .sum("LENGTH(sealed) + LENGTH(fingerprints)", "tim_message_block")
        .await;
    let beyond_blocks = total(|bucket| bucket.bytes).await - stored.parse::<f64>().unwrap();
    assert!((0.0..3_000.0).contains(&beyond_blocks), "{beyond_blocks}");
}
