//! Reads the one stream of records that a backup of format 1 is, and has the conversions that both formats
//! share.

use crate::damage::is_damage;
use crate::place::{Place, segment_name};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_backup_format::segment::{self, Sequence};
use tim_backup_format::{self as format, Cipher, Error, Record, Tally};
use tim_catalogue::{Report, command_line, storage};
use tim_store::Store;
use tim_store::backup::{self, Batch, Cell};
use tokio::time::Instant;

const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the cipher of the segments with this ID.
pub(crate) fn cipher(store: &Store, generation: u32, id: &str) -> Result<Arc<Cipher>, Report> {
    let cipher = backup::key(store, generation, id).and_then(|key| Cipher::new(&key).ok());
    let missing = || {
        Report::new(
            &storage::BACKUP_KEY_MISSING,
            format!("storage key {generation} is not loaded"),
        )
    };
    cipher.map(Arc::new).ok_or_else(missing)
}

pub(crate) fn to_record(batch: Batch) -> Record {
    let cell = |cell| match cell {
        Cell::Nothing => format::Cell::Null,
        Cell::Number(number) => format::Cell::Number(number),
        Cell::Bytes(bytes) => format::Cell::Bytes(bytes.into()),
    };
    let row = |row: Vec<Cell>| row.into_iter().map(cell).collect();
    Record::Rows {
        table: batch.table,
        rows: batch.rows.into_iter().map(row).collect(),
    }
}

pub(crate) fn to_batch(table: i16, rows: Vec<Vec<format::Cell>>) -> Batch {
    let cell = |cell| match cell {
        format::Cell::Null => Cell::Nothing,
        format::Cell::Number(number) => Cell::Number(number),
        format::Cell::Bytes(bytes) => Cell::Bytes(bytes.into()),
    };
    let row = |row: Vec<format::Cell>| row.into_iter().map(cell).collect();
    let rows = rows.into_iter().map(row).collect();
    Batch { table, rows }
}

/// Keeps the milliseconds of cryptography per segment off the threads that serve chat.
pub(crate) async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Report> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| Report::new(&command_line::UNEXPECTED, error.to_string()))
}

/// The totals of what has been read.
pub(crate) struct Stream<'a> {
    pub(crate) place: &'a Place,
    pub(crate) id: String,
    pub(crate) sequence: Sequence,
    pub(crate) tally: Tally,
    logged: Instant,
}

impl<'a> Stream<'a> {
    fn new(place: &'a Place, id: &str) -> Self {
        Self {
            place,
            id: id.to_owned(),
            sequence: Sequence::default(),
            tally: Tally::default(),
            logged: Instant::now(),
        }
    }

    fn invalid(&self, index: u64, error: Error) -> Report {
        self.place.invalid(&segment_name(&self.id, index), error)
    }

    fn log(&mut self) {
        if self.logged.elapsed() >= LOG_INTERVAL {
            self.logged = Instant::now();
            let rows = self.tally.rows;
            let attachments = self.tally.files;
            let bytes = self.sequence.bytes;
            tracing::info!(rows, attachments, bytes, "reading the backup");
        }
    }
}

/// The damage that a reader has passed over.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct Gaps {
    pub(crate) segments: BTreeSet<u64>,
    /// The files that lack their end, counted from 1.
    pub(crate) cut_files: BTreeSet<u64>,
}

pub(crate) struct Reader<'a> {
    /// Present if it skips damaged segments.
    pub(crate) gaps: Option<Gaps>,
    pub(crate) stream: Stream<'a>,
    /// Without it, segments are only checked against their checksums, and yield no records.
    cipher: Option<Arc<Cipher>>,
    segments: u64,
    plain: Vec<u8>,
    /// Where the next record starts in `plain`.
    offset: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(place: &'a Place, id: &str, segments: u64, cipher: Option<Arc<Cipher>>) -> Self {
        Self {
            gaps: None,
            stream: Stream::new(place, id),
            cipher,
            segments,
            plain: Vec::new(),
            offset: 0,
        }
    }

    /// Returns the next record, or `None` after the last segment.
    pub(crate) async fn read(&mut self) -> Result<Option<Record>, Report> {
        loop {
            while self.offset == self.plain.len() {
                if self.stream.sequence.count == self.segments {
                    return Ok(None);
                }
                self.load_or_skip().await?;
            }
            let index = self.stream.sequence.count - 1;
            let decoded = Record::decode(&self.plain[self.offset..]);
            let (record, rest) = decoded.map_err(|error| self.stream.invalid(index, error))?;
            self.offset = self.plain.len() - rest.len();
            // The rest of a file that began before a gap, or in it.
            if self.gaps.is_some() && self.stream.tally.remaining == 0 && matches!(record, Record::Content(_))
            {
                continue;
            }
            let counted = self.stream.tally.add(&record);
            counted.map_err(|error| self.stream.invalid(index, error))?;
            return Ok(Some(record));
        }
    }

    async fn load_or_skip(&mut self) -> Result<(), Report> {
        let index = self.stream.sequence.count;
        match (self.load().await, &mut self.gaps) {
            (Err(report), Some(gaps)) if is_damage(&report) => {
                tracing::warn!(code = report.cause().code, "skipping {}", report.observed());
                gaps.segments.insert(index);
                if std::mem::take(&mut self.stream.tally.remaining) > 0 {
                    gaps.cut_files.insert(self.stream.tally.files);
                }
                self.stream.sequence.count = index + 1;
                Ok(())
            }
            (loaded, _) => loaded,
        }
    }

    async fn load(&mut self) -> Result<(), Report> {
        self.plain = Vec::new();
        self.offset = 0;
        let cipher = self.cipher.clone();
        let index = self.stream.sequence.count;
        let bytes = self
            .stream
            .place
            .segment(&segment_name(&self.stream.id, index))
            .await?;
        self.stream.sequence.push(&bytes);
        let decrypt = move || {
            segment::check("", &bytes)?;
            cipher.map_or(Ok(Vec::new()), |cipher| cipher.decrypt(index, bytes))
        };
        self.plain = compute(decrypt)
            .await?
            .map_err(|error| self.stream.invalid(index, error))?;
        self.stream.log();
        Ok(())
    }
}
