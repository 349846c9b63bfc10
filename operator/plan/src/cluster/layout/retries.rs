//! Backoff after steps that have failed for a cause that can pass, such as a full disk.
//!
//! The failed TimRepartitions are the only record. Deleting the latest one therefore retries at once.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{
    Report,
    repartition::{CORRUPT_ROW, REWOUND, TARGET_NOT_EMPTY, VERIFY_MISMATCH},
};
use tim_crds::{TimRepartition, repartition::RepartitionPhase};

use crate::{
    layout::step_number,
    observed::Observed,
    repartition::{Movement, is_withdrawn},
};

/// The wait after each of the consecutive failures. The last one repeats.
const BACKOFF_SECONDS: [i64; 5] = [30, 120, 480, 1_920, 3_600];
/// Consecutive failures from which an administrator is asked to help.
const FAILURES_UNTIL_STALLED: usize = 3;

/// Returns why a step has failed, if the operator retries it.
pub(super) fn passing_cause(step: &TimRepartition) -> Option<Report> {
    let status = step.status.as_ref()?;
    if status.phase != RepartitionPhase::Failed || is_withdrawn(&step.spec) {
        return None;
    }
    let (code, details) = status.phase_reason.as_deref()?.split_once(' ')?;
    let cause = tim_catalogue::find(code)?;
    // These put the data in doubt, so that a retry could succeed by luck. After a rewind there is no wait.
    let others = [&VERIFY_MISMATCH, &CORRUPT_ROW, &TARGET_NOT_EMPTY, &REWOUND];
    (!others.contains(&cause)).then(|| Report::new(cause, details))
}

struct Failure {
    name: String,
    at: Timestamp,
    cause: Report,
}

/// What steps that fail alike have in common. A full database can still divide and merge its own ranges.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Destination {
    database: String,
    receives_rows: bool,
}

impl Destination {
    fn new(source: &str, target: &str) -> Self {
        Self {
            database: target.to_owned(),
            receives_rows: source != target,
        }
    }

    fn of(step: &Movement) -> Self {
        Self::new(&step.source, &step.target)
    }
}

/// For the destination of each remaining step, its latest failures since the last success, oldest first.
pub(super) struct Retries {
    now: Timestamp,
    failures: BTreeMap<Destination, Vec<Failure>>,
}

impl Retries {
    pub(super) fn new(observed: &Observed, remaining: &[Movement]) -> Self {
        let mut steps: Vec<&TimRepartition> = observed.layout_steps.iter().collect();
        steps.retain(|step| step.metadata.deletion_timestamp.is_none());
        steps.sort_by_key(|step| step_number(step));
        let mut failures: BTreeMap<Destination, Vec<Failure>> = BTreeMap::new();
        for step in steps {
            let Some(status) = &step.status else { continue };
            let (Some(range), Some(time)) = (status.ranges.first(), &status.completion_time) else {
                continue;
            };
            let destination = Destination::new(&range.source, &range.target);
            if let Some(cause) = passing_cause(step) {
                let earlier = failures.entry(destination).or_default();
                if earlier.len() == BACKOFF_SECONDS.len() {
                    earlier.remove(0);
                }
                earlier.push(Failure {
                    name: step.metadata.name.clone().unwrap_or_default(),
                    at: time.0,
                    cause,
                });
            } else if status.phase == RepartitionPhase::Completed {
                failures.remove(&destination);
            }
        }
        failures.retain(|destination, _| remaining.iter().any(|step| Destination::of(step) == *destination));
        Self {
            now: observed.now,
            failures,
        }
    }

    /// Returns why a step must wait.
    pub(super) fn backoff(&self, step: &Movement) -> Option<String> {
        let failures = self.failures.get(&Destination::of(step))?;
        let Failure { name, at, cause } = failures.last()?;
        let wait = SignedDuration::from_secs(BACKOFF_SECONDS[failures.len() - 1]);
        let due = at.checked_add(wait).ok().filter(|due| self.now < *due)?;
        Some(format!(
            "{name} has failed, and is retried at {due}, or when you delete it: {}",
            cause.condition_message()
        ))
    }

    /// Reports a target that keeps failing, also while the next attempt runs.
    pub(super) fn repeated_failure(&self) -> Option<Report> {
        let mut targets = self.failures.iter();
        let (target, failures) = targets.find(|(_, failures)| failures.len() >= FAILURES_UNTIL_STALLED)?;
        let cause = &failures.last()?.cause;
        let observed = format!(
            "the move to {} keeps failing: {}",
            target.database,
            cause.observed()
        );
        Some(Report::new(cause.cause(), observed))
    }

    /// Returns whether a backoff depends on this step, so that it must be kept.
    pub(super) fn needs(&self, name: &str) -> bool {
        self.failures
            .values()
            .flatten()
            .any(|failure| failure.name == name)
    }
}
