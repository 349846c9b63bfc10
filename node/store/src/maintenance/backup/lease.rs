//! Decides whether databases may be restored into, and by which process.
//!
//! During a restore the databases are bound to a marker instead of the cluster's ID, so nodes of every
//! version refuse them. One row of `tim_copy` in each database holds the lease: `rows_copied` is a fencing
//! token, `slot` a heartbeat counter, `done` the stage, and `row_key` a hash of the backup's place. Binding
//! the first database to the cluster commits the restore; any later attempt binds the others.

use aws_lc_rs::digest::{SHA256, digest};
use futures::future::try_join_all;
use sea_orm::{DbErr, QueryResult, Value};
use tim_catalogue::{Report, storage};
use tim_core::id::DatabaseName;

use super::progress::{Subject, delete_restore_progress};
use crate::sql::announce::Announce;
use crate::sql::connection::Limits;
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::{Database, Store, StoreConfig};
use crate::sql::transaction::{Transaction, summary};
use crate::system::migration::{self, REFILL_MARKER, RESTORE_MARKER};

const TABLE: &str = "tim_copy";
/// Selects the lease. No repartition can have this name.
const ROW: &str = "operation = '/restore' AND table_code = 0";
/// The heartbeat of a lease that has no holder.
const RELEASED: i32 = -1;

const COPYING: i16 = 0;
const VERIFIED: i16 = 1;
const COMPLETE: i16 = 2;

/// The state of the lease. It changes every few seconds while its holder is alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    token: i64,
    heartbeat: i32,
    /// The highest token in any database.
    highest_token: i64,
}

impl Lease {
    const NEW: Self = Self {
        token: 0,
        heartbeat: RELEASED,
        highest_token: 0,
    };

    /// Whether no restore has taken it yet.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.highest_token == 0
    }

    /// Whether a process holds it, or held it when it died.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.heartbeat != RELEASED
    }
}

/// The content of one database.
enum Content {
    /// Nothing, or an unfinished restore of this cluster.
    Restorable(Lease),
    /// This cluster, as an earlier attempt of this restore has completed it.
    Restored,
    /// Anything else, described for the error.
    Occupied(String),
}

/// The databases into which a backup is restored.
#[derive(Debug)]
pub struct Restore {
    /// Its cluster ID is the marker.
    pub(super) store: Store,
    /// In the order of their names.
    pub(super) databases: Vec<Database>,
    cluster: String,
    /// A hash of the restore's identity.
    identity: Vec<u8>,
}

impl Restore {
    /// Prepares a restore for the cluster of `config`, without connecting. Only its own retries may have the
    /// same `identity`, because they accept its result as theirs. `account_rules` are as for
    /// [`Store::with_accounts`].
    ///
    /// # Errors
    /// [`StoreError::BadDsn`].
    pub fn new(
        config: StoreConfig,
        account_rules: &[Vec<u8>],
        dsns: Vec<(DatabaseName, String)>,
        limits: Limits,
        identity: &str,
    ) -> Result<Self, StoreError> {
        Self::marked(RESTORE_MARKER, config, account_rules, dsns, limits, identity)
    }

    /// Prepares to refill one lost database of a running cluster. A refill and a restore never continue each
    /// other.
    ///
    /// # Errors
    /// [`StoreError::BadDsn`].
    pub fn refill(
        config: StoreConfig,
        account_rules: &[Vec<u8>],
        dsn: (DatabaseName, String),
        limits: Limits,
    ) -> Result<Self, StoreError> {
        Self::marked(
            REFILL_MARKER,
            config,
            account_rules,
            vec![dsn],
            limits,
            REFILL_MARKER,
        )
    }

    /// Whether it refills one database, beside others that keep serving.
    #[must_use]
    pub fn is_refill(&self) -> bool {
        self.store.shared.cluster.starts_with(REFILL_MARKER)
    }

    fn marked(
        marker: &str,
        config: StoreConfig,
        account_rules: &[Vec<u8>],
        dsns: Vec<(DatabaseName, String)>,
        limits: Limits,
        identity: &str,
    ) -> Result<Self, StoreError> {
        let hash = digest(&SHA256, config.cluster.as_bytes());
        let digits = hex::encode(&hash.as_ref()[..8]);
        let marked = StoreConfig {
            cluster: format!("{marker}{digits}"),
            keys: config.keys,
        };
        let store = Store::with_accounts(marked, Announce::default(), account_rules);
        let mut databases = Vec::new();
        for (name, dsn) in dsns {
            databases.push(store.add(name, &dsn, limits)?);
        }
        databases.sort_by(|one, other| one.name().cmp(other.name()));
        Ok(Self {
            store,
            databases,
            cluster: config.cluster,
            identity: digest(&SHA256, identity.as_bytes()).as_ref().to_vec(),
        })
    }

