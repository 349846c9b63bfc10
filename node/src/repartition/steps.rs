//! Runs the coordinator's steps at the databases, within a time limit, and measures them.

use super::durable::DurableWait;
use super::measurements::{Rate, Recorder};
use super::pacing::{DrainTime, Pacing};
use super::space::TargetSpace;
use super::spans::Spans;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::repartition as causes;
use tim_core::backoff::Backoff;
use tim_core::id::Term;
use tim_core::repartition::{AwaitedCommit, Done, Plan, Settings, Step, StepError};
use tim_node_runtime::databases::Databases;
use tim_store::StoreError;
use tim_store::repartition::{self, step_result};
use tim_telemetry::{Counter, counter, names};
use tokio::time::Instant;

/// Time limit of a step. It doubles with each consecutive timeout, so that a slow database still makes
/// progress.
const STEP_TIMEOUT: Backoff = Backoff::from_millis(10_000, 2_560_000);
/// The copy begins without an estimate that takes longer.
const ESTIMATE_TIMEOUT: Duration = Duration::from_secs(5);

/// The steps of one coordinator.
pub(super) struct Steps {
    databases: Arc<Databases>,
    recorder: Recorder,
    max_pause: Duration,
    failures: Counter,
    state: Mutex<State>,
    pub(super) spans: Mutex<Spans>,
    durable: tokio::sync::Mutex<DurableWait>,
    space: tokio::sync::Mutex<TargetSpace>,
}

#[derive(Default)]
struct State {
    /// When the current write pause began.
    closed: Option<Instant>,
    /// The database error that has aborted the latest cutover. It explains the delay until the next one.
    cutover_error: Option<String>,
    /// The estimate and the checkpoints have been queried.
    counted: bool,
    /// Consecutive timeouts.
    timeouts: u32,
    /// Why the last step has done nothing, or has made writers wait.
    delay: Option<String>,
    rate: Rate,
    backlog: Rate,
    /// A rate limit replaces the pacing of the copy.
    is_limited: bool,
    /// Absent while a step is sampling the databases.
    pacing: Option<Pacing>,
    drain_time: DrainTime,
    /// The last drain has blocked the source's writers.
    slows_writers: bool,
    /// Set while the scans skip their pauses although a standby is behind.
    ignored_lag: Option<String>,
}

impl Steps {
    pub(super) fn new(databases: Arc<Databases>, recorder: Recorder, max_pause: Duration) -> Self {
        Self {
            databases,
            recorder,
            max_pause,
            failures: counter(&names::REPARTITION_STEP_FAILURES),
            state: Mutex::default(),
            spans: Mutex::default(),
            durable: tokio::sync::Mutex::default(),
            space: tokio::sync::Mutex::default(),
        }
    }

    /// Applies new settings, which outdate the measured rates.
    pub(super) fn apply(&self, settings: Settings) {
        let mut state = self.state.lock();
        state.is_limited = settings.rows_per_second > 0;
        state.rate = Rate::default();
        state.backlog = Rate::default();
        state.ignored_lag = None;
        self.recorder.update(|measured| {
            measured.rows_per_second = 0;
            measured.backlog_growth_per_second = None;
        });
    }

    pub(super) async fn run(&self, plan: &Plan, term: Term, step: &Step) -> Result<Done, StepError> {
        if matches!(step, Step::Close { .. }) {
            self.state.lock().closed.get_or_insert_with(Instant::now);
        }
        let limit = self.limit(step);
        let started = Instant::now();
        let result = match tokio::time::timeout(limit, self.execute(plan, term, step)).await {
            Ok(result) => {
                self.state.lock().timeouts = 0;
                self.note_cutover_error(step, &result);
                let filled = self.space.lock().await.observe(plan, step, &result);
                filled.map_or_else(|| step_result(result), |reason| Err(StepError::Never(reason)))
            }
            Err(_) => {
                self.state.lock().timeouts += 1;
                self.space.lock().await.recheck();
                Err(StepError::Retry(timed_out(plan, step)))
            }
        };
        let elapsed = started.elapsed();
        self.spans.lock().step_ended(plan, step, elapsed, &result);
        match &result {
            Ok(done) => {
                self.succeeded(plan, step, done);
                self.space
                    .lock()
                    .await
                    .reclaim_after(&self.databases, plan, step, done);
                self.pace(plan, step, done, started.elapsed()).await;
            }
            Err(StepError::Retry(reason) | StepError::Never(reason)) => {
                super::log::step_failed(plan, step, reason);
                self.failures.add(1, &[]);
                self.recorder.update(|measured| measured.fail(reason));
            }
            Err(StepError::OldTerm) => {}
        }
        result
    }

