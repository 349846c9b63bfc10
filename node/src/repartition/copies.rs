//! Derives from the control group's state where repartitions keep copies of rows.

use tim_core::control::ControlState;
use tim_core::repartition::{Phase, Rollback, abandoned};
use tim_node_runtime::databases::RowCopies;

pub(crate) fn row_copies(state: &ControlState) -> RowCopies {
    let mut copies = RowCopies {
        frozen_in: abandoned::holders(state),
        ..RowCopies::default()
    };
    for held in state.running() {
        let plan = &held.progress.plan;
        let (databases, name) = match held.progress.phase {
            _ if !plan.moves_data() => continue,
            Phase::Marking
            | Phase::Copying
            | Phase::CatchingUp
            | Phase::Verifying
            | Phase::ReadyToCutOver => (&mut copies.updated_from, &plan.source),
            Phase::Switched | Phase::RollingBack(Rollback::CatchingUp) => {
                (&mut copies.updated_from, &plan.target)
            }
            // Any node may open the target before the coordinator has recorded the cutover.
            Phase::CuttingOver
            | Phase::Publishing
            | Phase::ClosingWindow
            | Phase::Joining
            | Phase::Cleaning => (&mut copies.frozen_in, &plan.source),
            Phase::RollingBack(_) | Phase::Undoing(_) => (&mut copies.frozen_in, &plan.target),
            Phase::Preparing | Phase::Dividing | Phase::Completed | Phase::Ended(_) | Phase::RolledBack => {
                continue;
            }
        };
        databases.insert(name.clone());
    }
    copies
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn side_that_gives_up_the_range_counts_as_frozen_from_the_start_of_a_cutover() {
        for (phase, frozen) in [
            (Phase::ReadyToCutOver, None),
            (Phase::CuttingOver, Some("d0")),
            (Phase::RollingBack(Rollback::CatchingUp), None),
            (Phase::RollingBack(Rollback::CuttingOver), Some("d1")),
        ] {
            let mut held = crate::repartition::example("move");
            held.progress.phase = phase;
            let mut state = ControlState::default();
            state
                .repartitions
                .insert(held.progress.plan.operation.clone(), held);
            let copies = row_copies(&state);
            assert_eq!(copies.frozen_in.first().map(|name| name.as_str()), frozen);
        }
    }
}
