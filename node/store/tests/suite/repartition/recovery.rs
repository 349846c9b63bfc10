//! A repartition continues from the fences after the control group has lost all or part of its record.

use tim_core::control::{ControlState, StartOptions};
use tim_core::id::{Epoch, Slot, Term};
use tim_core::map::{HomePlacement, PartitionMap};
use tim_core::placement::SLOT_COUNT;
use tim_core::repartition::{Ending, Kind, OperationId, Phase, Plan, Progress, Step};
use tim_store::{Store, StoreError, migration, repartition};

use super::coordinated::Coordination;
use super::fixture::*;
use crate::support::{Engine, Fresh, database_name, on_every_engine, whole, within_limit};

on_every_engine!(
    old_coordinator_is_fenced_off,
    #[ignore = "slow"]
    full_rollback_and_merge_survive_losing_the_control_state
);

const NEW_TERM: Term = Term(1_000);

fn surviving_state(plan: &Plan, phase: Option<Phase>) -> ControlState {
    let mut state = ControlState {
        map: Some(whole("d0")),
        ..ControlState::default()
    };
    if let Some(phase) = phase {
        let progress = Progress {
            phase,
            cutovers: 1,
            ..Progress::new(plan.clone())
        };
        state.insert(progress, StartOptions::default());
    }
    state
}

async fn cut_over(split: &Split, store: &Store) {
    for step in [
        Step::Close { attempt: 1 },
        Step::Move { attempt: 1 },
        Step::OpenTarget,
    ] {
        split.step(store, step).await;
    }
}

/// Runs a coordinator of the new group to the end, and returns the final phase.
async fn resume(store: &Store, state: &ControlState) -> Phase {
    let mut coordination = Coordination::new(store);
    coordination.state = state.clone();
    coordination.term = NEW_TERM.0;
    coordination.run().await
}

