//! Empty databases on every engine, and helpers for accounts and conversations.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use tempfile::TempDir;
use tim_core::conversation::{
    ConversationBatch, ConversationOutcome, ConversationState, Operation, Submission, Verdict,
};
use tim_core::id::{
    AccountId, ContentHash, ConversationId, DatabaseName, DeviceClass, Epoch, MessageKey, Seq, Version,
};
use tim_core::map::PartitionMap;
use tim_core::placement;
use tim_store::migration::online::{self, Pace, STEPS};
use tim_store::migration::{self};
use tim_store::{Database, Limits, StorageKeys, Store, StoreConfig, StoreError, append, load};

use crate::database::{Kind, Server};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Engine {
    Sqlite,
    Postgres,
    MariaDb,
}

/// Declares one test per engine for each asynchronous function that takes the engine. Attributes apply to the
/// SQLite case.
///
/// A list that begins with `full_mariadb:` runs on MariaDB only with `--full`. Use it for long tests whose
/// statements other tests send to MariaDB too.
macro_rules! on_every_engine {
    ($mariadb:ident: $($(#[$attribute:meta])* $test:ident),+ $(,)?) => {
        mod sqlite { $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)] $(#[$attribute])*
            async fn $test() { crate::support::within_limit(super::$test(crate::support::Engine::Sqlite)).await; })+ }
        crate::support::on_every_server!($mariadb: $($test),+);
    };
    ($($tests:tt)+) => { crate::support::on_every_engine!(mariadb: $($tests)+); };
}
pub(crate) use on_every_engine;

/// As [`on_every_engine`], without SQLite.
macro_rules! on_every_server {
    ($mariadb:ident: $($test:ident),+ $(,)?) => {
        mod postgres { $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)] #[ignore = "needs a database server"]
            async fn $test() { crate::support::within_limit(super::$test(crate::support::Engine::Postgres)).await; })+ }
        mod $mariadb { $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)] #[ignore = "needs a database server"]
            async fn $test() { crate::support::within_limit(super::$test(crate::support::Engine::MariaDb)).await; })+ }
    };
    ($($tests:tt)+) => { crate::support::on_every_server!(mariadb: $($tests)+); };
}
pub(crate) use on_every_server;

pub(crate) const CLUSTER: &str = "cluster-1";
pub(crate) const KEY: [u8; 32] = [0x5a; 32];

static POSTGRES: LazyLock<Server> = LazyLock::new(|| {
    let mut server = Server::start(Kind::Postgres).unwrap();
    // It would analyse the catalogue of every finished test's database, and visit each once a minute.
    server.restart_with(&["--autovacuum=off"]).unwrap();
    server
});
static MARIADB: LazyLock<Server> = LazyLock::new(|| Server::start(Kind::MariaDb).unwrap());

/// An empty database of one engine. Several stores may be opened on it, to act as several nodes.
pub(crate) struct Fresh {
    pub(crate) engine: Engine,
    pub(crate) dsn: String,
    pub(crate) directory: TempDir,
}

impl Fresh {
    pub(crate) async fn new(engine: Engine) -> Self {
        Self::in_directory(engine, tempfile::tempdir().unwrap()).await
    }

