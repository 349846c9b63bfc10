//! The stored positions of background jobs. A row of `tim_job` exists only while its job is unfinished, and stays in its database.
//! Losing it only makes the job repeat work.

use tim_core::feature::Feature;
use tim_core::id::Slot;

use crate::decode::result_columns;
use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::store::{Database, Store};
use crate::transaction::summary;

const TABLE: &str = "tim_job";
/// A row that was not saved for 30 days belongs to a job that was turned off, or that has moved to another database.
const ABANDONED_MS: i64 = 30 * 86_400_000;

result_columns! {
    /// Where a job continues, since when it is due in Unix milliseconds, and how many items it has skipped before that position.
    /// The position has at most 255 bytes, and is not encrypted.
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

impl Store {
    /// Returns a keyed hash, which names a job or its item without revealing an account or conversation.
    #[must_use]
    pub fn job_key(&self, parts: &[&[u8]]) -> [u8; 16] {
        self.shared.keys.job(parts)
    }
}

impl Database {
    /// Returns the record of an unfinished job.
    pub async fn job_record(&self, job: [u8; 16]) -> Result<Option<JobRecord>, StoreError> {
        self.read_once(async |transaction| {
            let text = "SELECT position, due_ms, skipped FROM tim_job WHERE job = ?";
            transaction
                .first(summary("SELECT", TABLE), text, vec![job.to_vec().into()])
                .await
        })
        .await
    }

    /// Replaces a job's record. Does nothing while an older node could finish the job and leave the record behind.
    pub async fn save_job(&self, job: [u8; 16], record: &JobRecord, now_ms: i64) -> Result<(), StoreError> {
        if !self.features().enables(Feature::Jobs) {
            return Ok(());
        }
        let row = "INTO tim_job (job, position, due_ms, skipped, saved_ms) VALUES (?, ?, ?, ?, ?)";
        let text = &match self.engine() {
            Engine::Sqlite | Engine::MySql => format!("REPLACE {row}"),
            Engine::Postgres => format!(
                "INSERT {row} ON CONFLICT (job) DO UPDATE SET position = excluded.position, \
                 due_ms = excluded.due_ms, skipped = excluded.skipped, saved_ms = excluded.saved_ms"
            ),
        };
        self.transact(Access::Write, async |transaction| {
            let mut values = vec![job.to_vec().into(), record.position.clone().into()];
            values.extend([record.due_ms, record.skipped.cast_signed(), now_ms].map(sea_orm::Value::from));
            transaction
                .run(summary("INSERT", TABLE), text, values)
                .await
                .map(drop)
        })
        .await
    }

    /// Deletes a job's record, and those of abandoned jobs.
    pub async fn finish_job(&self, job: [u8; 16], now_ms: i64) -> Result<(), StoreError> {
        self.transact(Access::Write, async |transaction| {
            let text = "DELETE FROM tim_job WHERE job = ? OR saved_ms < ?";
            let values = vec![job.to_vec().into(), (now_ms - ABANDONED_MS).into()];
            transaction
                .run(summary("DELETE", TABLE), text, values)
                .await
                .map(drop)
        })
        .await
    }
}
