//! Writes each batch of a backup to each database exactly once, however often the restore is interrupted.

use std::collections::BTreeMap;

use tim_catalogue::{Report, storage};
use tim_core::id::{DatabaseName, Slot};

use super::Batch;
use super::capacity::POSTGRES_STREAMS;
use super::duplicates::{MERGES_MAX, merge_newest};
use super::indexes::build_deferred_indexes;
use super::lease::hold_lease;
use super::progress::{Checksum, Record, Subject, identity, restore_progress, save_restore_progress};
use super::restore::{Change, Writer, report};
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::schema::Table;
use crate::sql::statement::Row;

/// A table with this many rows gets its indexes afterwards.
const LARGE_TABLE_ROWS: u64 = 10_000;

/// A sequence of batches, which is the same in every attempt. Each has a position: the number of its chunk,
/// and its number in that.
#[derive(Debug)]
pub struct Stream {
    index: usize,
    /// The records in each database.
    written: Vec<BTreeMap<i16, Record>>,
}

fn next_position(records: &BTreeMap<i16, Record>) -> i64 {
    records.values().map(|record| record.0).max().unwrap_or(0)
}

impl Stream {
    /// Returns the first chunk of which a database may lack rows.
    #[must_use]
    pub fn first_chunk(&self) -> u32 {
        (self.written.iter().map(next_position).min().unwrap_or(0) >> 32) as u32
    }
}

impl Writer<'_> {
    pub(super) fn streams(&self) -> usize {
        let mut databases = self.restore.databases.iter();
        if databases.all(|database| database.engine() == Engine::Postgres) {
            POSTGRES_STREAMS
        } else {
            1
        }
    }

    /// Continues an attempt with the same backup ID and layout, and deletes the rows of any other. `sizes`
    /// has the number of rows by table, if they do not come in key order. Returns at least one stream.
    #[tim_macros::boxed]
    pub async fn begin(&self, backup: &str, sizes: &BTreeMap<i16, u64>) -> Result<Vec<Stream>, Report> {
        let layout = Vec::from_iter(
            self.map
                .ranges()
                .iter()
                .map(|range| (range.from.0, range.database.as_str())),
        );
        let plan = format!(
            "{} {backup} {} {layout:?}",
            env!("CARGO_PKG_VERSION"),
            self.streams()
        );
        for (database, capacity) in self.restore.databases.iter().zip(&self.capacities) {
            self.change(database, Change::Reset).await.map_err(report)?;
            database.refresh_key_state().await.map_err(report)?;
            let record: Record = (identity(&format!("{plan} {}", database.name())), Vec::new());
            if restore_progress(database, Subject::Plan).await?.get(&0) == Some(&record) {
                tracing::info!(database = %database.name(), "continuing an earlier restore");
                continue;
            }
            self.clear(database).await?;
            // An earlier attempt may have deferred an index that is obsolete.
            build_deferred_indexes(database, self.token, capacity)
                .await
                .map_err(report)?;
            match self.change(database, Change::Migrate).await {
                Err(error @ StoreError::AccessDenied { .. }) => {
                    tracing::warn!(
                        code = error.cause().code,
                        "the nodes will build the remaining indexes: {error}"
                    );
                }
                migrated => migrated.map_err(report)?,
            }
            let may_defer = database.engine() == Engine::Postgres && !self.has_duplicates(database).await?;
            for table in MOVING {
                if may_defer && sizes.get(&table.code) >= Some(&LARGE_TABLE_ROWS) {
                    self.change(database, Change::DeferIndexes(table))
                        .await
                        .map_err(report)?;
                }
            }
            self.change(database, Change::Save(0, &[(Subject::Plan, record)]))
                .await
                .map_err(report)?;
        }
        let mut streams = Vec::new();
        for index in 0..self.streams() {
            let mut written = Vec::new();
            for database in &self.restore.databases {
                written.push(restore_progress(database, Subject::Stream(index)).await?);
            }
            streams.push(Stream { index, written });
        }
        Ok(streams)
    }

    /// Writes each row to the database of its slot, unless that has it already. A stream's positions must
    /// ascend.
    ///
    /// # Errors
    /// The rows do not fit the schema, any error of a database, or the lease was lost.
    #[tim_macros::boxed]
    pub async fn write(
        &self,
        stream: &mut Stream,
        chunk: u32,
        number: u32,
        batch: Batch,
    ) -> Result<(), Report> {
        let Some(table) = Table::of_code(batch.table).filter(|_| batch.fits_schema()) else {
            let observed = format!(
                "the rows of table {} do not fit this version's schema",
                batch.table
            );
            return Err(Report::new(&storage::BACKUP_INCOMPATIBLE, observed));
        };
        let mut routed: BTreeMap<&DatabaseName, Vec<Row>> = BTreeMap::new();
        for row in batch.rows {
            let range = self.map.range_of(Slot(row[0].as_number() as u32));
            routed.entry(&range.database).or_default().push(row);
        }
        let position = (i64::from(chunk) << 32) | i64::from(number);
        let subject = Subject::Stream(stream.index);
        let databases = self.restore.databases.iter().zip(&self.capacities);
        for ((database, capacity), written) in databases.zip(&mut stream.written) {
            let rows = routed.remove(database.name()).unwrap_or_default();
            // Every database records every chunk, so that none keeps the next attempt at an early one.
            if position < next_position(written) || (rows.is_empty() && number > 0) {
                continue;
            }
            let before = Checksum::decode(written.get(&table.code));
            let _permit = capacity.writers.acquire().await;
            let mut merges = 0;
            let record = loop {
                let inserted = database.transact(Access::Write, async |transaction| {
                    let mut checksum = before;
                    if merges == 0 {
                        transaction.insert_bulk(table, rows.clone()).await?;
                        checksum.merge(Checksum::of(&rows));
                    } else {
                        checksum.merge(merge_newest(transaction, table, rows.clone()).await?);
                    }
                    let record = (position + 1, checksum.encode());
                    // Late, so that the streams wait for each other only to commit.
                    hold_lease(transaction, self.token).await?;
                    save_restore_progress(transaction, subject, table.code, &record).await?;
                    Ok(record)
                });
                let inserted = inserted.await;
                match inserted {
                    // Each engine has its own error for a duplicated key.
                    Err(StoreError::Engine { .. }) if merges < MERGES_MAX => merges += 1,
                    other => break other.map_err(report)?,
                }
            };
            written.insert(table.code, record);
        }
        Ok(())
    }
}
