//! How far a plan has got.

use tim_crds::{TimRepartition, cluster::BalancePlan};

use crate::repartition::Movement;

/// Shown until a move's cutover, and until the plan's last one.
const UNFINISHED_PERCENT_MAX: u32 = 99;

/// Updates the percentages of a plan that has begun.
pub(super) fn update(plan: &mut BalancePlan, remaining: &[Movement], steps: &[TimRepartition]) {
    for planned in &mut plan.moves {
        let remains = remaining.iter().any(|step| {
            let overlaps = step.from < planned.until && planned.from < step.until;
            overlaps && step.moves_data() && step.target == planned.target
        });
        planned.percent = if remains {
            // The estimate of the rows rises during a copy.
            let running = steps
                .iter()
                .find_map(|step| percent(step, planned.from, &planned.target));
            running.map(|percent| {
                percent
                    .max(planned.percent.unwrap_or(0))
                    .min(UNFINISHED_PERCENT_MAX)
            })
        } else {
            Some(100)
        };
    }
    // Every move counts, also an empty one.
    let sizes = plan
        .moves
        .iter()
        .map(|planned| (planned.bytes + 1, planned.percent.unwrap_or(0)));
    let done: u64 = sizes
        .clone()
        .map(|(size, percent)| size * u64::from(percent))
        .sum();
    let percent = done.checked_div(sizes.map(|(size, _)| size).sum());
    plan.percent = Some(percent.map_or(100, |percent| percent as u32));
}

/// Returns the progress of a step if it is running this move. The copy and the verification count equally.
fn percent(step: &TimRepartition, from: u32, target: &str) -> Option<u32> {
    let status = step.status.as_ref().filter(|status| !status.phase.is_final())?;
    let range = status
        .ranges
        .iter()
        .find(|range| range.from == from && range.target == target)?;
    if range.rows_estimated <= 0 {
        return Some(0);
    }
    u32::try_from(50 * (range.rows_copied + range.rows_verified) / range.rows_estimated).ok()
}
