//! The coordinator's spans in the trace of a repartition: its steps, their failures and its waits.

use std::mem::{Discriminant, discriminant};
use std::time::Duration;
use tim_catalogue::repartition::STEP_REFUSED;
use tim_core::repartition::{Done, Hold, Phase, Plan, Progress, Settings, Step, StepError};
use tim_telemetry::{OperationTrace, RepeatSampler, Span, attribute, names};

/// Failures are counted apart, so that the first ones are traced after any number of successes.
type StepKind = (
    Option<Discriminant<Phase>>,
    Discriminant<Step>,
    Option<&'static str>,
);

/// The spans of one coordinator. Dropping it ends the span of a wait.
#[derive(Default)]
pub(super) struct Spans {
    phase: Option<Discriminant<Phase>>,
    steps: RepeatSampler<StepKind>,
    waits: RepeatSampler<&'static str>,
    /// The reason of the current wait, and its span.
    wait: Option<(&'static str, Span)>,
}

impl Spans {
    /// Begins or ends a wait. Call it after each change of the phase or the settings.
    pub(super) fn follow(&mut self, progress: &Progress, settings: Settings) {
        self.phase = Some(discriminant(&progress.phase));
        let reason = wait_reason(&progress.phase, settings);
        if reason == self.wait.as_ref().map(|(reason, _)| *reason) {
            return;
        }
        self.wait = None;
        if let Some(reason) = reason {
            let mut span = Span::none();
            if self.waits.sample(reason) {
                span = start(&progress.plan, "wait", Duration::ZERO);
                span.set(attribute(&names::REPARTITION_WAIT, reason));
            }
            self.wait = Some((reason, span));
        }
    }

    /// Emits the span of a step that has just ended.
    pub(super) fn step_ended(
        &mut self,
        plan: &Plan,
        step: &Step,
        elapsed: Duration,
        result: &Result<Done, StepError>,
    ) {
        let error_type = result.as_ref().err().map(error_type);
        if self.steps.sample((self.phase, discriminant(step), error_type)) {
            let mut span = start(plan, step_name(step), elapsed);
            if let Some(error_type) = error_type {
                span.fail(error_type);
            }
        }
    }
}

fn start(plan: &Plan, name: &str, elapsed: Duration) -> Span {
    let mut span = OperationTrace::of(&plan.operation.0).step(&names::REPARTITION, name, elapsed);
    span.set(attribute(&names::REPARTITION_ID, plan.operation.0.clone()));
    span.set(attribute(&names::SLOT_FROM, i64::from(plan.from.0)));
    span.set(attribute(&names::SLOT_TO, i64::from(plan.until.0)));
    span.set(attribute(&names::DATABASE_SOURCE, plan.source.to_string()));
    span.set(attribute(&names::DATABASE_TARGET, plan.target.to_string()));
    span
}

fn wait_reason(phase: &Phase, settings: Settings) -> Option<&'static str> {
    let is_ready = *phase == Phase::ReadyToCutOver;
    let is_held = match settings.hold {
        Hold::None => false,
        Hold::Cutover => is_ready,
        Hold::Copy => phase.can_cancel() || *phase == Phase::Cleaning,
    };
    if settings.paused && phase.can_pause() {
        Some("paused")
    } else if is_held {
        Some("held")
    } else if is_ready && !settings.allows_cutover() {
        Some("approval")
    } else {
        (*phase == Phase::Switched).then_some("rollback_window")
    }
}

pub(super) fn step_name(step: &Step) -> &'static str {
    match step {
        Step::PrepareTarget => "prepare",
        Step::MarkSource => "mark",
        Step::CopyChunk => "copy",
        Step::DrainChanges | Step::DrainExclusively { .. } => "catch-up",
        Step::Verify { .. } => "verify",
        Step::Close { .. }
        | Step::Move { .. }
        | Step::Reopen { .. }
        | Step::OpenTarget
        | Step::Join
        | Step::Divide => "cutover",
        Step::CleanSource | Step::UnmarkSource | Step::CleanTarget => "clean",
    }
}

/// A reason begins with its error code.
fn error_type(error: &StepError) -> &'static str {
    let cause = match error {
        StepError::Retry(reason) | StepError::Never(reason) => {
            reason.split(' ').next().and_then(tim_catalogue::find)
        }
        StepError::OldTerm => None,
    };
    cause.unwrap_or(&STEP_REFUSED).name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_is_a_wait_only_in_the_phases_that_it_suspends() {
        let with = |change: fn(&mut Settings)| {
            let mut settings = Settings::default();
            change(&mut settings);
            let phases = [
                Phase::Copying,
                Phase::ReadyToCutOver,
                Phase::CuttingOver,
                Phase::Switched,
                Phase::Cleaning,
            ];
            phases
                .map(|phase| wait_reason(&phase, settings).unwrap_or("-"))
                .join(" ")
        };
        assert_eq!(with(|_| {}), "- - - rollback_window -");
        assert_eq!(
            with(|settings| settings.paused = true),
            "paused paused - rollback_window paused"
        );
        assert_eq!(
            with(|settings| settings.hold = Hold::Copy),
            "held held - rollback_window held"
        );
        assert_eq!(
            with(|settings| settings.hold = Hold::Cutover),
            "- held - rollback_window -"
        );
        assert_eq!(
            with(|settings| settings.manual_cutover = true),
            "- approval - rollback_window -"
        );
    }
}
