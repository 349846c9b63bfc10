//! Runs the coordinator's steps at the databases, within a time limit, and measures them.

use super::measurements::{Rate, Recorder};
use super::standbys::StandbyWait;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::repartition as causes;
use tim_core::backoff::Backoff;
use tim_core::id::Term;
use tim_core::repartition::{Done, Plan, Step, StepError};
use tim_node_runtime::databases::Databases;
use tim_store::StoreError;
use tim_store::repartition::step_result;
use tim_telemetry::{Counter, counter, names};
use tokio::time::Instant;

/// Time limit of a step. It doubles with each consecutive timeout, so that a slow database still makes progress.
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
    standbys: tokio::sync::Mutex<StandbyWait>,
}

#[derive(Default)]
struct State {
    /// When the current write pause began.
    closed: Option<Instant>,
    /// The estimate and the checkpoints have been queried.
    counted: bool,
    /// Consecutive timeouts.
    timeouts: u32,
    /// Why the last step has done nothing.
    delay: Option<String>,
    rate: Rate,
}

impl Steps {
    pub(super) fn new(databases: Arc<Databases>, recorder: Recorder, max_pause: Duration) -> Self {
        Self {
            databases,
            recorder,
            max_pause,
            failures: counter(&names::REPARTITION_STEP_FAILURES),
            state: Mutex::default(),
            standbys: tokio::sync::Mutex::default(),
        }
    }

    /// Discards the samples of the copy rate, after a pause or a new limit.
    pub(super) fn reset_rate(&self) {
        self.state.lock().rate = Rate::default();
        self.recorder.update(|measured| measured.rows_per_second = 0);
    }

    pub(super) async fn run(&self, plan: &Plan, term: Term, step: &Step) -> Result<Done, StepError> {
        if matches!(step, Step::Close { .. }) {
            self.state.lock().closed.get_or_insert_with(Instant::now);
        }
        let limit = self.limit(step);
        let result = match tokio::time::timeout(limit, Box::pin(self.execute(plan, term, step))).await {
            Ok(result) => {
                self.state.lock().timeouts = 0;
                step_result(result)
            }
            Err(_) => {
                self.state.lock().timeouts += 1;
                Err(StepError::Retry(timed_out(plan, step)))
            }
        };
        match &result {
            Ok(done) => self.succeeded(step, done),
            Err(StepError::Retry(reason) | StepError::Never(reason)) => {
                let code = reason.split(' ').next();
                tracing::warn!(code, tim.repartition.id = plan.operation.0, ?step, "{reason}");
                self.failures.add(1, &[]);
                self.recorder.update(|measured| measured.fail(reason));
            }
            Err(StepError::OldTerm) => {}
        }
        result
    }

    fn limit(&self, step: &Step) -> Duration {
        let state = self.state.lock();
        match (step, state.closed) {
            // A hanging target must not prolong the write pause.
            (Step::DrainChanges, Some(closed)) => self.max_pause.saturating_sub(closed.elapsed()),
            _ => STEP_TIMEOUT.delay(state.timeouts),
        }
    }

    async fn execute(&self, plan: &Plan, term: Term, step: &Step) -> Result<Done, StoreError> {
        if *step == Step::CleanSource {
            let target = self.databases.store().database(&plan.target)?;
            if let Some(reason) = self.standbys.lock().await.poll(&target, plan.from).await? {
                self.state.lock().delay = Some(reason);
                return Ok(Done::Cleaned { finished: false });
            }
        }
        let done = Box::pin(self.databases.store().run_step(plan, term, step)).await?;
        if let Done::Copied { rows, finished } = done {
            Box::pin(self.count(plan, rows, finished)).await?;
        }
        Ok(done)
    }

    async fn count(&self, plan: &Plan, rows: u64, finished: bool) -> Result<(), StoreError> {
        let store = self.databases.store();
        let counted = self.state.lock().counted;
        // The checkpoints include the chunks of earlier coordinators and those whose commit was in doubt.
        let total = match finished || !counted {
            true => store.copied_rows(plan).await?,
            false => self.recorder.get().rows_copied + rows,
        };
        if !counted {
            match tokio::time::timeout(ESTIMATE_TIMEOUT, store.estimate_rows(plan)).await {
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
        self.recorder.update(|measured| {
            measured.rows_copied = total;
            measured.chunk_rows = rows;
            measured.rows_per_second = rate.unwrap_or(measured.rows_per_second);
        });
        Ok(())
    }

    fn succeeded(&self, step: &Step, done: &Done) {
        let aborted = matches!(step, Step::Reopen { .. }) && *done != Done::Moved(true);
        // After a successful cutover, writes resume only when the target opens.
        let resumed =
            aborted || matches!(step, Step::OpenTarget | Step::UnmarkSource) || *done == Done::WindowClosed;
        let closed = self.state.lock().closed.take_if(|_| resumed);
        let delay = self.state.lock().delay.take();
        self.recorder.update(|measured| {
            measured.failure = None;
            if let Some(reason) = aborted.then(|| pause_exceeded(self.max_pause)).or(delay) {
                measured.fail(&reason);
            }
            if let Done::Drained { left } = done {
                measured.changes_pending = *left;
            }
            if let Some(closed) = closed {
                measured.write_pause_ms = u64::try_from(closed.elapsed().as_millis()).unwrap_or(u64::MAX);
            }
        });
        if resumed || *step == Step::Join {
            // Refused writers are waiting for the new map.
            self.databases.need_map.notify_one();
        }
    }
}

/// Returns the reason that is shown after an aborted cutover.
pub(super) fn pause_exceeded(limit: Duration) -> String {
    let (code, millis) = (causes::PAUSE_EXCEEDED.code, limit.as_millis());
    format!("{code} the last cutover would have paused writes for more than {millis} ms")
}

fn timed_out(plan: &Plan, step: &Step) -> String {
    let (source, target) = (&plan.source, &plan.target);
    let work = match step {
        Step::PrepareTarget => format!("preparing database {target}"),
        Step::CopyChunk | Step::DrainChanges => format!("copying from database {source} to {target}"),
        Step::Verify { .. } => format!("comparing databases {source} and {target}"),
        Step::MarkSource
        | Step::UnmarkSource
        | Step::Close { .. }
        | Step::Move { .. }
        | Step::Reopen { .. } => {
            format!("updating the fence in database {source}")
        }
        Step::OpenTarget | Step::Join => format!("updating the fence in database {target}"),
        Step::CleanSource => format!("deleting rows from database {source}"),
        Step::CleanTarget => format!("deleting rows from database {target}"),
    };
    format!("{} {work} timed out", causes::STEP_TIMED_OUT.code)
}
