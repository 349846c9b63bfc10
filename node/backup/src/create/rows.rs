//! Makes the catalogue's chunks equal to one snapshot.
//!
//! A *pass* compares chunks with a snapshot and copies their differences. If that takes long, it stops, and
//! the next pass skips what is done. The last pass skips nothing, so the result is its snapshot, whatever the
//! catalogue held before.

use super::run::Run;
use crate::chunks::frame;
use crate::loss::Findings;
use crate::segments::compute;
use futures::future::try_join_all;
use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_backup_format::{Chunk, Layer, Stamps, Update};
use tim_catalogue::{Report, storage};
use tim_store::backup::{self, CheckPosition, ChunkId, Listing, View};
use tim_store::{Database, StoreError, Throttle};
use tim_telemetry::{gauge, names};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep};

const STREAMS_PER_DATABASE: usize = 4;
/// The chunks in progress in all databases, which limits the memory.
const CHUNKS_MAX: usize = 8;
/// After this many passes, the next is the last.
const PASSES_MAX: u64 = 10_000;
/// An older snapshot costs chat more than the backup's full speed does.
const THROTTLED_AGE_MAX: Duration = Duration::from_secs(15 * 60);
/// How often a stream that the throttle has stopped looks again.
const IDLE_INTERVAL: Duration = Duration::from_millis(20);

struct Pass<'a> {
    run: &'a Run<'a>,
    is_last: bool,
    began: Instant,
    permits: Semaphore,
    state: Mutex<PassState>,
}

#[derive(Default)]
struct PassState {
    compared: BTreeSet<ChunkId>,
    has_skipped: bool,
    has_stopped: bool,
    copy_time: Duration,
    findings: Findings,
    inconsistencies: u64,
}

impl PassState {
    /// Whether every chunk so far was compared with this pass's snapshot.
    fn is_complete(&self) -> bool {
        !self.has_skipped && !self.has_stopped
    }
}

/// What the streams of one database share.
struct Source {
    database: Database,
    queue: Mutex<VecDeque<ChunkId>>,
    throttle: Mutex<Throttle>,
}

fn failed(error: StoreError) -> Report {
    match error {
        StoreError::StepRefused { .. } => Report::new(&storage::BACKUP_NO_SNAPSHOT, error.to_string()),
        _ => error.report(),
    }
}

impl Run<'_> {
    /// Returns the number of tables without a primary key, and of conversations that disagree with their
    /// messages.
    #[crate::boxed]
    pub(super) async fn copy_rows(&mut self) -> Result<u64, Report> {
        let mut is_last = false;
        loop {
            let (snapshot, settings) = backup::snapshot(&self.pool.store).await?;
            let passes = self.progress.snapshots.fetch_add(1, Ordering::Relaxed);
            gauge(&names::BACKUP_WRITE_PAUSE).record(snapshot.write_pause.as_secs_f64(), &[]);
            is_last &= self.pool.generation == settings.newest_key;
            self.describe(&settings, snapshot.write_pause);
            // A data centre that could not be restored is refused now, not when the backup is needed.
            (self.cluster.data_center)(&self.described.data_center)?;
            let pass = Pass {
                run: self,
                is_last,
                began: Instant::now(),
                permits: Semaphore::new(CHUNKS_MAX),
                state: Mutex::default(),
            };
            let databases = Vec::from_iter(snapshot.views.into_iter().map(|view| pass.database(view)));
            try_join_all(databases).await?;
            let state = pass.state.into_inner();
            if state.is_complete() {
                let chunks = &mut self.catalogue.get_mut().chunks;
                chunks.retain(|id, chunk| state.compared.contains(id) && chunk.rows > 0);
                chunks.values_mut().for_each(|chunk| chunk.is_fresh = false);
                return Ok(state.inconsistencies);
            }
            is_last = !state.has_stopped || passes >= PASSES_MAX;
        }
    }
}

