//! A repartition continues from the fences after the control group has lost all or part of its record.

use tim_core::control::{ControlState, StartOptions};
use tim_core::id::Term;
use tim_core::repartition::{Ending, OperationId, Phase, Plan, Progress, Step};
use tim_store::{Store, StoreError};

use super::coordinated::Coordination;
use super::fixture::*;
use crate::support::{Engine, on_every_engine, whole};

on_every_engine!(old_coordinator_is_fenced_off);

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
    let mut coordination = Coordination {
        store: store.clone(),
        progress: state.running().unwrap().progress.clone(),
        term: NEW_TERM.0,
        begun: std::time::Instant::now(),
    };
    assert!(coordination.lead(200).await, "{:?}", coordination.progress);
    coordination.progress.phase
}

async fn old_coordinator_is_fenced_off(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    split.copied(&store).await;
    split.step(&store, Step::Close { attempt: 1 }).await;
    let map = whole("d0");
    assert_eq!(store.highest_term(&map).await.unwrap(), Term(1));
    store.raise_terms(&map, NEW_TERM).await.unwrap();
    assert_eq!(store.highest_term(&map).await.unwrap(), NEW_TERM);
    let late = store
        .run_step(&split.plan, Term(2), &Step::Move { attempt: 1 })
        .await;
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
        let (store, plan, filled) = (split.node().await, &split.plan, pairs(4));
        fill(&store, &filled).await;
        split.copied(&store).await;
        let mut map = whole("d0");
        if has_moved {
            cut_over(&split, &store).await;
            map = map
                .split(HALF, plan.target.clone(), plan.homes, plan.target_epoch)
                .unwrap();
        }
        store.raise_terms(&map, NEW_TERM).await.unwrap();
        let state = store
            .reconcile(surviving_state(plan, known), map.clone())
            .await
            .unwrap();
        assert_eq!(state.map, Some(map));
        let resumed = &state.running().unwrap().progress.plan;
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
async fn split_that_was_being_undone_is_cleaned_up() {
    let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
    let store = split.node().await;
    fill(&store, &pairs(2)).await;
    split.copied(&store).await;
    split.step(&store, Step::UnmarkSource).await;
    let stale = surviving_state(&split.plan, Some(Phase::CuttingOver));
    let state = store.reconcile(stale.clone(), whole("d0")).await.unwrap();
    assert!(matches!(
        resume(&store, &state).await,
        Phase::Ended(Ending::Failed(_))
    ));
    assert_eq!(fences(&store, "d1").await, []);
    let state = store.reconcile(stale, whole("d0")).await.unwrap();
    assert_eq!(state.running(), None, "nothing is left to undo");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_split_replaces_a_stale_one_and_the_map_never_goes_back() {
    let split = Split::new(Engine::Sqlite, Engine::Sqlite).await;
    let (store, plan) = (split.node().await, &split.plan);
    split.copied(&store).await;
    let earlier = Plan {
        operation: OperationId("cancelled".to_owned()),
        ..plan.clone()
    };
    let stale = surviving_state(&earlier, Some(Phase::Marking));
    let state = store.reconcile(stale, whole("d0")).await.unwrap();
    assert_eq!(state.running().unwrap().progress.plan.operation, plan.operation);
    assert!(state.repartitions[&earlier.operation].progress.phase.is_final());

    let newer = whole("d0")
        .split(HALF, plan.target.clone(), plan.homes, plan.target_epoch)
        .ok();
    let ahead = ControlState {
        map: newer.clone(),
        ..ControlState::default()
    };
    assert_eq!(store.reconcile(ahead, whole("d0")).await.unwrap().map, newer);
}