    /// Releases the target's reserve if no step has needed it for a while.
    pub(super) fn release_unused_space(&self) {
        if let Ok(mut space) = self.space.try_lock() {
            space.release_if_unused();
        }
    }

    /// Only a cutover reads every table, so the steps between two attempts would not show its error.
    fn note_cutover_error(&self, step: &Step, result: &Result<Done, StoreError>) {
        let reason = match (step, result) {
            (Step::Move { .. }, Err(error)) => Some(repartition::failure_reason(error)),
            (Step::Close { .. } | Step::Move { .. } | Step::OpenTarget | Step::UnmarkSource, _) => None,
            _ => return,
        };
        self.state.lock().cutover_error =
            reason.filter(|reason| !reason.starts_with(causes::STEP_TIMED_OUT.code));
    }

    fn is_rate_limited(&self, step: &Step) -> bool {
        *step == Step::CopyChunk && self.state.lock().is_limited
    }

    fn streams(&self, plan: &Plan, step: &Step) -> usize {
        if self.is_rate_limited(step) {
            return 1;
        }
        let state = self.state.lock();
        state
            .pacing
            .as_ref()
            .map_or(1, |pacing| pacing.streams(plan, step))
    }

    /// Waits between two chunks.
    async fn pace(&self, plan: &Plan, step: &Step, done: &Done, worked: Duration) {
        let continues = matches!(
            done,
            Done::Copied { finished: false, .. }
                | Done::Verified { next: Some(_), .. }
                | Done::Cleaned { finished: false }
        );
        let may_pause = self.state.lock().drain_time.allows_pause_after(step, worked);
        if matches!(done, Done::Copied { .. } | Done::Verified { .. }) {
            self.state.lock().ignored_lag = None;
        }
        if !continues || self.is_rate_limited(step) {
            return;
        }
        let mut pacing = self.state.lock().pacing.take().unwrap_or_default();
        let pause = pacing.pause(self.databases.store(), plan, step, worked).await;
        if !may_pause {
            self.state.lock().ignored_lag = pacing.ignored_lag();
        }
        self.state.lock().pacing = Some(pacing);
        if may_pause {
            tokio::time::sleep(pause).await;
        }
    }

    fn limit(&self, step: &Step) -> Duration {
        let state = self.state.lock();
        match (step, state.closed) {
            // A hanging target must not prolong the write pause.
            (Step::DrainChanges | Step::DrainExclusively { .. } | Step::Move { .. }, Some(closed)) => {
                self.max_pause.saturating_sub(closed.elapsed())
            }
            _ => STEP_TIMEOUT.delay(state.timeouts),
        }
    }

    /// Returns whether an administrator has given up the source, by removing it from the configuration.
    fn has_lost_source(&self, plan: &Plan) -> bool {
        let declared = self.databases.declared();
        declared.contains(&plan.target) && !declared.contains(&plan.source)
    }

    #[tim_macros::boxed]
    async fn execute(&self, plan: &Plan, term: Term, step: &Step) -> Result<Done, StoreError> {
        if let Some(awaited) = AwaitedCommit::before(step) {
            let target = self.databases.store().database(&plan.target)?;
            let mut durable = self.durable.lock().await;
            let reason = match awaited {
                AwaitedCommit::Prepared => durable.poll_prepared(&target).await?,
                AwaitedCommit::Serving => durable.poll(&target, plan.from).await?,
            };
            if let Some(reason) = reason {
                self.state.lock().delay = Some(reason);
                return Ok(Done::Cleaned { finished: false });
            }
        }
        if *step == Step::CleanSource && self.has_lost_source(plan) {
            tracing::warn!(
                tim.repartition.id = plan.operation.0,
                database = %plan.source,
                "the source was removed before its cleanup; destroy its data, which no erasure reaches"
            );
            return Ok(Done::Cleaned { finished: true });
        }
        let is_write_pause = self.state.lock().closed.is_some();
        if !is_write_pause
            && !self
                .space
                .lock()
                .await
                .prepare(&self.databases, plan, step)
                .await?
        {
            return Ok(Done::Cleaned { finished: false });
        }
        let streams = self.streams(plan, step);
        let done = Box::pin(repartition::run_step_in_streams(
            self.databases.store(),
            plan,
            term,
            step,
            streams,
        ))
        .await?;
        if let Done::Copied { rows, finished } = done {
            self.count(plan, rows, finished).await?;
        }
        Ok(done)
    }