impl Pass<'_> {
    #[crate::boxed]
    async fn database(&self, mut view: View) -> Result<(), Report> {
        let database = self
            .run
            .pool
            .store
            .database(view.database().name())
            .map_err(failed)?;
        let name = database.name().to_string();
        let previous = self.run.catalogue.lock().await.witnesses.get(&name).copied();
        match view.continue_history(previous).await.map_err(failed)? {
            Some(witness) => self.run.catalogue.lock().await.witnesses.insert(name, witness),
            None => self.run.catalogue.lock().await.witnesses.remove(&name),
        };
        let chunks = view
            .chunks(self.run.cluster.tuning.chunk_bytes)
            .await
            .map_err(failed)?;
        let source = Source {
            database,
            queue: Mutex::new(chunks.into()),
            throttle: Mutex::default(),
        };
        let mut views = vec![view];
        while views.len() < STREAMS_PER_DATABASE {
            let Some(fork) = views[0].fork().await.map_err(failed)? else {
                break;
            };
            views.push(fork);
        }
        let streams = Vec::from_iter(
            views
                .iter_mut()
                .enumerate()
                .map(|(index, view)| self.stream(&source, index, view)),
        );
        try_join_all(streams).await?;
        for fork in views.split_off(1) {
            fork.close().await;
        }
        let view = views.remove(0);
        let keyless = view.tables_without_key();
        // The check's queries expect one row for each key.
        if keyless.is_empty() {
            self.check_conversations(&source, &view).await?;
        }
        for table in keyless {
            self.state.lock().await.inconsistencies += 1;
            tracing::warn!(
                code = storage::PRIMARY_KEY_MISSING.code,
                "{table} in database {} has no primary key",
                view.database().name()
            );
        }
        for duplicate in view.find_duplicates().await.map_err(failed)? {
            self.state.lock().await.inconsistencies += 1;
            tracing::warn!(code = storage::UNIQUE_INDEX_VIOLATED.code, "{duplicate}");
        }
        view.close().await;
        Ok(())
    }

    /// Counts the conversations that disagree with their messages, as long as this pass may be the last.
    #[crate::boxed]
    async fn check_conversations(&self, source: &Source, view: &View) -> Result<(), Report> {
        let mut next = Some(CheckPosition::default());
        while let Some(position) = next.take() {
            if !self.state.lock().await.is_complete() {
                break;
            }
            let started = Instant::now();
            let page = view.check_conversations(&position).await.map_err(failed)?;
            let mut state = self.state.lock().await;
            state.inconsistencies += page.found.len() as u64;
            state
                .findings
                .add_damaged(page.found.iter().map(ToString::to_string).collect());
            drop(state);
            self.pause(source, started.elapsed()).await;
            next = page.next;
        }
        Ok(())
    }

    async fn pause(&self, source: &Source, worked: Duration) {
        let pause = source.throttle.lock().await.pause(&source.database, worked).await;
        if self.is_throttled() && !pause.is_zero() {
            sleep(pause).await;
        }
    }

    #[crate::boxed]
    async fn stream(&self, source: &Source, index: usize, view: &mut View) -> Result<(), Report> {
        while !self.state.lock().await.has_stopped && !source.queue.lock().await.is_empty() {
            if index > 0 && self.is_throttled() && index >= source.throttle.lock().await.streams() {
                view.keep_alive().await.map_err(failed)?;
                sleep(IDLE_INTERVAL).await;
                continue;
            }
            let mut next = source.queue.lock().await.pop_front();
            while let Some(id) = next {
                next = self
                    .visit(source, view, &id)
                    .await?
                    .map(|position| (id.0, position));
            }
        }
        Ok(())
    }

    fn is_throttled(&self) -> bool {
        self.began.elapsed() < THROTTLED_AGE_MAX
    }

    /// Returns the position of a chunk that must be visited next.
    #[crate::boxed]
    async fn visit(&self, source: &Source, view: &mut View, id: &ChunkId) -> Result<Option<Vec<u8>>, Report> {
        let tuning = &self.run.cluster.tuning;
        let stored = self.run.catalogue.lock().await.chunks.get(id).cloned();
        let mut state = self.state.lock().await;
        if let Some(stored) = stored.as_ref().filter(|stored| stored.is_fresh && !self.is_last) {
            state.has_skipped = true;
            return Ok(stored.next.clone());
        }
        if state.copy_time.min(self.began.elapsed()) > tuning.copy_time_max && !self.is_last {
            state.has_stopped = true;
            return Ok(None);
        }
        state.compared.insert(id.clone());
        drop(state);

        let permit = self.permits.acquire().await;
        let started = Instant::now();
        let (mut chunk, has_changed) = self.compare(view, id, stored).await?;
        chunk.is_fresh = true;
        let next = chunk.next.clone();
        drop(permit);
        let worked = started.elapsed();
        self.run.catalogue.lock().await.chunks.insert(id.clone(), chunk);
        if has_changed && self.run.is_checkpoint_due() {
            self.run.checkpoint().await?;
        }
        self.pause(source, worked).await;
        Ok(next)
    }

    /// Makes a chunk equal to the view. Also returns whether that has added a layer.
    #[crate::boxed]
    async fn compare(
        &self,
        view: &mut View,
        id: &ChunkId,
        stored: Option<Chunk>,
    ) -> Result<(Chunk, bool), Report> {
        let tuning = &self.run.cluster.tuning;
        let point_ms = self.run.described.point_unix_ms;
        if let Some(stored) = &stored
            && !stored.needs_rewrite(point_ms, tuning.removed_age_max)
            && view
                .sum(id, stored.next.as_deref(), tuning.chunk_bytes)
                .await
                .map_err(failed)?
                == Some((stored.rows, stored.sum))
        {
            return Ok((
                Chunk {
                    point_ms,
                    ..stored.clone()
                },
                false,
            ));
        }
        let mut listing = view.list(id, tuning.chunk_bytes).await.map_err(failed)?;
        let next = listing.next.take();
        let update = self.plan(stored, std::mem::take(&mut listing.stamps)).await?;
        let has_changed = update.delta.is_some();
        let chunk = self.copy(view, listing, update).await?;
        Ok((Chunk { next, ..chunk }, has_changed))
    }

    #[crate::boxed]
    async fn plan(&self, stored: Option<Chunk>, current: Vec<u64>) -> Result<Update, Report> {
        let point_ms = self.run.described.point_unix_ms;
        let age_max = self.run.cluster.tuning.removed_age_max;
        let Some(stored) = stored else {
            return Ok(Update::rewrite(&current, point_ms));
        };
        if stored.holds(&current) {
            return Ok(stored.update(&Stamps::default(), &current, point_ms, age_max));
        }
        match self.run.pool.stamps(&stored).await {
            Ok(stamps) => compute(move || stored.update(&stamps, &current, point_ms, age_max)).await,
            Err(report) if *report.cause() == storage::BACKUP_DAMAGED => {
                tracing::warn!(
                    code = report.cause().code,
                    "copying a chunk again: {}",
                    report.observed()
                );
                Ok(Update::rewrite(&current, point_ms))
            }
            Err(report) => Err(report),
        }
    }

    /// Writes an update's layer, and returns its chunk.
    #[crate::boxed]
    async fn copy(&self, view: &View, mut listing: Listing, update: Update) -> Result<Chunk, Report> {
        let Update {
            mut chunk,
            delta,
            wanted,
        } = update;
        let Some(delta) = delta else {
            return Ok(chunk);
        };
        let started = Instant::now();
        let mut writer = self.run.writer();
        let mut rest = &wanted[..];
        while !rest.is_empty() {
            let batch = view.take(&mut listing, rest).await.map_err(failed)?;
            rest = &rest[batch.rows.len()..];
            self.run
                .progress
                .rows
                .fetch_add(batch.rows.len() as u64, Ordering::Relaxed);
            let store = self.run.pool.store.clone();
            let (damaged, bytes) =
                compute(move || (backup::damaged_rows(&store, &batch), frame(batch))).await?;
            chunk.damaged_rows += damaged.len() as u64;
            self.state.lock().await.findings.add_damaged(damaged);
            let bytes = bytes.map_err(|error| self.run.pool.invalid(writer.object, error))?;
            writer.write(&bytes).await?;
        }
        let rows = async {
            if wanted.is_empty() {
                return Ok(None);
            }
            self.run.finish(writer).await.map(Some)
        };
        let (rows, delta) = futures::future::try_join(rows, self.run.save(delta)).await?;
        chunk.layers.push(Layer { delta, rows });
        self.state.lock().await.copy_time += started.elapsed();
        Ok(chunk)
    }
}
