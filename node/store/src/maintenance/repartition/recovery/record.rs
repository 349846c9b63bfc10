//! Reconstructs repartitions from what their steps wrote to the fences. Either side is enough after the
//! cutover.

use std::collections::BTreeMap;

use tim_core::id::{DatabaseName, Epoch};
use tim_core::map::{PartitionMap, Range};
use tim_core::repartition::{Direction, OperationId, Plan};

use crate::sql::fence::{Fence, FenceState, Moving};

/// The stages of a repartition, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// The source serves the range and records changes.
    Marked,
    /// The cutover is decided.
    Moved,
    /// The target serves the range and records changes for a rollback.
    WindowOpen,
    /// A rollback is decided.
    MovedBack,
}

/// A repartition as the fences record it.
#[derive(Debug)]
pub(super) struct Record {
    /// The forward plan. Home placements are those of the range's current database.
    pub(super) plan: Plan,
    pub(super) stage: Stage,
    pub(super) cutovers: u32,
    /// No later repartition has left a trace on its databases or slots, so it can be unfinished.
    pub(super) is_latest: bool,
    /// The highest epoch that it has written or, before its cutover, will write.
    epoch: Epoch,
}

/// Returns the highest epoch of the plan's slots and of the ranges of its databases. Only those rise in the
/// order of the repartitions, because others may run concurrently.
pub(super) fn newest_epoch(map: &PartitionMap, plan: &Plan) -> Epoch {
    let is_related = |range: &&Range| {
        plan.uses(&range.database) || (range.from < plan.until && plan.from < map.end_of(range.from))
    };
    let epochs = map.ranges().iter().filter(is_related).map(|range| range.epoch);
    epochs.max().unwrap_or(Epoch(0))
}

/// Returns whether a repartition that shares a database with `plan` is still copying, or has reached `epoch`.
pub(super) fn has_successor(records: &[Record], plan: &Plan, epoch: Epoch) -> bool {
    records.iter().any(|other| {
        other.plan.operation != plan.operation
            && other.plan.shares_database(plan)
            && (other.stage == Stage::Marked || other.epoch >= epoch)
    })
}

/// Returns one record per repartition, from the fence that shows its latest stage.
pub(super) fn collect(fences: &[(DatabaseName, Fence)], map: &PartitionMap) -> Vec<Record> {
    let mut found: Vec<Record> = fences
        .iter()
        .filter_map(|(database, fence)| read(database, fence, fences, map))
        .collect();
    found.sort_by_key(|record| (record.stage, record.epoch));
    let by_operation = found
        .into_iter()
        .map(|record| (record.plan.operation.clone(), record));
    let mut records: Vec<Record> = BTreeMap::from_iter(by_operation).into_values().collect();
    for index in 0..records.len() {
        let Record {
            plan, stage, epoch, ..
        } = &records[index];
        let is_followed =
            newest_epoch(map, plan) > *epoch || has_successor(&records, plan, Epoch(epoch.0 + 1));
        records[index].is_latest = *stage == Stage::Marked || !is_followed;
    }
    records
}

/// Returns the epoch that a cutover will give the range. Without the target's fence, it is a guess, and a
/// wrong one fails the repartition before its cutover.
fn planned_epoch(moving: &Moving, fences: &[(DatabaseName, Fence)], map: &PartitionMap) -> Epoch {
    let incoming = fences.iter().find(|(database, fence)| {
        *database == moving.other
            && fence.state == FenceState::Incoming
            && fence.belongs_to(&moving.operation)
    });
    let newest = map.ranges().iter().map(|range| range.epoch.0).max();
    incoming.map_or(Epoch(newest.unwrap_or(0) + 1), |(_, fence)| fence.epoch)
}

fn read(
    database: &DatabaseName,
    fence: &Fence,
    fences: &[(DatabaseName, Fence)],
    map: &PartitionMap,
) -> Option<Record> {
    let moving = fence.moving.as_ref()?;
    let joined = u64::from(fence.from < moving.from && moving.other != *database);
    // The stage, whether this database is the forward source, and how often the epoch has risen since the
    // cutover.
    let (stage, is_source, raises) = match (&fence.state, fence.copying, moving.reverse) {
        (FenceState::Incoming, ..) => return None,
        // The remainder of a fence that a later repartition has cut.
        (FenceState::Moved(_), ..) if fence.from != moving.from => return None,
        (FenceState::Moved(_), _, false) => (Stage::Moved, true, 0),
        (FenceState::Moved(_), _, true) => (Stage::MovedBack, false, 1),
        (_, true, false) => (Stage::Marked, true, 0),
        (_, true, true) => (Stage::WindowOpen, false, 0),
        (_, false, false) => (Stage::Moved, false, joined),
        (_, false, true) => (Stage::MovedBack, true, 1 + joined),
    };
    let epoch = match stage {
        Stage::Marked => planned_epoch(moving, fences, map),
        _ => fence.epoch,
    };
    let (source, target) = if is_source {
        (database, &moving.other)
    } else {
        (&moving.other, database)
    };
    let homes = map.range_of(moving.from).homes;
    let plan = Plan {
        operation: OperationId(moving.operation.clone()),
        from: moving.from,
        until: fence.to,
        source: source.clone(),
        // Wrong after the cutover, when no remaining step reads it.
        source_epoch: fence.epoch,
        target: target.clone(),
        target_epoch: Epoch(epoch.0.saturating_sub(raises)),
        homes,
        kind: moving.kind,
        direction: if moving.reversible {
            Direction::Reversible { source_homes: homes }
        } else {
            Direction::OneWay
        },
    };
    Some(Record {
        plan,
        stage,
        cutovers: u32::try_from(fence.closings).unwrap_or(u32::MAX),
        is_latest: false,
        epoch,
    })
}
