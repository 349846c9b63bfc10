//! A database that has gone back in time: its detection, and what waits for the repair.
//! `repartition/rewind.rs` has the fences.

use std::collections::BTreeSet;
use std::fmt::Debug;

use futures::future::join_all;
use tim_core::border::account::Provenance;
use tim_core::conversation::{ConversationOutcome, Entry, Operation, Refusal, RoomOperation, Verdict};
use tim_core::id::{AccountId, DeviceClass, Epoch, Seq, Slot};
use tim_core::mailbox::MailboxId;
use tim_core::placement::{self, SLOT_COUNT};
use tim_core::rewind::{Cause, HighWaterMark, RESTORED};
use tim_store::repartition::{self, Standbys};
use tim_store::{
    ADDRESS_CREDENTIAL, Account, Advanced, Changed, Created, CursorAdvance, Database, EntriesAfter,
    ListEntry, Listed, ListedConversation, ScanPosition, Store, StoreError, account, append, backup, cursor,
    erase, load, mailbox, probe, rewind, roster, token,
};

use crate::encryption::{encrypted_room, key_epoch};
use crate::mailbox::{CONTEXT, INVITATION};
use crate::repartition::{HALF, Split};
use crate::replication::site::{Site, now_ns};
use crate::room::Room;
use crate::support::{
    EPOCH, Engine, Fresh, NOW_NS, Pair, account, append_one, database_name, on_every_engine, stored,
    submission,
};

on_every_engine!(
    operations_are_refused_until_the_timeline_is_settled,
    concurrent_nodes_declare_one_rewind,
    new_process_finds_lost_commits_only_through_a_saved_mark,
    every_rewind_changes_every_key_epoch,
    new_accounts_and_backups_wait_for_the_repair,
    scan_finds_the_accounts_of_changed_conversations,
);

/// Makes the row name another server, as that of a promoted standby does.
const FAIL_OVER: &str = "UPDATE tim_timeline SET server = 'other'";
const LOSE_COMMITS: &str = "UPDATE tim_timeline SET mark = mark - 1";

/// Declares a failover, and returns its epoch. No row is lost.
pub(crate) async fn rewind(fresh: &Fresh, database: &Database) -> u64 {
    fresh.sql(FAIL_OVER).await;
    rewind::settle_timeline(database, true)
        .await
        .unwrap()
        .unwrap()
        .epoch
}

#[track_caller]
pub(crate) fn assert_server_changed<T: Debug>(result: Result<T, StoreError>) {
    let error = result.unwrap_err();
    assert_eq!((error.cause().code, error.changed()), ("TIM-S172", Changed::No));
}

async fn node(fresh: &Fresh) -> (Store, Database) {
    let site = Site::open(fresh, 1).await;
    (site.store, site.database)
}

fn person(id: AccountId, password_hash: &str) -> Account {
    Account {
        id,
        password_hash: password_hash.to_owned(),
        created_ns: NOW_NS,
        profile: Vec::new(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    }
}

fn advance(pair: &Pair, to: u64) -> [CursorAdvance; 1] {
    [CursorAdvance {
        conversation: pair.id,
        epoch: EPOCH,
        account: pair.other.clone(),
        class: DeviceClass(1),
        from: Seq(0),
        to: Seq(to),
    }]
}

/// In these tests, a body is the name of its addressee.
fn addressee(entry: &Entry) -> Option<AccountId> {
    AccountId::new(str::from_utf8(&entry.body).ok()?).ok()
}

/// Takes a snapshot. Returns the error code.
async fn back_up(store: &Store) -> Result<(), &'static str> {
    let taken = Box::pin(backup::snapshot(store)).await;
    let (snapshot, _) = taken.map_err(|report| report.cause().code)?;
    snapshot.close().await;
    Ok(())
}