    pub(crate) async fn in_directory(engine: Engine, directory: TempDir) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let file = directory.path().join("d0.db");
        let dsn = tokio::task::spawn_blocking(move || match engine {
            Engine::Sqlite => format!("sqlite:{}", file.display()),
            Engine::Postgres => POSTGRES.dsn("postgres"),
            Engine::MariaDb => MARIADB.dsn("mysql"),
        })
        .await
        .unwrap();
        let mut fresh = Self {
            engine,
            dsn,
            directory,
        };
        if engine != Engine::Sqlite {
            // Cheaper than `Server::create_database`, which starts a client process.
            let name = format!("test_{}", NEXT.fetch_add(1, Ordering::Relaxed));
            Box::pin(fresh.sql(&format!("CREATE DATABASE {name}"))).await;
            fresh.dsn = format!("{}/{name}", fresh.dsn.rsplit_once('/').unwrap().0);
        }
        fresh
    }

    /// Runs SQL directly, bypassing the store. Returns the first column of the first row as text.
    pub(crate) async fn sql(&self, text: &str) -> String {
        use sqlx::{Column as _, Connection as _, Executor as _, Row as _};
        let text = sqlx::AssertSqlSafe(text.to_owned());
        match self.engine {
            Engine::Sqlite => {
                let mut connection = sqlx::SqliteConnection::connect(&self.dsn).await.unwrap();
                let row = connection.fetch_optional(text).await.unwrap();
                row.filter(|row| !row.columns().is_empty())
                    .map_or(String::new(), |row| {
                        row.get_unchecked::<String, _>(row.columns()[0].ordinal())
                    })
            }
            Engine::Postgres => {
                let mut connection = sqlx::PgConnection::connect(&self.dsn).await.unwrap();
                let row = connection.fetch_optional(text).await.unwrap();
                row.map_or(String::new(), |row| row.get::<i64, _>(0).to_string())
            }
            Engine::MariaDb => {
                let mut connection = sqlx::MySqlConnection::connect(&self.dsn).await.unwrap();
                let row = connection.fetch_optional(text).await.unwrap();
                row.map_or(String::new(), |row| row.get::<i64, _>(0).to_string())
            }
        }
    }

    /// Returns the sum of an expression over a table, as text.
    pub(crate) async fn sum(&self, summand: &str, table: &str) -> String {
        let integer = match self.engine {
            Engine::MariaDb => "SIGNED",
            Engine::Sqlite | Engine::Postgres => "BIGINT",
        };
        self.sql(&format!("SELECT CAST(SUM({summand}) AS {integer}) FROM {table}"))
            .await
    }

    /// Changes the DSN to a PostgreSQL role that owns no table. Returns a connection of the owner.
    pub(crate) async fn use_ordinary_role(&mut self) -> Raw {
        let mut owner = Raw::open(self).await;
        let role = format!("user_{}", self.name());
        let text = format!(
            "CREATE ROLE {role} LOGIN IN ROLE pg_read_all_data, pg_write_all_data; GRANT ALL ON SCHEMA public TO {role}"
        );
        owner.run(&text).await;
        self.dsn = self.dsn.replace("postgres@", &format!("{role}@"));
        owner
    }

    /// The port of its server.
    pub(crate) fn port(&self) -> u16 {
        let (_, rest) = self.dsn.rsplit_once(':').unwrap();
        rest.split_once('/').unwrap().0.parse().unwrap()
    }

    /// Its name on the server.
    pub(crate) fn name(&self) -> &str {
        self.dsn.rsplit_once('/').unwrap().1
    }

    /// Its DSN through a proxy or pooler on another port.
    pub(crate) fn dsn_through(&self, port: u16) -> String {
        self.dsn
            .replace(&format!(":{}/", self.port()), &format!(":{port}/"))
    }

    /// Opens the database as a node, without preparing it.
    pub(crate) fn raw_node(&self) -> (Store, Database) {
        node_with(CLUSTER, KEY, "d0", &self.dsn)
    }

    /// Opens the database as a node, migrated and with one fence over all slots.
    pub(crate) async fn node(&self) -> Database {
        let (_, database) = self.raw_node();
        migration::prepare(&database).await.unwrap();
        migration::create_fences(&database, &whole("d0")).await.unwrap();
        database
    }

    /// Like [`Self::node`], for a node that has learnt of the newest feature level before the others.
    pub(crate) async fn newest_node(&self) -> Database {
        let (store, database) = self.raw_node();
        migration::prepare(&database).await.unwrap();
        migration::create_fences(&database, &whole("d0")).await.unwrap();
        store.features().raise(tim_core::feature::FeatureLevel::SUPPORTED);
        database
    }
}

