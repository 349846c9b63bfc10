//! Which repartitions may run at once.

use super::*;

/// Moves the range of database `source` out of four.
fn start(source: u32, target: &str, others_max: u32) -> Command {
    let plan = Plan {
        from: Slot(source * SLOT_COUNT / 4),
        until: Slot((source + 1) * SLOT_COUNT / 4),
        source: name(&format!("d{source}")),
        target: name(target),
        kind: Kind::Move,
        ..plan(&format!("from-d{source}"))
    };
    let mut start = Start::from(plan);
    start.options.others_max = others_max;
    Command::Start(start)
}

#[test]
fn repartitions_run_at_once_up_to_the_limit_unless_they_share_a_database() {
    let databases = ["d0", "d1", "d2", "d3"].map(|database| (name(database), HomePlacement::PerDatabase));
    let mut state = ControlState::default();
    state.apply(Command::Initialise(PartitionMap::even(&databases).unwrap()));
    let id = |source: u32| OperationId(format!("from-d{source}"));
    let behind = |source| Response::Refused(Refused::Running(id(source)));
    assert_eq!(state.apply(start(0, "a", 0)), Response::Done);
    for refused in [start(1, "b", 0), start(1, "a", 1), start(1, "d0", 1)] {
        assert_eq!(state.apply(refused), behind(0));
    }
    assert_eq!(state.apply(start(1, "b", 1)), Response::Done);
    assert_eq!(state.apply(start(2, "c", 1)), behind(1));

    state.repartitions.get_mut(&id(1)).unwrap().progress.phase = Phase::Switched;
    assert_eq!(state.apply(start(2, "b", 1)), behind(1));
    assert_eq!(state.apply(start(2, "c", 1)), Response::Done);
    assert_eq!(state.running().len(), 3);
}
