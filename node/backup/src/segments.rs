//! Writes and reads a stream of records as encrypted segments. Each side holds one segment in memory.

use crate::place::{Place, segment_name};
use std::sync::Arc;
use std::time::Duration;
use tim_backup_format::segment::{self, Sequence};
use tim_backup_format::{self as format, Cipher, Error, Record, Tally};
use tim_catalogue::{Report, command_line, storage};
use tim_store::Store;
use tim_store::backup::{Batch, Cell};
use tokio::time::Instant;

const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the cipher of the segments with this ID.
pub(crate) fn cipher(store: &Store, generation: u32, id: &str) -> Result<Arc<Cipher>, Report> {
    let cipher = store
        .backup_key(generation, id)
        .and_then(|key| Cipher::new(&key).ok());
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
async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Report> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| Report::new(&command_line::UNEXPECTED, error.to_string()))
}

/// The state that both directions share.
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

    fn log(&mut self, activity: &str) {
        if self.logged.elapsed() >= LOG_INTERVAL {
            self.logged = Instant::now();
            let (rows, attachments, bytes) = (self.tally.rows, self.tally.files, self.sequence.bytes);
            tracing::info!(rows, attachments, bytes, "{activity} the backup");
        }
    }
}

pub(crate) struct Writer<'a> {
    pub(crate) stream: Stream<'a>,
    pub(crate) cipher: Arc<Cipher>,
    plain: Vec<u8>,
}

impl<'a> Writer<'a> {
    /// `id` must be new.
    pub(crate) fn new(place: &'a Place, id: &str, cipher: Arc<Cipher>) -> Self {
        Self {
            stream: Stream::new(place, id),
            cipher,
            plain: Vec::new(),
        }
    }

    pub(crate) async fn write(&mut self, record: Record) -> Result<(), Report> {
        let encoded = self
            .stream
            .tally
            .add(&record)
            .and_then(|()| record.encode(&mut self.plain));
        encoded.map_err(|error| self.stream.invalid(self.stream.sequence.count, error))?;
        drop(record);
        match self.plain.len() >= segment::TARGET_BYTES {
            true => self.flush().await,
            false => Ok(()),
        }
    }

    /// Ends the current segment, unless it is empty.
    pub(crate) async fn flush(&mut self) -> Result<(), Report> {
        if self.plain.is_empty() {
            return Ok(());
        }
        let (cipher, index) = (Arc::clone(&self.cipher), self.stream.sequence.count);
        let plain = std::mem::take(&mut self.plain);
        let encrypted = compute(move || cipher.encrypt(index, plain)).await?;
        let encrypted = encrypted.map_err(|error| self.stream.invalid(index, error))?;
        self.stream.sequence.push(&encrypted);
        let name = segment_name(&self.stream.id, index);
        self.stream.place.put(&name, encrypted.into()).await?;
        self.stream.log("writing");
        Ok(())
    }

    /// Flushes, and returns a reader of what was written.
    pub(crate) async fn into_reader(mut self) -> Result<Reader<'a>, Report> {
        self.flush().await?;
        let Self { stream, cipher, .. } = self;
        Ok(Reader::new(
            stream.place,
            &stream.id,
            stream.sequence.count,
            Some(cipher),
        ))
    }
}

pub(crate) struct Reader<'a> {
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
            stream: Stream::new(place, id),
            cipher,
            segments,
            plain: Vec::new(),
            offset: 0,
        }
    }

    /// Returns the next record, or `None` after the last segment.
    pub(crate) async fn read(&mut self) -> Result<Option<Record>, Report> {
        while self.offset == self.plain.len() {
            if self.stream.sequence.count == self.segments {
                return Ok(None);
            }
            self.load().await?;
        }
        let index = self.stream.sequence.count - 1;
        let decoded = Record::decode(&self.plain[self.offset..]);
        let (record, rest) = decoded.map_err(|error| self.stream.invalid(index, error))?;
        self.offset = self.plain.len() - rest.len();
        let counted = self.stream.tally.add(&record);
        counted.map_err(|error| self.stream.invalid(index, error))?;
        Ok(Some(record))
    }

    async fn load(&mut self) -> Result<(), Report> {
        (self.plain, self.offset) = (Vec::new(), 0);
        let (cipher, index) = (self.cipher.clone(), self.stream.sequence.count);
        let bytes = self
            .stream
            .place
            .segment(&segment_name(&self.stream.id, index))
            .await?;
        self.stream.sequence.push(&bytes);
        let decrypt = move || {
            segment::check(&bytes)?;
            cipher.map_or(Ok(Vec::new()), |cipher| cipher.decrypt(index, bytes))
        };
        self.plain = compute(decrypt)
            .await?
            .map_err(|error| self.stream.invalid(index, error))?;
        self.stream.log("reading");
        Ok(())
    }
}
