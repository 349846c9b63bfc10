//! Plans the operations that turn a partition map into a layout.
//!
//! A layout is reached when every slot is on its database and no two ranges of one database meet at a slot
//! that the layout does not name. A boundary between two ranges of one database is never created for its own
//! sake.

use tim_crds::{SLOT_COUNT, TimClusterSpec, TimRepartition, cluster::Range, labels};

use crate::{
    observed::ReportedRange,
    repartition::{Kind, Movement},
};

/// Returns the operations, in order, that turn the map `ranges` into `layout`. Both may be in any order.
///
/// No sequence of splits, moves and merges copies fewer slots. Each slot moves at most once, except that a
/// slot which stays on its database moves out and back if a lower slot of its range must leave: a split moves
/// only the upper part.
pub fn steps(ranges: &[ReportedRange], layout: &[Range]) -> Vec<Movement> {
    let mut map: Vec<Range> = ranges
        .iter()
        .map(|range| Range {
            from: range.from,
            database: range.database.clone(),
        })
        .collect();
    map.sort_by_key(|range| range.from);
    let mut layout: Vec<&Range> = layout.iter().collect();
    layout.sort_by_key(|range| range.from);
    let mut steps = Vec::new();
    // Ranges are settled from the bottom up, so a merge never adds slots to a range that must still be split.
    let mut index = 0;
    while index < map.len() {
        let Some(step) = next(&map, index, &layout) else {
            index += 1;
            continue;
        };
        let database = step.target.clone();
        match step.kind {
            Kind::Split => {
                let from = step.from;
                map.insert(index + 1, Range { from, database });
            }
            Kind::Move => map[index].database = database,
            Kind::Merge => {
                map.remove(index);
                index -= 1;
            }
        }
        steps.push(step);
    }
    steps
}

/// Returns the next operation on `map[index]`, or `None` if that range is settled.
fn next(map: &[Range], index: usize, layout: &[&Range]) -> Option<Movement> {
    let range = &map[index];
    let until = map.get(index + 1).map_or(SLOT_COUNT, |next| next.from);
    let lowest = layout.iter().rposition(|wanted| wanted.from <= range.from)?;
    let overlapping = layout[lowest..].iter().filter(|wanted| wanted.from < until);
    let misplaced = overlapping.rev().find(|wanted| wanted.database != range.database);
    let from = misplaced.map_or(range.from, |wanted| wanted.from.max(range.from));
    let target = misplaced.map_or(&range.database, |wanted| &wanted.database);
    let joins = index > 0 && map[index - 1].database == *target && layout[lowest].from != range.from;
    let kind = if from > range.from {
        Kind::Split
    } else if joins {
        Kind::Merge
    } else if misplaced.is_some() {
        Kind::Move
    } else {
        return None;
    };
    Some(Movement {
        kind,
        range: range.from,
        from,
        until,
        source: range.database.clone(),
        target: target.clone(),
    })
}

/// Returns the layout with which a new cluster starts. If it is empty, the nodes divide the slots evenly.
pub fn initial(spec: &TimClusterSpec) -> Vec<Range> {
    if !spec.partitioning.mode.is_balanced() {
        return spec.partitioning.layout.clone();
    }
    let used = || {
        spec.databases
            .iter()
            .filter(|database| !database.spare && database.weight != Some(0))
    };
    let total: u32 = used().map(|database| database.weight.unwrap_or(1)).sum();
    let mut below = 0;
    let ranges = used().map(|database| {
        let from = SLOT_COUNT / total * below;
        below += database.weight.unwrap_or(1);
        Range {
            from,
            database: database.name.clone(),
        }
    });
    ranges.collect()
}

/// Returns the step number of a TimRepartition that the operator created for a layout, and `None` for any
/// other.
pub fn step_number(repartition: &TimRepartition) -> Option<i64> {
    let label = repartition
        .metadata
        .labels
        .as_ref()?
        .get(labels::LABEL_LAYOUT_STEP)?;
    label.parse::<u32>().ok().map(i64::from)
}

#[cfg(test)]
mod tests;
