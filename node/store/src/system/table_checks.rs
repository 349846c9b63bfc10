//! What an administrator can do to a table without any statement failing: replace it, filter its rows, or
//! make a crash empty it.
//!
//! Every job that copies rows checks these here.

mod first_keys;

use std::collections::BTreeMap;

use tim_catalogue::{Cause, storage};
use xxhash_rust::xxh3::xxh3_64;

use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

pub(crate) use first_keys::FirstKeys;

/// The tables that a backup reads besides those that it copies.
const SETTINGS: [&str; 9] = [
    "tim_account_rule",
    "tim_binding",
    "tim_copy",
    "tim_data_center",
    "tim_fence",
    "tim_founding",
    "tim_migration",
    "tim_storage_key",
    "tim_timeline",
];
/// The remaining tables whose rows must survive a crash.
const LOGS: [&str; 6] = [
    "tim_bootstrap",
    "tim_change",
    "tim_identity",
    "tim_journal",
    "tim_rewind",
    "tim_writer",
];

/// Returns the names of the tables that a backup reads.
pub(crate) fn backed_up() -> Vec<&'static str> {
    MOVING.iter().map(|table| table.name).chain(SETTINGS).collect()
}

#[derive(Debug, Default)]
struct State {
    identity: i64,
    is_unlogged: bool,
    is_filtered: bool,
    is_newer_than_snapshot: bool,
}

/// The entries of some tables in the server's catalogue. A table includes its partitions.
#[derive(Debug)]
pub(crate) struct Tables {
    database: Database,
    states: BTreeMap<String, State>,
}

/// Returns a query for the name and the fields of [`State`] of each table and partition.
fn catalogue_query(engine: Engine, names: &[&str]) -> String {
    let names = format!("'{}'", names.join("', '"));
    match engine {
        Engine::Sqlite => format!(
            "SELECT name, CAST(rootpage AS TEXT), 0, 0, 0 FROM sqlite_master WHERE type = 'table' AND name IN ({names})"
        ),
        // InnoDB's own ID of a table needs the privilege `PROCESS`.
        Engine::MySql => format!(
            "SELECT CAST(table_name AS CHAR), CAST(COALESCE(UNIX_TIMESTAMP(create_time), 0) AS CHAR), \
             COALESCE(UPPER(engine), 'INNODB') NOT IN ('INNODB', 'ROCKSDB'), 0, 0 \
             FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name IN ({names})"
        ),
        // The functions see the current catalogue, and the query sees `pg_class` as of the snapshot.
        Engine::Postgres => format!(
            "WITH RECURSIVE tree (name, id, is_root) AS (\
             SELECT name, to_regclass(name)::oid, true FROM unnest(ARRAY[{names}]) name UNION ALL \
             SELECT name, inhrelid, false FROM tree, pg_catalog.pg_inherits WHERE inhparent = id) \
             SELECT name, concat(id, '/', relfilenode), (relpersistence = 'u' AND relkind = 'r') IS TRUE, \
             is_root AND row_security_active(id), \
             (relfilenode = COALESCE(pg_relation_filenode(id), 0) AND CASE WHEN is_root \
             THEN relname = name AND relnamespace::regnamespace::text = (pg_identify_object('pg_class'::regclass, id, 0)).schema \
             ELSE NOT relispartition OR pg_partition_root(id) = to_regclass(name) END) IS NOT TRUE \
             FROM tree LEFT JOIN pg_catalog.pg_class c ON c.oid = id WHERE id IS NOT NULL"
        ),
    }
}

impl Tables {
    /// Reads those of the named tables that exist.
    #[tim_macros::boxed]
    pub(crate) async fn read(transaction: &Transaction, names: &[&str]) -> Result<Self, StoreError> {
        let text = catalogue_query(transaction.engine(), names);
        let rows = transaction
            .rows_unexplained(summary("SELECT", ""), &text, Vec::new())
            .await?;
        let database = transaction.database.clone();
        let parts: Vec<(String, String, bool, bool, bool)> = database.decode_all(&rows)?;
        let mut states: BTreeMap<String, State> = BTreeMap::new();
        for (name, file, is_unlogged, is_filtered, is_newer) in parts {
            let state = states.entry(name).or_default();
            state.identity ^= xxh3_64(file.as_bytes()).cast_signed();
            state.is_unlogged |= is_unlogged;
            state.is_filtered |= is_filtered;
            state.is_newer_than_snapshot |= is_newer;
        }
        Ok(Self { database, states })
    }

    pub(crate) async fn read_all(transaction: &Transaction) -> Result<Self, StoreError> {
        Self::read(transaction, &[backed_up().as_slice(), &LOGS].concat()).await
    }

