//! The health probe: whether a database can store messages right now.

use std::sync::atomic::Ordering;

use crate::maintenance::rewind;
use crate::sql::dsn::Engine;
use crate::sql::entity::MESSAGE;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::timeline;
use crate::sql::transaction::{Transaction, summary};
use crate::system::migration;

/// These need the tables, privileges and locks of storing a message, but match no row and so write nothing.
const EMPTY_WRITES: [&str; 4] = [
    "UPDATE tim_conversation SET version = version WHERE 1 = 0",
    "UPDATE tim_member SET version = version WHERE 1 = 0",
    "INSERT INTO tim_message SELECT * FROM tim_message WHERE 1 = 0",
    "INSERT INTO tim_journal (tag, step, sealed) SELECT tag, step, sealed FROM tim_journal WHERE 1 = 0",
];

/// Follows the timeline's columns: the binding, the key state, and a column for each of [`RareRows`].
const STATE: &str = "b.cluster, b.name, b.key_check, b.schema_minimum, s.required, s.active, s.completed, \
    (SELECT version FROM tim_account_deletion LIMIT 1), \
    (SELECT version FROM tim_account_keys WHERE pending = 1 LIMIT 1), \
    (SELECT NULLIF(COUNT(*), 0) FROM tim_data_center)";

/// Rows that a task waits for. The probe looks for them, so that the task need not poll.
#[derive(Debug, Clone, Copy)]
pub enum RareRows {
    Deletions,
    PendingRekeys,
    DataCenterRecord,
}

/// Returns `false` if the last successful probe found no such row.
#[must_use]
pub fn may_have(database: &Database, rows: RareRows) -> bool {
    !database.inner.lacks[rows as usize].load(Ordering::Relaxed)
}

/// Checks over a pooled connection that this is still the cluster's database and that it accepts writes.
/// Fails with the error that storing a message would get.
///
/// SQLite is only read, because a write would lock the whole file.
#[tim_macros::boxed]
pub async fn run(database: &Database) -> Result<(), StoreError> {
    let mut checked = run_once(database).await;
    if let Err(StoreError::Engine { .. } | StoreError::DamagedRow { .. }) = checked {
        // Another cluster's database may lack tables or rows.
        checked = match database
            .read_once(async |transaction| migration::check_binding(transaction).await)
            .await
        {
            Ok(true) => checked,
            Ok(false) => Err(database.damaged("tim_binding")),
            Err(error) => Err(error),
        };
    }
    if let Err(StoreError::AccessDenied { .. }) = checked {
        // MySQL applies a new grant to new connections only.
        database.inner.connections.retire();
    }
    checked?;
    if database.inner.connections.may_lack_commits() {
        return Err(database.server_changed());
    }
    // The probe commits nothing, so it would pass while commits hang.
    match database.inner.connections.stalled_commit() {
        Some(reason) => Err(database.driver_error(reason)),
        None => Ok(()),
    }
}

async fn run_once(database: &Database) -> Result<(), StoreError> {
    if let Some(transaction) = database.begin_unlocked().await? {
        let checked = run_in(&transaction).await;
        // A broken connection says nothing about the database.
        if transaction.end_unlocked() {
            return checked;
        }
    }
    let transaction = database.begin(Access::Read).await?;
    let checked = run_in(&transaction).await;
    transaction.rollback().await;
    checked
}

/// Takes one statement, except on MySQL.
async fn run_in(transaction: &Transaction) -> Result<(), StoreError> {
    let database = &transaction.database;
    let mut text = format!(
        "SELECT {}, {STATE} FROM (SELECT * {}) t CROSS JOIN tim_binding b \
         LEFT JOIN tim_storage_key s ON s.id = 1 WHERE b.id = 1",
        transaction.timeline_columns(),
        timeline::current_row(transaction.engine())
    );
    match transaction.engine() {
        Engine::Sqlite => {}
        Engine::MySql => transaction.check_writable().await?,
        Engine::Postgres => {
            let writes = EMPTY_WRITES
                .iter()
                .enumerate()
                .map(|(index, write)| format!("w{index} AS ({write})"));
            text = format!("WITH {} {text}", Vec::from_iter(writes).join(", "));
        }
    }
    let rows = transaction
        .rows_unexplained(summary("SELECT", "tim_binding"), &text, Vec::new())
        .await?;
    let row = rows.first().ok_or_else(|| database.damaged(timeline::TABLE))?;
    let (timeline, binding, key_state, deletions, rekeys, data_center) = database.decode(row)?;
    migration::adopt_binding(transaction, binding)?;
    transaction.adopt_key_state(key_state)?;
    rewind::probe_timeline(transaction, timeline)?;
    let rare_rows: [Option<i64>; 3] = [deletions, rekeys, data_center];
    for (lacks, found) in database.inner.lacks.iter().zip(rare_rows) {
        lacks.store(found.is_none(), Ordering::Relaxed);
    }
    if transaction.engine() == Engine::MySql {
        transaction
            .run_plain(MESSAGE.insert(), &EMPTY_WRITES.join("; "))
            .await?;
    }
    Ok(())
}
