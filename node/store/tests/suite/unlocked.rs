//! Reads that PostgreSQL runs without a transaction.
//!
//! They need a connection that was used within the last second, so each test repeats until it has seen that
//! path taken.

use std::fmt::Debug;
use std::time::Duration;

use tim_core::conversation::{FenceRefusal, RoomOperation};
use tim_core::id::{AccountId, ConversationId, Epoch, Seq};
use tim_core::placement;
use tim_store::{
    Admitted, Database, EntriesAfter, Limits, ListEntry, Listed, ListedConversation, PlantedBug,
    PositionQuery, StandingQuery, StoreError, history, inbox, load, migration, room, roster,
};

use crate::repartition::{HALF, Split};
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, account, database_name, limited, until, within_limit};

/// Limits under which a busy machine causes no timeout.
const PATIENT: Limits = Limits {
    connections: 1,
    connect: Duration::from_secs(300),
    statement: Duration::from_secs(300),
};

#[derive(Debug, Clone, Copy)]
enum Read {
    Entries,
    List,
    Members,
    Position,
    Standing,
    State,
    Reader,
}

const READS: [Read; 7] = [
    Read::Entries,
    Read::List,
    Read::Members,
    Read::Position,
    Read::Standing,
    Read::State,
    Read::Reader,
];

/// A room and its founder, both in the upper half of the slots.
struct Rows {
    conversation: ConversationId,
    founder: AccountId,
}

impl Rows {
    async fn create(database: &Database) -> Self {
        let is_upper = |id: &[u8]| placement::slot(id) >= HALF;
        let names = || (0..100).map(|number| format!("name{number}"));
        let mut rooms = names().map(|name| Room::named(&name));
        let mut room = rooms.find(|room| is_upper(&room.conversation.0)).unwrap();
        let name = names().find(|name| is_upper(account(name).as_bytes())).unwrap();
        let created = room.ask(database, &name, &name, RoomOperation::Create);
        created.await.unwrap();
        let conversation = room.conversation;
        let founder = account(&name);
        let what = Listed::Room(room.id);
        let entry = ListEntry {
            account: founder.clone(),
            epoch: EPOCH,
            listed: ListedConversation { conversation, what },
        };
        roster::list_conversations(database, &[entry]).await.unwrap();
        Self {
            conversation,
            founder,
        }
    }

    async fn read(&self, database: &Database, read: Read) -> Admitted<String> {
        let conversation = self.conversation;
        let epoch = EPOCH;
        let account = self.founder.clone();
        match read {
            Read::Entries => {
                let query = EntriesAfter {
                    conversation,
                    epoch,
                    after: Seq(0),
                    limit: 10,
                    max_bytes: usize::MAX,
                };
                shown(load::entries_after(database, query).await)
            }
            Read::Reader => shown(history::reader(database, epoch, &conversation, &account).await),
            Read::List => shown(inbox::list(database, epoch, &account, None).await),
            Read::Members => shown(room::members(database, &conversation, epoch).await),
            Read::Position => {
                let query = PositionQuery {
                    conversation,
                    epoch,
                    account,
                };
                first(load::positions(database, &[query]).await)
            }
            Read::Standing => {
                let query = StandingQuery {
                    conversation,
                    epoch,
                    account,
                };
                first(room::standings(database, &[query]).await)
            }
            Read::State => first(load::open_conversations(database, &[(conversation, epoch)]).await),
        }
    }
}

fn shown(result: Result<impl Debug, StoreError>) -> Admitted<String> {
    match result {
        Err(StoreError::FenceRefused { refused, .. }) => Err(refused),
        other => Ok(format!("{:?}", other.unwrap())),
    }
}

fn first(result: Result<Vec<Admitted<impl Debug>>, StoreError>) -> Admitted<String> {
    result.unwrap().remove(0).map(|value| format!("{value:?}"))
}

/// Returns another node's handle, which has cached the fence.
async fn reader(dsn: &str, rows: &Rows, bug: Option<PlantedBug>) -> Database {
    let database = limited(dsn, PATIENT);
    if let Some(bug) = bug {
        database.plant(bug);
    }
    rows.read(&database, Read::Standing).await.unwrap();
    database
}

