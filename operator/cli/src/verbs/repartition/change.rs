//! Changes to a running repartition: the phases that allow each, and the patch that requests it.

use super::phase;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;
use crate::quantity::count;
use kube::ResourceExt;
use serde_json::{Value, json};
use tim_catalogue::Cause;
use tim_catalogue::repartition::{
    NOT_AWAITING_APPROVAL, NOT_REVERSIBLE, NOT_RUNNING, PAST_CUTOVER, WINDOW_CLOSED,
};
use tim_crds::TimRepartition;
use tim_crds::repartition::{CutoverPolicy, RepartitionPhase as Phase};

/// A change to the spec of a TimRepartition. Repeating one has no further effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Approve,
    Pause,
    Resume,
    /// Rows per second; 0 is unlimited.
    Throttle(u32),
    Cancel,
    Rollback,
    /// Closes the rollback window.
    Finish,
}

impl Change {
    /// Returns the JSON merge patch for the object.
    pub(super) fn patch(self) -> Value {
        let spec = match self {
            Self::Approve => json!({"cutover": {"approved": true}}),
            Self::Pause => json!({"paused": true}),
            Self::Resume => json!({"paused": false}),
            Self::Throttle(0) => json!({"throttle": null}),
            Self::Throttle(rows) => json!({"throttle": {"rowsPerSecond": rows}}),
            Self::Cancel => json!({"cancel": true}),
            Self::Rollback => json!({"rollback": {"requested": true}}),
            Self::Finish => json!({"rollback": {"windowSeconds": 0}}),
        };
        json!({"spec": spec})
    }

    /// Returns the message to print once the patch is stored.
    pub(super) fn accepted(self) -> String {
        match self {
            Self::Approve => "cutover approved".into(),
            Self::Pause => "pause requested".into(),
            Self::Resume => "resumed".into(),
            Self::Throttle(0) => "copy rate unlimited".into(),
            Self::Throttle(rows) => format!("copy rate limited to {} rows/s", count(rows.into())),
            Self::Cancel => "cancellation requested".into(),
            Self::Rollback => "rollback requested".into(),
            Self::Finish => "closing the rollback window".into(),
        }
    }

    /// Returns the consequence that the user must confirm, or `None` if the change needs no confirmation.
    pub(super) fn consequence(self, object: &TimRepartition) -> Option<String> {
        let range = object.status.as_ref().and_then(|status| status.ranges.first());
        let (source, target) = range.map_or(("the source", "the target"), |range| {
            (range.source.as_str(), range.target.as_str())
        });
        Some(match self {
            Self::Cancel => {
                format!("the copy in {target} will be deleted; {source} keeps serving the range.")
            }
            Self::Rollback => format!(
                "{source} will serve the range again, with all writes; the copy in {target} will be deleted."
            ),
            Self::Finish => {
                format!("the range will be deleted from {source}; a rollback is then impossible.")
            }
            Self::Approve | Self::Pause | Self::Resume | Self::Throttle(_) => return None,
        })
    }

    /// Refuses the change unless the phase and the spec allow it.
    pub(super) fn check(self, object: &TimRepartition, invocation: &Invocation) -> Outcome<()> {
        let subject = Subject { object, invocation };
        let spec = &object.spec;
        let phase = phase(object);
        let cancelling = phase == Phase::Canceling || (spec.cancel && !is_past_cutover(phase));
        let rolling_back = phase == Phase::RollingBack
            || (phase == Phase::Switched && spec.rollback.is_some_and(|rollback| rollback.requested));
        match self {
            Self::Rollback if phase == Phase::Completed => subject.check_window(self),
            _ if phase.is_final() => Err(subject
                .refuse(&NOT_RUNNING, "has already ended")
                .remedy("start another with tim split, tim move or tim merge")),
            Self::Cancel if cancelling => Ok(()),
            Self::Rollback if rolling_back => Ok(()),
            _ if cancelling || rolling_back => Err(subject.refuse(&NOT_RUNNING, "is being undone").remedy(
                format!("wait for it to end: {} --wait", subject.command("status")),
            )),
            Self::Approve if spec.cutover.policy != CutoverPolicy::Manual => Err(subject
                .refuse(&NOT_AWAITING_APPROVAL, "has an automatic cutover")
                .remedy("nothing; to approve cutovers, start repartitions with --cutover manual")),
            Self::Approve | Self::Resume => Ok(()),
            Self::Pause | Self::Throttle(_) | Self::Cancel if is_past_cutover(phase) => {
                Err(too_late(object, invocation))
            }
            Self::Pause | Self::Throttle(_) | Self::Cancel => Ok(()),
            Self::Rollback | Self::Finish => subject.check_window(self),
        }
    }
}

