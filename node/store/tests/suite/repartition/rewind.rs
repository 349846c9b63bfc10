//! The fences of a repartition after one of its databases has gone back in time.

use tim_core::id::{Epoch, Slot, Term};
use tim_core::map::HomePlacement;
use tim_core::placement::SLOT_COUNT;
use tim_core::repartition::{Done, Step};
use tim_store::repartition::{self, FenceRepair};
use tim_store::{Database, FenceState, Store, StoreError, rewind};

use super::fixture::*;
use crate::rewind::{assert_server_changed, rewind};
use crate::support::{EPOCH, Engine, Pair, database_name, on_every_engine, whole};

on_every_engine!(
    rewind_aborts_a_copy_which_can_then_be_repeated,
    source_takes_the_range_back_unless_it_has_been_cleaned,
    source_that_missed_the_cutover_gives_the_range_up,
);

const END: Slot = Slot(SLOT_COUNT);

/// A split whose copy is complete.
struct Copied {
    split: Split,
    store: Store,
    source: Database,
    target: Database,
    pairs: Vec<Pair>,
}

impl Copied {
    async fn new(engine: Engine) -> Self {
        let split = Split::new(engine, engine).await;
        let store = split.node().await;
        let pairs = pairs(6);
        Box::pin(fill(&store, &pairs)).await;
        split.copied(&store).await;
        let [source, target] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
        Self {
            split,
            store,
            source,
            target,
            pairs,
        }
    }

    async fn cut_over(&self) {
        self.split.decide(&self.store).await;
        assert_eq!(self.split.step(&self.store, Step::OpenTarget).await, Done::Ok);
    }

    async fn source_fences(&self) -> Vec<(Slot, Slot, Epoch, FenceState)> {
        let fences = repartition::current_fences(&self.source)
            .await
            .unwrap()
            .into_iter();
        Vec::from_iter(fences.map(|fence| (fence.from, fence.to, fence.epoch, fence.state)))
    }
}

/// Deletes the rows under the only fence that has leftovers, which must wait for the confirmation.
async fn clean(database: &Database) {
    let leftovers = repartition::leftovers(database).await.unwrap();
    assert_eq!(leftovers.len(), 1, "{leftovers:?}");
    let epoch = database.high_water_mark().epoch();
    rewind::record_repair(database, epoch, None).await.unwrap();
    let refused = repartition::clean_leftover(database, &leftovers[0])
        .await
        .unwrap_err();
    assert_eq!(refused.cause().code, "TIM-S175");
    rewind::confirm(database, epoch).await.unwrap();
    while !repartition::clean_leftover(database, &leftovers[0])
        .await
        .unwrap()
    {}
    assert_eq!(repartition::leftovers(database).await.unwrap(), []);
}

async fn rewind_aborts_a_copy_which_can_then_be_repeated(engine: Engine) {
    let copied = Box::pin(Copied::new(engine)).await;
    let split = &copied.split;
    let store = &copied.store;
    split.step(store, Step::Close { attempt: 1 }).await;
    assert_eq!(repartition::leftovers(&copied.target).await.unwrap(), []);
    rewind(&split.source, &copied.source).await;
    assert_eq!(
        rewind::settle_timeline(&copied.target, false).await.unwrap(),
        None
    );
    assert_eq!(
        copied.source_fences().await,
        [(Slot(0), END, EPOCH, FenceState::Open)]
    );

    // The old coordinator can neither copy nor cut over.
    for step in [Step::CopyChunk, Step::Close { attempt: 2 }, Step::OpenTarget] {
        let result = repartition::run_step(store, &split.plan, Term(1), &step).await;
        assert!(
            matches!(result, Err(StoreError::StepRefused { .. })),
            "{step:?}: {result:?}"
        );
    }
    assert_eq!(
        split.step(store, Step::Move { attempt: 1 }).await,
        Done::Moved(false)
    );

    assert_ne!(upper_rows(&split.target).await, 0);
    clean(&copied.target).await;
    assert_eq!(upper_rows(&split.target).await, 0);
    assert_eq!(fences(store, "d1").await, []);
    split.copied(store).await;
    split.finish(store).await;
    check_filled(store, &copied.pairs).await;
}

async fn source_takes_the_range_back_unless_it_has_been_cleaned(engine: Engine) {
    for is_cleaned in [false, true] {
        let copied = Box::pin(Copied::new(engine)).await;
        let split = &copied.split;
        let store = &copied.store;
        let source = &copied.source;
        copied.cut_over().await;
        if is_cleaned {
            split.step(store, Step::CleanSource).await;
        }
        split.target.sql("DELETE FROM tim_fence").await;
        rewind(&split.target, &copied.target).await;
        let moved = fences(store, "d0").await.remove(1);
        let renew = FenceRepair::Renew(Epoch(3));
        // Its conversations would keep their key epochs.
        assert_server_changed(repartition::repair_fence(source, &moved, &renew).await);

        assert_eq!(rewind::settle_timeline(source, true).await.unwrap(), None);
        assert_eq!(
            repartition::repair_fence(source, &moved, &renew).await.unwrap(),
            !is_cleaned
        );
        if is_cleaned {
            assert_eq!(fences(store, "d0").await[1], moved);
            continue;
        }
        // Requests that saw the old fence change nothing.
        let again = FenceRepair::Renew(Epoch(4));
        assert!(!repartition::repair_fence(source, &moved, &again).await.unwrap());
        assert!(repartition::clean_leftover(source, &moved).await.unwrap());
        repartition::run_step(store, &split.plan, Term(1), &Step::CleanSource)
            .await
            .unwrap_err();
        let map = whole("d0").split(
            HALF,
            database_name("d0"),
            HomePlacement::PerConversation,
            Epoch(3),
        );
        check_filled_in(store, &map.unwrap(), &copied.pairs).await;
    }
}

async fn source_that_missed_the_cutover_gives_the_range_up(engine: Engine) {
    let copied = Box::pin(Copied::new(engine)).await;
    let split = &copied.split;
    let store = &copied.store;
    let source = &copied.source;
    copied.cut_over().await;
    for statement in [
        "DELETE FROM tim_fence WHERE from_slot > 0",
        &format!("UPDATE tim_fence SET to_slot = {SLOT_COUNT}"),
        "UPDATE tim_timeline SET retained_epoch = 0",
    ] {
        split.source.sql(statement).await;
    }
    rewind(&split.source, source).await;
    let stale = fences(store, "d0").await.remove(0);
    let supersede = FenceRepair::Supersede {
        holder: database_name("d1"),
        newer: fences(store, "d1").await.remove(0),
    };
    for is_applied in [true, false] {
        assert_eq!(
            repartition::repair_fence(source, &stale, &supersede)
                .await
                .unwrap(),
            is_applied
        );
    }
    assert_eq!(
        copied.source_fences().await,
        [
            (Slot(0), HALF, EPOCH, FenceState::Open),
            (HALF, END, Epoch(2), FenceState::Moved(database_name("d1")))
        ]
    );

    // Its rows are older than the cutover, so it never serves them again.
    let moved = fences(store, "d0").await.remove(1);
    let renew = FenceRepair::Renew(Epoch(3));
    assert!(!repartition::repair_fence(source, &moved, &renew).await.unwrap());
    clean(source).await;
    assert_eq!(upper_rows(&split.source).await, 0);
    check_filled(store, &copied.pairs).await;
}
