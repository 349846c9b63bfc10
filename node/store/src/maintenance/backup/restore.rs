//! The holder of a restore's lease: it empties the databases, and in the end hands them to the cluster.

use std::time::Duration;

use tim_catalogue::{Report, storage};
use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::StoredLevel;
use tim_core::id::Slot;
use tim_core::map::PartitionMap;
use tim_core::placement::SLOT_COUNT;
use tim_core::rewind::{RESTORED, Repair, Server, Timeline};

use super::Settings;
use super::capacity::Capacity;
use super::consistency::rebuild_heads;
use super::indexes::defer_indexes;
use super::lease::{Lease, Restore, hold_lease, release_lease};
use super::progress::{Record, Subject, delete_restore_progress, save_restore_progress};
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence};
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::rows::{Behind, Piece, SlotRange};
use crate::sql::schema::Table;
use crate::sql::statement::Row;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};
use crate::system::migration::{self, online};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
pub(super) const ALL_SLOTS: SlotRange = SlotRange {
    from: Slot(0),
    until: Slot(SLOT_COUNT),
};

/// One change to a database, made under the lease.
#[derive(Clone, Copy)]
pub(super) enum Change<'a> {
    Heartbeat,
    Release,
    Reset,
    /// Records progress under a table's code.
    Save(i16, &'a [(Subject, Record)]),
    /// Makes the next attempt start over.
    Abandon,
    /// Makes the reading back start over, for the tables with this hash.
    Reread(i64),
    Delete(&'static Table, &'a [Row]),
    Truncate(&'static Table),
    /// Gives the empty tables the indexes of the backup's feature level.
    Migrate,
    DeferIndexes(&'static Table),
    /// Makes the rows of these conversations end at their last entries.
    RebuildHeads(&'a [(Slot, RowKey)]),
    Complete,
}

/// The holder of a restore's lease. Call [`Self::begin`], [`Self::write`] for each batch, [`Self::verify`]
/// and [`Self::commit`].
#[derive(Debug)]
pub struct Writer<'a> {
    pub(super) restore: &'a Restore,
    pub(super) token: i64,
    /// One for each database.
    pub(super) capacities: Vec<Capacity>,
    pub(super) map: &'a PartitionMap,
    settings: &'a Settings,
    /// The rewind epoch that the restore begins.
    rewind_epoch: u64,
}

impl Restore {
    /// Takes the lease, unless another process has changed it since it was `seen`. The databases will have
    /// the ranges of `map`, and the first data centre record of `settings`.
    pub async fn claim<'a>(
        &'a self,
        seen: Lease,
        map: &'a PartitionMap,
        settings: &'a Settings,
    ) -> Result<Option<Writer<'a>>, Report> {
        let mut capacities = Vec::new();
        for database in &self.databases {
            capacities.push(Capacity::of(database, &self.databases).await.map_err(report)?);
        }
        match self.take_lease(seen).await {
            Ok(token) => Ok(token.map(|token| Writer {
                restore: self,
                token,
                capacities,
                map,
                settings,
                rewind_epoch: tim_environment::clock::unix_time().as_secs(),
            })),
            // Another process has just completed its restore.
            Err(StoreError::ForeignCluster { .. }) => Ok(None),
            Err(error) => Err(error.report()),
        }
    }
}

pub(super) fn report(error: StoreError) -> Report {
    match error {
        StoreError::StepRefused { .. } => Report::new(&storage::RESTORE_FAILED, error.to_string()),
        _ => error.report(),
    }
}

