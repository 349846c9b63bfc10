//! Moves of whole ranges, merges and divides, alone and in sequence.

use tim_core::conversation::FenceRefusal;
use tim_core::id::{Epoch, Slot, Term};
use tim_core::placement::{self, SLOT_COUNT};
use tim_core::repartition::{Done, Kind, Phase, Plan, Step};
use tim_store::{Store, StoreError, migration, repartition};

use super::coordinated::Coordination;
use super::fixture::*;
use super::writers::{Load, Writers};
use crate::support::{EPOCH, Engine, Fresh, Pair, Raw, database_name, on_every_engine, until, within_limit};

on_every_engine!(
    #[ignore = "slow"]
    full_ranges_move_roll_back_and_merge_under_load,
    divided_range_lets_its_lower_part_move_alone,
    join_refuses_old_epochs_and_busy_ranges,
    join_waits_for_transactions_on_either_fence,
);

async fn full_ranges_move_roll_back_and_merge_under_load(engine: Engine) {
    run_sequence([engine; 3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn ranges_move_roll_back_and_merge_across_engines() {
    within_limit(run_sequence([Engine::Sqlite, Engine::Postgres, Engine::MariaDb])).await;
}

/// A pair in each half of the slots.
fn lower_and_upper(prefix: &str) -> [Pair; 2] {
    [false, true].map(|upper| {
        let mut pairs = (0..).map(|number| Pair::new(prefix, &format!("peer-{number}")));
        pairs
            .find(|pair| (placement::slot(&pair.id.0) >= HALF) == upper)
            .unwrap()
    })
}

async fn run_sequence(engines: [Engine; 3]) {
    let split = Split::new(engines[0], engines[1]).await;
    let third = Fresh::new(engines[2]).await;
    let node = async || {
        let store = split.node().await;
        store.configure([(database_name("d2"), &third.dsn)]).unwrap();
        for name in store.databases() {
            migration::prepare(&store.database(&name).unwrap()).await.unwrap();
        }
        store
    };
    let store = node().await;
    let filled = pairs(4);
    fill(&store, &filled).await;
    let mut writers = Writers::paused();
    for pair in lower_and_upper("writer") {
        writers.add(node().await, pair).await;
    }
    writers.set(Load::All);

    let mut coordination = Coordination::new(&store);
    let databases = [("d0", &split.source), ("d1", &split.target), ("d2", &third)];
    // The operation, its target, how its window ends, and the databases of the ranges afterwards.
    for (kind, target, rollback, expected) in [
        (Kind::Split, 1, None, ["d0", "d1"].as_slice()),
        (Kind::Move, 2, Some(true), &["d0", "d1"]),
        (Kind::Move, 0, None, &["d0", "d0"]),
        (Kind::Merge, 0, None, &["d0"]),
        (Kind::Split, 2, None, &["d0", "d2"]),
        (Kind::Merge, 0, Some(false), &["d0"]),
    ] {
        let (name, fresh) = databases[target];
        coordination.start(kind, name, rollback.map_or(0, |_| 3_600));
        if let Some(rollback) = rollback {
            assert_eq!(coordination.run().await, Phase::Switched);
            until("a write in the rollback window", async || {
                fresh.sql("SELECT COUNT(*) FROM tim_change").await != "0"
            })
            .await;
            coordination.end_window(rollback);
        }
        let end = if rollback == Some(true) {
            Phase::RolledBack
        } else {
            Phase::Completed
        };
        assert_eq!(coordination.run().await, end);
        let map = coordination.map();
        assert_eq!(*map, map_of_fences(&store).await);
        let holders: Vec<&str> = map.ranges().iter().map(|range| range.database.as_str()).collect();
        assert_eq!(holders, expected, "{kind:?}");
    }

    writers.check(&store, coordination.map()).await;
    check_filled_in(&store, coordination.map(), &filled).await;
    assert_eq!(
        (upper_rows(&split.target).await, upper_rows(&third).await),
        (0, 0)
    );
}

async fn divided_range_lets_its_lower_part_move_alone(engine: Engine) {
    let mut split = Split::new(engine, engine).await;
    let store = split.node().await;
    let filled = pairs(4);
    fill(&store, &filled).await;
    // Another node, which has cached the single range.
    let other = split.source.node().await;
    let [lower, upper] = lower_and_upper("alice");
    lower.befriend(&other).await;
    upper.befriend(&other).await;
    let plan = Plan {
        operation: tim_core::repartition::OperationId("divide".to_owned()),
        target: database_name("d0"),
        kind: Kind::Divide,
        ..split.plan.clone()
    };
    let divide = async |term| repartition::run_step(&store, &plan, Term(term), &Step::Divide).await;

    split.copied(&store).await;
    assert!(matches!(divide(1).await, Err(StoreError::StepRefused { .. })));
    split.step(&store, Step::UnmarkSource).await;
    while split.step(&store, Step::CleanTarget).await != (Done::Cleaned { finished: true }) {}
    assert!(matches!(divide(0).await, Err(StoreError::StaleTerm { .. })));
    assert_eq!(divide(1).await.unwrap(), Done::Ok);
    assert_eq!(send_at(&other, EPOCH, &upper).await, Err(FenceRefusal::Stale));
    send_at(&other, Epoch(2), &upper).await.unwrap();
    send_at(&other, EPOCH, &lower).await.unwrap();

    let staying = upper_rows(&split.source).await;
    split.plan = Plan {
        from: Slot(0),
        until: HALF,
        target_epoch: Epoch(3),
        kind: Kind::Move,
        ..split.plan.clone()
    };
    split.copied(&store).await;
    split.finish(&store).await;
    assert_eq!(divide(1).await.unwrap(), Done::Ok, "a late step");
    let map = map_of_fences(&store).await;
    let ranges = map.ranges().iter();
    let ranges: Vec<_> = ranges
        .map(|range| (range.from, range.database.as_str()))
        .collect();
    assert_eq!(ranges, [(Slot(0), "d1"), (HALF, "d0")]);
    assert_eq!(upper_rows(&split.source).await, staying);
    assert_eq!(upper_rows(&split.target).await, 0);
    check_filled_in(&store, &map, &filled).await;
}

/// Gives d0 two adjacent fences at [`EPOCH`], and returns the plan that joins them at epoch 2.
async fn two_fences(split: &Split) -> (Store, Plan) {
    let store = split.node().await;
    let half = HALF.0;
    let mut raw = Raw::open(&split.source).await;
    raw.run(&format!("UPDATE tim_fence SET to_slot = {half}")).await;
    raw.run(&format!(
        "INSERT INTO tim_fence (from_slot, to_slot, epoch, state, closing, moving_from, copying, term, closings) \
         VALUES ({half}, {SLOT_COUNT}, 1, 1, 0, 0, 0, 0, 0)"
    ))
    .await;
    let plan = Plan {
        operation: tim_core::repartition::OperationId("merge".to_owned()),
        target: database_name("d0"),
        kind: Kind::Merge,
        ..split.plan.clone()
    };
    (store, plan)
}

async fn join_refuses_old_epochs_and_busy_ranges(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let (store, plan) = two_fences(&split).await;
    // Another node, which has cached the two ranges.
    let other = split.source.node().await;
    let [lower, upper] = lower_and_upper("alice");
    lower.befriend(&other).await;
    upper.befriend(&other).await;

    split.copied(&store).await;
    let busy = repartition::run_step(&store, &plan, Term(1), &Step::Join).await;
    assert!(matches!(busy, Err(StoreError::StepRefused { .. })), "{busy:?}");
    split.step(&store, Step::UnmarkSource).await;
    let stale = repartition::run_step(&store, &plan, Term(0), &Step::Join).await;
    assert!(matches!(stale, Err(StoreError::StaleTerm { .. })), "{stale:?}");

    for _ in 0..2 {
        assert_eq!(
            repartition::run_step(&store, &plan, Term(1), &Step::Join)
                .await
                .unwrap(),
            Done::Ok
        );
    }
    let joined = fences(&store, "d0").await;
    let bounds: Vec<_> = joined.iter().map(|fence| (fence.from, fence.to)).collect();
    assert_eq!(bounds, [(Slot(0), Slot(SLOT_COUNT))]);
    for pair in [&upper, &lower] {
        send_at(&other, Epoch(2), pair).await.unwrap();
        assert_eq!(send_at(&other, EPOCH, pair).await, Err(FenceRefusal::Stale));
    }
}

async fn join_waits_for_transactions_on_either_fence(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let (store, plan) = two_fences(&split).await;
    let waiting = match engine {
        // A writer holds the whole file, so there is no lock per fence.
        Engine::Sqlite => return,
        Engine::Postgres => {
            "SELECT COUNT(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
        }
        Engine::MariaDb => {
            "SELECT COUNT(*) FROM information_schema.innodb_trx t JOIN information_schema.processlist p \
             ON p.id = t.trx_mysql_thread_id WHERE p.db = DATABASE() AND t.trx_state = 'LOCK WAIT'"
        }
    };
    let mut holders = Vec::new();
    for from in [0, HALF.0] {
        let mut holder = Raw::open(&split.source).await;
        holder.run("BEGIN").await;
        let lock = match engine {
            Engine::Postgres => format!("SELECT pg_advisory_xact_lock_shared(1414090054, {from})"),
            _ => format!("SELECT epoch FROM tim_fence WHERE from_slot = {from} LOCK IN SHARE MODE"),
        };
        holder.run(&lock).await;
        holders.push(holder);
    }
    let joining = tokio::spawn(async move {
        // A lock wait has a time limit, after which the coordinator repeats the step.
        while let Err(error) = repartition::run_step(&store, &plan, Term(1), &Step::Join).await {
            assert_eq!(error.cause().code, "TIM-R122");
        }
    });
    for mut holder in holders {
        until("the join waits", || waiters(&split.source, waiting, "1")).await;
        assert_eq!(split.source.sql("SELECT COUNT(*) FROM tim_fence").await, "2");
        holder.run("COMMIT").await;
    }
    joining.await.unwrap();
    assert_eq!(split.source.sql("SELECT COUNT(*) FROM tim_fence").await, "1");
}