    #[tim_macros::boxed]
    async fn count(&self, plan: &Plan, rows: u64, finished: bool) -> Result<(), StoreError> {
        let store = self.databases.store();
        let counted = self.state.lock().counted;
        // The checkpoints include the chunks of earlier coordinators and those whose commit was in doubt.
        let total = if finished || !counted {
            repartition::copied_rows(store, plan).await?
        } else {
            self.recorder.get().rows_copied + rows
        };
        if !counted {
            match tokio::time::timeout(ESTIMATE_TIMEOUT, repartition::estimate_rows(store, plan)).await {
                Ok(Ok(estimate)) => self
                    .recorder
                    .update(|measured| measured.rows_estimated = estimate),
                Ok(Err(error)) => tracing::warn!(%error, "cannot estimate the rows to copy"),
                Err(_) => tracing::warn!("estimating the rows to copy timed out"),
            }
        }
        let mut state = self.state.lock();
        state.counted = true;
        let rate = state.rate.sample(Instant::now(), total);
        let rate = rate.and_then(|rate| u64::try_from(rate).ok());
        self.recorder.update(|measured| {
            measured.rows_copied = total;
            measured.chunk_rows = rows;
            measured.rows_per_second = rate.unwrap_or(measured.rows_per_second);
        });
        Ok(())
    }

    fn drained(&self, plan: &Plan, step: &Step, left: u64) {
        let mut state = self.state.lock();
        let is_exclusive = matches!(step, Step::DrainExclusively { .. });
        if is_exclusive {
            let code = causes::SLOWING_WRITERS.code;
            let source = &plan.source;
            let reason = format!(
                "{code} writes to the range in database {source} are slowed; {left} changes are waiting"
            );
            if !state.slows_writers {
                tracing::warn!(code, tim.repartition.id = plan.operation.0, "{reason}");
            }
            state.delay = Some(reason);
        }
        state.slows_writers = is_exclusive;
        let growth = state.backlog.sample(Instant::now(), left);
        self.recorder.update(|measured| {
            measured.changes_pending = left;
            measured.backlog_growth_per_second = growth.filter(|_| left > 0);
        });
    }

    fn succeeded(&self, plan: &Plan, step: &Step, done: &Done) {
        if let Done::Drained { left } = done {
            self.drained(plan, step, *left);
        }
        let aborted = matches!(step, Step::Reopen { .. }) && *done != Done::Moved(true);
        // After a successful cutover, writes resume only when the target opens.
        let resumed =
            aborted || matches!(step, Step::OpenTarget | Step::UnmarkSource) || *done == Done::WindowClosed;
        let closed = self.state.lock().closed.take_if(|_| resumed);
        let delay = self.state.lock().delay.take();
        let is_scanning = matches!(step, Step::CopyChunk | Step::Verify { .. } | Step::DrainChanges);
        let delay = delay.or_else(|| self.state.lock().ignored_lag.clone().filter(|_| is_scanning));
        let cutover_error = self.state.lock().cutover_error.clone();
        let exceeded = aborted.then(|| pause_exceeded(self.max_pause));
        self.recorder.update(|measured| {
            measured.failure = None;
            if let Some(reason) = cutover_error.or(exceeded).or(delay) {
                measured.fail(&reason);
            }
            if let Some(closed) = closed {
                measured.write_pause_ms = u64::try_from(closed.elapsed().as_millis()).unwrap_or(u64::MAX);
            }
        });
        if resumed || matches!(step, Step::Join | Step::Divide) {
            // Refused writers are waiting for the new map.
            self.databases.need_map.notify_one();
        }
    }
}

/// Returns the reason that is shown after an aborted cutover.
pub(super) fn pause_exceeded(limit: Duration) -> String {
    let code = causes::PAUSE_EXCEEDED.code;
    let millis = limit.as_millis();
    format!("{code} the last cutover would have paused writes for more than {millis} ms")
}

fn timed_out(plan: &Plan, step: &Step) -> String {
    let source = &plan.source;
    let target = &plan.target;
    let work = match step {
        Step::PrepareTarget => format!("preparing database {target}"),
        Step::CopyChunk | Step::DrainChanges | Step::DrainExclusively { .. } => {
            format!("copying from database {source} to {target}")
        }
        Step::Verify { .. } => format!("comparing databases {source} and {target}"),
        Step::MarkSource
        | Step::UnmarkSource
        | Step::Close { .. }
        | Step::Move { .. }
        | Step::Reopen { .. }
        | Step::Divide => {
            format!("updating the fence in database {source}")
        }
        Step::OpenTarget | Step::Join => format!("updating the fence in database {target}"),
        Step::CleanSource => format!("deleting rows from database {source}"),
        Step::CleanTarget => format!("deleting rows from database {target}"),
    };
    format!("{} {work} timed out", causes::STEP_TIMED_OUT.code)
}
