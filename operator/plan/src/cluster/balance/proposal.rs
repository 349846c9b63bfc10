//! Chooses the plan: the stored one while it holds, so that an approval refers to something stable, or else a
//! new one.

use std::collections::BTreeSet;

use tim_crds::{
    TimClusterSpec,
    cluster::{BalancePlan, Database, PlannedMove, Range},
};

use super::measured::{BYTES_IGNORED, Measured, capacity, is_near};
use crate::{
    balance::{Verdict, Weights},
    cluster::layout::concurrency,
    intent::hash,
    layout::{self, steps_in_order},
    move_warnings,
    observed::{Observed, ReportedRange},
    repartition::Movement,
};

const SPARE_THRESHOLD_PERCENT: u32 = 80;
/// Lowers that threshold for a spare that the stored plan uses, so that noise does not withdraw the plan.
const SPARE_HYSTERESIS: f64 = 0.9;
/// A spare must take this fraction of the bytes that are beyond the threshold.
const SPARE_GAIN_MIN: f64 = 0.1;
/// A proposal is replaced once its size is off by this fraction.
const SIZE_DRIFT_MAX: f64 = 0.25;
/// The fixed cost of a step.
const STEP_SECONDS: u64 = 2;

/// Returns the fraction of a capacity beyond which a further database comes into use.
pub(super) fn spare_threshold(spec: &TimClusterSpec) -> f64 {
    let settings = spec.partitioning.balance.as_ref();
    let percent = settings.and_then(|settings| settings.spare_threshold_percent);
    f64::from(percent.unwrap_or(SPARE_THRESHOLD_PERCENT)) / 100.0
}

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
        let mut inputs = Self {
            observed,
            ranges,
            map: layout::of(ranges),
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

    /// Returns whether the weights so far would leave a database beyond the threshold, and the spare helps.
    fn needs(&self, spare: &Database) -> bool {
        let is_planned = self.stored.is_some_and(|plan| holds_slots(&plan.layout, spare));
        let Some(measured) = self.measured else {
            return is_planned;
        };
        let hysteresis = if is_planned { SPARE_HYSTERESIS } else { 1.0 };
        let threshold = hysteresis * spare_threshold(&self.observed.cluster.spec);
        let beyond = |weights: &Weights| -> f64 {
            let layout = match measured.assess(&self.map, weights) {
                Verdict::Better(layout) => layout,
                Verdict::Even | Verdict::Uneven => self.map.clone(),
            };
            let names: BTreeSet<&String> = layout.iter().map(|range| &range.database).collect();
            let limit = |name: &String| {
                weights
                    .get(name)
                    .map_or(0.0, |_| threshold * measured.space().capacity(name))
            };
            let excess = |name: &String| (measured.bytes().of(&layout, name) - limit(name)).max(0.0);
            names.into_iter().map(excess).sum()
        };
        let without = beyond(&self.weights);
        without > 0.0 && {
            let mut weights = self.weights.clone();
            weights.insert(spare.name.clone(), spare.weight.unwrap_or(1));
            beyond(&weights) <= (1.0 - if is_planned { 0.0 } else { SPARE_GAIN_MIN }) * without
        }
    }

    /// Returns the steps that remain of a plan.
    pub(super) fn remaining(&self, plan: &BalancePlan) -> Vec<Movement> {
        let order: Vec<_> = plan
            .moves
            .iter()
            .map(|planned| (planned.from, planned.until))
            .collect();
        self.steps(&plan.layout, &order)
    }

    fn steps(&self, layout: &[Range], order: &[(u32, u32)]) -> Vec<Movement> {
        steps_in_order(&self.map, layout, order)
    }

    /// Returns the plan, and the verdict on the map if that has led to no plan.
    pub(super) fn choose(&self) -> (Option<BalancePlan>, Option<Verdict>) {
        let stored = self
            .stored
            .filter(|plan| plan.weights_hash == hash(&self.weights));
        let Some(measured) = self.measured else {
            let has_step = self.observed.repartitions.iter().any(|other| other.is_step);
            let unfinished = stored.filter(|plan| has_step || !self.remaining(plan).is_empty());
            return (unfinished.cloned(), None);
        };
        if let Some(plan) = stored.filter(|plan| self.still_holds(plan, measured)) {
            return (Some(plan.clone()), None);
        }
        match measured.assess(&self.map, &self.weights) {
            Verdict::Better(layout) => {
                let order = measured.space().order(&self.map, &layout).unwrap_or_default();
                let steps = self.steps(&layout, &order);
                (Some(self.propose(layout, &steps, measured)), None)
            }
            // The plan outlasts its last cutover, so that a rollback halts it instead of causing another
            // plan.
            verdict => {
                let is_finishing = self.observed.repartitions.iter().any(|other| other.started);
                let has_moved = |plan: &BalancePlan| !self.remaining(plan).iter().any(Movement::moves_data);
                let kept = stored.filter(|plan| plan.started && is_finishing && has_moved(plan));
                (kept.cloned(), Some(verdict))
            }
        }
    }

    fn still_holds(&self, plan: &BalancePlan, measured: &Measured<'_>) -> bool {
        let remaining = self.remaining(plan);
        if !measured.fits(&self.map, &remaining) {
            return false;
        }
        if plan.started {
            // Joins that wait for a rollback window must not delay the next plan.
            let is_idle = self.observed.repartitions.iter().all(|other| !other.started);
            return remaining.iter().any(|step| is_idle || step.moves_data());
        }
        let now = self.propose(plan.layout.clone(), &remaining, measured);
        let without_size = |planned: &PlannedMove| PlannedMove {
            bytes: 0,
            ..planned.clone()
        };
        now.moves
            .iter()
            .map(without_size)
            .eq(plan.moves.iter().map(without_size))
            && is_near(now.bytes as f64, plan.bytes as f64, SIZE_DRIFT_MAX, BYTES_IGNORED)
            && !self.is_superseded(plan, measured)
    }

    /// Returns whether a proposal would need a further plan, and a new one would not. If both would,
    /// replacing it with every sample would only void its approval.
    fn is_superseded(&self, plan: &BalancePlan, measured: &Measured<'_>) -> bool {
        let better = |layout: &[Range]| match measured.assess(layout, &self.weights) {
            Verdict::Better(better) => Some(better),
            Verdict::Even | Verdict::Uneven => None,
        };
        better(&plan.layout).is_some() && better(&self.map).is_none_or(|fresh| better(&fresh).is_none())
    }

    fn propose(&self, layout: Vec<Range>, steps: &[Movement], measured: &Measured<'_>) -> BalancePlan {
        let copying = steps.iter().filter(|step| step.moves_data());
        let moves: Vec<PlannedMove> = copying
            .map(|step| PlannedMove {
                from: step.from,
                until: step.until,
                source: step.source.clone(),
                target: step.target.clone(),
                bytes: measured.bytes().between(step.from, step.until) as u64,
                percent: None,
            })
            .collect();
        // With the epoch, an old approval does not cover a later plan with the same moves.
        let epoch = self.ranges.iter().map(|range| range.epoch).max();
        BalancePlan {
            id: format!("plan-{:.8}", hash(&(epoch, &moves, &layout))),
            weights_hash: hash(&self.weights),
            started: false,
            bytes: moves.iter().map(|planned| planned.bytes).sum(),
            seconds: self.seconds(steps, measured),
            moves,
            layout,
            percent: None,
            sampled_at: measured.sampled_at(),
            warnings: Vec::new(),
        }
    }

    fn seconds(&self, steps: &[Movement], measured: &Measured<'_>) -> u64 {
        let limit = concurrency(self.observed).limit as usize;
        let rows = |step: &Movement| measured.rows().between(step.from, step.until);
        measured.seconds(critical_path(steps, limit, rows)) + STEP_SECONDS * steps.len() as u64
    }

    /// Follows a change of the rate limit or of the concurrency, which leaves the proposal and its ID valid.
    pub(super) fn correct_duration(&self, plan: &mut BalancePlan, remaining: &[Movement]) {
        let now = self.measured.map(|measured| self.seconds(remaining, measured));
        let is_off = |now: &u64| !is_near(*now as f64, plan.seconds as f64, SIZE_DRIFT_MAX, 60.0);
        plan.seconds = now.filter(is_off).unwrap_or(plan.seconds);
    }

    /// Returns the warnings about one move's databases.
    fn risks(&self, step: &Movement) -> Vec<String> {
        let reports = || self.observed.nodes.iter().filter_map(|node| node.report.as_ref());
        let causes = reports().flat_map(|report| &report.causes);
        let causes = causes.map(|(code, detail)| (code.as_str(), detail.as_str()));
        let mut risks = Vec::new();
        risks.extend(move_warnings::unflushed(causes, &step.source, &step.target));
        let pair = (step.source.clone(), step.target.clone());
        if reports().any(|report| report.shared_disks.contains(&pair)) {
            risks.push(move_warnings::shared_disk(&step.source, &step.target));
        }
        risks
    }

    /// Names the targets that serve chat and whose space is unknown, and the risks of the moves.
    pub(super) fn warnings(&self, steps: &[Movement]) -> Vec<String> {
        let copying = steps.iter().filter(|step| step.moves_data());
        let risks: BTreeSet<String> = copying.clone().flat_map(|step| self.risks(step)).collect();
        let targets: BTreeSet<&String> = copying.map(|step| &step.target).collect();
        let is_serving = |name: &&String| self.map.iter().any(|range| range.database == **name);
        let is_unknown = |name: &&String| capacity(&self.observed.cluster.spec, name).is_none();
        let warning =
            |name| format!("{name} serves chat and has no capacity, so its free space is not checked");
        targets
            .into_iter()
            .filter(is_serving)
            .filter(is_unknown)
            .map(warning)
            .chain(risks)
            .collect()
    }
}

/// Returns the cost of the longest chain of moves, if each starts once its databases are free and fewer than
/// `limit` are running.
fn critical_path(steps: &[Movement], limit: usize, cost: impl Fn(&Movement) -> f64) -> f64 {
    let mut pending: Vec<&Movement> = steps.iter().filter(|step| step.moves_data()).collect();
    let mut running: Vec<(f64, &Movement)> = Vec::new();
    let mut now = 0.0;
    loop {
        pending.retain(|step| {
            let waits =
                running.len() >= limit || running.iter().any(|(_, other)| other.shares_database(step));
            if !waits {
                running.push((now + cost(step), *step));
            }
            waits
        });
        let Some(end) = running.iter().map(|(end, _)| *end).reduce(f64::min) else {
            return now;
        };
        now = end;
        running.retain(|(end, _)| *end > now);
    }
}

fn holds_slots(layout: &[Range], database: &Database) -> bool {
    layout.iter().any(|range| range.database == database.name)
}