async fn old_coordinator_is_fenced_off(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    split.copied(&store).await;
    split.step(&store, Step::Close { attempt: 1 }).await;
    let map = whole("d0");
    assert_eq!(repartition::highest_term(&store, &map).await.unwrap(), Term(1));
    repartition::raise_terms(&store, &map, NEW_TERM).await.unwrap();
    assert_eq!(repartition::highest_term(&store, &map).await.unwrap(), NEW_TERM);
    let late = repartition::run_step(&store, &split.plan, Term(2), &Step::Move { attempt: 1 }).await;
    assert!(matches!(late, Err(StoreError::StaleTerm { .. })), "{late:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn split_completes_from_a_stale_or_missing_record() {
    for (has_moved, known) in [
        (false, None),
        (false, Some(Phase::Marking)),
        (true, None),
        (true, Some(Phase::Copying)),
    ] {
        let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
        let store = split.node().await;
        let plan = &split.plan;
        let filled = pairs(4);
        fill(&store, &filled).await;
        split.copied(&store).await;
        let mut map = whole("d0");
        if has_moved {
            cut_over(&split, &store).await;
            map = map
                .split(HALF, plan.target.clone(), plan.homes, plan.target_epoch)
                .unwrap();
        }
        repartition::raise_terms(&store, &map, NEW_TERM).await.unwrap();
        let state = repartition::reconcile(&store, surviving_state(plan, known), map.clone())
            .await
            .unwrap();
        assert_eq!(state.map, Some(map));
        let resumed = &state.running()[0].progress.plan;
        assert_eq!(
            (&resumed.operation, resumed.target_epoch),
            (&plan.operation, plan.target_epoch)
        );
        assert_eq!(resume(&store, &state).await, Phase::Completed);
        check_filled(&store, &filled).await;
        let text = format!("SELECT COUNT(*) FROM tim_message WHERE slot >= {}", HALF.0);
        assert_eq!(split.source.sql(&text).await, "0");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn divide_completes_from_a_stale_record() {
    for has_divided in [false, true] {
        let mut split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
        split.plan.kind = Kind::Divide;
        split.plan.target = database_name("d0");
        let store = split.node().await;
        migration::prepare(&store.database(&database_name("d1")).unwrap())
            .await
            .unwrap();
        if has_divided {
            split.step(&store, Step::Divide).await;
        }
        let stale = surviving_state(&split.plan, Some(Phase::Preparing));
        let state = repartition::reconcile(&store, stale, map_of_fences(&store).await)
            .await
            .unwrap();
        let phase = match state.running().first() {
            Some(_) => resume(&store, &state).await,
            None => state.repartitions[&split.plan.operation].progress.phase.clone(),
        };
        assert_eq!((phase, fences(&store, "d0").await.len()), (Phase::Completed, 2));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn split_that_was_being_undone_is_cleaned_up() {
    let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
    let store = split.node().await;
    fill(&store, &pairs(2)).await;
    split.copied(&store).await;
    split.step(&store, Step::UnmarkSource).await;
    let stale = surviving_state(&split.plan, Some(Phase::CuttingOver));
    let state = repartition::reconcile(&store, stale.clone(), whole("d0"))
        .await
        .unwrap();
    assert!(matches!(
        resume(&store, &state).await,
        Phase::Ended(Ending::Failed(_))
    ));
    assert_eq!(fences(&store, "d1").await, []);
    let state = repartition::reconcile(&store, stale, whole("d0")).await.unwrap();
    assert!(state.running().is_empty(), "nothing is left to undo");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_split_replaces_a_stale_one_and_the_map_never_goes_back() {
    let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
    let store = split.node().await;
    let plan = &split.plan;
    split.copied(&store).await;
    let earlier = Plan {
        operation: OperationId("cancelled".to_owned()),
        ..plan.clone()
    };
    let stale = surviving_state(&earlier, Some(Phase::Marking));
    let state = repartition::reconcile(&store, stale, whole("d0")).await.unwrap();
    assert_eq!(state.running()[0].progress.plan.operation, plan.operation);
    assert!(state.repartitions[&earlier.operation].progress.phase.is_final());

    let newer = whole("d0")
        .split(HALF, plan.target.clone(), plan.homes, plan.target_epoch)
        .ok();
    let ahead = ControlState {
        map: newer.clone(),
        ..ControlState::default()
    };
    assert_eq!(
        repartition::reconcile(&store, ahead, whole("d0"))
            .await
            .unwrap()
            .map,
        newer
    );
}

/// Replaces the control state with one that is rebuilt from the fences alone.
async fn lose_state(coordination: &mut Coordination) {
    let store = &coordination.store;
    let map = map_of_fences(store).await;
    coordination.term = repartition::highest_term(store, &map).await.unwrap().0 + 1;
    repartition::raise_terms(store, &map, Term(coordination.term))
        .await
        .unwrap();
    coordination.state = repartition::reconcile(store, ControlState::default(), map)
        .await
        .unwrap();
}

/// Loses the state after one step, then after two, and so on. The administrator repeats the request in the
/// window.
async fn run_losing_state(coordination: &mut Coordination, rollback: bool) -> Phase {
    let started = coordination.progress().plan.clone();
    for steps in 1.. {
        if coordination.lead(steps).await && coordination.progress().phase.is_final() {
            break;
        }
        lose_state(coordination).await;
        let plan = &coordination.progress().plan;
        assert_eq!(
            (&plan.operation, &plan.source, &plan.target, plan.target_epoch),
            (
                &started.operation,
                &started.source,
                &started.target,
                started.target_epoch
            )
        );
        assert_eq!(
            (plan.from, plan.until, plan.kind),
            (started.from, started.until, started.kind)
        );
        if coordination.progress().can_roll_back() {
            coordination.end_window(rollback);
        }
    }
    coordination.progress().phase.clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_and_merge_survive_losing_the_control_state() {
    within_limit(full_rollback_and_merge_survive_losing_the_control_state(
        Engine::Sqlite,
    ))
    .await;
}

async fn full_rollback_and_merge_survive_losing_the_control_state(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let filled = pairs(4);
    fill(&store, &filled).await;
    let mut coordination = Coordination::new(&store);

    coordination.start(Kind::Split, "d1", 60);
    assert_eq!(coordination.run().await, Phase::Switched);
    assert_eq!(run_losing_state(&mut coordination, true).await, Phase::RolledBack);
    assert_eq!(
        (coordination.map().ranges().len(), upper_rows(&split.target).await),
        (1, 0)
    );

    coordination.start(Kind::Split, "d1", 0);
    assert_eq!(coordination.run().await, Phase::Completed);
    coordination.start(Kind::Merge, "d0", 60);
    // Recovered while copying, it is still a merge with a rollback window.
    assert!(!coordination.lead(4).await);
    lose_state(&mut coordination).await;
    assert_eq!(coordination.run().await, Phase::Switched);
    assert_eq!(run_losing_state(&mut coordination, false).await, Phase::Completed);
    assert_eq!(
        (coordination.map().ranges().len(), upper_rows(&split.target).await),
        (1, 0)
    );

    store.remove(&database_name("d1"));
    lose_state(&mut coordination).await;
    assert!(
        coordination.state.running().is_empty(),
        "a removed database needs no cleanup"
    );
    check_filled_in(&store, coordination.map(), &filled).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_record_ends_as_the_fences_show() {
    for (rollback, end) in [(true, Phase::RolledBack), (false, Phase::Completed)] {
        let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
        let store = split.node().await;
        let mut coordination = Coordination::new(&store);
        coordination.start(Kind::Split, "d1", 60);
        let before_copy = coordination.state.clone();
        coordination.run().await;
        let in_window = coordination.state.clone();
        coordination.end_window(rollback);
        coordination.run().await;
        for stale in [before_copy, in_window] {
            let map = map_of_fences(&store).await;
            coordination.state = repartition::reconcile(&store, stale, map.clone()).await.unwrap();
            if coordination.progress().can_roll_back() {
                // It comes too late, and must not revive the cleaned source.
                coordination.end_window(true);
            }
            assert_eq!(coordination.run().await, end);
            assert_eq!((coordination.map(), &map_of_fences(&store).await), (&map, &map));
        }
    }
}

/// The later repartition has the higher epoch and cuts over first, so the map's version stays behind.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_repartitions_are_recovered_in_any_order_of_their_cutovers() {
    // How many have cut over, and whether the state knows them.
    for (switched, is_known) in [0, 1, 2]
        .into_iter()
        .flat_map(|count| [(count, false), (count, true)])
    {
        let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
        let others = [Fresh::new(Engine::Sqlite).await, Fresh::new(Engine::Sqlite).await];
        let (store, _) = crate::support::node_with(
            crate::support::CLUSTER,
            crate::support::KEY,
            "d0",
            &split.source.dsn,
        );
        let dsns = [
            ("d1", &split.target.dsn),
            ("d2", &others[0].dsn),
            ("d3", &others[1].dsn),
        ];
        store
            .configure(dsns.map(|(name, dsn)| (database_name(name), dsn)))
            .unwrap();
        let holders = ["d0", "d2"].map(|name| (database_name(name), HomePlacement::PerConversation));
        let first = PartitionMap::even(&holders).unwrap();
        for name in ["d0", "d1", "d2", "d3"] {
            migration::prepare(&store.database(&database_name(name)).unwrap())
                .await
                .unwrap();
        }
        for (name, _) in &holders {
            migration::create_fences(&store.database(name).unwrap(), &first)
                .await
                .unwrap();
        }
        let plan = |source, target, from, until, epoch| Plan {
            operation: OperationId(format!("to-{target}")),
            from,
            until,
            source: database_name(source),
            target: database_name(target),
            target_epoch: Epoch(epoch),
            kind: Kind::Move,
            ..split.plan.clone()
        };
        let plans = [
            plan("d2", "d3", HALF, Slot(SLOT_COUNT), 5),
            plan("d0", "d1", Slot(0), HALF, 2),
        ];
        let mut state = ControlState {
            map: Some(first),
            ..ControlState::default()
        };
        for (index, plan) in plans.iter().enumerate() {
            let mut steps = vec![Step::PrepareTarget, Step::MarkSource];
            if index < switched {
                steps.extend([
                    Step::Close { attempt: 1 },
                    Step::Move { attempt: 1 },
                    Step::OpenTarget,
                ]);
            }
            for step in steps {
                repartition::run_step(&store, plan, Term(1), &step).await.unwrap();
            }
            if index == 0 {
                state.map = Some(map_of_fences(&store).await);
            }
            if is_known {
                state.insert(Progress::new(plan.clone()), StartOptions::default());
            }
        }

        let map = map_of_fences(&store).await;
        let mut coordination = Coordination::new(&store);
        coordination.state = repartition::reconcile(&store, state, map.clone()).await.unwrap();
        let case = format!("{switched} switched, known: {is_known}");
        assert_eq!(coordination.map().ranges(), map.ranges(), "{case}");
        assert_eq!(coordination.state.running().len(), 2, "{case}");
        coordination.term = NEW_TERM.0;
        coordination.run().await;
        coordination.run().await;
        for plan in &plans {
            let held = &coordination.state.repartitions[&plan.operation].progress;
            let range = coordination.map().range_of(plan.from);
            assert_eq!(
                (&held.phase, &range.database, range.epoch),
                (&Phase::Completed, &plan.target, plan.target_epoch),
                "{case}"
            );
        }
    }
}