pub(crate) fn node_with(cluster: &str, key: [u8; 32], name: &str, dsn: &str) -> (Store, Database) {
    let keys = StorageKeys::single(key.into()).unwrap();
    let store = Store::new(StoreConfig {
        cluster: cluster.to_owned(),
        keys,
    });
    store.configure([(database_name(name), dsn)]).unwrap();
    let database = store.database(&database_name(name)).unwrap();
    (store, database)
}

/// A database with the given limits, not prepared.
pub(crate) fn limited(dsn: &str, limits: Limits) -> Database {
    limited_node(dsn, limits).1
}

/// [`limited`], and its store.
pub(crate) fn limited_node(dsn: &str, limits: Limits) -> (Store, Database) {
    let (store, _) = node_with(CLUSTER, KEY, "d0", dsn);
    let database = store.add(database_name("d0"), dsn, limits).unwrap();
    (store, database)
}

/// Runs this version's online migrations.
pub(crate) async fn migrate_online(database: &Database) {
    Box::pin(online::migrate(database, STEPS, Pace::default(), &|_| ()))
        .await
        .unwrap();
}

/// A migrated database in which alice and bob are friends, at version 2.
pub(crate) async fn with_friends(dsn: &str, limits: Limits) -> (Database, Pair) {
    let database = limited(dsn, limits);
    migration::prepare(&database).await.unwrap();
    migration::create_fences(&database, &whole("d0")).await.unwrap();
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    (database, pair)
}

pub(crate) fn database_name(name: &str) -> DatabaseName {
    DatabaseName::new(name).unwrap()
}

/// One range over all slots at epoch 1.
pub(crate) fn whole(name: &str) -> PartitionMap {
    PartitionMap::even(&[(database_name(name), tim_core::map::HomePlacement::PerConversation)]).unwrap()
}

pub(crate) fn account(name: &str) -> AccountId {
    AccountId::new(name).unwrap()
}

pub(crate) const EPOCH: Epoch = Epoch(1);

/// Two accounts and their conversation.
#[derive(Debug, Clone)]
pub(crate) struct Pair {
    pub(crate) one: AccountId,
    pub(crate) other: AccountId,
    pub(crate) id: ConversationId,
}

impl Pair {
    pub(crate) fn new(one: &str, other: &str) -> Self {
        let one = account(one);
        let other = account(other);
        let id = placement::direct_conversation(&one, &other);
        Self { one, other, id }
    }

    /// Makes the two friends: versions 1 and 2, entries 1 and 2.
    pub(crate) async fn befriend(&self, database: &Database) {
        self.befriend_at(database, EPOCH).await;
    }

    pub(crate) async fn befriend_at(&self, database: &Database, epoch: Epoch) {
        for (place, (sender, peer)) in [(&self.one, &self.other), (&self.other, &self.one)]
            .into_iter()
            .enumerate()
        {
            let submission = submission(self, sender, peer, Operation::AddFriend, b"hello");
            let mut batch = self.batch(place as u64, vec![submission]);
            batch.epoch = epoch;
            let outcome = append_one(database, batch).await;
            assert!(matches!(outcome, ConversationOutcome::Done { .. }), "{outcome:?}");
        }
    }

    pub(crate) fn message(&self, text: &[u8]) -> Submission {
        submission(self, &self.one, &self.other, Operation::Message, text)
    }

    /// Stores one message at `version`.
    pub(crate) async fn send(&self, database: &Database, version: u64) -> Result<(), StoreError> {
        let batch = self.batch(version, vec![self.message(b"text")]);
        assert_eq!(
            stored(&append::commit(database, &[batch], NOW_NS).await?[0]).len(),
            1
        );
        Ok(())
    }

    pub(crate) fn batch(&self, version: u64, submissions: Vec<Submission>) -> ConversationBatch {
        ConversationBatch {
            conversation: self.id,
            expected_version: Version(version),
            epoch: EPOCH,
            room_members_max: 100,
            encrypted_members_max: 100,
            last_sent_ns: std::collections::BTreeMap::new(),
            submissions: submissions.into_iter().map(Arc::new).collect(),
        }
    }
}

