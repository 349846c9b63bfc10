//! The outcomes of periodic tasks. A lasting failure is logged and listed, and affects neither readiness nor
//! the cluster's verdict.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::Report;
use tim_status::FailingTask;
use tim_telemetry::{Counter, attribute, counter, names};
use tokio::time::Instant;
use tracing::{Span, field};

/// A failure is lasting once the steps have failed for this long. A failover or a short rollout ends sooner.
const LASTING: Duration = Duration::from_mins(1);
const WARNING_INTERVAL: Duration = Duration::from_mins(10);

#[derive(Debug)]
struct Failure {
    since: Instant,
    last_success: Option<Instant>,
    report: Report,
}

/// The lasting failures, by task and subject.
#[derive(Debug, Default)]
pub struct Tasks(Mutex<BTreeMap<(&'static str, String), Failure>>);

impl Tasks {
    pub fn failing(&self) -> Vec<FailingTask> {
        let failures = self.0.lock();
        let tasks = failures.iter().map(|((name, subject), failure)| FailingTask {
            name: (*name).to_owned(),
            subject: subject.clone(),
            failing_seconds: failure.since.elapsed().as_secs(),
            last_success_seconds: failure.last_success.map(|at| at.elapsed().as_secs()),
            problem: failure.report.to_string(),
        });
        tasks.collect()
    }

    pub(crate) fn record(&self, name: &'static str) -> Record<'_> {
        Record {
            tasks: self,
            name,
            subject: String::new(),
            steps: counter(&names::TASK_STEPS),
            last_success: None,
            failures: 0,
            failing_since: None,
            warned_at: None,
        }
    }
}

/// The outcomes of one running task. Dropping it clears its failure.
pub(crate) struct Record<'a> {
    tasks: &'a Tasks,
    name: &'static str,
    pub(crate) subject: String,
    steps: Counter,
    last_success: Option<Instant>,
    failures: u32,
    failing_since: Option<Instant>,
    warned_at: Option<Instant>,
}

impl Record<'_> {
    /// Returns the number of consecutive failures.
    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }

    /// Returns the next step's span. Only some retries have one, because a node takes many steps a second.
    pub(crate) fn span(&self) -> Span {
        if self.failures.is_power_of_two() {
            tracing::info_span!(parent: None, "tim.task retry", tim.task.name = self.name, error.type = field::Empty)
        } else {
            Span::none()
        }
    }

    pub(crate) fn observe(&mut self, result: Result<(), Report>, span: &Span) {
        let label = attribute(&names::TASK_NAME, self.name);
        if let Err(report) = result {
            let error = report.cause().name;
            self.steps.add(1, &[label, attribute(&names::ERROR_TYPE, error)]);
            span.record("error.type", error);
            return self.fail(report);
        }
        self.steps.add(1, &[label]);
        if self.warned_at.is_some() {
            tracing::info!(task = self.name, subject = self.subject, "the task works again");
        }
        self.last_success = Some(Instant::now());
        self.clear();
    }

    fn fail(&mut self, report: Report) {
        self.failures = self.failures.saturating_add(1);
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        let is_lasting = since.elapsed() >= LASTING;
        let code = report.cause().code;
        if is_lasting && self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(code, task = self.name, subject = self.subject, "{report}");
        } else if self.failures.is_power_of_two() {
            let error = report.observed();
            tracing::debug!(task = self.name, subject = self.subject, error, "a step failed");
        }
        if is_lasting {
            let failure = Failure {
                since,
                last_success: self.last_success,
                report,
            };
            self.tasks
                .0
                .lock()
                .insert((self.name, self.subject.clone()), failure);
        }
    }

    pub(crate) fn clear(&mut self) {
        self.failures = 0;
        self.failing_since = None;
        if self.warned_at.take().is_some() {
            self.tasks.0.lock().remove(&(self.name, self.subject.clone()));
        }
    }
}

impl Drop for Record<'_> {
    fn drop(&mut self) {
        self.clear();
    }
}
