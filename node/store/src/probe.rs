//! The health probe: whether a database can store messages right now.

use std::sync::atomic::Ordering;

use crate::dsn::Engine;
use crate::entity::MESSAGE;
use crate::error::StoreError;
use crate::fence::Access;
use crate::sql::timeline;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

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

impl Database {
    /// Returns `false` if the last successful probe found no such row.
    #[must_use]
    pub fn may_have(&self, rows: RareRows) -> bool {
        !self.inner.lacks[rows as usize].load(Ordering::Relaxed)
    }

    /// Checks over a pooled connection that this is still the cluster's database and that it accepts writes. Fails with
    /// the error that storing a message would get.
    ///
    /// SQLite is only read, because a write would lock the whole file.
    #[tim_macros::boxed]
    pub async fn probe(&self) -> Result<(), StoreError> {
        let mut checked = self.probe_once().await;
        if let Err(StoreError::Engine { .. } | StoreError::DamagedRow { .. }) = checked {
            // Another cluster's database may lack tables or rows.
            checked = match self
                .read_once(async |transaction| transaction.check_binding().await)
                .await
            {
                Ok(true) => checked,
                Ok(false) => Err(self.damaged("tim_binding")),
                Err(error) => Err(error),
            };
        }
        if let Err(StoreError::AccessDenied { .. }) = checked {
            // MySQL applies a new grant to new connections only.
            self.inner.connections.retire();
        }
        checked?;
        if self.inner.connections.may_lack_commits() {
            return Err(self.server_changed());
        }
        // The probe commits nothing, so it would pass while commits hang.
        match self.inner.connections.stalled_commit() {
            Some(reason) => Err(self.driver_error(reason)),
            None => Ok(()),
        }
    }

    async fn probe_once(&self) -> Result<(), StoreError> {
        if let Some(transaction) = self.begin_unlocked().await? {
            let checked = transaction.probe().await;
            // A broken connection says nothing about the database.
            if transaction.end_unlocked() {
                return checked;
            }
        }
        let transaction = self.begin(Access::Read).await?;
        let checked = transaction.probe().await;
        transaction.rollback().await;
        checked
    }
}

impl Transaction {
    /// Takes one statement, except on MySQL.
    async fn probe(&self) -> Result<(), StoreError> {
        let database = &self.database;
        let mut text = format!(
            "SELECT {}, {STATE} FROM (SELECT * {}) t CROSS JOIN tim_binding b \
             LEFT JOIN tim_storage_key s ON s.id = 1 WHERE b.id = 1",
            self.timeline_columns(),
            timeline::current_row(self.engine())
        );
        match self.engine() {
            Engine::Sqlite => {}
            Engine::MySql => self.check_writable().await?,
            Engine::Postgres => {
                let writes = EMPTY_WRITES
                    .iter()
                    .enumerate()
                    .map(|(index, write)| format!("w{index} AS ({write})"));
                text = format!("WITH {} {text}", Vec::from_iter(writes).join(", "));
            }
        }
        let rows = self
            .rows_unexplained(summary("SELECT", "tim_binding"), &text, Vec::new())
            .await?;
        let row = rows.first().ok_or_else(|| database.damaged(timeline::TABLE))?;
        let (timeline, binding, key_state, deletions, rekeys, data_center) = database.decode(row)?;
        self.adopt_binding(binding)?;
        self.adopt_key_state(key_state)?;
        self.probe_timeline(timeline)?;
        let rare_rows: [Option<i64>; 3] = [deletions, rekeys, data_center];
        for (lacks, found) in database.inner.lacks.iter().zip(rare_rows) {
            lacks.store(found.is_none(), Ordering::Relaxed);
        }
        if self.engine() == Engine::MySql {
            self.run_plain(MESSAGE.insert(), &EMPTY_WRITES.join("; ")).await?;
        }
        Ok(())
    }
}
