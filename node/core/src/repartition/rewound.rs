//! The end of a repartition whose source or target has gone back in time.

use super::{Ending, Kind, Phase};
use crate::control::Repartition;
use crate::map::PartitionMap;

/// The status shows a leading error code with its remedy.
const REWOUND: &str = "TIM-R129 a database went back in time";

/// Returns the phase in which a repartition ends, given who serves its range.
#[must_use]
pub fn outcome(running: &Repartition, map: &PartitionMap) -> Phase {
    let plan = &running.progress.plan;
    let range = map.range_of(plan.from);
    let has_its_bounds = match plan.kind {
        Kind::Split | Kind::Move => true,
        Kind::Merge => range.from < plan.from,
        Kind::Divide => range.from == plan.from,
    };
    let has_arrived = range.database == plan.target && has_its_bounds;
    match &running.progress.phase {
        Phase::Undoing(ending) if !has_arrived => Phase::Ended(ending.clone()),
        Phase::RollingBack(_) if range.database == plan.source => Phase::RolledBack,
        _ if has_arrived && !running.settings.wants_rollback() => Phase::Completed,
        _ => Phase::Ended(Ending::Failed(format!(
            "{REWOUND}; database {} serves the range",
            range.database
        ))),
    }
}
