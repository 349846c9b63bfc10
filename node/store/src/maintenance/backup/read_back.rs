//! Compares the restored rows with the checksums of the written ones, while their indexes are built.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join, try_join_all};
use tim_catalogue::{Report, storage};
use tokio::time::Instant;

use super::capacity::Capacity;
use super::indexes::{await_index_builds, build_deferred_indexes};
use super::progress::{Checksum, Subject, identity, restore_progress};
use super::restore::{ALL_SLOTS, Change, Writer, report};
use crate::sql::dsn::Engine;
use crate::sql::entity::{MOVING, SEARCH_FILTER};
use crate::sql::fence::Access;
use crate::sql::scan::{Position, Scan};
use crate::sql::store::Database;
use crate::system::table_checks::{FirstKeys, Tables};

/// The longest time that building one index may take.
const INDEX_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// Returns a hash of the tables' identities, unless the reading back has begun with the same one.
#[tim_macros::boxed]
async fn unverified_tables(database: &Database) -> Result<Option<i64>, Report> {
    let tables = database.transact(Access::Read, async |transaction| {
        Tables::read_all(transaction).await
    });
    let tables = tables.await.map_err(report)?;
    tables.check_reliable().map_err(report)?;
    let current = identity(&format!("{:?}", MOVING.map(|table| tables.identity(table.name))));
    let recorded = restore_progress(database, Subject::Tables).await?.remove(&0);
    Ok(recorded
        .is_none_or(|record| record.0 != current)
        .then_some(current))
}

impl Writer<'_> {
    /// Builds the indexes, and reads back the backup's `rows`. An interruption repeats about `interval` of
    /// the reading.
    ///
    /// # Errors
    /// The rows differ, so the next attempt writes them again; any error of a database; or the lease was
    /// lost.
    #[tim_macros::boxed]
    pub async fn verify(&self, rows: u64, interval: Duration) -> Result<(), Report> {
        let databases = &self.restore.databases;
        let checks = Vec::from_iter(
            databases
                .iter()
                .zip(&self.capacities)
                .map(|(database, capacity)| self.verify_database(database, capacity, interval)),
        );
        let found: u64 = try_join_all(checks).await?.into_iter().sum();
        if found == rows {
            return Ok(());
        }
        for database in databases {
            self.change(database, Change::Abandon).await.map_err(report)?;
        }
        let observed = format!("the databases have {found} rows, but the backup has {rows}");
        Err(Report::new(&storage::RESTORE_FAILED, observed))
    }

    /// Returns the checksums of the written rows by table.
    async fn written(&self, database: &Database) -> Result<BTreeMap<i16, Checksum>, Report> {
        let mut written: BTreeMap<i16, Checksum> = BTreeMap::new();
        for index in 0..self.streams() {
            for (table, record) in restore_progress(database, Subject::Stream(index)).await? {
                written
                    .entry(table)
                    .or_default()
                    .merge(Checksum::decode(Some(&record)));
            }
        }
        Ok(written)
    }

    /// Fails if a table was emptied or replaced after it was read back. The next attempt reads all of them
    /// again.
    #[tim_macros::boxed]
    pub(super) async fn check_unchanged(&self, database: &Database) -> Result<(), Report> {
        let written = self.written(database).await?;
        let keys = database.transact(Access::Read, async |transaction| {
            FirstKeys::read(transaction, ALL_SLOTS).await
        });
        let keys = keys.await.map_err(report)?;
        let emptied = MOVING.into_iter().find(|table| {
            // The repair of conversations may delete every search filter. A job builds them again.
            table.code != SEARCH_FILTER.code
                && keys.of(table).is_empty()
                && written.get(&table.code).is_some_and(|sum| sum.rows > 0)
        });
        let change = if let Some(table) = emptied {
            self.change(database, Change::Abandon).await.map_err(report)?;
            format!("{} was emptied", table.name)
        } else if unverified_tables(database).await?.is_some() {
            "a table was replaced".to_owned()
        } else {
            return Ok(());
        };
        let observed = format!("{change} in database {} after its verification", database.name());
        Err(Report::new(&storage::RESTORE_FAILED, observed))
    }

    /// Returns the number of the backup's rows that it accounts for.
    #[tim_macros::boxed]
    async fn verify_database(
        &self,
        database: &Database,
        capacity: &Capacity,
        interval: Duration,
    ) -> Result<u64, Report> {
        let mut written = self.written(database).await?;
        if let Some(tables) = unverified_tables(database).await? {
            self.change(database, Change::Reread(tables))
                .await
                .map_err(report)?;
        }
        if database.engine() == Engine::Postgres {
            // The sessions of the streams would keep their memory during the builds.
            database.inner.connections.retire();
        }
        let own = database.with_statement_timeout(INDEX_TIMEOUT);
        let (found, built) = join(
            self.read_back(&own, interval),
            build_deferred_indexes(&own, self.token, capacity),
        )
        .await;
        own.close().await;
        let mut rows = 0;
        // The comparison comes first, because a duplicated row would fail the index in every attempt.
        for (table, found) in MOVING.into_iter().zip(found?) {
            let expected = written.remove(&table.code).unwrap_or_default();
            if !found.has_rows_of(expected) {
                self.change(database, Change::Abandon).await.map_err(report)?;
                let observed = format!(
                    "the {} rows in {} of database {} differ from the {} rows of the backup",
                    found.rows,
                    table.name,
                    database.name(),
                    expected.rows
                );
                return Err(Report::new(&storage::RESTORE_FAILED, observed));
            }
            if expected.superseded > 0 {
                tracing::warn!(
                    code = storage::PRIMARY_KEY_MISSING.code,
                    "left out {} older rows with duplicated keys in {}",
                    expected.superseded,
                    table.name
                );
            }
            rows += found.rows + expected.superseded;
        }
        match built {
            Ok(()) => Ok(rows),
            Err(error) => Err(self.index_failure(database, error).await),
        }
    }

    /// Returns the checksum of each table.
    #[tim_macros::boxed]
    async fn read_back(&self, database: &Database, interval: Duration) -> Result<Vec<Checksum>, Report> {
        let earlier = restore_progress(database, Subject::Found).await?;
        let scans = restore_progress(database, Subject::Scan).await?;
        let mut checksums = Vec::new();
        for table in MOVING {
            let mut found = Checksum::decode(earlier.get(&table.code));
            let mut next = match scans.get(&table.code) {
                None => Some(Position::Start),
                Some((0, position)) => Position::decode(table, position),
                Some(_) => None,
            };
            let mut saved = Instant::now();
            while let Some(position) = next.take() {
                let scanned = database.transact(Access::Read, async |transaction| {
                    await_index_builds(transaction).await?;
                    transaction.scan(Scan::new(table, ALL_SLOTS), &position).await
                });
                let scanned = scanned.await.map_err(report)?;
                if scanned.restarted {
                    found = Checksum::default();
                }
                found.merge(Checksum::of(&scanned.rows));
                next = scanned.next;
                let scan = match &next {
                    Some(next) if saved.elapsed() >= interval => (0, next.encode(table)),
                    None if position != Position::Start => (1, Vec::new()),
                    _ => continue,
                };
                let records = [(Subject::Found, (0, found.encode())), (Subject::Scan, scan)];
                self.change(database, Change::Save(table.code, &records))
                    .await
                    .map_err(report)?;
                saved = Instant::now();
            }
            checksums.push(found);
        }
        Ok(checksums)
    }
}