/// Whether the target has served the range.
pub(super) fn is_past_cutover(phase: Phase) -> bool {
    matches!(
        phase,
        Phase::Switched | Phase::Cleaning | Phase::Completed | Phase::RollingBack | Phase::RolledBack
    )
}

/// Whether the cutover can be rolled back now.
pub(super) fn is_window_open(object: &TimRepartition) -> bool {
    let rollback = object.spec.rollback.unwrap_or_default();
    phase(object) == Phase::Switched && rollback.window_seconds > 0 && !rollback.requested
}

/// The error for a request that applies only before the cutover.
pub(super) fn too_late(object: &TimRepartition, invocation: &Invocation) -> Failure {
    let subject = Subject { object, invocation };
    let remedy = if is_window_open(object) {
        format!("to undo it, run {}", subject.command("rollback"))
    } else {
        subject.move_back()
    };
    subject
        .refuse(&PAST_CUTOVER, "has already cut over")
        .remedy(remedy)
}

/// The error for a rollback after the window.
pub(super) fn window_closed(object: &TimRepartition, invocation: &Invocation) -> Failure {
    let subject = Subject { object, invocation };
    subject
        .refuse(&WINDOW_CLOSED, "has closed its rollback window")
        .remedy(subject.move_back())
}

/// The repartition that an error is about.
struct Subject<'a> {
    object: &'a TimRepartition,
    invocation: &'a Invocation,
}

impl Subject<'_> {
    fn check_window(&self, change: Change) -> Outcome<()> {
        let switched = is_past_cutover(phase(self.object));
        let cancel = || format!("to abandon it, run {}", self.command("cancel"));
        if self.object.spec.rollback.is_none() {
            let remedy = match change {
                Change::Finish => "nothing; it cleans up the source right after the cutover".to_owned(),
                _ if switched => self.move_back(),
                _ => cancel(),
            };
            let failure = self.refuse(&NOT_REVERSIBLE, "was started without --rollback-window");
            return Err(failure.remedy(remedy));
        }
        if !switched {
            let failure = self.refuse(&WINDOW_CLOSED, "has not cut over yet");
            return Err(failure.remedy(format!("wait for the cutover; {}", cancel())));
        }
        if change == Change::Rollback && !is_window_open(self.object) {
            return Err(window_closed(self.object, self.invocation));
        }
        Ok(())
    }

    fn refuse(&self, cause: &'static Cause, state: &str) -> Failure {
        let name = self.object.name_any();
        let phase = phase(self.object).as_str();
        Failure::new(cause, format!("{name} {state} (phase {phase})")).exit(Exit::Refused)
    }

    fn command(&self, action: &str) -> String {
        let cluster = &self.object.spec.cluster_ref.name;
        let name = self.object.name_any();
        self.invocation
            .command(&format!("repartition {action} {cluster} {name}"))
    }

    /// Returns advice on how to reverse a completed repartition.
    fn move_back(&self) -> String {
        let spec = &self.object.spec;
        let cluster = &spec.cluster_ref.name;
        let Some(range) = self
            .object
            .status
            .as_ref()
            .and_then(|status| status.ranges.first())
        else {
            return "once it has completed, move the range back".to_owned();
        };
        let slot = range.from;
        let source = &range.source;
        let arguments = match &spec.operation {
            operation if operation.split.is_some() || operation.divide.is_some() => {
                format!("merge {cluster} --from {slot}")
            }
            operation if operation.merge.is_some() && range.source == range.target => {
                format!("divide {cluster} --at {slot}")
            }
            operation if operation.merge.is_some() => format!("split {cluster} --at {slot} --to {source}"),
            _ => format!("move {cluster} --from {slot} --to {source}"),
        };
        format!(
            "once it has completed, reverse it with {}",
            self.invocation.command(&arguments)
        )
    }
}