    /// Returns the store, for its keys and to close it.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the lease, or `None` if an earlier attempt has committed this restore. It completes a
    /// restore that was interrupted after its commit, and otherwise changes nothing.
    ///
    /// # Errors
    /// A database holds other data, or is unusable.
    #[tim_macros::boxed]
    pub async fn inspect(&self) -> Result<Option<Lease>, Report> {
        let contents = try_join_all(self.databases.iter().map(|database| self.content(database))).await;
        let contents = contents.map_err(|error| error.report())?;
        if contents
            .iter()
            .any(|content| matches!(content, Content::Restored))
        {
            return self.complete_committed().await.map(|()| None);
        }
        let mut first: Option<Lease> = None;
        for (database, content) in self.databases.iter().zip(contents) {
            match content {
                Content::Restorable(lease) => {
                    let first = first.get_or_insert(lease);
                    first.highest_token = first.highest_token.max(lease.token);
                }
                Content::Occupied(what) => {
                    let observed = format!("database {} ({}) {what}", database.name(), database.place());
                    return Err(Report::new(&storage::RESTORE_TARGET_NOT_EMPTY, observed));
                }
                Content::Restored => {}
            }
        }
        Ok(first)
    }

    /// Binds the remaining databases. Until a node has run, all must be restored: nodes would create a
    /// missing range empty.
    #[tim_macros::boxed]
    async fn complete_committed(&self) -> Result<(), Report> {
        let failed = |error: StoreError| error.report();
        let mut other = None;
        for database in &self.databases {
            self.bind(database, None).await.map_err(failed)?;
            match self.content(database).await.map_err(failed)? {
                Content::Restored
                    if migration::has_joined_founded_cluster(database)
                        .await
                        .map_err(failed)? =>
                {
                    return Ok(());
                }
                Content::Restored => {}
                _ => other = Some(database.name()),
            }
        }
        other.map_or(Ok(()), |name| {
            let observed =
                format!("some databases hold a complete restore that database {name} is not part of");
            Err(Report::new(&storage::RESTORE_TARGET_NOT_EMPTY, observed))
        })
    }

    async fn content(&self, database: &Database) -> Result<Content, StoreError> {
        // Only a writer creates a missing SQLite file.
        database
            .transact(Access::Write, async |transaction| {
                self.read_content(transaction).await
            })
            .await
    }

    #[tim_macros::boxed]
    async fn read_content(&self, transaction: &Transaction) -> Result<Content, StoreError> {
        let Some(owner) = read_owner(transaction).await? else {
            for table in MOVING {
                let text = format!("SELECT slot FROM {} LIMIT 1", table.name);
                // Another restore may have bound the database since it was found unbound.
                if migration::has_table(transaction, table.name).await?
                    && !transaction
                        .rows(table.select(), &text, Vec::new())
                        .await?
                        .is_empty()
                    && read_owner(transaction).await?.is_none()
                {
                    return Ok(Content::Occupied(format!("has rows in {}", table.name)));
                }
            }
            return Ok(Content::Restorable(Lease::NEW));
        };
        let text = format!("SELECT rows_copied, slot, row_key FROM tim_copy WHERE {ROW}");
        let rows = transaction
            .rows(summary("SELECT", TABLE), &text, Vec::new())
            .await?;
        let row = rows.first().map(read_lease).transpose();
        Ok(match row.map_err(|error| transaction.database.error(error))? {
            row if owner == self.store.shared.cluster => {
                Content::Restorable(row.map_or(Lease::NEW, |(lease, _)| lease))
            }
            Some((_, identity)) if owner == self.cluster && identity == self.identity => Content::Restored,
            _ if owner.starts_with(REFILL_MARKER) => {
                Content::Occupied("holds an unfinished refill".to_owned())
            }
            _ if owner.starts_with(RESTORE_MARKER) => {
                Content::Occupied("is being restored for another cluster".to_owned())
            }
            _ => Content::Occupied(format!("already holds cluster {owner}")),
        })
    }

    /// Creates the tables and takes the lease, unless it is no longer `seen`. Returns the fencing token.
    #[tim_macros::boxed]
    pub(super) async fn take_lease(&self, seen: Lease) -> Result<Option<i64>, StoreError> {
        for database in &self.databases {
            migration::prepare(database).await?;
        }
        let token = seen.highest_token + 1;
        for (index, database) in self.databases.iter().enumerate() {
            let (condition, values): (&str, Vec<Value>) = match index {
                0 => (
                    "rows_copied = ? AND slot = ?",
                    params![token, seen.token, seen.heartbeat],
                ),
                _ => ("rows_copied < ?", params![token, token]),
            };
            let update = &format!(
                "UPDATE tim_copy SET rows_copied = ?, slot = 0, done = {COPYING} WHERE {ROW} AND {condition}"
            );
            let is_taken = database
                .transact(Access::Write, async |transaction| {
                    insert_lease(transaction).await?;
                    let touched = transaction
                        .run(summary("UPDATE", TABLE), update, values.clone())
                        .await?;
                    // Fails if the previous holder has committed its restore.
                    migration::check_binding(transaction).await?;
                    Ok(touched == 1)
                })
                .await?;
            if !is_taken {
                return Ok(None);
            }
        }
        Ok(Some(token))
    }

