//! Reads all rows and files of a backup of format 2, to check or to restore them.

use crate::chunks::{Rows, omit};
use crate::objects::Objects;
use crate::place::Place;
use crate::pool::Pool;
use crate::restore::create_file;
use crate::segments::compute;
use crate::verify::check_schema;
use futures::TryStreamExt as _;
use futures::future::{BoxFuture, try_join_all};
use futures::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_backup_format::segment::{self, OVERHEAD_BYTES, PLAIN_BYTES};
use tim_backup_format::{Catalogue, Chunk, Error, Files, Index, Manifest, Object};
use tim_catalogue::Report;
use tim_core::id::MessageKey;
use tim_store::backup::{Batch, Checked, Stream, Writer};
use tokio::io::AsyncWriteExt as _;
use tokio::time::Instant;

const STREAMS: usize = 4;
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const OTHER_TOTALS: Error = Error::Damaged("its objects do not add up to its totals");

/// Runs a limited number of tasks at once, and adds up their results.
struct Tasks<'a> {
    running: FuturesUnordered<BoxFuture<'a, Result<u64, Report>>>,
    limit: usize,
    unit: &'static str,
    sum: u64,
    logged: Instant,
}

impl<'a> Tasks<'a> {
    fn new(limit: usize, unit: &'static str) -> Self {
        Self {
            running: FuturesUnordered::new(),
            limit,
            unit,
            sum: 0,
            logged: Instant::now(),
        }
    }