/// Runs an operation of each kind. Returns their names and error codes.
async fn operate(database: &Database, pair: &Pair) -> Vec<(&'static str, Option<&'static str>)> {
    let entries = EntriesAfter {
        conversation: pair.id,
        epoch: EPOCH,
        after: Seq(0),
        limit: 10,
        max_bytes: usize::MAX,
    };
    let listed = [ListEntry {
        account: pair.one.clone(),
        epoch: EPOCH,
        listed: ListedConversation {
            conversation: pair.id,
            what: Listed::Direct(pair.other.clone()),
        },
    }];
    let batches = [pair.batch(2, vec![pair.message(b"text")])];
    let advances = advance(pair, 1);
    let invitation = [((MailboxId([1; 32]), INVITATION), EPOCH)];
    let alice = person(pair.one.clone(), "hash");
    let start = ScanPosition::at(Slot(0));
    let mut codes = Vec::new();
    macro_rules! run {
        ($($module:ident::$function:ident($($argument:expr),*);)+) => {$(
            let error = Box::pin($module::$function(database $(, $argument)*)).await.err();
            codes.push((stringify!($module::$function), error.map(|error| error.cause().code)));
        )+};
    }
    run! {
        rewind::record_repair(database.high_water_mark().epoch(), None);
        append::commit(&batches, NOW_NS);
        load::open_conversations(&[(pair.id, EPOCH)]);
        load::entries_after(entries);
        cursor::advance(&advances);
        account::create(EPOCH, &alice);
        account::find(EPOCH, &pair.one);
        token::put(EPOCH, b"token", b"alice", i64::MAX);
        roster::list_conversations(&listed);
        mailbox::change(&invitation, &CONTEXT, None);
        rewind::changed_conversations(EPOCH, &start, 0, addressee);
        repartition::current_fences();
        repartition::reopen_closing(Slot(0), 1);
        repartition::abort_repartitions();
        probe::run();
    }
    codes
}

async fn operations_are_refused_until_the_timeline_is_settled(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let pair = Pair::new("alice", "bob");
    let (store, database) = node(&fresh).await;
    pair.befriend(&database).await;
    let restore = format!("UPDATE tim_timeline SET server = '{RESTORED}'");
    for (change, cause) in [
        (FAIL_OVER, Cause::Failover),
        (LOSE_COMMITS, Cause::LostCommits),
        (restore.as_str(), Cause::Restore),
    ] {
        let before = store.rewind_epoch();
        fresh.sql(change).await;
        for (operation, code) in Box::pin(operate(&database, &pair)).await {
            assert_eq!(code, Some("TIM-S172"), "{cause:?}: {operation}");
        }
        assert_server_changed(rewind::advance_high_water_mark(&database).await);
        assert_eq!(back_up(&store).await, Err("TIM-S172"));

        let rewind = rewind::settle_timeline(&database, true).await.unwrap().unwrap();
        assert_eq!((rewind.cause, rewind.epoch), (cause, store.rewind_epoch()));
        assert!(rewind.epoch > before);
        for (operation, code) in Box::pin(operate(&database, &pair)).await {
            assert_eq!(code, None, "{cause:?}: {operation}");
        }
    }
}

async fn concurrent_nodes_declare_one_rewind(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let pair = Pair::new("alice", "bob");
    let mut nodes = Vec::new();
    for _ in 0..4 {
        nodes.push(fresh.node().await);
    }
    let (store, idle) = node(&fresh).await;
    pair.befriend(&idle).await;
    // The MariaDB of the tests has a binary log.
    let standbys = match engine {
        Engine::Sqlite | Engine::Postgres => Standbys::None,
        Engine::MariaDb => Standbys::Unknown,
    };
    assert_eq!(idle.standbys().await.unwrap(), standbys);
    let settle = async || {
        let settled = join_all(
            nodes
                .iter()
                .map(|database| rewind::settle_timeline(database, true)),
        )
        .await;
        Vec::from_iter(settled.into_iter().filter_map(Result::unwrap))
    };
    assert_eq!(settle().await, []);

    let rewinds = store.rewinds();
    fresh.sql(FAIL_OVER).await;
    let declared = settle().await;
    assert_eq!(declared.len(), 1, "{declared:?}");
    let row = nodes[0].timeline().unwrap();
    assert_eq!(settle().await, []);
    for database in &nodes {
        assert_eq!(database.timeline().as_ref(), Some(&row));
    }

    // A node that has missed the rewind learns the epoch from its next operation.
    assert_eq!(store.rewind_epoch(), 0);
    pair.send(&idle, 2).await.unwrap();
    assert_eq!(*rewinds.borrow(), declared[0].epoch);

    // Positions that were read before it may name other entries.
    let epoch = rewind(&fresh, &nodes[0]).await;
    let advances = advance(&pair, 3);
    for database in [&nodes[0], &idle] {
        let saved = cursor::save_positions(database, declared[0].epoch, &advances, &[], 0).await;
        assert_server_changed(saved);
    }
    let saved = cursor::save_positions(&idle, epoch, &advances, &[], 0).await;
    assert_eq!(saved.unwrap().cursors, [Ok(Advanced::Moved)]);
}