    /// Records in a transaction that holds the lease that its database is complete and verified.
    pub(super) async fn mark_verified(&self, transaction: &Transaction) -> Result<(), StoreError> {
        let text = format!("UPDATE tim_copy SET done = {VERIFIED}, row_key = ? WHERE {ROW}");
        let values = params![self.identity.clone()];
        transaction
            .run(summary("UPDATE", TABLE), &text, values)
            .await
            .map(drop)
    }

    /// Binds a verified database to the cluster. With a token, it fails unless that still holds the lease.
    pub(super) async fn bind(&self, database: &Database, token: Option<i64>) -> Result<(), StoreError> {
        database
            .transact(Access::Write, async |transaction| {
                if let Some(token) = token {
                    hold_lease(transaction, token).await?;
                } else if read_owner(transaction).await?.as_ref() != Some(&self.store.shared.cluster) {
                    return Ok(());
                }
                let text = format!("UPDATE tim_copy SET done = {COMPLETE} WHERE {ROW} AND done = {VERIFIED}");
                if transaction
                    .run(summary("UPDATE", TABLE), &text, Vec::new())
                    .await?
                    == 1
                {
                    delete_restore_progress(transaction, Subject::Check).await?;
                    delete_restore_progress(transaction, Subject::Plan).await?;
                    let text = "UPDATE tim_binding SET cluster = ? WHERE id = 1";
                    let values = params![self.cluster.as_str()];
                    transaction
                        .run(summary("UPDATE", "tim_binding"), text, values)
                        .await?;
                }
                Ok(())
            })
            .await
    }
}

fn read_lease(row: &QueryResult) -> Result<(Lease, Vec<u8>), DbErr> {
    let token: i64 = row.try_get_by_index(0)?;
    let lease = Lease {
        token,
        heartbeat: row.try_get_by_index(1)?,
        highest_token: token,
    };
    Ok((lease, row.try_get_by_index(2)?))
}

/// Returns the cluster ID or marker that the database is bound to.
async fn read_owner(transaction: &Transaction) -> Result<Option<String>, StoreError> {
    if !migration::has_table(transaction, "tim_binding").await? {
        return Ok(None);
    }
    let text = "SELECT cluster FROM tim_binding WHERE id = 1";
    let rows = transaction
        .rows(summary("SELECT", "tim_binding"), text, Vec::new())
        .await?;
    let owner = rows.first().map(|row| row.try_get_by_index::<String>(0));
    owner
        .transpose()
        .map_err(|error| transaction.database.error(error))
}

async fn insert_lease(transaction: &Transaction) -> Result<(), StoreError> {
    let conflict = match transaction.engine() {
        Engine::MySql => "ON DUPLICATE KEY UPDATE done = done",
        Engine::Sqlite | Engine::Postgres => "ON CONFLICT DO NOTHING",
    };
    let text = format!(
        "INSERT INTO tim_copy (operation, table_code, slot, row_key, rows_copied, done) \
         VALUES ('/restore', 0, {RELEASED}, ?, 0, {COPYING}) {conflict}"
    );
    transaction
        .run(summary("INSERT", TABLE), &text, params![Vec::<u8>::new()])
        .await
        .map(drop)
}

/// Locks the lease until the transaction ends, and advances its heartbeat.
pub(super) async fn hold_lease(transaction: &Transaction, token: i64) -> Result<(), StoreError> {
    let text = format!(
        "UPDATE tim_copy SET slot = (slot + 1) % 1000000000 WHERE {ROW} AND rows_copied = ? AND done < {COMPLETE}"
    );
    match transaction
        .run(summary("UPDATE", TABLE), &text, params![token])
        .await?
    {
        1 => Ok(()),
        _ => Err(StoreError::StepRefused {
            database: transaction.database.name().clone(),
            reason: "another process has taken over the restore",
        }),
    }
}

/// Lets the next attempt start at once. The transaction must hold the lease.
pub(super) async fn release_lease(transaction: &Transaction) -> Result<(), StoreError> {
    let text = format!("UPDATE tim_copy SET slot = {RELEASED} WHERE {ROW}");
    transaction
        .run(summary("UPDATE", TABLE), &text, Vec::new())
        .await
        .map(drop)
}