impl Writer<'_> {
    /// Renews the lease. Never returns.
    pub async fn keep_alive(&self) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            self.change_lease(Change::Heartbeat).await;
        }
    }

    /// Gives the lease up after a failure. The databases stay unusable for nodes.
    pub async fn release(&self) {
        self.change_lease(Change::Release).await;
    }

    /// A failure only lets the lease expire.
    async fn change_lease(&self, change: Change<'_>) {
        if let Some(first) = self.restore.databases.first()
            && let Err(error) = self.change(first, change).await
        {
            tracing::debug!(%error, "failed to update the lease of the restore");
        }
    }

    /// Deletes the rows of an earlier attempt. Fails if the lease was lost.
    #[tim_macros::boxed]
    pub(super) async fn clear(&self, database: &Database) -> Result<(), Report> {
        self.change(database, Change::Abandon).await.map_err(report)?;
        for table in MOVING {
            if database.engine() == Engine::Postgres {
                self.change(database, Change::Truncate(table))
                    .await
                    .map_err(report)?;
                continue;
            }
            let mut behind = Behind::default();
            loop {
                let piece = read_piece(database, table, ALL_SLOTS, &behind).await?;
                if !piece.rows.is_empty() {
                    self.change(database, Change::Delete(table, &piece.rows))
                        .await
                        .map_err(report)?;
                }
                if piece.last {
                    break;
                }
                behind = piece.continuation(table);
            }
        }
        Ok(())
    }

    /// Repairs the heads of damaged conversations, and makes the verified databases usable.
    ///
    /// # Errors
    /// A table was emptied or replaced after its verification, any error of a database, or the lease was
    /// lost.
    #[tim_macros::boxed]
    pub async fn commit(&self) -> Result<(), Report> {
        for database in &self.restore.databases {
            // The repair would refill a table that was emptied after its verification.
            self.check_unchanged(database).await?;
            self.repair_conversations(database).await?;
        }
        for database in &self.restore.databases {
            self.check_unchanged(database).await?;
            self.change(database, Change::Complete).await.map_err(report)?;
        }
        for (index, database) in self.restore.databases.iter().enumerate() {
            let token = (index == 0).then_some(self.token);
            self.restore.bind(database, token).await.map_err(report)?;
        }
        Ok(())
    }

    pub(super) async fn change(&self, database: &Database, change: Change<'_>) -> Result<(), StoreError> {
        database
            .transact(Access::Write, async |transaction| {
                hold_lease(transaction, self.token).await?;
                match change {
                    Change::Heartbeat => {}
                    Change::Release => release_lease(transaction).await?,
                    Change::Reset => self.reset(transaction).await?,
                    Change::Save(table, records) => {
                        for (subject, record) in records {
                            save_restore_progress(transaction, *subject, table, record).await?;
                        }
                    }
                    Change::Abandon => delete_restore_progress(transaction, Subject::Plan).await?,
                    Change::Reread(tables) => {
                        delete_restore_progress(transaction, Subject::Found).await?;
                        delete_restore_progress(transaction, Subject::Scan).await?;
                        save_restore_progress(transaction, Subject::Tables, 0, &(tables, Vec::new())).await?;
                    }
                    Change::Delete(table, rows) => transaction.delete_unchanged(table, rows).await?,
                    Change::Truncate(table) => truncate(transaction, table).await?,
                    Change::Migrate => online::migrate_empty(transaction, self.settings.level).await?,
                    Change::DeferIndexes(table) => defer_indexes(transaction, table).await?,
                    Change::RebuildHeads(keys) => rebuild_heads(transaction, keys).await?,
                    Change::Complete => self.complete(transaction).await?,
                }
                Ok(())
            })
            .await
    }

    /// Removes an earlier attempt's settings, and records which keys the rows have. Nodes finish a rotation
    /// by themselves.
    #[tim_macros::boxed]
    async fn reset(&self, transaction: &Transaction) -> Result<(), StoreError> {
        for table in ["tim_fence", "tim_data_center", "tim_storage_key"] {
            transaction
                .run(
                    summary("DELETE", table),
                    &format!("DELETE FROM {table}"),
                    Vec::new(),
                )
                .await?;
        }
        let database = &transaction.database;
        let newest = self.settings.newest_key;
        let tag = database
            .keys()
            .seal
            .tag(newest)
            .ok_or_else(|| database.missing_key(newest))?;
        let text = "INSERT INTO tim_storage_key (id, required, active, completed, table_code, last_slot, last_key) \
                    VALUES (1, ?, ?, ?, 0, 0, ?)";
        let values = params![
            tag.0.cast_signed(),
            i64::from(newest),
            i64::from(self.settings.oldest_key),
            Vec::<u8>::new()
        ];
        transaction
            .run(summary("INSERT", "tim_storage_key"), text, values)
            .await
            .map(drop)
    }

    /// Writes the fences, the feature level and the cluster's records, and declares the rewind.
    #[tim_macros::boxed]
    async fn complete(&self, transaction: &mut Transaction) -> Result<(), StoreError> {
        for range in self.map.ranges() {
            if range.database == *transaction.database.name() {
                transaction
                    .write_fence(&Fence::first(range, self.map.end_of(range.from)))
                    .await?;
            }
        }
        let text = "UPDATE tim_binding SET schema_minimum = schema_minimum % 1000 + ? WHERE id = 1";
        // No older node uses a restored database, and the restore itself has written rows at the floor.
        let level = self.settings.level.max(FeatureLevel::FLOOR);
        let level = migration::encode_level(StoredLevel::at(level));
        transaction
            .run(summary("UPDATE", "tim_binding"), text, params![level])
            .await?;
        if let Some(record) = self.settings.data_center.first() {
            let text = "INSERT INTO tim_data_center (id, record) VALUES (1, ?)";
            transaction
                .run(
                    summary("INSERT", "tim_data_center"),
                    text,
                    params![record.clone()],
                )
                .await?;
        }
        migration::restore_founding_record(transaction, self.settings.founded_empty).await?;
        let (_, server) = transaction.timeline("").await?;
        let point_ms = self.settings.point_ms;
        let timeline = if self.restore.is_refill() {
            rewound_to(point_ms)
        } else if self.settings.lost_slots > 0 {
            rewound_to(0)
        } else {
            Timeline::restored(transaction.database.name(), server, self.rewind_epoch, point_ms)
        };
        transaction.write_timeline(&timeline).await?;
        self.restore.mark_verified(transaction).await
    }
}

/// Returns the row of a database that does not show the same moment as the others. The nodes declare its
/// rewind, and repair the conversations that have changed since `point_ms`.
fn rewound_to(point_ms: i64) -> Timeline {
    let server = Server {
        id: RESTORED.to_owned(),
        is_synchronous: false,
    };
    Timeline {
        marked_ms: point_ms,
        ..Timeline::new(server, Repair::default())
    }
}

/// Empties a table, which may lack its indexes.
async fn truncate(transaction: &Transaction, table: &'static Table) -> Result<(), StoreError> {
    let text = format!("SELECT 1 FROM {} LIMIT 1", table.name);
    if transaction
        .rows(table.select(), &text, Vec::new())
        .await?
        .is_empty()
    {
        return Ok(());
    }
    transaction
        .run_plain(table.unrecorded_delete(), &format!("TRUNCATE {}", table.name))
        .await
}

async fn read_piece(
    database: &Database,
    table: &'static Table,
    range: SlotRange,
    behind: &Behind,
) -> Result<Piece, Report> {
    database
        .transact(Access::Read, async |transaction| {
            transaction.read_piece(table, range, behind).await
        })
        .await
        .map_err(report)
}
