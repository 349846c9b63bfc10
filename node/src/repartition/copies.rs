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
            | Phase::ReadyToCutOver
            | Phase::CuttingOver => (&mut copies.updated_from, &plan.source),
            Phase::Switched | Phase::RollingBack(Rollback::CatchingUp | Rollback::CuttingOver) => {
                (&mut copies.updated_from, &plan.target)
            }
            Phase::Publishing | Phase::ClosingWindow | Phase::Joining | Phase::Cleaning => {
                (&mut copies.frozen_in, &plan.source)
            }
            Phase::RollingBack(_) | Phase::Undoing(_) => (&mut copies.frozen_in, &plan.target),
            Phase::Preparing | Phase::Dividing | Phase::Completed | Phase::Ended(_) | Phase::RolledBack => {
                continue;
            }
        };
        databases.insert(name.clone());
    }
    copies
}
