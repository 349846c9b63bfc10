//! Chooses the step to create next.

use super::{Steps, concurrency};
use crate::{
    databases::enumerate,
    observed::{Observed, RepartitionSummary, ReportedRange},
    repartition::{Kind, Movement, describe},
};

/// Returns the remaining steps that the map is ready for: the first, and with concurrent moves those that can
/// overtake the earlier ones.
pub(super) fn due<'m>(
    observed: &Observed,
    ranges: &[ReportedRange],
    remaining: &'m [Movement],
    fits: &dyn Fn(&[Movement]) -> bool,
) -> Vec<&'m Movement> {
    let is_sequential = concurrency(observed).is_sequential();
    let can_overtake = |index: usize, step: &Movement| {
        let is_ready = describe(&step.operation(), ranges).is_ok_and(|now| now == *step);
        let is_independent = !remaining[..index]
            .iter()
            .any(|earlier| earlier.shares_database(step));
        let fits_first = || {
            let mut reordered = remaining.to_vec();
            reordered[..=index].rotate_right(1);
            fits(&reordered)
        };
        // A merge removes a boundary, which an earlier step may need.
        is_ready && (is_independent || step.kind != Kind::Merge && fits_first())
    };
    let numbered = remaining.iter().enumerate();
    numbered
        .filter(|(index, step)| *index == 0 || !is_sequential && can_overtake(*index, step))
        .map(|(_, step)| step)
        .collect()
}

/// Returns the first of the `due` steps that can start beside the unfinished repartitions, or what they wait
/// for.
pub(super) fn next<'m>(
    observed: &Observed,
    ranges: &[ReportedRange],
    due: &[&'m Movement],
    steps: &Steps<'_>,
) -> Result<&'m Movement, String> {
    let mut earlier: Vec<&RepartitionSummary> = observed.repartitions.iter().collect();
    earlier.retain(|other| other.is_step || !other.blocked);
    earlier.sort_by_key(|other| (!other.started, other.created, &other.name));
    let concurrency = concurrency(observed);
    let awaited = |step: &Movement| concurrency.awaited(Some(step), &earlier, ranges);
    let Some(next) = due.iter().copied().find(|step| awaited(step).is_empty()) else {
        let mut awaited_by_any = earlier.clone();
        awaited_by_any.retain(|other| due.iter().any(|step| awaited(step).contains(other)));
        awaited_by_any.truncate(concurrency.limit as usize);
        return Err(waiting_for(&awaited_by_any));
    };
    if let Some(name) = steps.departing() {
        return Err(format!("waiting for {name}"));
    }
    if steps.is_map_late(due) {
        return Err("waiting for the nodes to report the new map".into());
    }
    Ok(next)
}

/// Names one whose wait an administrator can end, or else all.
fn waiting_for(awaited: &[&RepartitionSummary]) -> String {
    match awaited
        .iter()
        .find_map(|other| Some((&other.name, other.awaits?)))
    {
        Some((name, awaits)) => format!("waiting for {name}{}", awaits.explanation()),
        None => {
            let names: Vec<&String> = awaited.iter().map(|other| &other.name).collect();
            format!("waiting for {}", enumerate(&names))
        }
    }
}
