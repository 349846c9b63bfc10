//! Reads all rows and files of a backup of format 2, to check or to restore them.

use crate::chunks::omit;
use crate::objects::Objects;
use crate::place::Place;
use crate::pool::Pool;
use crate::restore::create_file;
use crate::segments::compute;
use crate::verify::check_schema;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_backup_format::segment::{self, OVERHEAD_BYTES, PLAIN_BYTES};
use tim_backup_format::{Catalogue, Chunk, Error, Files, Index, Manifest, Object};
use tim_catalogue::Report;
use tim_core::id::MessageKey;
use tim_store::backup::{Checksums, Writer};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Mutex;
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

/// One reading of a backup. Without a destination, it only checks.
pub(crate) struct Reading<'a> {
    pub(crate) place: &'a Place,
    pub(crate) pool: Pool,
    pub(crate) catalogue: Catalogue,
    pub(crate) databases: Option<&'a Writer<'a>>,
    pub(crate) files: Option<&'a Objects>,
}

impl Reading<'_> {
    /// Returns the checksums of the written rows.
    #[crate::boxed]
    pub(crate) async fn run(&self, manifest: &Manifest) -> Result<Checksums, Report> {
        let mut files = Tasks::new(STREAMS, "attachments");
        for shard in self.catalogue.shards.values() {
            for (id, file) in self.pool.load::<Files>(shard.list).await? {
                files.add(self.file(MessageKey(id), file.content)).await?;
            }
        }
        let files = files.finish().await?;
        if let Some(databases) = self.databases {
            let mut tables: BTreeMap<i16, u64> = BTreeMap::new();
            for ((table, _), chunk) in &self.catalogue.chunks {
                *tables.entry(*table).or_default() += chunk.rows;
            }
            for (table, rows) in tables {
                databases.reserve(table, rows).await?;
            }
        }
        let written = Mutex::default();
        let mut rows = Tasks::new(self.databases.map_or(STREAMS, Writer::streams), "rows");
        for chunk in self.catalogue.chunks.values() {
            rows.add(self.chunk(chunk, &written)).await?;
        }
        if (rows.finish().await?, files) != (manifest.rows, manifest.attachments) {
            return Err(self.place.invalid_manifest(OTHER_TOTALS));
        }
        Ok(written.into_inner())
    }

    /// Returns the number of its rows.
    #[crate::boxed]
    async fn chunk(&self, chunk: &Chunk, written: &Mutex<Checksums>) -> Result<u64, Report> {
        let omitted = &self.catalogue.omitted;
        let mut rows = self.pool.rows(chunk).await?;
        let mut checksums = Checksums::default();
        let mut count = 0;
        while let Some(mut batch) = rows.read().await? {
            check_schema(self.place, &batch)?;
            omit(&self.pool.store, omitted, &mut batch);
            count += batch.rows.len() as u64;
            if let Some(databases) = self.databases {
                databases.write(batch, &mut checksums).await?;
            }
        }
        written.lock().await.merge(checksums);
        Ok(count)
    }

    #[crate::boxed]
    async fn file(&self, id: MessageKey, content: Object) -> Result<u64, Report> {
        let mut reader = self.pool.reader(content);
        let Some(files) = self.files else {
            while reader.read().await?.is_some() {}
            return Ok(1);
        };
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
