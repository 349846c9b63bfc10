//! What the coordinator measures between two phase changes.
//!
//! It replicates the measurements as a control group setting, so that every node can report them. Unlike a
//! progress report, a setting that arrives late cannot move a repartition back to an earlier phase.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tim_core::control::{Command, ControlState, Repartition};
use tim_core::id::Term;
use tim_core::repartition::{OperationId, Progress};
use tokio::time::Instant;

const SETTING: &str = "repartition.measurements";
/// Keeps the setting below `MAX_SETTING_BYTES`, even if every character needs a six-byte escape.
const FAILURE_CHARS_MAX: usize = 500;
/// The copy rate is averaged over this period, or over the last two chunks if they are further apart.
const RATE_WINDOW: Duration = Duration::from_secs(10);
/// Shortest distance between two samples of the copy rate. It bounds their number.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// The measurements of one coordinator.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Measurements {
    pub(super) operation: String,
    pub(super) term: Term,
    pub(super) rows_copied: u64,
    /// The rows of the last chunk. A throttle waits for them after they are copied.
    pub(super) chunk_rows: u64,
    pub(super) rows_estimated: u64,
    pub(super) rows_verified: u64,
    /// The most recent copy rate; 0 if there is none yet.
    pub(super) rows_per_second: u64,
    /// Keys in the change table after the last catch-up step.
    pub(super) changes_pending: u64,
    /// How fast they have recently changed; negative while they fall.
    pub(super) backlog_growth_per_second: Option<i64>,
    /// Write pause of the last cutover, in milliseconds.
    pub(super) write_pause_ms: u64,
    /// Why the last step failed, starting with the error code.
    pub(super) failure: Option<String>,
}

impl Measurements {
    /// Returns the replicated measurements of a repartition, unless a later one has replaced them.
    pub(super) fn replicated(state: &ControlState, held: &Repartition) -> Option<Self> {
        let found: Self = serde_json::from_str(state.settings.get(&setting(held))?).ok()?;
        (found.operation == held.progress.plan.operation.0).then_some(found)
    }

    /// Returns the command that replicates the measurements.
    pub(super) fn command(&self, held: &Repartition) -> Option<Command> {
        Some(Command::Set {
            name: setting(held),
            value: serde_json::to_string(self).ok()?,
        })
    }

    /// Returns the measurements with which a coordinator of `term` takes over.
    pub(super) fn resume(state: &ControlState, held: &Repartition, term: Term) -> Self {
        let progress = &held.progress;
        let earlier = Self::replicated(state, held).unwrap_or_default();
        Self {
            operation: progress.plan.operation.0.clone(),
            term,
            rows_copied: progress.rows_copied.max(earlier.rows_copied),
            rows_estimated: progress.statistics.rows_estimated.max(earlier.rows_estimated),
            rows_verified: progress.statistics.rows_verified,
            write_pause_ms: progress.statistics.write_pause_ms,
            changes_pending: earlier.changes_pending,
            ..Self::default()
        }
    }

    pub(super) fn fail(&mut self, reason: &str) {
        self.failure = Some(reason.chars().take(FAILURE_CHARS_MAX).collect());
    }

    /// Copies the measurements that outlast the repartition into `progress`.
    pub(super) fn record(&self, progress: &mut Progress) {
        progress.rows_copied = self.rows_copied;
        progress.statistics.rows_estimated = self.rows_estimated.max(self.rows_copied);
        progress.statistics.write_pause_ms = self.write_pause_ms;
    }
}

/// Returns the name of the setting with a repartition's measurements. Concurrent ones have different
/// sources.
fn setting(held: &Repartition) -> String {
    match held.options.others_max {
        0 => SETTING.to_owned(),
        _ => format!("{SETTING}.{}", held.progress.plan.source),
    }
}

/// The measurements of one of this node's coordinators. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct Recorder(Arc<Mutex<Measurements>>);

impl Recorder {
    pub(super) fn get(&self) -> Measurements {
        self.0.lock().clone()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Measurements)) {
        change(&mut self.0.lock());
    }
}

/// The recorders of this node's current or most recent coordinators. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Recorders(Arc<Mutex<BTreeMap<OperationId, Recorder>>>);

impl Recorders {
    /// Returns the recorder of a new coordinator, and evicts those of finished repartitions.
    pub(super) fn begin(&self, state: &ControlState, held: &Repartition, term: Term) -> Recorder {
        let recorder = Recorder(Arc::new(Mutex::new(Measurements::resume(state, held, term))));
        let running = state.running();
        let mut recorders = self.0.lock();
        recorders.retain(|id, _| running.iter().any(|other| other.progress.plan.operation == *id));
        recorders.insert(held.progress.plan.operation.clone(), recorder.clone());
        recorder
    }

    pub(super) fn get(&self, operation: &OperationId) -> Option<Measurements> {
        self.0.lock().get(operation).map(Recorder::get)
    }

    /// Returns the longest write pause of their last cutovers, in milliseconds.
    pub(crate) fn write_pause_ms(&self) -> u64 {
        let recorders = self.0.lock();
        let pauses = recorders.values().map(|recorder| recorder.get().write_pause_ms);
        pauses.max().unwrap_or(0)
    }
}

/// The rate at which a number changes, sampled when steps complete so that the waits of a throttle do not
/// make it oscillate.
#[derive(Debug, Default)]
pub(super) struct Rate {
    samples: VecDeque<(Instant, u64)>,
}

impl Rate {
    /// Records a number of rows. Returns its change per second, once there are two samples.
    pub(super) fn sample(&mut self, now: Instant, rows: u64) -> Option<i64> {
        let age = |sample: &(Instant, u64)| now.saturating_duration_since(sample.0);
        if self
            .samples
            .back()
            .is_none_or(|last| age(last) >= SAMPLE_INTERVAL)
        {
            self.samples.push_back((now, rows));
        }
        while self
            .samples
            .get(1)
            .is_some_and(|second| age(second) >= RATE_WINDOW)
        {
            self.samples.pop_front();
        }
        let first = self
            .samples
            .front()
            .filter(|first| age(first) >= SAMPLE_INTERVAL)?;
        let millis = u64::try_from(age(first).as_millis()).ok()?;
        let rate = i64::try_from((rows.abs_diff(first.1) * 1_000).div_ceil(millis)).ok()?;
        Some(if rows < first.1 { -rate } else { rate })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::control::Response;

    #[test]
    fn rate_follows_recent_chunks_in_bounded_memory() {
        let mut rate = Rate::default();
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        assert_eq!(rate.sample(at(0), 0), None);
        for millis in 1..60_000 {
            rate.sample(at(millis), millis * 5);
        }
        assert_eq!(rate.sample(at(60_000), 300_000), Some(5_000));
        assert!(rate.samples.len() <= 42);
        // Chunks that are further apart than the window still give a rate.
        assert_eq!(rate.sample(at(80_000), 301_000), Some(50));
        assert_eq!(rate.sample(at(90_000), 300_000), Some(-100));
    }

    #[test]
    fn longest_failure_is_replicated() {
        let held = crate::repartition::example(&"x".repeat(64));
        let mut measurements = Measurements {
            operation: "x".repeat(64),
            ..Measurements::default()
        };
        measurements.fail(&"\u{1}".repeat(10_000));
        let mut state = ControlState::default();
        assert_eq!(state.apply(measurements.command(&held).unwrap()), Response::Done);
        assert_eq!(Measurements::replicated(&state, &held), Some(measurements));
        assert_eq!(
            Measurements::replicated(&state, &crate::repartition::example("earlier")),
            None
        );
    }
}
