//! Reads all rows and files of a backup of format 2, to check or to restore them.

use crate::chunks::{Rows, layer_objects, omit};
use crate::damage::{Damage, Part, is_damage};
use crate::objects::Objects;
use crate::place::Place;
use crate::pool::Pool;
use crate::restore::create_file;
use crate::segments::compute;
use crate::survey::objects_of;
use crate::verify::check_schema;
use futures::TryStreamExt as _;
use futures::future::{BoxFuture, try_join_all};
use futures::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_backup_format::segment::{self, OVERHEAD_BYTES, PLAIN_BYTES};
use tim_backup_format::{Catalogue, Chunk, Error, Files, Index, Manifest, Object, Shard, sha256};
use tim_catalogue::Report;
use tim_core::id::MessageKey;
use tim_store::backup::{Batch, Checked, Stream, Writer};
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
pub(crate) async fn check_checksums(
    place: &Place,
    manifest: &Manifest,
    index: Index,
) -> Result<Damage, Report> {
    let pool = place.pool(index.shared)?;
    let inventory = place.inventory(manifest, index).await?;
    let damage = Mutex::<Damage>::default();
    let mut tasks = Tasks::new(STREAMS, "bytes");
    for object in objects_of(&inventory) {
        if (object.run, object.number) != (index.inventory.run, index.inventory.number) {
            tasks.add(measure_or_record(&pool, object, &damage)).await?;
        }
    }
    let bytes = tasks.finish().await?.saturating_add(index.inventory.size);
    let damage = damage.into_inner();
    if damage.count == 0 && bytes != manifest.bytes {
        return Err(place.invalid_manifest(OTHER_TOTALS));
    }
    Ok(damage)
}

#[crate::boxed]
async fn measure_or_record(pool: &Place, object: Object, damage: &Mutex<Damage>) -> Result<u64, Report> {
    match check_object(pool, object).await {
        Err(report) if is_damage(&report) => {
            damage.lock().await.add(object, Part::Other, report);
            Ok(0)
        }
        other => other,
    }
}

/// Returns the size of its segments.
#[crate::boxed]
pub(crate) async fn check_object(pool: &Place, object: Object) -> Result<u64, Report> {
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
    /// Whether the check continues after damage.
    pub(crate) is_tolerant: bool,
    /// What the check has found, and a restore leaves out.
    pub(crate) damage: Mutex<Damage>,
}

impl Contents<'_> {
    /// Decrypts and decodes what has not been `checked`, for about `limit`. Returns whether it has reached
    /// the end.
    #[crate::boxed]
    pub(crate) async fn check(&self, checked: &mut Checked, limit: Duration) -> Result<bool, Report> {
        let started = Instant::now();
        let mut tasks = Tasks::new(STREAMS, "rows");
        tasks.sum = checked.rows;
        let mut seen = 0;
        let is_complete = 'items: {
            for shard in self.catalogue.shards.values() {
                let Some(files) = self.check_list(shard).await? else {
                    seen += objects_of(&shard.inventory).count() as u64;
                    continue;
                };
                for (id, file) in files {
                    seen += 1;
                    if seen > checked.items {
                        tasks.add(self.check_file(id, file.content)).await?;
                        if started.elapsed() >= limit {
                            break 'items false;
                        }
                    }
                }
            }
            for ((table, _), chunk) in &self.catalogue.chunks {
                seen += 1;
                if seen > checked.items {
                    tasks.add(self.check_chunk(*table, chunk)).await?;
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
        if is_complete && *checked != all && self.damage.lock().await.tables.is_empty() {
            return Err(self.place.invalid_manifest(OTHER_TOTALS));
        }
        Ok(is_complete)
    }

    /// Records damage, or returns the error if that ends the check.
    pub(crate) async fn record(&self, object: Object, part: Part, report: Report) -> Result<(), Report> {
        if !self.is_tolerant || !is_damage(&report) {
            return Err(report);
        }
        self.damage.lock().await.add(object, part, report);
        Ok(())
    }

    async fn is_damaged(&self, object: Object) -> bool {
        self.damage.lock().await.contains(object)
    }

    /// Returns `None` if the list is damaged.
    #[crate::boxed]
    async fn check_list(&self, shard: &Shard) -> Result<Option<Files>, Report> {
        if !self.is_damaged(shard.list).await {
            match self.pool.load(shard.list).await {
                Ok(files) => return Ok(Some(files)),
                Err(report) => self.record(shard.list, Part::FileList, report).await?,
            }
            let count = objects_of(&shard.inventory).count() as u64;
            self.damage.lock().await.attachments += count;
        }
        Ok(None)
    }

    /// Returns 0, because a file has no rows.
    #[crate::boxed]
    async fn check_file(&self, id: [u8; 16], content: Object) -> Result<u64, Report> {
        if let Err(report) = self.pool.check(content).await {
            self.record(content, Part::File(id), report).await?;
            self.damage.lock().await.attachments += 1;
        }
        Ok(0)
    }

    /// Returns the number of its rows that can be restored.
    #[crate::boxed]
    async fn check_chunk(&self, table: i16, chunk: &Chunk) -> Result<u64, Report> {
        match self.count_rows(chunk).await {
            Err(report) if is_damage(&report) => {}
            other => return other,
        }
        for object in layer_objects(chunk) {
            if let Err(report) = self.pool.check(object).await {
                self.record(object, Part::Rows(table), report).await?;
            }
        }
        if self.intact_rows(chunk).await?.remaining() < chunk.rows {
            self.damage.lock().await.tables.insert(table);
        }
        self.count_rows(chunk).await
    }

    #[crate::boxed]
    async fn intact_rows(&self, chunk: &Chunk) -> Result<Rows, Report> {
        let mut layers = chunk.layers.clone();
        let damage = self.damage.lock().await;
        // Without a delta, any row could be one that was erased.
        if layers.iter().any(|layer| damage.contains(layer.delta)) {
            layers.clear();
        }
        for layer in &mut layers {
            layer.rows = layer.rows.filter(|rows| !damage.contains(*rows));
        }
        drop(damage);
        self.pool.rows_of(&layers).await
    }

    /// Identifies the rows that a restore writes, so that an attempt does not continue one that has left out
    /// others.
    async fn identity(&self) -> String {
        let damage = self.damage.lock().await;
        let objects = self.catalogue.chunks.values().flat_map(layer_objects);
        objects
            .filter(|object| damage.contains(*object))
            .fold(self.manifest.id.clone(), |id, object| {
                sha256((id + &object.name(0)).as_bytes())
            })
    }

    #[crate::boxed]
    async fn count_rows(&self, chunk: &Chunk) -> Result<u64, Report> {
        let mut rows = self.intact_rows(chunk).await?;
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
        let streams = writer.begin(&self.identity().await, &sizes).await?;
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
            let mut rows = self.intact_rows(chunks[index as usize]).await?;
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

    /// Writes the files that the store lacks. No position is recorded, because the next attempt may have
    /// another store.
    #[crate::boxed]
    pub(crate) async fn restore_files(&self, files: Option<&Objects>) -> Result<(), Report> {
        let Some(files) = files else {
            return Ok(());
        };
        let mut tasks = Tasks::new(STREAMS, "attachments");
        for shard in self.catalogue.shards.values() {
            if self.is_damaged(shard.list).await {
                continue;
            }
            for (id, file) in self.pool.load::<Files>(shard.list).await? {
                if self.is_damaged(file.content).await {
                    continue;
                }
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
