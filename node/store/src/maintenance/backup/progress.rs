//! The rows of `tim_copy` from which a restore continues. Each database records its own progress, in the
//! transaction that makes it. So a database that is replaced, or loses its last commits, loses the record
//! together with the rows.

use std::collections::BTreeMap;

use tim_catalogue::Report;
use xxhash_rust::xxh3::xxh3_64;

use super::restore::{Change, Writer, report};
use super::row_hash;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::statement::Row;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

const TABLE: &str = "tim_copy";

/// What a record describes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Subject {
    /// The check of the backup, which precedes the plan.
    Check,
    /// Present once the backup is known to have duplicated keys. It outlasts the plan.
    Duplicates,
    /// The backup and layout to which the following records belong.
    Plan,
    /// The rows that a stream has written to a table, and its next batch.
    Stream(usize),
    /// The identities of the tables that are read back.
    Tables,
    /// The rows that have been read back from a table.
    Found,
    /// Where that reading continues. The number is 1 once it has ended.
    Scan,
}

impl Subject {
    fn operation(self) -> String {
        match self {
            Self::Check => "/restore/check".to_owned(),
            Self::Duplicates => "/restore/check/duplicates".to_owned(),
            Self::Plan => "/restore/plan".to_owned(),
            Self::Stream(index) => format!("/restore/plan/{index}"),
            Self::Tables => "/restore/plan/tables".to_owned(),
            Self::Found => "/restore/plan/found".to_owned(),
            Self::Scan => "/restore/plan/scan".to_owned(),
        }
    }
}

/// A number and at most 64 bytes.
pub(super) type Record = (i64, Vec<u8>);

fn encode_pair(first: u64, second: u64) -> Vec<u8> {
    [first.to_be_bytes(), second.to_be_bytes()].concat()
}

fn decode_pair(bytes: &[u8]) -> (u64, u64) {
    match bytes.as_chunks::<8>().0 {
        [first, second] => (u64::from_be_bytes(*first), u64::from_be_bytes(*second)),
        _ => (0, 0),
    }
}

/// A number of rows and the sum of their hashes, which does not depend on their order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Checksum {
    pub(super) rows: u64,
    sum: u64,
    /// The rows that were left out or replaced, because another with their key is newer.
    pub(super) superseded: u64,
}

impl Checksum {
    pub(super) fn of(rows: &[Row]) -> Self {
        Self {
            rows: rows.len() as u64,
            sum: rows.iter().map(|row| row_hash(row)).fold(0, u64::wrapping_add),
            superseded: 0,
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.rows = self.rows.wrapping_add(other.rows);
        self.sum = self.sum.wrapping_add(other.sum);
        self.superseded += other.superseded;
    }

    /// The rows may be another stream's, so only the total of all streams is meaningful.
    pub(super) fn remove(&mut self, other: Self) {
        self.rows = self.rows.wrapping_sub(other.rows);
        self.sum = self.sum.wrapping_sub(other.sum);
    }

    pub(super) fn has_rows_of(self, other: Self) -> bool {
        (self.rows, self.sum) == (other.rows, other.sum)
    }

    pub(super) fn encode(self) -> Vec<u8> {
        [self.rows, self.sum, self.superseded]
            .map(u64::to_be_bytes)
            .concat()
    }

    pub(super) fn decode(record: Option<&Record>) -> Self {
        let numbers = record.map_or(&[][..], |record| record.1.as_chunks::<8>().0);
        let at = |index: usize| numbers.get(index).map_or(0, |bytes| u64::from_be_bytes(*bytes));
        Self {
            rows: at(0),
            sum: at(1),
            superseded: at(2),
        }
    }
}

/// How much of a backup has been found intact.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Checked {
    /// The number of files and chunks, in the backup's order.
    pub items: u64,
    /// The rows in those chunks.
    pub rows: u64,
}

pub(super) fn identity(text: &str) -> i64 {
    xxh3_64(text.as_bytes()).cast_signed()
}

impl Writer<'_> {
    /// Returns how far an earlier attempt has checked the backup with this ID.
    #[tim_macros::boxed]
    pub async fn checked(&self, backup: &str) -> Result<Option<Checked>, Report> {
        let Some(first) = self.restore.databases.first() else {
            return Ok(None);
        };
        let record = restore_progress(first, Subject::Check).await?.remove(&0);
        Ok(record
            .filter(|record| record.0 == identity(backup))
            .map(|record| {
                let (items, rows) = decode_pair(&record.1);
                Checked { items, rows }
            }))
    }

    /// Records the result of [`Self::checked`] for the next attempt.
    #[tim_macros::boxed]
    pub async fn save_checked(&self, backup: &str, checked: Checked) -> Result<(), Report> {
        let Some(first) = self.restore.databases.first() else {
            return Ok(());
        };
        let records = [(
            Subject::Check,
            (identity(backup), encode_pair(checked.items, checked.rows)),
        )];
        self.change(first, Change::Save(0, &records))
            .await
            .map_err(report)
    }
}

/// Returns the records by their table's code, which is 0 for those of no table.
#[tim_macros::boxed]
pub(super) async fn restore_progress(
    database: &Database,
    subject: Subject,
) -> Result<BTreeMap<i16, Record>, Report> {
    let read = database.transact(Access::Read, async |transaction| {
        let text = "SELECT table_code, rows_copied, row_key FROM tim_copy WHERE operation = ?";
        let values = params![subject.operation()];
        transaction
            .query::<(i16, i64, Vec<u8>)>(summary("SELECT", TABLE), text, values)
            .await
    });
    let rows = read.await.map_err(report)?;
    Ok(rows
        .into_iter()
        .map(|(table, number, bytes)| (table, (number, bytes)))
        .collect())
}

pub(super) async fn save_restore_progress(
    transaction: &Transaction,
    subject: Subject,
    table: i16,
    record: &Record,
) -> Result<(), StoreError> {
    let conflict = match transaction.engine() {
        Engine::MySql => {
            "ON DUPLICATE KEY UPDATE rows_copied = VALUES(rows_copied), row_key = VALUES(row_key)"
        }
        Engine::Sqlite | Engine::Postgres => {
            "ON CONFLICT (operation, table_code) DO UPDATE SET rows_copied = excluded.rows_copied, row_key = excluded.row_key"
        }
    };
    let text = format!(
        "INSERT INTO tim_copy (operation, table_code, rows_copied, row_key, slot, done) VALUES (?, ?, ?, ?, 0, 0) {conflict}"
    );
    let values = params![subject.operation(), table, record.0, record.1.clone()];
    transaction
        .run_later(summary("INSERT", TABLE), &text, values)
        .await
}

/// Deletes a subject's records. Those of a plan include all that belong to it.
pub(super) async fn delete_restore_progress(
    transaction: &Transaction,
    subject: Subject,
) -> Result<(), StoreError> {
    let text = "DELETE FROM tim_copy WHERE operation >= ? AND operation < ?";
    let name = subject.operation();
    let values = params![name.clone(), format!("{name}z")];
    transaction
        .run_later(summary("DELETE", TABLE), text, values)
        .await
}
