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

/// Returns a partition map as a sorted layout.
pub fn of(ranges: &[ReportedRange]) -> Vec<Range> {
    let ranges = ranges.iter().map(|range| Range {
        from: range.from,
        database: range.database.clone(),
    });
    let mut layout: Vec<Range> = ranges.collect();
    layout.sort_by_key(|range| range.from);
    layout
}

/// Returns the operations, in order, that turn the sorted `map` into `layout`, which may be in any order. No
/// sequence of the available operations copies fewer slots.
pub fn steps(map: &[Range], layout: &[Range]) -> Vec<Movement> {
    converge(&mut map.to_vec(), layout)
}

/// Like [`steps`], but first gives each of the intervals `[from, until)` to its databases, in their order.
pub fn steps_in_order(map: &[Range], layout: &[Range], intervals: &[(u32, u32)]) -> Vec<Movement> {
    let mut map = map.to_vec();
    let mut steps = Vec::new();
    for &(from, until) in intervals {
        let starts = map.iter().chain(layout).map(|range| range.from).chain([from]);
        let mut inside = starts.filter(|slot| (from..until).contains(slot));
        if inside.all(|slot| holder(&map, slot) == holder(layout, slot)) {
            continue;
        }
        // Other boundaries stay, because a later interval may need them.
        let outside = map
            .iter()
            .map(|range| range.from)
            .filter(|slot| !(from..until).contains(slot));
        let wanted = layout
            .iter()
            .map(|range| range.from)
            .filter(|slot| (from..until).contains(slot));
        let mut starts: Vec<u32> = outside.chain(wanted).collect();
        starts.extend((until < SLOT_COUNT).then_some(until));
        let joins = from > 0 && holder(&map, from - 1) == holder(layout, from);
        starts.extend((!joins).then_some(from));
        let ranges = starts.into_iter().filter_map(|slot| {
            let source = if (from..until).contains(&slot) {
                layout
            } else {
                &map
            };
            let database = holder(source, slot)?.to_owned();
            Some(Range { from: slot, database })
        });
        let mut intermediate: Vec<Range> = ranges.collect();
        intermediate.sort_by_key(|range| range.from);
        intermediate.dedup();
        steps.extend(converge(&mut map, &intermediate));
    }
    steps.extend(converge(&mut map, layout));
    steps
}

pub(crate) fn holder(layout: &[Range], slot: u32) -> Option<&str> {
    let below = layout.iter().filter(|range| range.from <= slot);
    Some(&below.max_by_key(|range| range.from)?.database)
}

/// Changes `map` until it has reached `layout`, and returns the operations.
fn converge(map: &mut Vec<Range>, layout: &[Range]) -> Vec<Movement> {
    let mut layout: Vec<&Range> = layout.iter().collect();
    layout.sort_by_key(|range| range.from);
    let mut steps = Vec::new();
    // Ranges are settled from the bottom up, so a merge never adds slots to a range that must still be split.
    let mut index = 0;
    while index < map.len() {
        let Some(step) = next(map, index, &layout) else {
            index += 1;
            continue;
        };
        let database = step.target.clone();
        match step.kind {
            Kind::Split | Kind::Divide => {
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
    let overlapping = &layout[lowest..layout.partition_point(|wanted| wanted.from < until)];
    let highest = overlapping
        .iter()
        .rposition(|wanted| wanted.database != range.database);
    let misplaced = highest.map(|place| overlapping[place]);
    let staying = highest.and_then(|place| overlapping.get(place + 1));
    let movement = |kind, from, target: &String| Movement {
        kind,
        range: range.from,
        from,
        until,
        source: range.database.clone(),
        target: target.clone(),
    };
    if let Some(staying) = staying {
        return Some(movement(Kind::Divide, staying.from, &range.database));
    }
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
    Some(movement(kind, from, target))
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
