//! Chooses the plan: the stored one while it holds, so that an approval refers to something stable, or else a
//! new one.

use tim_crds::cluster::{BalancePlan, Database, PlannedMove, Range};

use super::measured::{BYTES_IGNORED, Measured, capacity, is_near};
use crate::{
    balance::{Verdict, Weights, assess},
    intent::hash,
    layout::steps,
    observed::{Observed, ReportedRange},
};

const SPARE_THRESHOLD_PERCENT: u32 = 80;
/// Lowers that threshold for a spare that the stored plan uses, so that noise does not withdraw the plan.
const SPARE_HYSTERESIS: f64 = 0.9;
/// A proposal is replaced once its size is off by this fraction.
const SIZE_DRIFT_MAX: f64 = 0.25;
/// The fixed cost of a step.
const STEP_SECONDS: u64 = 2;

/// What a plan depends on.
pub(super) struct Inputs<'a> {
    pub(super) observed: &'a Observed,
    pub(super) ranges: &'a [ReportedRange],
    /// The same ranges as a layout.
    pub(super) map: Vec<Range>,
    pub(super) measured: Option<&'a Measured<'a>>,
    /// The weights of the databases that should hold data.
    pub(super) weights: Weights,
    stored: Option<&'a BalancePlan>,
}

impl<'a> Inputs<'a> {
    pub(super) fn new(
        observed: &'a Observed,
        ranges: &'a [ReportedRange],
        measured: Option<&'a Measured<'a>>,
    ) -> Self {
        let map = ranges.iter().map(|range| Range {
            from: range.from,
            database: range.database.clone(),
        });
        let mut inputs = Self {
            observed,
            ranges,
            map: map.collect(),
            measured,
            weights: Weights::new(),
            stored: super::stored(observed).and_then(|status| status.plan.as_ref()),
        };
        let weighted = observed
            .cluster
            .spec
            .databases
            .iter()
            .filter(|database| database.weight != Some(0));
        let (spares, used): (Vec<&Database>, Vec<&Database>) =
            weighted.partition(|database| database.spare && !holds_slots(&inputs.map, database));
        let entry = |database: &Database| (database.name.clone(), database.weight.unwrap_or(1));
        inputs.weights.extend(used.into_iter().map(entry));
        for spare in spares {
            if inputs.needs(spare) {
                inputs.weights.extend([entry(spare)]);
            }
        }
        inputs
    }

    /// Returns whether the weights so far would fill a database beyond the threshold.
    fn needs(&self, spare: &Database) -> bool {
        let is_planned = self.stored.is_some_and(|plan| holds_slots(&plan.layout, spare));
        let Some(measured) = self.measured else {
            return is_planned;
        };
        let spec = &self.observed.cluster.spec;
        let settings = spec.partitioning.balance.as_ref();
        let percent = settings.and_then(|settings| settings.spare_threshold_percent);
        let hysteresis = if is_planned { SPARE_HYSTERESIS } else { 1.0 };
        let threshold = hysteresis * f64::from(percent.unwrap_or(SPARE_THRESHOLD_PERCENT)) / 100.0;
        let unit = measured.bytes().total() / f64::from(self.weights.values().sum::<u32>());
        self.weights.iter().any(|(name, weight)| {
            capacity(spec, name).is_some_and(|capacity| unit * f64::from(*weight) > threshold * capacity)
        })
    }

    /// Returns the plan, and the verdict on the map if that has led to no plan.
    pub(super) fn choose(&self) -> (Option<BalancePlan>, Option<Verdict>) {
        let stored = self
            .stored
            .filter(|plan| plan.weights_hash == hash(&self.weights));
        let Some(measured) = self.measured else {
            return (stored.cloned(), None);
        };
        if let Some(plan) = stored.filter(|plan| self.still_holds(plan, measured)) {
            return (Some(plan.clone()), None);
        }
        match assess(&self.map, &self.weights, measured.load()) {
            Verdict::Better(layout) => (Some(self.propose(layout, measured)), None),
            // The plan outlasts its last cutover, so that a rollback halts it instead of causing another
            // plan.
            verdict => {
                let is_finishing = self.observed.repartitions.iter().any(|other| other.started);
                (
                    stored.filter(|plan| plan.started && is_finishing).cloned(),
                    Some(verdict),
                )
            }
        }
    }

    fn still_holds(&self, plan: &BalancePlan, measured: &Measured<'_>) -> bool {
        if plan.started {
            // Joins that wait for a rollback window must not delay the next plan.
            let is_idle = self.observed.repartitions.iter().all(|other| !other.started);
            return steps(self.ranges, &plan.layout)
                .iter()
                .any(|step| is_idle || step.moves_data());
        }
        let now = self.propose(plan.layout.clone(), measured);
        let without_size = |planned: &PlannedMove| PlannedMove {
            bytes: 0,
            ..planned.clone()
        };
        now.moves
            .iter()
            .map(without_size)
            .eq(plan.moves.iter().map(without_size))
            && is_near(now.bytes as f64, plan.bytes as f64, SIZE_DRIFT_MAX, BYTES_IGNORED)
            && !matches!(
                assess(&plan.layout, &self.weights, measured.load()),
                Verdict::Better(_)
            )
    }

    fn propose(&self, layout: Vec<Range>, measured: &Measured<'_>) -> BalancePlan {
        let steps = steps(self.ranges, &layout);
        let copying = steps.iter().filter(|step| step.moves_data());
        let rows = copying
            .clone()
            .map(|step| measured.rows().between(step.from, step.until));
        let moves: Vec<PlannedMove> = copying
            .map(|step| PlannedMove {
                from: step.from,
                until: step.until,
                source: step.source.clone(),
                target: step.target.clone(),
                bytes: measured.bytes().between(step.from, step.until) as u64,
            })
            .collect();
        // With the epoch, an old approval does not cover a later plan with the same moves.
        let epoch = self.ranges.iter().map(|range| range.epoch).max();
        BalancePlan {
            id: format!("plan-{:.8}", hash(&(epoch, &moves, &layout))),
            weights_hash: hash(&self.weights),
            started: false,
            bytes: moves.iter().map(|planned| planned.bytes).sum(),
            seconds: measured.seconds(rows.sum()) + STEP_SECONDS * steps.len() as u64,
            moves,
            layout,
        }
    }
}

fn holds_slots(layout: &[Range], database: &Database) -> bool {
    layout.iter().any(|range| range.database == database.name)
}