    /// [`Self::read`] in a transaction of its own.
    pub(crate) async fn of(database: &Database, names: &[&str]) -> Result<Self, StoreError> {
        database
            .transact(Access::Read, async |transaction| {
                Self::read(transaction, names).await
            })
            .await
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.states.contains_key(name)
    }

    /// Returns a hash that changes when a table is replaced or rebuilt. On PostgreSQL, `TRUNCATE` and
    /// `SET LOGGED` change it too.
    pub(crate) fn identity(&self, name: &str) -> i64 {
        self.states.get(name).map_or(0, |state| state.identity)
    }

    fn refuse(
        &self,
        cause: &'static Cause,
        problem: &'static str,
        has_it: impl Fn(&str, &State) -> bool,
    ) -> Result<(), StoreError> {
        match self.states.iter().find(|(name, state)| has_it(name, state)) {
            None => Ok(()),
            Some((name, _)) => Err(StoreError::UnsafeTable {
                cause,
                database: self.database.name().clone(),
                table: name.clone(),
                problem,
            }),
        }
    }

    /// Fails if a crash of the server can empty or damage one of the selected tables.
    pub(crate) fn check_durable(&self, is_selected: impl Fn(&str) -> bool) -> Result<(), StoreError> {
        let problem = match self.database.engine() {
            Engine::MySql => "has a storage engine without transactions",
            Engine::Postgres | Engine::Sqlite => "is unlogged",
        };
        self.refuse(&storage::TABLE_NOT_DURABLE, problem, |name, state| {
            state.is_unlogged && is_selected(name)
        })
    }

    pub(crate) fn check_unfiltered(&self) -> Result<(), StoreError> {
        self.refuse(
            &storage::TABLE_FILTERED,
            "has row-level security for this role",
            |_, state| state.is_filtered,
        )
    }

    /// Fails unless the tables keep every row that is written to them, and return it.
    pub(crate) fn check_reliable(&self) -> Result<(), StoreError> {
        self.check_durable(|_| true)?;
        self.check_unfiltered()
    }
}

/// Keeps the tables from being replaced until a snapshot transaction ends, and proves that it sees all their
/// rows. A table that is built after a snapshot has begun looks empty in it.
///
/// On MySQL this must precede the transaction's first read, which fixes the snapshot. On PostgreSQL it may
/// come later: behind a pooler, the statements that begin a transaction have already fixed it.
///
/// # Errors
/// [`StoreError::UnsafeTable`]. If a table was replaced, a new snapshot will see it.
#[tim_macros::boxed]
pub(crate) async fn pin(snapshot: &Transaction, names: &[&str]) -> Result<(), StoreError> {
    match snapshot.engine() {
        // The schema is part of the snapshot.
        Engine::Sqlite => Ok(()),
        Engine::MySql => {
            let opens = Vec::from_iter(
                names
                    .iter()
                    .map(|name| format!("SELECT 1 FROM {name} WHERE FALSE")),
            );
            snapshot
                .run_plain(summary("LOCK", ""), &opens.join(" UNION ALL "))
                .await
        }
        Engine::Postgres => {
            let text = format!(
                "LOCK TABLE {} IN ACCESS SHARE MODE; SET LOCAL row_security = off",
                names.join(", ")
            );
            snapshot.run_plain(summary("LOCK", ""), &text).await?;
            let tables = Tables::read(snapshot, names).await?;
            tables.check_unfiltered()?;
            tables.refuse(
                &storage::TABLE_REPLACED,
                "was replaced while a snapshot began",
                |_, state| state.is_newer_than_snapshot,
            )
        }
    }
}

/// Makes the transaction's statements fail where row-level security would hide rows from them.
pub(crate) async fn forbid_filters(transaction: &Transaction) -> Result<(), StoreError> {
    if transaction.engine() != Engine::Postgres {
        return Ok(());
    }
    let text = "SELECT set_config('row_security', 'off', true)";
    transaction
        .run_later(summary("SELECT", ""), text, Vec::new())
        .await
}

/// Fails with [`StoreError::UnsafeTable`] if a crash of the server can empty or damage a table.
#[tim_macros::boxed]
pub async fn check_durable(database: &Database) -> Result<(), StoreError> {
    if database.engine() == Engine::Sqlite {
        return Ok(());
    }
    let tables = database.read_once(async |transaction| Tables::read_all(transaction).await);
    tables.await?.check_durable(|_| true)
}

/// Fails with [`StoreError::UnsafeTable`] if row-level security can hide rows from ordinary reads.
#[tim_macros::boxed]
pub async fn check_unfiltered(database: &Database) -> Result<(), StoreError> {
    if database.engine() != Engine::Postgres {
        return Ok(());
    }
    let tables = database.read_once(async |transaction| Tables::read_all(transaction).await);
    tables.await?.check_unfiltered()
}
