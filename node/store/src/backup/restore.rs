//! Writes a backup's rows into any layout, verifies them, and hands the databases to the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use sea_orm::Value;
use tim_catalogue::{Report, storage};
use tim_core::feature::upgrade::StoredLevel;
use tim_core::id::{DatabaseName, Slot};
use tim_core::map::PartitionMap;
use tim_core::placement::SLOT_COUNT;
use tim_core::rewind::Timeline;

use super::{Batch, Lease, Restore, Settings, row_hash};
use crate::dsn::Engine;
use crate::entity::MOVING;
use crate::error::StoreError;
use crate::fence::{Access, Fence};
use crate::level;
use crate::schema::Table;
use crate::sql::rows::{Behind, Piece, SlotRange};
use crate::sql::scan::{Position, Scan};
use crate::statement::Row;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// The longest time that building one index may take.
const INDEX_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// A table with this many rows gets its indexes afterwards.
const LARGE_TABLE_ROWS: u64 = 10_000;
const POSTGRES_STREAMS: usize = 4;

/// The number of the rows written to each table, and the sum of their hashes, which does not depend on their order.
#[derive(Debug, Default)]
pub struct Checksums(BTreeMap<i16, (u64, u64)>);

impl Checksums {
    fn add(&mut self, table: &Table, rows: &[Row]) {
        let sum = rows.iter().map(|row| row_hash(row)).fold(0, u64::wrapping_add);
        self.merge(Self([(table.code, (rows.len() as u64, sum))].into()));
    }

    /// Adds those of another stream.
    pub fn merge(&mut self, other: Self) {
        for (table, (count, sum)) in other.0 {
            let total = self.0.entry(table).or_default();
            *total = (total.0 + count, total.1.wrapping_add(sum));
        }
    }

    fn of(&self, table: &Table) -> (u64, u64) {
        self.0.get(&table.code).copied().unwrap_or_default()
    }
}

/// One change to a database, made under the lease.
#[derive(Clone, Copy)]
enum Change<'a> {
    Heartbeat,
    Release,
    Reset,
    Delete(&'static Table, &'a [Row]),
    Truncate(&'static Table),
    DeferIndexes(&'static Table),
    Complete,
}

/// The holder of a restore's lease. Call [`Self::clear`], [`Self::write`] for each batch, and [`Self::finish`].
#[derive(Debug)]
pub struct Writer<'a> {
    restore: &'a Restore,
    token: i64,
    map: &'a PartitionMap,
    settings: &'a Settings,
    /// The rewind epoch that the restore begins.
    rewind_epoch: u64,
}

