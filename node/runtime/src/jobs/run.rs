//! One job on one node, from when it is due until a pass has handled every item.

use super::{Conditions, Job, POLL, Stopped};
use crate::job_status::{OVERDUE, Progress};
use crate::{Runtime, clock};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::{JOB_OVERDUE, JOB_SKIPPED};
use tim_core::backoff::Backoff;
use tim_core::id::{DatabaseName, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_store::job::{self, JobRecord};
use tim_store::{Database, Throttle};
use tokio::time::{Instant, sleep};

/// The most work that a new owner repeats. A shorter job writes no record.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// The longest wait before a stopped pass continues.
const RETRY_MAX: Duration = Duration::from_secs(10);
/// Lets a writer that waits for a batch's locks have its turn.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The state of a run, which its job updates between batches.
pub struct Run<'a> {
    runtime: &'a Runtime,
    job: &'a dyn Job,
    /// Holds the record.
    database: DatabaseName,
    key: [u8; 16],
    /// `None` until the job has asked for it. One that never does has no record.
    position: Option<Vec<u8>>,
    /// The items that this pass has skipped.
    skipped: u64,
    /// Set if the next run is due early, to the limit of its backoff.
    pub(super) repeat_within: Option<Duration>,
    /// The passes that [`Self::batch`] has stopped because items in a row timed out.
    pub(super) timeout_stops: u32,
    has_record: bool,
    saved: Instant,
    batch_began: Instant,
    throttles: BTreeMap<DatabaseName, Throttle>,
    progress: Arc<Mutex<Progress>>,
}

impl std::fmt::Debug for Run<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.progress.fmt(formatter)
    }
}

impl<'a> Run<'a> {
    /// `subject` tells the run from others of the same kind in that database.
    pub fn new(runtime: &'a Runtime, job: &'a dyn Job, database: DatabaseName, subject: &[u8]) -> Self {
        Self {
            key: job::key(
                runtime.databases.store(),
                &[job.kind().name().as_bytes(), subject],
            ),
            progress: runtime.jobs.add(job.kind(), database.clone()),
            runtime,
            job,
            database,
            position: None,
            skipped: 0,
            repeat_within: None,
            timeout_stops: 0,
            has_record: false,
            saved: Instant::now(),
            batch_began: Instant::now(),
            throttles: BTreeMap::new(),
        }
    }

