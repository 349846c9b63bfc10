//! The machine-readable repartition document. Within a schema version, fields are only added.

use super::change::{is_past_cutover, is_window_open};
use super::phase;
use crate::invocation::Invocation;
use kube::ResourceExt;
use schemars::JsonSchema;
use serde::Serialize;
use tim_crds::repartition::{CutoverPolicy, RepartitionPhase as Phase};
use tim_crds::{TimRepartition, Time};
use tim_plan::layout::step_number;
use tim_plan::repartition::{Request, was_interrupted};

const SCHEMA_VERSION: u32 = 1;

/// Status of a split, move, merge or divide.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RepartitionDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Cluster name.
    pub cluster: String,
    /// Repartition name.
    pub name: String,
    /// `split`, `move`, `merge` or `divide`.
    pub operation: String,
    /// First slot that moves.
    pub first_slot: u32,
    /// Source database; null until the repartition starts.
    pub source: Option<String>,
    /// Target database; null for a merge or divide that has not started.
    pub target: Option<String>,
    /// Current phase, as in the `TimRepartition` resource.
    pub phase: String,
    /// Human-readable detail of the phase. Contains an error code if the repartition is blocked or has
    /// failed.
    pub reason: Option<String>,
    /// Progress of the copy.
    pub progress: CopyProgress,
    /// Requested settings.
    pub settings: Settings,
    /// Time of the cutover (RFC 3339); null before it.
    pub switched_at: Option<String>,
    /// Write pause of the last cutover attempt, in milliseconds; null before the first.
    pub write_pause_millis: Option<i64>,
    /// Time at which the rollback window closes (RFC 3339); null unless it is open.
    pub rollback_deadline: Option<String>,
    /// Time at which the nodes accepted the repartition (RFC 3339).
    pub start_time: Option<String>,
    /// Time at which it ended (RFC 3339).
    pub completion_time: Option<String>,
    /// Whether the target may have standbys whose position the nodes cannot see, so that the cleanup of the
    /// source waits for only 5 minutes. Null except from the command that starts the repartition.
    pub standbys_unknown: Option<bool>,
    /// Suggested next steps.
    pub next: Vec<NextStep>,
}

/// Progress of the copy.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CopyProgress {
    /// Percentage copied; -1 if unknown.
    pub percent: i32,
    /// Rows copied so far.
    pub rows_copied: u64,
    /// Estimated number of rows to copy; null if unknown.
    pub rows_estimated: Option<u64>,
    /// Measured copy rate; null unless rows are being copied.
    pub rows_per_second: Option<u64>,
    /// Estimated seconds until the copy is complete; null if unknown.
    pub eta_seconds: Option<u64>,
}

/// Requested settings.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Settings {
    /// Copy rate limit; 0 is unlimited.
    pub rows_per_second: u32,
    /// Whether the cutover needs approval.
    pub manual_cutover: bool,
    /// Whether a manual cutover is approved.
    pub approved: bool,
    /// Whether a pause is requested.
    pub paused: bool,
    /// Length of the rollback window; 0 if there is none or it was closed early.
    pub rollback_window_seconds: u32,
}

/// A suggested next step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct NextStep {
    /// Human-readable purpose.
    pub description: String,
    /// Command to run; null if the step is an edit of the manifest.
    pub command: Option<String>,
}

impl RepartitionDocument {
    pub(super) fn of(object: &TimRepartition, invocation: &Invocation) -> Self {
        let spec = &object.spec;
        let status = object.status.clone().unwrap_or_default();
        let range = status.ranges.first();
        let progress = status.progress.as_ref();
        let cutover = status.cutover.as_ref();
        let request = Request::of(&spec.operation);
        let kind = request
            .as_ref()
            .map_or("unknown", |request| request.kind.as_str());
        let unsigned = |number: i64| u64::try_from(number).ok();
        let text = |time: Option<&Time>| time.map(|time| time.0.to_string());
        Self {
            schema_version: SCHEMA_VERSION,
            cluster: spec.cluster_ref.name.clone(),
            name: object.name_any(),
            operation: kind.to_owned(),
            first_slot: request.as_ref().map_or(0, |request| request.from),
            source: range.map(|range| range.source.clone()),
            target: range
                .map(|range| range.target.clone())
                .or(request.and_then(|request| request.target)),
            phase: status.phase.as_str().to_owned(),
            reason: status.phase_reason.clone(),
            progress: CopyProgress {
                percent: progress.map_or(-1, |progress| progress.percent),
                rows_copied: range.and_then(|range| unsigned(range.rows_copied)).unwrap_or(0),
                rows_estimated: range.and_then(|range| unsigned(range.rows_estimated)),
                rows_per_second: progress.and_then(|progress| unsigned(progress.rows_per_second?)),
                eta_seconds: progress.and_then(|progress| unsigned(progress.eta_seconds?)),
            },
            settings: Settings {
                rows_per_second: spec.throttle.unwrap_or_default().rows_per_second,
                manual_cutover: spec.cutover.policy == CutoverPolicy::Manual,
                approved: spec.cutover.approved,
                paused: spec.paused,
                rollback_window_seconds: spec.rollback.unwrap_or_default().window_seconds,
            },
            switched_at: text(cutover.and_then(|cutover| cutover.switched_at.as_ref())),
            write_pause_millis: cutover.map(|cutover| cutover.last_write_pause_millis),
            rollback_deadline: text(cutover.and_then(|cutover| cutover.rollback_deadline.as_ref())),
            start_time: text(status.start_time.as_ref()),
            completion_time: text(status.completion_time.as_ref()),
            standbys_unknown: None,
            next: next_steps(object, invocation),
        }
    }
}

/// Whether the repartition waits for `tim repartition approve`.
pub(super) fn awaits_approval(object: &TimRepartition) -> bool {
    let spec = &object.spec;
    phase(object) == Phase::ReadyToCutOver && !spec.cutover.approved && !spec.cancel
}

fn next_steps(object: &TimRepartition, invocation: &Invocation) -> Vec<NextStep> {
    let spec = &object.spec;
    let phase = phase(object);
    let steps: &[(&str, &str)] = if phase.is_final() {
        let halts_layout =
            phase != Phase::Completed && !was_interrupted(object) && step_number(object).is_some();
        if halts_layout {
            &[("to retry this step if the layout still needs it", "delete")]
        } else {
            &[]
        }
    } else if is_window_open(object) {
        &[
            ("to switch back", "rollback"),
            ("to clean up the source now", "finish"),
        ]
    } else if spec.paused && !spec.cancel && !is_past_cutover(phase) {
        &[("to continue", "resume"), ("to abandon it", "cancel")]
    } else if awaits_approval(object) {
        &[("to cut over", "approve"), ("to abandon it", "cancel")]
    } else {
        &[("to follow its progress", "status")]
    };
    let cluster = &spec.cluster_ref.name;
    let name = object.name_any();
    let wait = if phase.is_final() { "" } else { " --wait" };
    let step = |(description, action): &(&str, &str)| NextStep {
        description: (*description).to_owned(),
        command: Some(invocation.command(&format!("repartition {action} {cluster} {name}{wait}"))),
    };
    steps.iter().map(step).collect()
}