impl Restore {
    /// Takes the lease, unless another process has changed it since it was `seen`. The databases will have the ranges
    /// of `map`, and the first data centre record of `settings`.
    pub async fn claim<'a>(
        &'a self,
        seen: Lease,
        map: &'a PartitionMap,
        settings: &'a Settings,
    ) -> Result<Option<Writer<'a>>, Report> {
        match Box::pin(self.take_lease(seen)).await {
            Ok(token) => Ok(token.map(|token| Writer {
                restore: self,
                token,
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

fn report(error: StoreError) -> Report {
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
    pub async fn clear(&self) -> Result<(), Report> {
        let all = SlotRange {
            from: Slot(0),
            until: Slot(SLOT_COUNT),
        };
        for database in &self.restore.databases {
            self.change(database, Change::Reset).await.map_err(report)?;
            database.refresh_key_state().await.map_err(report)?;
            for table in MOVING {
                if database.engine() == Engine::Postgres {
                    self.change(database, Change::Truncate(table))
                        .await
                        .map_err(report)?;
                    continue;
                }
                let mut behind = Behind::default();
                loop {
                    let piece = read_piece(database, table, all, &behind).await?;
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
        }
        Ok(())
    }

    /// Returns how many calls of [`Self::write`] should run at once.
    #[must_use]
    pub fn streams(&self) -> usize {
        let mut databases = self.restore.databases.iter();
        if databases.all(|database| database.engine() == Engine::Postgres) {
            POSTGRES_STREAMS
        } else {
            1
        }
    }

    /// Prepares a table for a number of rows in any order.
    #[tim_macros::boxed]
    pub async fn reserve(&self, table: i16, rows: u64) -> Result<(), Report> {
        let Some(table) = Table::of_code(table).filter(|_| rows >= LARGE_TABLE_ROWS) else {
            return Ok(());
        };
        for database in &self.restore.databases {
            if database.engine() == Engine::Postgres {
                self.change(database, Change::DeferIndexes(table))
                    .await
                    .map_err(report)?;
            }
        }
        Ok(())
    }

    /// Writes each row to the database of its slot.
    ///
    /// # Errors
    /// The rows do not fit the schema, any error of a database, or the lease was lost.
    #[tim_macros::boxed]
    pub async fn write(&self, batch: Batch, written: &mut Checksums) -> Result<(), Report> {
        let Some(table) = Table::of_code(batch.table).filter(|_| batch.fits_schema()) else {
            let observed = format!(
                "the rows of table {} do not fit this version's schema",
                batch.table
            );
            return Err(Report::new(&storage::BACKUP_INCOMPATIBLE, observed));
        };
        written.add(table, &batch.rows);
        let mut routed: BTreeMap<&DatabaseName, Vec<Row>> = BTreeMap::new();
        for row in batch.rows {
            let range = self.map.range_of(Slot(row[0].as_number() as u32));
            routed.entry(&range.database).or_default().push(row);
        }
        for (name, rows) in routed {
            let database = self.restore.store.database(name).map_err(report)?;
            let rows = &rows;
            let inserted = database.transact(Access::Write, async |transaction| {
                transaction.insert_bulk(table, rows.clone()).await?;
                // Last, so that the streams wait for each other only to commit.
                transaction.hold_lease(self.token).await
            });
            inserted.await.map_err(report)?;
        }
        Ok(())
    }

    /// Reads all rows back and compares them with what was `written`. Then it makes the databases usable.
    ///
    /// # Errors
    /// The rows differ, any error of a database, or the lease was lost.
    pub async fn finish(&self, written: &Checksums) -> Result<(), Report> {
        let builds = try_join_all(
            self.restore
                .databases
                .iter()
                .map(|database| self.build_indexes(database)),
        );
        builds.await.map_err(report)?;
        for table in MOVING {
            Box::pin(self.verify(table, written)).await?;
        }
        for database in &self.restore.databases {
            self.change(database, Change::Complete).await.map_err(report)?;
        }
        for (index, database) in self.restore.databases.iter().enumerate() {
            let token = (index == 0).then_some(self.token);
            self.restore.bind(database, token).await.map_err(report)?;
        }
        Ok(())
    }

    #[tim_macros::boxed]
    async fn build_indexes(&self, database: &Database) -> Result<(), StoreError> {
        if database.engine() != Engine::Postgres {
            return Ok(());
        }
        let database = database.with_statement_timeout(INDEX_TIMEOUT);
        loop {
            let built = database.transact(Access::Write, async |transaction| {
                let has_built = transaction.build_deferred_index().await?;
                transaction.hold_lease(self.token).await?;
                Ok(has_built)
            });
            if !built.await? {
                database.close().await;
                return Ok(());
            }
        }
    }

    async fn verify(&self, table: &'static Table, written: &Checksums) -> Result<(), Report> {
        let mut found = Checksums::default();
        for range in self.map.ranges() {
            let database = self.restore.store.database(&range.database).map_err(report)?;
            let slots = SlotRange {
                from: range.from,
                until: self.map.end_of(range.from),
            };
            let mut next = Some(Position::default());
            while let Some(position) = &next {
                let scanned = database
                    .transact(Access::Read, async |transaction| {
                        transaction.scan(Scan::new(table, slots), position).await
                    })
                    .await
                    .map_err(report)?;
                found.add(table, &scanned.rows);
                next = scanned.next;
            }
        }
        let (expected, found) = (written.of(table), found.of(table));
        if expected != found {
            let observed = format!(
                "the {} rows in {} differ from the {} rows of the backup",
                found.0, table.name, expected.0
            );
            return Err(Report::new(&storage::RESTORE_FAILED, observed));
        }
        Ok(())
    }

    async fn change(&self, database: &Database, change: Change<'_>) -> Result<(), StoreError> {
        database
            .transact(Access::Write, async |transaction| {
                transaction.hold_lease(self.token).await?;
                match change {
                    Change::Heartbeat => {}
                    Change::Release => transaction.release_lease().await?,
                    Change::Reset => Box::pin(self.reset(transaction)).await?,
                    Change::Delete(table, rows) => transaction.delete_unchanged(table, rows).await?,
                    Change::Truncate(table) => truncate(transaction, table).await?,
                    Change::DeferIndexes(table) => transaction.defer_indexes(table).await?,
                    Change::Complete => Box::pin(self.complete(transaction)).await?,
                }
                Ok(())
            })
            .await
    }

    /// Removes an earlier attempt's settings, and records which keys the rows have. Nodes finish a rotation by themselves.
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
        let (database, newest) = (&transaction.database, self.settings.newest_key);
        let tag = database
            .keys()
            .seal
            .tag(newest)
            .ok_or_else(|| database.missing_key(newest))?;
        let text = "INSERT INTO tim_storage_key (id, required, active, completed, table_code, last_slot, last_key) \
                    VALUES (1, ?, ?, ?, 0, 0, ?)";
        let values: Vec<Value> = vec![
            tag.0.cast_signed().into(),
            i64::from(newest).into(),
            i64::from(self.settings.oldest_key).into(),
            Vec::<u8>::new().into(),
        ];
        transaction
            .run(summary("INSERT", "tim_storage_key"), text, values)
            .await
            .map(drop)
    }

    /// Writes the fences, the feature level and the data centre's record, and declares the rewind.
    async fn complete(&self, transaction: &mut Transaction) -> Result<(), StoreError> {
        for range in self.map.ranges() {
            if range.database == *transaction.database.name() {
                transaction
                    .write_fence(&Fence::first(range, self.map.end_of(range.from)))
                    .await?;
            }
        }
        let text = "UPDATE tim_binding SET schema_minimum = schema_minimum % 1000 + ? WHERE id = 1";
        let level = level::encode(StoredLevel::at(self.settings.level));
        transaction
            .run(summary("UPDATE", "tim_binding"), text, vec![level.into()])
            .await?;
        if let Some(record) = self.settings.data_center.first() {
            let text = "INSERT INTO tim_data_center (id, record) VALUES (1, ?)";
            transaction
                .run(
                    summary("INSERT", "tim_data_center"),
                    text,
                    vec![record.clone().into()],
                )
                .await?;
        }
        let (_, server) = transaction.timeline("").await?;
        transaction
            .write_timeline(&Timeline::restored(
                server,
                self.rewind_epoch,
                self.settings.point_ms,
            ))
            .await?;
        self.restore.mark_verified(transaction).await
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
        .run_plain(table.delete(), &format!("TRUNCATE {}", table.name))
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
