//! The TimRepartitions that the operator has created, and which of them belong to the current layout.

use std::cmp::Reverse;

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{Report, repartition::LAYOUT_HALTED};
use tim_crds::{TimRepartition, cluster::LayoutPlan, repartition::RepartitionPhase};

use super::{Obstacles, concurrency, retries::passing_cause};
use crate::{
    layout::step_number,
    observed::{Observed, ReportedRange},
    ownership::Ownership,
    repartition::{Movement, describe, is_blocked, is_withdrawn, was_interrupted},
};

/// Finished steps that are kept.
const HISTORY_MAX: usize = 5;
/// How long after a step has ended the nodes may still report the earlier map.
const MAP_LAG: SignedDuration = SignedDuration::from_secs(10);

/// A TimRepartition that the operator created.
#[derive(Clone, Copy)]
struct Step<'a> {
    number: i64,
    object: &'a TimRepartition,
}

impl Step<'_> {
    fn name(self) -> String {
        self.object.metadata.name.clone().unwrap_or_default()
    }

    fn phase(self) -> RepartitionPhase {
        let status = self.object.status.as_ref();
        status.map(|status| status.phase).unwrap_or_default()
    }

    /// Returns whether the step has finished and is not being deleted.
    fn is_history(self) -> bool {
        self.phase().is_final() && self.object.metadata.deletion_timestamp.is_none()
    }

    fn has_cut_over(self) -> bool {
        let status = self.object.status.as_ref();
        status.is_some_and(|status| status.point_of_no_return)
    }

    fn finished_at(self) -> Option<Timestamp> {
        Some(self.object.status.as_ref()?.completion_time.as_ref()?.0)
    }

    /// Returns whether it has ended in a way that needs an administrator's decision.
    fn is_unsuccessful(self) -> bool {
        let is_retried = was_interrupted(self.object) || passing_cause(self.object).is_some();
        self.is_history() && self.phase() != RepartitionPhase::Completed && !is_retried
    }

    /// Returns whether it is one of these operations.
    fn is_among<'m>(self, movements: impl IntoIterator<Item = &'m Movement>) -> bool {
        let mut movements = movements.into_iter();
        movements.any(|movement| movement.operation() == self.object.spec.operation)
    }

    /// Returns whether the map changed or one of its databases failed before it could start. It might then
    /// wait forever, and hold up the others.
    fn is_stale(self, ranges: &[ReportedRange], next: &[Movement], obstacles: &Obstacles<'_>) -> bool {
        let fits =
            describe(&self.object.spec.operation, ranges).is_ok_and(|own| obstacles.of(&own).is_none());
        self.object.status.as_ref().is_some_and(is_blocked) && !(fits && self.is_among(next))
    }

    /// Returns whether a new layout adopts it.
    fn is_needed(self, ranges: &[ReportedRange], remaining: &[Movement]) -> bool {
        let effect = |step: &Movement| (step.from, step.until, step.target.clone());
        let is_planned = |own: Movement| remaining.iter().any(|other| effect(other) == effect(&own));
        // An operation that does not fit the map has taken effect, even if its status does not show that yet.
        let is_useful =
            self.has_cut_over() || describe(&self.object.spec.operation, ranges).map_or(true, is_planned);
        is_useful && !is_withdrawn(&self.object.spec) && !self.phase().is_final()
    }
}

/// All created steps, by number.
pub(super) struct Steps<'a> {
    observed: &'a Observed,
    all: Vec<Step<'a>>,
    /// The steps from this number on belong to the layout.
    pub(super) first: i64,
    /// So do these earlier ones.
    pub(super) kept: Vec<i64>,
}