async fn new_process_finds_lost_commits_only_through_a_saved_mark(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let first = database.high_water_mark();
    Pair::new("alice", "bob").befriend(&database).await;
    // The second call follows no write.
    for _ in 0..2 {
        rewind::advance_high_water_mark(&database).await.unwrap();
        assert_eq!(database.high_water_mark(), HighWaterMark(first.0 + 1));
    }
    let marked_ms = database.timeline().unwrap().marked_ms;
    assert!(marked_ms > 0);

    fresh.sql(LOSE_COMMITS).await;
    let (store, restarted) = node(&fresh).await;
    probe::run(&restarted).await.unwrap();
    store.expect_high_water_mark(database.name(), database.high_water_mark());
    assert_server_changed(probe::run(&restarted).await);
    let rewind = rewind::settle_timeline(&restarted, true).await.unwrap().unwrap();
    assert_eq!((rewind.cause, rewind.intact_ms), (Cause::LostCommits, marked_ms));
    assert_eq!(store.rewind_summary().repair.since_ms, marked_ms);
}

async fn every_rewind_changes_every_key_epoch(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let other = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    let plain = Pair::new("alice", "carol");
    for friends in [&pair, &plain] {
        friends.befriend(&site.database).await;
    }
    site.send(submission(&pair, &pair.one, &pair.other, Operation::Encrypt, b""))
        .await;
    let room = Box::pin(encrypted_room(&site)).await;
    // Opens both conversations, which caches their states.
    let messages = async || {
        let in_room = room.submission(&pair.one, &pair.one, RoomOperation::Message, "text".into());
        let mut batches = Vec::new();
        for mut message in [pair.message(b"text"), in_room] {
            message.key_epoch = Some(key_epoch(&site.database, message.conversation).await);
            batches.push(site.batch(vec![message]).await);
        }
        batches
    };
    let mut key_epochs = BTreeSet::new();
    // In the second round, the home has not noticed the rewind.
    for declaring in [&site.database, &other] {
        let stale = Box::pin(messages()).await;
        rewind(&fresh, declaring).await;
        for outcome in append::commit(&site.database, &stale, now_ns()).await.unwrap() {
            let ConversationOutcome::Done { verdicts, .. } = outcome else {
                panic!("{outcome:?}");
            };
            assert_eq!(verdicts, [Verdict::Refuse(Refusal::StaleKeyEpoch)]);
        }

        let current = Box::pin(messages()).await;
        let cached = site.store.cached_batches();
        for outcome in append::commit(&site.database, &current, now_ns()).await.unwrap() {
            assert_eq!(stored(&outcome).len(), 1);
        }
        assert_eq!(site.store.cached_batches() > cached, engine == Engine::Postgres);
        for batch in &current {
            let shown = key_epoch(&other, batch.conversation).await;
            assert_eq!(Some(shown), batch.submissions[0].key_epoch);
            assert!(key_epochs.insert((batch.conversation, shown)));
        }
        assert_eq!(key_epoch(&other, plain.id).await, 0);
    }

    // The home and a node that reads the row agree on an epoch that was written after a rewind.
    let rekey = submission(&pair, &pair.one, &pair.other, Operation::Rekey, b"");
    let mut batch = site.batch(vec![rekey]).await;
    append_one(&site.database, batch.clone()).await;
    let mut message = pair.message(b"text");
    let cached = site.store.cached_batches();
    let shown = key_epoch(&other, pair.id).await;
    assert!(key_epochs.insert((pair.id, shown)));
    message.key_epoch = Some(shown);
    batch = pair.batch(batch.expected_version.0 + 1, vec![message]);
    assert_eq!(stored(&append_one(&site.database, batch).await).len(), 1);
    assert_eq!(site.store.cached_batches() > cached, engine == Engine::Postgres);
}