    async fn add(&mut self, task: BoxFuture<'a, Result<u64, Report>>) -> Result<(), Report> {
        self.running.push(task);
        if self.running.len() >= self.limit {
            self.sum += self.running.try_next().await?.unwrap_or(0);
        }
        if self.logged.elapsed() >= LOG_INTERVAL {
            self.logged = Instant::now();
            tracing::info!("read {} {} of the backup", self.sum, self.unit);
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<u64, Report> {
        while let Some(count) = self.running.try_next().await? {
            self.sum += count;
        }
        Ok(self.sum)
    }
}

/// Compares the checksums of all objects, which needs no key.
#[crate::boxed]
pub(crate) async fn check_checksums(place: &Place, manifest: &Manifest, index: Index) -> Result<(), Report> {
    let pool = place.pool(index.shared)?;
    let inventory = place.inventory(manifest, index).await?;
    let mut tasks = Tasks::new(STREAMS, "bytes");
    for run in inventory.runs() {
        for number in inventory.numbers(run) {
            if (run, number) != (index.inventory.run, index.inventory.number) {
                tasks
                    .add(check_object(&pool, Object { run, number, size: 0 }))
                    .await?;
            }
        }
    }
    if tasks.finish().await?.saturating_add(index.inventory.size) != manifest.bytes {
        return Err(place.invalid_manifest(OTHER_TOTALS));
    }
    Ok(())
}

/// Returns the size of its segments.
#[crate::boxed]
async fn check_object(pool: &Place, object: Object) -> Result<u64, Report> {
    let mut total = 0;
    for part in 0..u32::MAX {
        let bytes = pool.segment(&object.name(part)).await?;
        let length = bytes.len();
        let checked = compute(move || segment::check(&object.name(part), &bytes)).await?;
        checked.map_err(|error| pool.invalid(&object.name(part), error))?;
        total += length as u64;
        if length != PLAIN_BYTES + OVERHEAD_BYTES {
            break;
        }
    }
    Ok(total)
}

/// The rows and files of a backup.
pub(crate) struct Contents<'a> {
    pub(crate) place: &'a Place,
    pub(crate) manifest: &'a Manifest,
    pub(crate) pool: Pool,
    pub(crate) catalogue: Catalogue,
}

impl Contents<'_> {
    /// Decrypts and decodes what has not been `checked`, for about `limit`. Returns whether it has reached the end.
    #[crate::boxed]
    pub(crate) async fn check(&self, checked: &mut Checked, limit: Duration) -> Result<bool, Report> {
        let started = Instant::now();
        let mut tasks = Tasks::new(STREAMS, "rows");
        tasks.sum = checked.rows;
        let mut seen = 0;
        let is_complete = 'items: {
            for shard in self.catalogue.shards.values() {
                for file in self.pool.load::<Files>(shard.list).await?.into_values() {
                    seen += 1;
                    if seen > checked.items {
                        tasks.add(self.check_file(file.content)).await?;
                        if started.elapsed() >= limit {
                            break 'items false;
                        }
                    }
                }
            }
            for chunk in self.catalogue.chunks.values() {
                seen += 1;
                if seen > checked.items {
                    tasks.add(self.check_chunk(chunk)).await?;
                    if started.elapsed() >= limit {
                        break 'items false;
                    }
                }
            }
            true
        };
        checked.rows = tasks.finish().await?;
        checked.items = seen;
        let all = Checked {
            items: self.manifest.attachments + self.catalogue.chunks.len() as u64,
            rows: self.manifest.rows,
        };
        if is_complete && *checked != all {
            return Err(self.place.invalid_manifest(OTHER_TOTALS));
        }
        Ok(is_complete)
    }

    /// Returns 0, because a file has no rows.
    #[crate::boxed]
    async fn check_file(&self, content: Object) -> Result<u64, Report> {
        let mut reader = self.pool.reader(content);
        while reader.read().await?.is_some() {}
        Ok(0)
    }

    /// Returns the number of its rows.
    #[crate::boxed]
    async fn check_chunk(&self, chunk: &Chunk) -> Result<u64, Report> {
        let mut rows = self.pool.rows(chunk).await?;
        let mut count = 0;
        while let Some(batch) = self.read(&mut rows).await? {
            count += batch.rows.len() as u64;
        }
        Ok(count)
    }

    async fn read(&self, rows: &mut Rows) -> Result<Option<Batch>, Report> {
        let Some(mut batch) = rows.read().await? else {
            return Ok(None);
        };
        check_schema(self.place, &batch)?;
        omit(&self.pool.store, &self.catalogue.omitted, &mut batch);
        Ok(Some(batch))
    }

    /// Writes the rows that the databases lack.
    #[crate::boxed]
    pub(crate) async fn restore_rows(&self, writer: &Writer<'_>) -> Result<(), Report> {
        let mut sizes: BTreeMap<i16, u64> = BTreeMap::new();
        for ((table, _), chunk) in &self.catalogue.chunks {
            *sizes.entry(*table).or_default() += chunk.rows;
        }
        let streams = writer.begin(&self.manifest.id, &sizes).await?;
        let count = streams.len();
        let mut running = Vec::new();
        for (index, stream) in streams.into_iter().enumerate() {
            let chunks = self
                .catalogue
                .chunks
                .values()
                .skip(index)
                .step_by(count)
                .collect();
            running.push(self.restore_stream(writer, stream, chunks, index == 0));
        }
        try_join_all(running).await.map(drop)
    }

    #[crate::boxed]
    async fn restore_stream(
        &self,
        writer: &Writer<'_>,
        mut stream: Stream,
        chunks: Vec<&Chunk>,
        is_logged: bool,
    ) -> Result<(), Report> {
        let mut logged = Instant::now();
        for index in stream.first_chunk()..chunks.len() as u32 {
            let mut rows = self.pool.rows(chunks[index as usize]).await?;
            let mut number = 0;
            while let Some(batch) = self.read(&mut rows).await? {
                writer.write(&mut stream, index, number, batch).await?;
                number += 1;
            }
            if is_logged && logged.elapsed() >= LOG_INTERVAL {
                logged = Instant::now();
                tracing::info!("restored {} % of the rows", 100 * index as usize / chunks.len());
            }
        }
        Ok(())
    }

    /// Writes the files that the store lacks. No position is recorded, because the next attempt may have another store.
    #[crate::boxed]
    pub(crate) async fn restore_files(&self, files: Option<&Objects>) -> Result<(), Report> {
        let Some(files) = files else {
            return Ok(());
        };
        let mut tasks = Tasks::new(STREAMS, "attachments");
        for shard in self.catalogue.shards.values() {
            for (id, file) in self.pool.load::<Files>(shard.list).await? {
                tasks
                    .add(self.restore_file(files, MessageKey(id), file.content))
                    .await?;
            }
        }
        tasks.finish().await.map(drop)
    }

    #[crate::boxed]
    async fn restore_file(&self, files: &Objects, id: MessageKey, content: Object) -> Result<u64, Report> {
        let mut reader = self.pool.reader(content);
        let Some(mut file) = create_file(files, id, content.size).await? else {
            return Ok(1);
        };
        let copy = async {
            while let Some(part) = reader.read().await? {
                file.put(part.into()).await.map_err(|error| files.failed(error))?;
            }
            Ok::<_, Report>(())
        };
        if let Err(report) = copy.await {
            let _ = file.abort().await;
            return Err(report);
        }
        file.shutdown().await.map_err(|error| files.failed(error))?;
        Ok(1)
    }
}