impl<'a> Steps<'a> {
    /// `stored` is the status for the current layout, if it has been written.
    pub(super) fn new(
        observed: &'a Observed,
        stored: Option<&LayoutPlan>,
        ranges: &[ReportedRange],
        remaining: &[Movement],
        obstacles: &Obstacles<'_>,
    ) -> Self {
        let objects = observed.layout_steps.iter();
        let mut all: Vec<Step<'_>> = objects
            .filter_map(|object| step_number(object).map(|number| Step { number, object }))
            .collect();
        all.sort_by_key(|step| step.number);
        let concurrency = concurrency(observed);
        let next = match remaining {
            [first, ..] if concurrency.is_sequential() => std::slice::from_ref(first),
            _ => remaining,
        };
        // The last steps of an earlier TimCluster count for this one's first plan, so that a restore does not
        // repeat a step that was cancelled or rolled back.
        let is_first_plan = super::stored(observed).is_none();
        let last = &all[all.len().saturating_sub(concurrency.limit as usize)..];
        let is_inherited = |step: Step<'_>| {
            is_first_plan
                && last.iter().any(|other| other.number == step.number)
                && Ownership::of(&step.object.metadata, &observed.cluster) != Ownership::Owned
                && step.is_among(next)
        };
        let belongs = |step: Step<'_>| match stored {
            _ if is_inherited(step) => true,
            _ if step.is_stale(ranges, next, obstacles) => false,
            Some(stored) => step.number >= stored.first_step || stored.kept_steps.contains(&step.number),
            None => step.is_needed(ranges, remaining),
        };
        let others = all.iter().filter(|step| !belongs(**step));
        let first = others.fold(stored.map_or(1, |stored| stored.first_step), |first, step| {
            first.max(step.number + 1)
        });
        let kept = all.iter().filter(|step| step.number < first && belongs(**step));
        let kept = kept.map(|step| step.number).collect();
        Self {
            observed,
            all,
            first,
            kept,
        }
    }

    pub(super) fn agree_with(&self, stored: &LayoutPlan) -> bool {
        stored.first_step == self.first && stored.kept_steps == self.kept
    }

    fn belongs(&self, step: Step<'_>) -> bool {
        step.number >= self.first || self.kept.contains(&step.number)
    }

    fn halts(&self, step: Step<'_>) -> bool {
        self.belongs(step) && step.is_unsuccessful()
    }

    pub(super) fn next_number(&self) -> i64 {
        self.all.last().map_or(1, |step| step.number + 1).max(self.first)
    }

    /// Returns the names of the steps to cancel.
    pub(super) fn abandoned(&self) -> impl Iterator<Item = String> {
        let others = self.all.iter().filter(|step| !self.belongs(**step));
        others
            .filter(|step| {
                !step.phase().is_final() && !step.has_cut_over() && !is_withdrawn(&step.object.spec)
            })
            .map(|step| step.name())
    }

    /// Reports a step of this layout that did not complete.
    pub(super) fn halt(&self) -> Option<Report> {
        let step = self.all.iter().find(|step| self.halts(**step))?;
        let name = step.name();
        let phase = step.phase().as_str();
        let input = if self.observed.cluster.spec.partitioning.mode.is_balanced() {
            "the weights"
        } else {
            "spec.partitioning.layout"
        };
        let mut detail = format!("{name} is {phase}; delete it to retry, or change {input}");
        let reason = step
            .object
            .status
            .as_ref()
            .and_then(|status| status.phase_reason.as_ref());
        if let Some(reason) = reason.filter(|_| step.phase() == RepartitionPhase::Failed) {
            detail += &format!("; first fix the cause: {reason}");
        }
        Some(Report::new(&LAYOUT_HALTED, detail))
    }

    /// Returns the name of a finished step that is being deleted.
    pub(super) fn departing(&self) -> Option<String> {
        let mut finished = self.all.iter().filter(|step| step.phase().is_final());
        finished.find(|step| !step.is_history()).map(|step| step.name())
    }

    /// Returns whether the reported map, from which `due` follows, may lack the result of a recent step.
    pub(super) fn is_map_late(&self, due: &[&Movement]) -> bool {
        let is_recent = |time: Timestamp| self.observed.now.duration_since(time) < MAP_LAG;
        let mut recent = self
            .all
            .iter()
            .filter(|step| step.finished_at().is_some_and(is_recent));
        recent.any(|step| {
            let is_current = self.belongs(*step) || step.number + 1 == self.first;
            let is_completed = is_current && step.phase() == RepartitionPhase::Completed;
            was_interrupted(step.object) || is_completed && step.is_among(due.iter().copied())
        })
    }

    /// Returns the names of the finished steps to delete. The last step stays, so that its number is not used
    /// again.
    pub(super) fn expired(&self) -> impl Iterator<Item = String> {
        let last = self.all.last().map(|step| step.number);
        let mut finished = self.all.clone();
        finished.retain(|step| step.is_history());
        finished.sort_by_key(|step| Reverse((step.finished_at(), step.number)));
        let old = finished.into_iter().skip(HISTORY_MAX);
        old.filter(move |step| Some(step.number) != last && !self.halts(*step))
            .map(Step::name)
    }
}