async fn new_accounts_and_backups_wait_for_the_repair(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    split.copied(&store).await;
    split.finish(&store).await;
    let [intact, rewound] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
    // Creates an account in each database. Returns the results or error codes.
    let create = async |prefix: &str, password_hash: &str| {
        let mut results = Vec::new();
        for (database, epoch, is_upper) in [(&intact, EPOCH, false), (&rewound, Epoch(2), true)] {
            let mut ids = (0..).map(|number| account(&format!("{prefix}-{number}")));
            let id = ids.find(|id| (placement::slot(id.as_bytes()) >= HALF) == is_upper);
            let created = Box::pin(account::create(
                database,
                epoch,
                &person(id.unwrap(), password_hash),
            ))
            .await;
            results.push(created.map_err(|error| error.cause().code));
        }
        results
    };
    let epoch = rewind(&split.target, &rewound).await;
    probe::run(&intact).await.unwrap();
    assert!(rewind::is_timeline_outdated(&intact));
    assert_eq!(rewind::settle_timeline(&intact, true).await.unwrap(), None);
    assert_eq!(intact.high_water_mark().epoch(), epoch);

    rewind::record_repair(&intact, epoch, Some(HALF)).await.unwrap();
    assert_eq!(store.rewind_summary().repair.scanned, HALF);
    assert_server_changed(rewind::record_repair(&intact, epoch - 1, None).await);
    assert_eq!(create("person", "hash").await, [Err("TIM-S170"); 2]);
    assert_eq!(back_up(&store).await, Err("TIM-S170"));
    // An address belongs to its key.
    assert_eq!(create("address", ADDRESS_CREDENTIAL).await, [Ok(Created::New); 2]);

    rewind::record_repair(&intact, epoch, None).await.unwrap();
    assert_eq!(create("person", "hash").await, [Ok(Created::New); 2]);
    assert_eq!(back_up(&store).await, Ok(()));
    let names = store.rewind_summary().databases.into_iter().map(|(name, _)| name);
    assert_eq!(Vec::from_iter(names), [database_name("d1")]);
}

async fn scan_finds_the_accounts_of_changed_conversations(engine: Engine) {
    const SINCE_NS: i64 = NOW_NS - 1_000_000_000;
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let first = |pair: &Pair, operation, body: &[u8]| {
        let mut first = submission(pair, &pair.one, &pair.other, operation, body);
        first.vouched = operation == Operation::Message;
        pair.batch(0, vec![first])
    };
    let side = |pair: &Pair, account: &AccountId, peer: &AccountId| {
        let listed = ListedConversation {
            conversation: pair.id,
            what: Listed::Direct(peer.clone()),
        };
        (account.clone(), Some(listed))
    };
    let mut expected = BTreeSet::new();

    // More than fit in a page. Only the bodies name the addressees.
    let mut pairs = Vec::from_iter((0..70).map(|number| Pair::new("alice", &format!("asked-{number}"))));
    let request = |pair: &Pair| first(pair, Operation::AddFriend, pair.other.as_bytes());
    let mut batches = Vec::from_iter(pairs.iter().map(request));
    let own = Pair::new("bob", "bob");
    let old = Pair::new("old", "older");
    let system = Pair {
        one: AccountId::system(),
        other: account("carol"),
        id: placement::system_conversation(&account("carol")),
    };
    batches.extend([
        first(&own, Operation::Message, b""),
        first(&system, Operation::System, b"carol"),
        first(&Pair::new("alice", "unnamed"), Operation::AddFriend, b""),
    ]);
    for outcome in append::commit(&database, &batches, NOW_NS).await.unwrap() {
        assert_eq!(stored(&outcome).len(), 1);
    }
    expected.insert((system.other, None));
    let outcomes = append::commit(&database, &[request(&old)], SINCE_NS - 1_000_000_000).await;
    assert_eq!(stored(&outcomes.unwrap()[0]).len(), 1);

    // Only the senders name the accounts. Frank's ID has been freed.
    let friends = Pair::new("dave", "erin");
    let freed = Pair::new("dave", "frank");
    for pair in [&friends, &freed] {
        pair.befriend(&database).await;
    }
    erase::hide_history(&database, EPOCH, &freed.id, &freed.other)
        .await
        .unwrap();
    expected.insert(side(&freed, &freed.one, &freed.other));
    pairs.extend([own, friends]);
    for pair in &pairs {
        expected.extend([
            side(pair, &pair.one, &pair.other),
            side(pair, &pair.other, &pair.one),
        ]);
    }

    let mut room = Room::named("room");
    for (member, operation) in [("grace", RoomOperation::Create), ("heidi", RoomOperation::Pull)] {
        room.ask(&database, "grace", member, operation).await.unwrap();
        let listed = ListedConversation {
            conversation: room.conversation,
            what: Listed::Room(room.id.clone()),
        };
        expected.insert((account(member), Some(listed)));
    }

    let mut position = ScanPosition::at(Slot(0));
    let mut found = BTreeSet::new();
    let mut pages = 0;
    let mut unidentified = 0;
    while position.slot().0 < SLOT_COUNT {
        let page = rewind::changed_conversations(&database, EPOCH, &position, SINCE_NS, addressee);
        let page = page.await.unwrap();
        found.extend(page.found.into_iter().map(|one| (one.account, one.listed)));
        position = page.next;
        pages += 1;
        unidentified += page.unidentified;
    }
    assert_eq!(found, expected);
    assert_eq!((pages, unidentified), (2, 1));
}
