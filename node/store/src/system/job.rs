//! The stored positions of background jobs. A row of `tim_job` exists only while its job is unfinished, and
//! stays in its database. Losing it only makes the job repeat work.

use tim_catalogue::Report;
use tim_core::id::Slot;

use crate::sql::decode::result_columns;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::store::{Database, Store};
use crate::sql::transaction::summary;

const TABLE: &str = "tim_job";
/// A row that was not saved for 30 days belongs to a job that was turned off, or that has moved to another
/// database.
const ABANDONED_MS: i64 = 30 * 86_400_000;

result_columns! {
    /// Where a job continues, since when it is due in Unix milliseconds, and how many items it has skipped
    /// before that position. The position has at most 255 bytes, and is not encrypted.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct JobRecord {
        position: Vec<u8>,
        due_ms: i64,
        skipped: u64,
    }
}

/// The last row that a scan has passed, in a table whose key is a slot and one ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyCursor(pub(crate) (Slot, RowKey));

impl KeyCursor {
    /// Returns the slot and the key to continue after. Without a cursor, they precede every row.
    pub(crate) fn bounds(cursor: Option<Self>) -> (Slot, Vec<u8>) {
        cursor.map_or_else(Default::default, |Self((slot, key))| (slot, key.to_vec()))
    }

    #[must_use]
    pub fn slot(&self) -> Slot {
        self.0.0
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        [&self.slot().0.to_be_bytes()[..], &self.0.1].concat()
    }

    /// Returns `None` for anything but the result of [`Self::encode`].
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (slot, key) = bytes.split_first_chunk()?;
        Some(Self((Slot(u32::from_be_bytes(*slot)), key.try_into().ok()?)))
    }
}

/// A row of a scan. One that cannot be read fails alone, and the scan can continue after it.
#[derive(Debug)]
pub struct Scanned<T> {
    pub cursor: KeyCursor,
    pub item: Result<T, Report>,
}

impl<T> Scanned<T> {
    pub(crate) fn new(slot: Slot, key: RowKey, item: Result<T, StoreError>) -> Self {
        Self {
            cursor: KeyCursor((slot, key)),
            item: item.map_err(|error| error.report()),
        }
    }
}

/// Returns a keyed hash, which names a job or its item without revealing an account or conversation.
#[must_use]
pub fn key(store: &Store, parts: &[&[u8]]) -> [u8; 16] {
    store.shared.keys.job(parts)
}

/// Returns the record of an unfinished job.
pub async fn find(database: &Database, job: [u8; 16]) -> Result<Option<JobRecord>, StoreError> {
    database
        .read_once(async |transaction| {
            let text = "SELECT position, due_ms, skipped FROM tim_job WHERE job = ?";
            transaction
                .first(summary("SELECT", TABLE), text, params![job])
                .await
        })
        .await
}

/// Replaces a job's record.
pub async fn save(
    database: &Database,
    job: [u8; 16],
    record: &JobRecord,
    now_ms: i64,
) -> Result<(), StoreError> {
    let row = "INTO tim_job (job, position, due_ms, skipped, saved_ms) VALUES (?, ?, ?, ?, ?)";
    let text = &match database.engine() {
        Engine::Sqlite | Engine::MySql => format!("REPLACE {row}"),
        Engine::Postgres => format!(
            "INSERT {row} ON CONFLICT (job) DO UPDATE SET position = excluded.position, \
             due_ms = excluded.due_ms, skipped = excluded.skipped, saved_ms = excluded.saved_ms"
        ),
    };
    database
        .transact(Access::Write, async |transaction| {
            let mut values = params![job, record.position.clone()];
            values.extend(params![record.due_ms, record.skipped.cast_signed(), now_ms]);
            transaction
                .run(summary("INSERT", TABLE), text, values)
                .await
                .map(drop)
        })
        .await
}

/// Deletes a job's record, and those of abandoned jobs.
pub async fn finish(database: &Database, job: [u8; 16], now_ms: i64) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let text = "DELETE FROM tim_job WHERE job = ? OR saved_ms < ?";
            let values = params![job, now_ms - ABANDONED_MS];
            transaction
                .run(summary("DELETE", TABLE), text, values)
                .await
                .map(drop)
        })
        .await
}
