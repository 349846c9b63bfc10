//! Checks the query plans of the hot path on every engine, in filled databases and on PostgreSQL in empty
//! ones: no statement scans a whole table.

mod account_keys;
mod encryption;
mod federation;
mod forgetting;
mod inbox;
mod level_3;
mod messenger;
mod outside;
mod packed;
mod push;
mod replication;
mod report;
mod rewind;
mod rooms;

use tim_core::border::account::Provenance;
use tim_core::conversation::{ConversationBatch, Operation};
use tim_core::id::{AccountId, DeviceClass, Mid, Seq};
use tim_store::explain::Explained;
use tim_store::{
    Account, CursorAdvance, Database, EntriesAfter, HistoryQuery, ListEntry, Listed, ListedConversation,
    PositionQuery, account, append, backlog, block, cursor, gap, heads, history, load, roster, statistics,
    token,
};

use crate::support::{self, EPOCH, Engine, Fresh, NOW_NS, Pair, Raw, submission};

const PAIRS: usize = 300;
/// Pairs per transaction of a fill.
const CHUNK: usize = 30;
const ROUNDS: usize = 4;
/// The index of the room that gets messages.
const ROOM: usize = 7;
const MESSAGES_PER_ROUND: usize = 10;
/// Later than any time in the tests.
const LATER_MS: i64 = 4_000_000_000_000;
/// Tables and aliases that may be scanned: they have one row per range, one per pending deletion, or the 200
/// conversations of a page. The subquery of a limited count is not a table.
const SMALL: [&str; 9] = [
    "f",
    "tim_fence",
    "tim_storage_key",
    "tim_rewind",
    "tim_timeline",
    "tim_account_deletion",
    "page",
    "waiting",
    "counted",
];
/// Intended scans: of conversations after a rewind, and of tokens, records and blocks that expire.
const WALKS: [&str; 5] = [
    "SELECT slot, conversation, head, last_timestamp_ns, relations, version FROM tim_conversation WHERE slot ",
    "FROM tim_token WHERE 1 = 1 ORDER BY slot, token LIMIT",
    "FROM tim_expiring_record WHERE 1 = 1 ORDER BY slot, record, kind LIMIT",
    "FROM tim_account_block WHERE 1 = 1 ORDER BY slot, account LIMIT",
    "until_ms > ? AND version > ?",
];
/// Lookups that must use these indexes. With any other, they would scan a conversation from its start.
const SEARCHES: [(&str, &str); 10] = [
    ("m.client_key BETWEEN k.low", "tim_message_client"),
    ("message = ? AND erased", "tim_signed_event_message"),
    ("e.mid = k.mid", "tim_event_order"),
    ("e.mid <= ?", "tim_event_order"),
    ("WHERE peer = ? AND kind = ?", "tim_owed_order"),
    ("m.message = k.wanted", "tim_message_key"),
    ("m.client_key = k.wanted", "tim_message_client"),
    ("m.message BETWEEN k.wanted", "tim_message_key_partial"),
    ("m.client_key BETWEEN k.wanted", "tim_message_client"),
    ("m.client_key = e.client_key", "tim_message_client"),
];
/// No index covers timestamps, so a statement with this condition reads every newer entry.
const WITHOUT_INDEX: &str = "m.timestamp_ns <=";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn postgres_reads_no_whole_table() {
    Box::pin(check(Engine::Postgres)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_sqlite_reads_no_whole_table() {
    Box::pin(check(Engine::Sqlite)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_mariadb_reads_no_whole_table() {
    Box::pin(check(Engine::MariaDb)).await;
}

async fn check(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    support::migrate_online(&database).await;
    let pairs = fill(&database).await;
    messenger::fill(&database, &pairs).await;
    outside::fill(&database, &pairs).await;
    push::register(&database, &pairs).await;
    report::fill(&database, &pairs).await;
    account_keys::fill(&database, &pairs).await;
    let encrypted = encryption::fill(&database).await;
    let mut filled = rooms::fill(&database).await;
    fill_retention_floors(&fresh).await;
    analyze(&fresh).await;
    database.explain_from_now_on();
    chat(&database, &pairs).await;
    messenger::read(&database, &pairs[PAIRS / 2]).await;
    account_keys::remove_device(&database, &pairs[PAIRS / 2]).await;
    encryption::start_session(&database, &encrypted[PAIRS / 2]).await;
    rooms::talk(&database, &mut filled[ROOM]).await;
    inbox::list(&database, &pairs[0].other, pairs[0].id).await;
    outside::hand_over(&database, &pairs[0]).await;
    push::wake(&database, &pairs[0], filled[ROOM].conversation).await;
    report::work_through(&database, &pairs[0]).await;
    outside::look_through(&database).await;
    rewind::repair(&database).await;
    forgetting::old_messages(&database).await;
    forgetting::an_account(&database, &pairs[PAIRS / 3], &filled[ROOM]).await;
    let packed = Box::pin(packed::pack_and_change(&fresh)).await;
    let site = replication::fill(&fresh).await;
    analyze(&fresh).await;
    site.database.explain_from_now_on();
    replication::replicate(&site).await;
    outside::hand_over_a_half(&fresh, &database).await;
    let mut explained = database.explained();
    let mut replicated = site.database.explained();
    replicated.retain(|one| explained.iter().all(|known| known.text != one.text));
    explained.extend(replicated);
    explained.extend(federated(engine).await);
    explained.extend(packed);
    assert!(explained.len() > 12, "{}", explained.len());
    check_on_empty_tables(engine, &explained).await;
    explained.retain(reads_too_much);
    assert!(explained.is_empty(), "{explained:#?}");
}

/// MySQL scans this table while it is empty. In the next slot, these rows belong to no conversation.
async fn fill_retention_floors(fresh: &Fresh) {
    fresh
        .sql("INSERT INTO tim_trimmed SELECT slot + 1, conversation, 1, 1 FROM tim_conversation")
        .await;
    fresh
        .sql(
            "INSERT INTO tim_message_block \
             SELECT slot + 1, conversation, seq, seq, 1, 2, 1, 1, sealed, sealed, 1 FROM tim_message WHERE seq <= 20",
        )
        .await;
    fresh
        .sql(
            "INSERT INTO tim_search_filter \
             SELECT slot + 1, conversation, seq, 0, sealed, 1 FROM tim_message WHERE seq <= 20",
        )
        .await;
    fresh
        .sql(
            "INSERT INTO tim_reaction \
             SELECT slot + 1, conversation, seq, message, sealed, 1 FROM tim_message WHERE seq <= 20",
        )
        .await;
    // These claim that each room's first entry is indexed, so that an erasure searches the index.
    fresh
        .sql("INSERT INTO tim_segment_progress SELECT slot, conversation, 1, 1 FROM tim_conversation")
        .await;
    fresh
        .sql(
            "INSERT INTO tim_segment_account SELECT slot, conversation, account, 256, 1 FROM tim_room_member",
        )
        .await;
}

/// PostgreSQL keeps such plans while the tables grow, so they must not compare every row with every key.
async fn check_on_empty_tables(engine: Engine, statements: &[Explained]) {
    if !matches!(engine, Engine::Postgres) {
        return;
    }
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    for state in ["never analysed", "analysed"] {
        let mut plans = database.explain_again(statements).await.unwrap();
        plans.retain(|one| one.plan.iter().any(|line| line.contains("Nested Loop")));
        assert!(plans.len() > 5, "{plans:#?}");
        plans.retain(|one| {
            let compares = |line: &String| line.contains("Join Filter") && !line.contains("from_slot");
            one.plan.iter().any(compares) || scans_a_table(one)
        });
        assert!(plans.is_empty(), "{state}: {plans:#?}");
        fresh.sql("VACUUM ANALYZE").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn postgres_analyses_a_table_once_when_it_outgrows_its_statistics() {
    let fresh = Fresh::new(Engine::Postgres).await;
    let database = fresh.node().await;
    fresh
        .sql("ALTER TABLE tim_message SET (autovacuum_enabled = off); ANALYZE")
        .await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    assert!(statistics::analyze_outgrown(&database).await.unwrap().is_empty());
    say(&database, &[pair], (1_000, 0)).await;
    assert_eq!(
        statistics::analyze_outgrown(&database).await.unwrap(),
        ["tim_message"]
    );
    assert!(statistics::analyze_outgrown(&database).await.unwrap().is_empty());
}

/// Returns the statements of conversations between addresses. They need a database without data centres.
async fn federated(engine: Engine) -> Vec<Explained> {
    let fresh = Fresh::new(engine).await;
    let cluster = federation::fill(&fresh).await;
    analyze(&fresh).await;
    cluster.site.database.explain_from_now_on();
    federation::chat(&cluster).await;
    let mut explained = cluster.site.database.explained();
    explained.retain(|one| one.text.contains("tim_signed_event") || one.text.contains("tim_logged_record"));
    explained
}

fn reads_too_much(explained: &Explained) -> bool {
    let misses = |(search, index): &(&str, &str)| {
        explained.text.contains(search) && !explained.plan.iter().any(|line| line.contains(index))
    };
    // Each event would be compared with every entry of its conversation.
    let is_quadratic = explained.text.contains("tim_event")
        && explained.plan.iter().any(|line| line.contains("Join Filter"));
    // Only PostgreSQL has this name for the primary key, and an index of the notices.
    let scans_a_gap = explained.text.contains("m.kind NOT IN (1, 4, 8,")
        && explained
            .plan
            .iter()
            .any(|line| line.contains("tim_message_pkey"));
    if is_quadratic || scans_a_gap || SEARCHES.iter().any(misses) || explained.text.contains(WITHOUT_INDEX) {
        return true;
    }
    scans_a_table(explained)
}

fn scans_a_table(explained: &Explained) -> bool {
    if WALKS.iter().any(|walk| explained.text.contains(walk)) {
        return false;
    }
    explained
        .reads_all_of
        .iter()
        .any(|table| !SMALL.contains(&table.as_str()))
}

/// Creates accounts with friends and messages.
async fn fill(database: &Database) -> Vec<Pair> {
    let pairs: Vec<Pair> = (0..PAIRS)
        .map(|number| Pair::new(&format!("one-{number}"), &format!("other-{number}")))
        .collect();
    for pair in &pairs {
        for id in [&pair.one, &pair.other] {
            let made = Account {
                id: id.clone(),
                password_hash: "hash".to_owned(),
                created_ns: NOW_NS,
                profile: Vec::new(),
                revoked_ms: 0,
                provenance: Provenance::Unknown,
                name: None,
                domain: None,
            };
            account::create(database, EPOCH, &made).await.unwrap();
            let token = [id.as_bytes(), b"-token"].concat();
            let owner = id.as_bytes();
            token::put(database, EPOCH, &token, owner, LATER_MS)
                .await
                .unwrap();
        }
    }
    for some in pairs.chunks(CHUNK) {
        list(database, some).await;
        befriend(database, some).await;
    }
    for round in 0..ROUNDS {
        say(database, &pairs, (MESSAGES_PER_ROUND, round)).await;
    }
    for some in pairs.chunks(CHUNK) {
        confirm(database, some, [0, 2]).await;
    }
    pairs
}

fn sides(pair: &Pair) -> [(&AccountId, &AccountId); 2] {
    [(&pair.one, &pair.other), (&pair.other, &pair.one)]
}

async fn befriend(database: &Database, pairs: &[Pair]) {
    let batch = |pair: &Pair| {
        let requests =
            sides(pair).map(|(sender, peer)| submission(pair, sender, peer, Operation::AddFriend, b"hello"));
        pair.batch(0, requests.into())
    };
    let batches: Vec<_> = pairs.iter().map(batch).collect();
    for outcome in append::commit(database, &batches, NOW_NS).await.unwrap() {
        assert_eq!(support::stored(&outcome).len(), 2);
    }
}

/// Advances the cursors of all accounts.
async fn confirm(database: &Database, pairs: &[Pair], [from, to]: [u64; 2]) {
    let advances = pairs.iter().flat_map(|pair| {
        [&pair.one, &pair.other].map(|account| CursorAdvance {
            conversation: pair.id,
            epoch: EPOCH,
            account: account.clone(),
            class: DeviceClass(1),
            from: Seq(from),
            to: Seq(to),
        })
    });
    cursor::advance(database, &advances.collect::<Vec<_>>())
        .await
        .unwrap();
}

async fn list(database: &Database, pairs: &[Pair]) {
    let entries = pairs.iter().flat_map(|pair| {
        sides(pair).map(|(account, peer)| ListEntry {
            account: account.clone(),
            epoch: EPOCH,
            listed: ListedConversation {
                conversation: pair.id,
                what: Listed::Direct(peer.clone()),
            },
        })
    });
    roster::list_conversations(database, &entries.collect::<Vec<_>>())
        .await
        .unwrap();
}

/// Returns the time at which a round of messages is stored.
fn moment(round: usize) -> i64 {
    NOW_NS + 1_000_000 * (1 + round as i64)
}

/// Runs one group commit over all pairs.
async fn say(database: &Database, pairs: &[Pair], (count, round): (usize, usize)) {
    let conversations: Vec<_> = pairs.iter().map(|pair| (pair.id, EPOCH)).collect();
    let states = load::open_conversations(database, &conversations).await.unwrap();
    let batches: Vec<ConversationBatch> = pairs
        .iter()
        .zip(states)
        .map(|(pair, state)| {
            let said = (0..count)
                .map(|_| pair.message(b"as long as a message is"))
                .collect();
            pair.batch(state.unwrap().version.0, said)
        })
        .collect();
    for outcome in append::commit(database, &batches, moment(round)).await.unwrap() {
        assert_eq!(support::stored(&outcome).len(), count);
    }
}

/// Updates the planner's statistics, as the engines eventually do by themselves.
async fn analyze(fresh: &Fresh) {
    let mut raw = Raw::open(fresh).await;
    match fresh.engine {
        Engine::Sqlite | Engine::Postgres => raw.run("ANALYZE").await,
        Engine::MariaDb => {
            raw.run("ANALYZE TABLE tim_account, tim_report, tim_token, tim_account_conversation, tim_conversation, tim_member, tim_message, tim_room, tim_room_member, tim_outbox, tim_account_block, tim_event, tim_replica, tim_owed, tim_annotation, tim_member_state, tim_account_keys, tim_grant, tim_key_epoch, tim_signed_event, tim_logged_record, tim_mailbox, tim_mailbox_entry, tim_remote_usage, tim_attachment, tim_peer, tim_trimmed, tim_directory, tim_segment_account, tim_segment_progress, tim_message_block, tim_search_filter, tim_reaction")
                .await;
        }
    }
}

/// Runs every statement of logging in and chatting.
async fn chat(database: &Database, pairs: &[Pair]) {
    let pair = &pairs[PAIRS / 2];
    account::find(database, EPOCH, &pair.one).await.unwrap().unwrap();
    let both = [(pair.one.clone(), EPOCH), (pair.other.clone(), EPOCH)];
    account::find_many(database, &both).await.unwrap();
    block::active_until(database, EPOCH, &pair.one, 0).await.unwrap();
    let token = [pair.one.as_bytes(), b"-token"].concat();
    let found = token::find(database, EPOCH, &token, 0).await.unwrap();
    assert_eq!(found.as_deref(), Some(pair.one.as_bytes()));
    assert!(token::take(database, EPOCH, &token, 0).await.unwrap());
    token::put(database, EPOCH, b"another", pair.one.as_bytes(), LATER_MS)
        .await
        .unwrap();
    roster::conversations_of(database, &both).await.unwrap();
    assert_eq!(
        roster::list_lengths(database, &both).await.unwrap(),
        [Ok(1), Ok(1)]
    );
    list(database, &[Pair::new("one-0", "other-1")]).await;
    say(database, &pairs[..8], (3, ROUNDS)).await;
    take_back(database, pair).await;
    deliver(database, pair).await;
    let query = HistoryQuery {
        conversation: pair.id,
        epoch: EPOCH,
        up_to: None,
        not_after_ns: None,
        limit: 10,
        max_bytes: 1 << 20,
    };
    // The messages before the second round. Most of the conversation is newer.
    let not_after_ns = Some(moment(1) - 1);
    let page = async |query| {
        let page = history::page(database, query).await.unwrap();
        (page.len(), page[0].seq.0)
    };
    assert_eq!(page(query).await.0, 10);
    let up_to = Some(Mid(20));
    assert_eq!(page(HistoryQuery { up_to, ..query }).await, (10, 20));
    let first_round = HistoryQuery {
        not_after_ns,
        ..query
    };
    assert_eq!(page(first_round).await, (10, 12));
}

/// Sends a message with a client ID, and revokes it.
async fn take_back(database: &Database, pair: &Pair) {
    let mut said = pair.message(b"a mistake");
    said.client_id = Some(77);
    let state = support::state_of(database, pair).await;
    let outcome = support::append_one(database, pair.batch(state.version.0, vec![said])).await;
    let target = support::stored(&outcome)[0];
    let revoke = submission(
        pair,
        &pair.one,
        &pair.other,
        Operation::Revoke(target.into()),
        b"",
    );
    let state = support::state_of(database, pair).await;
    let outcome = support::append_one(database, pair.batch(state.version.0, vec![revoke])).await;
    assert_eq!(support::stored(&outcome).len(), 1);
}

/// Runs the reads and writes of delivery.
async fn deliver(database: &Database, pair: &Pair) {
    let positions: Vec<PositionQuery> = [&pair.one, &pair.other]
        .map(|account| PositionQuery {
            conversation: pair.id,
            epoch: EPOCH,
            account: account.clone(),
        })
        .into();
    load::positions(database, &positions).await.unwrap();
    heads::ends_by(database, &[(pair.id, EPOCH, Seq(3))])
        .await
        .unwrap();
    let pages = backlog::first_entries(database, &[(pair.id, EPOCH, Seq(3), 10)]).await;
    assert_eq!(pages.unwrap()[0].len(), 10);
    let accounts = [(pair.one.clone(), EPOCH), (pair.other.clone(), EPOCH)];
    roster::lists_within(database, &accounts, Some(16_384))
        .await
        .unwrap();
    let wanted = EntriesAfter {
        conversation: pair.id,
        epoch: EPOCH,
        after: Seq(3),
        limit: 10,
        max_bytes: 1 << 20,
    };
    assert_eq!(load::entries_after(database, wanted).await.unwrap().len(), 10);
    let around = gap::entries_around(database, wanted, Seq(12)).await.unwrap();
    assert_eq!(around.first_skipped.unwrap().seq, Seq(4));
    assert_eq!(around.following.unwrap()[0].seq, Seq(13));
    confirm(database, std::slice::from_ref(pair), [2, 5]).await;
}