pub(crate) fn submission(
    pair: &Pair,
    sender: &AccountId,
    peer: &AccountId,
    operation: Operation,
    text: &[u8],
) -> Submission {
    Submission {
        key: next_key(),
        conversation: pair.id,
        sender: sender.clone(),
        peer: peer.clone(),
        sender_class: DeviceClass(1),
        operation,
        client_id: None,
        content_hash: ContentHash([7; 16]),
        attempt: 1,
        vouched: false,
        key_epoch: None,
        body: Bytes::copy_from_slice(text),
        replicated: None,
        federated: None,
        claim: None,
    }
}

/// Returns a message key that is unique, so that no test depends on chance.
pub(crate) fn next_key() -> MessageKey {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    MessageKey((u128::from(number) | u128::from(std::process::id()) << 64).to_be_bytes())
}

pub(crate) const NOW_NS: i64 = 1_700_000_000_000_000_000;

pub(crate) async fn append_one(database: &Database, batch: ConversationBatch) -> ConversationOutcome {
    append::commit(database, &[batch], NOW_NS)
        .await
        .unwrap()
        .remove(0)
}

/// Loads the state of a pair's conversation, like a home.
pub(crate) async fn state_of(database: &Database, pair: &Pair) -> ConversationState {
    let mut states = load::open_conversations(database, &[(pair.id, EPOCH)])
        .await
        .unwrap();
    states.remove(0).unwrap()
}

/// Returns the positions of the stored entries. Panics on any other outcome.
pub(crate) fn stored(outcome: &ConversationOutcome) -> Vec<Seq> {
    let ConversationOutcome::Done { verdicts, .. } = outcome else {
        panic!("not done: {outcome:?}");
    };
    verdicts
        .iter()
        .map(|verdict| match verdict {
            Verdict::Store { entry, .. } => entry.seq,
            other => panic!("not stored: {other:?}"),
        })
        .collect()
}

/// A direct connection that bypasses the store, to simulate other programs and races.
pub(crate) enum Raw {
    Sqlite(sqlx::SqliteConnection),
    Postgres(sqlx::PgConnection),
    MariaDb(sqlx::MySqlConnection),
}

impl Raw {
    pub(crate) async fn open(fresh: &Fresh) -> Self {
        use sqlx::{ConnectOptions as _, Connection as _};
        match fresh.engine {
            Engine::Sqlite => {
                let options: sqlx::sqlite::SqliteConnectOptions = fresh.dsn.parse().unwrap();
                Self::Sqlite(options.create_if_missing(true).connect().await.unwrap())
            }
            Engine::Postgres => Self::Postgres(sqlx::PgConnection::connect(&fresh.dsn).await.unwrap()),
            Engine::MariaDb => Self::MariaDb(sqlx::MySqlConnection::connect(&fresh.dsn).await.unwrap()),
        }
    }

    pub(crate) async fn run(&mut self, text: &str) {
        use sqlx::Executor as _;
        let text = sqlx::AssertSqlSafe(text.to_owned());
        match self {
            Self::Sqlite(connection) => drop(connection.execute(text).await.unwrap()),
            Self::Postgres(connection) => drop(connection.execute(text).await.unwrap()),
            Self::MariaDb(connection) => drop(connection.execute(text).await.unwrap()),
        }
    }
}

/// Far longer than any test takes. It makes a hanging test fail.
const TEST_LIMIT: std::time::Duration = std::time::Duration::from_secs(1_200);

/// Runs a test, and fails it after [`TEST_LIMIT`].
pub(crate) async fn within_limit(test: impl Future<Output = ()>) {
    assert!(
        tokio::time::timeout(TEST_LIMIT, test).await.is_ok(),
        "no end within {TEST_LIMIT:?}"
    );
}

/// Polls a condition until it holds. Panics after the stall limit.
pub(crate) async fn until<F: Future<Output = bool>>(what: &str, mut is_so: impl FnMut() -> F) {
    let deadline = std::time::Instant::now() + tim_test_support::STALL_LIMIT;
    while !is_so().await {
        assert!(std::time::Instant::now() < deadline, "waited for: {what}");
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}