    /// Makes passes until one has skipped nothing. The backoff between them doubles up to `backoff_max`.
    /// Returns `false` if the job was handed over before.
    pub fn finish(mut self, backoff_max: Duration) -> BoxFuture<'a, bool> {
        Box::pin(async move { self.make_passes(backoff_max).await })
    }

    #[crate::boxed]
    pub(super) async fn make_passes(&mut self, backoff_max: Duration) -> bool {
        let mut passes = 0_u32;
        let mut stops = 0_u32;
        let mut timeout_backoffs = 0_u32;
        loop {
            let began = Instant::now();
            let conditions = Conditions::of(self.runtime, self.job, &self.database);
            let (max, failures) = match self.pass().await {
                Ok(()) if self.skipped == 0 => break,
                Ok(()) => {
                    self.progress.lock().skipped = std::mem::take(&mut self.skipped);
                    self.position.iter_mut().for_each(Vec::clear);
                    let limit = self.repeat_within.take().unwrap_or(backoff_max);
                    (limit.min(backoff_max), &mut passes)
                }
                Err(Stopped::HandedOver) => return false,
                Err(Stopped::Waiting(what)) => {
                    self.set_problem(format!("waiting for {what}"));
                    (RETRY_MAX, &mut stops)
                }
                Err(Stopped::Failed(report)) => {
                    self.set_problem(format!("{}: {}", report.cause().code, report.observed()));
                    if began.elapsed() > RETRY_MAX {
                        stops = 0;
                    }
                    if self.timeout_stops > timeout_backoffs {
                        // Unlike a retry in an outage, each of these passes loads the database.
                        (backoff_max, &mut timeout_backoffs)
                    } else {
                        (RETRY_MAX, &mut stops)
                    }
                }
            };
            self.checkpoint().await;
            let backoff = Backoff { min: POLL, max }.delay(*failures);
            conditions
                .changed(self.runtime, self.job, &self.database, backoff)
                .await;
            *failures = failures.saturating_add(1);
        }
        if self.has_record
            && let Ok(database) = self.store()
            && let Err(error) = job::finish(&database, self.key, clock::wall_ms()).await
        {
            tracing::debug!(%error, "failed to delete a job's record");
        }
        true
    }

    async fn pass(&mut self) -> Result<(), Stopped> {
        self.check()?;
        self.batch_began = Instant::now();
        let job = self.job;
        let result = match self.runtime.jobs.probe(job.kind()) {
            Some(probe) => probe.meter().measure(job.pass(self)).await,
            None => job.pass(self).await,
        };
        if result.is_err() && job.peer().is_some() {
            // The peer may return with less data than it had.
            self.repeat_soon();
        }
        result
    }

    fn check(&self) -> Result<(), Stopped> {
        let conditions = Conditions::of(self.runtime, self.job, &self.database);
        if !conditions.may_run {
            return Err(Stopped::HandedOver);
        }
        if !conditions.is_connected {
            return Err(Stopped::Waiting("a connection"));
        }
        let error = self.runtime.databases.error_at(&self.database);
        let error = error.filter(|error| self.job.kind().waits_during(error));
        error.map_or(Ok(()), |report| Err(report.into()))
    }

    pub fn database(&self) -> DatabaseName {
        self.database.clone()
    }

    /// Returns the database's handle. Errors on it do not count against the database's health.
    pub fn store(&self) -> Result<Database, Report> {
        self.runtime
            .databases
            .store()
            .database(&self.database)
            .map_err(|error| error.report())
    }

    /// Counts the job's age from this time, in Unix milliseconds, unless it is older.
    pub fn set_due(&self, due_ms: i64) {
        let age = Duration::from_millis(clock::wall_ms().saturating_sub(due_ms).max(0).unsigned_abs());
        let mut progress = self.progress.lock();
        progress.late = progress.late.max(age.saturating_sub(progress.began.elapsed()));
    }

    /// Returns how long the job has been unfinished.
    pub fn age(&self) -> Duration {
        self.progress.lock().age()
    }

    /// Makes the next run follow after a backoff, in place of the interval. Unlike a skipped item, this never
    /// makes the job overdue, so it suits work that depends on another cluster.
    pub fn repeat_soon(&mut self) {
        self.repeat_within(Duration::MAX);
    }

    /// [`Self::repeat_soon`] with a limit on the backoff.
    pub fn repeat_within(&mut self, limit: Duration) {
        self.repeat_within = Some(self.repeat_within.map_or(limit, |earlier| earlier.min(limit)));
    }

    /// Returns where this or another node has stopped. It is empty at the start of a pass.
    #[crate::boxed]
    pub async fn position(&mut self) -> Result<Vec<u8>, Report> {
        if self.position.is_none() {
            let record = job::find(&self.store()?, self.key).await;
            if let Some(record) = record.map_err(|error| error.report())? {
                self.set_due(record.due_ms);
                self.skipped = record.skipped;
                self.has_record = true;
                self.position = Some(record.position);
                // The work before that position may be old, or a restore may have undone it.
                self.repeat_soon();
            }
        }
        Ok(self.position.get_or_insert_default().clone())
    }

    /// Returns the value of the last [`Self::advance`], or `None` at the start of a pass.
    pub async fn resume<P: DeserializeOwned>(&mut self) -> Result<Option<P>, Report> {
        Ok(postcard::from_bytes(&self.position().await?).ok())
    }

    /// Sets the position to a value. Nodes of other versions read it, so its type is a stored format.
    pub fn advance(&mut self, position: &impl Serialize) {
        self.set_position(postcard::to_allocvec(position).unwrap_or_default());
    }

    /// Sets the position, which must name no account or conversation.
    pub fn set_position(&mut self, position: Vec<u8>) {
        if let Some(probe) = self.runtime.jobs.probe(self.job.kind()) {
            probe.advanced(&position);
        }
        self.position = Some(position);
    }

    pub fn set_progress(&self, done: usize, total: usize) {
        self.progress.lock().percent = (done * 100).checked_div(total).map(|percent| percent as u32);
    }

    /// Ends a page of a scan in slot order: sets the position and the progress, and pauses for at least
    /// `pause`.
    #[crate::boxed]
    pub async fn next_page(&mut self, slot: Slot, position: Vec<u8>, pause: Duration) -> Result<(), Stopped> {
        let map = self.runtime.databases.map();
        let slots_before = |end: u32| -> usize {
            let ranges = map.ranges_of(&self.database);
            ranges
                .map(|range| map.end_of(range.from).0.min(end).saturating_sub(range.from.0) as usize)
                .sum()
        };
        self.set_progress(slots_before(slot.0), slots_before(SLOT_COUNT));
        self.set_position(position);
        self.pause(self.database(), pause).await
    }

    /// Precedes a batch that adds about `bytes` to the job's database. It stops the pass while chat needs the
    /// remaining disk space.
    pub async fn admit(&self, bytes: u64) -> Result<(), Stopped> {
        Ok(self.runtime.databases.admit_bulk(&self.database, bytes).await?)
    }

    /// [`Self::admit`] for a batch in the database that holds a slot.
    pub async fn admit_at(&self, slot: Slot, bytes: u64) -> Result<(), Stopped> {
        let (name, _) = self.runtime.databases.place_slot(slot);
        Ok(self.runtime.databases.admit_bulk(&name, bytes).await?)
    }

    /// Reports an item that has failed. The pass continues, and another follows it.
    pub fn skip(&mut self, item: &str, slot: Slot, error: &Report) {
        self.skipped += 1;
        let problem = self.with_peer(format!(
            "skipped {item} in slot {}: {}: {}",
            slot.0,
            error.cause().code,
            error.observed()
        ));
        let observed = format!("{} has {problem}", self.job.kind().name());
        self.runtime
            .jobs
            .skip_log
            .warn(&Report::new(&JOB_SKIPPED, observed));
        let mut progress = self.progress.lock();
        progress.skipped = progress.skipped.max(self.skipped);
        progress.problem = problem;
    }

    /// Returns whether this pass has skipped an item, on this node or an earlier owner.
    pub fn has_skipped(&self) -> bool {
        self.skipped > 0
    }

    /// Ends a batch: stores the position if that is due, and pauses for as long as the database's health
    /// requires.
    #[crate::boxed]
    pub async fn pace(&mut self) -> Result<(), Stopped> {
        self.pause(self.database(), PAUSE_MIN).await
    }

    /// [`Self::pace`] with a minimum pause.
    #[crate::boxed]
    pub async fn pace_for(&mut self, pause: Duration) -> Result<(), Stopped> {
        self.pause(self.database(), pause).await
    }

    /// Ends a page of a scan over all databases, which has reached `slot`: sets the progress, and pauses for
    /// at least `pause`.
    #[crate::boxed]
    pub async fn reached(&mut self, slot: Slot, pause: Duration) -> Result<(), Stopped> {
        self.set_progress(slot.0 as usize, SLOT_COUNT as usize);
        let (database, _) = self.runtime.databases.place_slot(Slot(slot.0.saturating_sub(1)));
        self.pause(database, pause).await
    }

    /// [`Self::pace`] after a batch in the database that holds a slot.
    #[crate::boxed]
    pub async fn pace_at(&mut self, slot: Slot) -> Result<(), Stopped> {
        self.pause(self.runtime.databases.place_slot(slot).0, PAUSE_MIN)
            .await
    }

    async fn pause(&mut self, name: DatabaseName, mut pause: Duration) -> Result<(), Stopped> {
        if self.progress.lock().skipped == 0 {
            self.progress.lock().problem.clear();
        }
        let worked = self.batch_began.elapsed();
        let probe = self.runtime.jobs.probe(self.job.kind());
        if let Some(probe) = &probe {
            sleep(probe.batch_delay()).await;
        }
        self.checkpoint().await;
        if let Some(probe) = &probe {
            probe.batch_ended();
        }
        if let Ok(database) = self.runtime.databases.store().database(&name) {
            pause = pause.max(
                self.throttles
                    .entry(name)
                    .or_default()
                    .pause(&database, worked)
                    .await,
            );
        }
        sleep(pause).await;
        self.batch_began = Instant::now();
        self.check()
    }

    fn with_peer(&self, problem: String) -> String {
        match self.job.peer() {
            Some(peer) => format!("{problem} (data centre {})", peer.name),
            None => problem,
        }
    }

    fn set_problem(&self, problem: String) {
        let problem = self.with_peer(problem);
        tracing::debug!(job = self.job.kind().name(), database = %self.database, problem, "a job continues later");
        self.progress.lock().problem = problem;
    }

    /// At most once per [`SAVE_INTERVAL`], stores the record and warns of an overdue job.
    #[crate::boxed]
    async fn checkpoint(&mut self) {
        if self.saved.elapsed() < SAVE_INTERVAL {
            return;
        }
        self.saved = Instant::now();
        let age = self.progress.lock().age();
        if age > OVERDUE {
            let name = self.job.kind().name();
            let hours = age.as_secs() / 3_600;
            let observed = format!(
                "{name} in database {} has been unfinished for {hours} hours",
                self.database
            );
            self.runtime
                .jobs
                .overdue_log
                .warn(&Report::new(&JOB_OVERDUE, observed));
        }
        let (Some(position), Ok(()), Ok(database)) = (self.position.clone(), self.check(), self.store())
        else {
            return;
        };
        let now_ms = clock::wall_ms();
        let record = JobRecord {
            position,
            due_ms: now_ms - age.as_millis() as i64,
            skipped: self.skipped,
        };
        self.has_record = true;
        // The job continues without it, because a full disk must not stop deletions.
        if let Err(error) = job::save(&database, self.key, &record, now_ms).await {
            tracing::debug!(%error, "failed to store a job's position");
        }
    }
}
