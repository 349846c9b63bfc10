//! Turns a request into a plan for the current partition map, or into the reason why there is none.

use tim_catalogue::{Report, repartition as causes};
use tim_core::id::{DatabaseName, Epoch, Slot};
use tim_core::map::{HomePlacement, PartitionMap};
use tim_core::placement::SLOT_COUNT;
use tim_core::repartition::{Direction, Kind, OperationId, Plan, Settings};

/// A request to start a repartition.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) id: OperationId,
    /// First slot of the range that the operation names.
    pub(crate) from: Slot,
    pub(crate) operation: Operation,
    /// Write pause limit of the cutover; `None` for the default.
    pub(crate) max_pause_ms: Option<u64>,
    /// How many other repartitions may be running.
    pub(crate) others_max: u32,
    pub(crate) settings: Settings,
}

/// What to do with the range.
#[derive(Debug, Clone)]
pub(crate) enum Operation {
    /// Move the slots from `at` to the end of the range.
    Split {
        at: Slot,
        target: String,
    },
    Move {
        target: String,
    },
    Merge,
    /// Start a new range at `at`, in the same database.
    Divide {
        at: Slot,
    },
}

impl Request {
    fn kind(&self) -> Kind {
        match self.operation {
            Operation::Split { .. } => Kind::Split,
            Operation::Move { .. } => Kind::Move,
            Operation::Merge => Kind::Merge,
            Operation::Divide { .. } => Kind::Divide,
        }
    }

    /// Returns the first slot that moves.
    fn first_slot(&self) -> Slot {
        match self.operation {
            Operation::Split { at, .. } | Operation::Divide { at } => at,
            Operation::Move { .. } | Operation::Merge => self.from,
        }
    }

    /// Returns the target that the request names; a merge and a divide name none.
    pub(super) fn target(&self) -> Option<&str> {
        match &self.operation {
            Operation::Split { target, .. } | Operation::Move { target } => Some(target),
            Operation::Merge | Operation::Divide { .. } => None,
        }
    }

    /// Returns whether the operation would use a database on this map. The request need not be valid.
    pub(super) fn uses(&self, map: &PartitionMap, database: &DatabaseName) -> bool {
        map.range_of(self.first_slot()).database == *database
            || self.target_in(map).is_ok_and(|target| target == *database)
    }

    /// Refuses an operation id that `plan` already uses for something else.
    pub(super) fn check_repeated(&self, plan: &Plan) -> Result<(), Report> {
        let same_target = self.target().is_none_or(|target| plan.target.as_str() == target);
        if plan.kind == self.kind() && plan.from == self.first_slot() && same_target {
            return Ok(());
        }
        let detail = format!(
            "the operation id is already used by a {} at slot {} to \"{}\"",
            kind_name(plan.kind),
            plan.from,
            plan.target
        );
        Err(Report::new(&causes::STEP_REFUSED, detail))
    }

    /// Refuses slots that do not fit the map.
    pub(super) fn check_slots(&self, map: &PartitionMap) -> Result<(), Report> {
        let slot = self.first_slot();
        let is_split = matches!(self.kind(), Kind::Split | Kind::Divide);
        let cause = if is_split {
            &causes::SLOT_INVALID
        } else {
            &causes::RANGE_NOT_FOUND
        };
        let start = map.range_of(slot).from;
        let detail = if slot.0 >= SLOT_COUNT {
            format!("slot {slot} is out of range; the last slot is {}", SLOT_COUNT - 1)
        } else if is_split && start == slot {
            format!("a range already starts at slot {slot}")
        } else if is_split && start != self.from {
            format!(
                "slot {slot} is in the range that starts at {start}, not {}",
                self.from
            )
        } else if !is_split && start != slot {
            format!("slot {slot} is inside the range that starts at {start}")
        } else {
            return Ok(());
        };
        Err(Report::new(cause, detail))
    }

    /// Returns the database that receives the slots.
    pub(super) fn target_in(&self, map: &PartitionMap) -> Result<DatabaseName, Report> {
        let slot = self.first_slot();
        if self.kind() == Kind::Divide {
            return Ok(map.range_of(slot).database.clone());
        }
        let Some(name) = self.target() else {
            let below = map.range_below(slot).map(|below| below.database.clone());
            return below
                .ok_or_else(|| Report::new(&causes::NOTHING_TO_MERGE, "slot 0 starts the first range"));
        };
        let invalid = |detail: String| Report::new(&causes::TARGET_INVALID, detail);
        let target = DatabaseName::new(name).map_err(|error| invalid(format!("target database: {error}")))?;
        if map.range_of(slot).database == target {
            return Err(invalid(format!(
                "slot {slot} is already in database \"{target}\""
            )));
        }
        Ok(target)
    }

    /// Returns the plan. `homes` is the placement that suits the target's engine.
    pub(super) fn plan(&self, map: &PartitionMap, target: DatabaseName, homes: HomePlacement) -> Plan {
        let from = self.first_slot();
        let range = map.range_of(from);
        let newest = map.ranges().iter().map(|range| range.epoch.0).max().unwrap_or(0);
        Plan {
            operation: self.id.clone(),
            from,
            until: map.end_of(from),
            source: range.database.clone(),
            source_epoch: range.epoch,
            target,
            target_epoch: Epoch(newest + 1),
            homes,
            kind: self.kind(),
            direction: match self.settings.rollback_window_seconds {
                0 => Direction::OneWay,
                _ => Direction::Reversible {
                    source_homes: range.homes,
                },
            },
        }
    }
}

pub(super) fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Split => "split",
        Kind::Move => "move",
        Kind::Merge => "merge",
        Kind::Divide => "divide",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HALF: u32 = SLOT_COUNT / 2;

    fn target(from: u32, operation: Operation) -> Result<String, &'static str> {
        let databases =
            ["d0", "d1"].map(|name| (DatabaseName::new(name).unwrap(), HomePlacement::PerDatabase));
        let map = PartitionMap::even(&databases).unwrap();
        let request = Request {
            id: OperationId("test".to_owned()),
            from: Slot(from),
            operation,
            max_pause_ms: None,
            others_max: 0,
            settings: Settings::default(),
        };
        let target = request.check_slots(&map).and_then(|()| request.target_in(&map));
        target
            .map(|name| name.to_string())
            .map_err(|report| report.cause().code)
    }

    #[test]
    fn moves_and_merges_need_the_first_slot_of_a_range_and_another_place() {
        let move_to = |name: &str| Operation::Move {
            target: name.to_owned(),
        };
        assert_eq!(target(0, move_to("d1")).as_deref(), Ok("d1"));
        assert_eq!(target(HALF, Operation::Merge).as_deref(), Ok("d0"));
        for (from, operation, code) in [
            (1, move_to("d1"), "TIM-R116"),
            (u32::MAX, move_to("d0"), "TIM-R116"),
            (HALF + 1, Operation::Merge, "TIM-R116"),
            (0, Operation::Merge, "TIM-R117"),
            (HALF, move_to("d1"), "TIM-R101"),
            (HALF, move_to(""), "TIM-R101"),
        ] {
            assert_eq!(target(from, operation), Err(code), "from {from}");
        }
    }
}
