//! Validates a plan against the partition map, and computes the resulting map.

use super::Refused;
use crate::map::{BadMap, PartitionMap, Range};
use crate::repartition::{Kind, MapChange, Plan};

fn bad<T>(reason: impl Into<String>) -> Result<T, Refused> {
    Err(Refused::BadPlan(reason.into()))
}

/// Checks a plan against the map at its start.
pub(super) fn check_plan(map: &PartitionMap, plan: &Plan) -> Result<(), Refused> {
    if plan.from >= plan.until {
        return bad(format!("no slots from {} to {}", plan.from, plan.until));
    }
    let range = map.range_of(plan.from);
    match (plan.kind, range.from == plan.from) {
        (Kind::Split | Kind::Divide, true) => {
            return bad(format!("a range already starts at slot {}", plan.from));
        }
        (Kind::Move | Kind::Merge, false) => {
            return bad(format!(
                "no range starts at slot {}; its range starts at {}",
                plan.from, range.from
            ));
        }
        _ => {}
    }
    if map.end_of(plan.from) != plan.until {
        return bad(format!(
            "the range of slot {} ends at {}",
            plan.from,
            map.end_of(plan.from)
        ));
    }
    if range.database != plan.source || range.epoch != plan.source_epoch {
        return bad(format!(
            "slot {} is in {} at epoch {}",
            plan.from, range.database, range.epoch
        ));
    }
    match plan.kind {
        Kind::Merge => check_merge(map, plan)?,
        Kind::Divide if plan.moves_data() => return bad("a divide has no target"),
        Kind::Divide if plan.is_reversible() => {
            return bad("a divide moves nothing, so there is nothing to roll back; omit the rollback window");
        }
        Kind::Split | Kind::Move if !plan.moves_data() => {
            return bad("source and target are the same database");
        }
        Kind::Split | Kind::Move | Kind::Divide => {}
    }
    if plan.target_epoch <= plan.source_epoch {
        return bad("the target's epoch must be higher than the source's");
    }
    if plan.is_reverse() {
        return bad("a reverse plan cannot be started");
    }
    Ok(())
}

fn check_merge(map: &PartitionMap, plan: &Plan) -> Result<(), Refused> {
    let Some(below) = map.range_below(plan.from) else {
        return bad("the first range has no range below it; merge the next range instead");
    };
    if below.database != plan.target {
        return bad(format!(
            "the range below slot {} is in {}",
            plan.from, below.database
        ));
    }
    if plan.target_epoch <= below.epoch {
        return bad("the target's epoch must be higher than that of the range below");
    }
    if plan.is_reversible() && !plan.moves_data() {
        return bad(
            "both ranges are in one database, so there is nothing to roll back; omit the rollback window",
        );
    }
    Ok(())
}

/// Returns the map after `change`, or `None` if it already contains it.
pub(super) fn changed(
    map: &PartitionMap,
    plan: &Plan,
    change: MapChange,
) -> Result<Option<PartitionMap>, Refused> {
    let next = match change {
        MapChange::Move if plan.is_plain_split() => return split(map, plan),
        MapChange::Move => moved(map, plan),
        MapChange::Join if plan.kind == Kind::Merge => joined(map, plan),
        MapChange::MoveBack if plan.is_reversible() => moved(map, &plan.reversed()),
        MapChange::Join if plan.is_reversible() && plan.kind == Kind::Split => joined(map, &plan.reversed()),
        MapChange::MoveBack | MapChange::Join => return bad("the plan does not include this change"),
    };
    next.transpose().or_else(|error| bad(error.to_string()))
}

/// Applies a plain split. The first release applies the same log entry, so the result must not change.
fn split(map: &PartitionMap, plan: &Plan) -> Result<Option<PartitionMap>, Refused> {
    let present = map.range_of(plan.from);
    if present.from == plan.from && present.epoch >= plan.target_epoch {
        return Ok(None);
    }
    check_plan(map, plan)?;
    map.split(plan.from, plan.target.clone(), plan.homes, plan.target_epoch)
        .map(Some)
        .or_else(|error| bad(error.to_string()))
}

fn moved(map: &PartitionMap, plan: &Plan) -> Option<Result<PartitionMap, BadMap>> {
    let range = Range {
        from: plan.from,
        database: plan.target.clone(),
        epoch: plan.target_epoch,
        homes: plan.homes,
    };
    (map.range_of(plan.from).epoch < range.epoch).then(|| map.assign(range, plan.until))
}

fn joined(map: &PartitionMap, plan: &Plan) -> Option<Result<PartitionMap, BadMap>> {
    let range = Range {
        epoch: plan.joined_epoch(),
        ..map.range_below(plan.from)?.clone()
    };
    (map.range_of(plan.from).epoch < range.epoch).then(|| map.assign(range, plan.until))
}