fn moved() -> Admitted<String> {
    Err(FenceRefusal::Moved {
        to: database_name("d1"),
        epoch: Epoch(2),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn read_adds_one_statement_for_its_fence_except_through_a_pooler() {
    let fresh = Fresh::new(Engine::Postgres).await;
    // Batches carry bytes as text, which these settings would change.
    for setting in ["bytea_output = escape", "standard_conforming_strings = off"] {
        fresh
            .sql(&format!("ALTER DATABASE {} SET {setting}", fresh.name()))
            .await;
    }
    let rows = Box::pin(Rows::create(&fresh.node().await)).await;
    let direct = reader(&fresh.dsn, &rows, None).await;
    let pooled = reader(&format!("{}?pgbouncer=true", fresh.dsn), &rows, None).await;
    for read in READS {
        let measure = async |database: &Database| {
            let before = database.statements_sent();
            let result = Box::pin(rows.read(database, read)).await.unwrap();
            (result, database.statements_sent() - before)
        };
        // `BEGIN`, the lock and the fence. `ROLLBACK` is not counted.
        let (expected, statements) = measure(&pooled).await;
        assert!(statements >= 4, "{read:?}: {statements}");
        until("a read without a transaction", || async {
            let (result, statements) = measure(&direct).await;
            assert_eq!(result, expected);
            statements == 2
        })
        .await;
    }
}

/// Returns the result of each of [`READS`] on a handle whose cached fence predates a cutover and its cleanup.
async fn reads_after_a_cutover(bug: Option<PlantedBug>) -> Vec<Admitted<String>> {
    let mut results = vec![None; READS.len()];
    let mut attempts = 0;
    while results.contains(&None) {
        attempts += 1;
        assert!(attempts <= 20, "always read in a transaction: {results:?}");
        let split = Split::new(Engine::Postgres, Engine::Sqlite).await;
        let store = split.node().await;
        let rows = Rows::create(&store.database(&database_name("d0")).unwrap()).await;
        let mut readers = Vec::new();
        for _ in READS {
            readers.push(reader(&split.source.dsn, &rows, bug).await);
        }
        split.copied(&store).await;
        split.finish(&store).await;
        for ((read, database), result) in READS.into_iter().zip(readers).zip(&mut results) {
            database.explain_from_now_on();
            migration::ping(&database).await.unwrap();
            let found = rows.read(&database, read).await;
            // The bug affects only a read that takes no lock.
            let has_locked = database
                .explained()
                .iter()
                .any(|one| one.text.contains("pg_advisory"));
            let is_of_rows = |summary: &str| summary.contains("tim_") && !summary.contains("tim_fence");
            if database.explained().iter().any(|one| is_of_rows(&one.summary))
                && !(bug.is_some() && has_locked)
            {
                *result = Some(found);
            }
            database.close().await;
        }
        store.close().await;
    }
    results.into_iter().flatten().collect()
}

/// Returns the result of a read during which the range moves and its rows vanish. A view makes the read's own
/// query do that.
async fn read_across_a_cutover(bug: Option<PlantedBug>) -> Admitted<String> {
    let fresh = Fresh::new(Engine::Postgres).await;
    let rows = Rows::create(&fresh.node().await).await;
    let database = reader(&fresh.dsn, &rows, bug).await;
    for statement in [
        "CREATE FUNCTION cut_over() RETURNS boolean LANGUAGE sql \
         AS $$ UPDATE tim_fence SET state = 3, epoch = 2, moved_to = 'd1'; SELECT false $$",
        "ALTER TABLE tim_message RENAME TO entries",
        "CREATE VIEW tim_message AS SELECT * FROM entries WHERE cut_over()",
    ] {
        fresh.sql(statement).await;
    }
    loop {
        migration::ping(&database).await.unwrap();
        let result = rows.read(&database, Read::Entries).await;
        // A read in a transaction rolls the cutover back.
        if fresh.sum("epoch", "tim_fence").await == "2" {
            return result;
        }
    }
}

/// Checks for every read past a cutover whether the fence has refused it.
async fn assert_refused(bug: Option<PlantedBug>, expected: bool) {
    let mut results = Box::pin(reads_after_a_cutover(bug)).await;
    results.push(Box::pin(read_across_a_cutover(bug)).await);
    let is_expected = |result: &Admitted<String>| (*result == moved()) == expected;
    assert!(results.iter().all(is_expected), "{results:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn read_with_an_outdated_fence_is_refused() {
    within_limit(assert_refused(None, true)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn read_without_fence_check_is_found() {
    within_limit(assert_refused(Some(PlantedBug::SkipReadFence), false)).await;
}
