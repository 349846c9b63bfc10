//! Moves a range between databases of any two engines, under write load and with injected failures.

mod compatibility;
mod coordinated;
mod counts;
mod deletions;
mod disturbed;
mod failures;
mod fixture;
mod merge;
mod over_earlier_moves;
mod recovery;
mod reserve;
mod rewind;
mod rollback;
mod sampling;
mod scans;
mod tables;
mod writers;

use tim_core::id::{Epoch, Slot, Term};
use tim_core::placement::{self};
use tim_core::repartition::{Done, Step, StepError};
use tim_store::{FenceState, Store, StoreError, repartition, step_result};

use crate::database::PgBouncer;
use crate::journal;
use crate::support::{EPOCH, Engine, database_name, until, within_limit};

use fixture::*;
pub(crate) use fixture::{HALF, Split, check_filled, fill, pairs};
use writers::{Load, Writers};

macro_rules! between {
    ($($(#[$attribute:meta])* $name:ident: $source:ident -> $target:ident),+ $(,)?) => {$(
        mod $name {
            use super::*;
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            $(#[$attribute])*
            async fn idle_range_moves_completely() {
                within_limit(a_quiet_range_moves(Engine::$source, Engine::$target)).await;
            }
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            $(#[$attribute])*
            async fn a_range_moves_under_load() {
                let split = Split::new(Engine::$source, Engine::$target).await;
                within_limit(a_range_moves_while_people_write(split)).await;
            }
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            $(#[$attribute])*
            async fn steps_are_idempotent_and_bound_to_their_term() {
                within_limit(every_step_twice_and_none_of_a_lower_term(Engine::$source, Engine::$target)).await;
            }
        }
    )+};
}

between!(
    sqlite_to_sqlite: Sqlite -> Sqlite,
    #[ignore = "needs a database server"] postgres_to_postgres: Postgres -> Postgres,
    #[ignore = "needs a database server"] sqlite_to_postgres: Sqlite -> Postgres,
    #[ignore = "needs a database server"] postgres_to_mariadb: Postgres -> MariaDb,
    #[ignore = "needs a database server"] mariadb_to_sqlite: MariaDb -> Sqlite,
    #[ignore = "needs a database server"] mariadb_to_mariadb: MariaDb -> MariaDb,
);

async fn a_quiet_range_moves(source: Engine, target: Engine) {
    let split = Split::new(source, target).await;
    let store = split.node().await;
    let pairs = pairs(40);
    fill(&store, &pairs).await;
    let old = store.database(&database_name("d0")).unwrap();
    let mut reader = journal::follow(&old).await;
    let rows: u64 = split.source.sql(journal::ROWS).await.parse().unwrap();
    split.copied(&store).await;
    assert!(split.is_equal(&store).await);
    split.finish(&store).await;
    // Only the cutover writes to a journal.
    journal::assert_resets(&old, &mut reader).await;
    assert_eq!(split.source.sql(journal::ROWS).await, (rows + 1).to_string());
    assert_eq!(split.target.sql(journal::ROWS).await, "0");
    check_filled(&store, &pairs).await;
    // No row of the range is left in the source, and its fence points to the target.
    for table in MOVED_TABLES.into_iter().chain(["change"]) {
        let text = format!("SELECT COUNT(*) FROM tim_{table} WHERE slot >= {}", HALF.0);
        assert_eq!(split.source.sql(&text).await, "0", "{table}");
    }
    let fences = fences(&store, "d0").await;
    assert_eq!(
        (fences[0].from, fences[0].to, fences[0].epoch),
        (Slot(0), HALF, EPOCH)
    );
    assert_eq!((&fences[0].state, &fences[0].moving), (&FenceState::Open, &None));
    assert_eq!(fences[1].state, FenceState::Moved(database_name("d1")));
    assert_eq!((fences[1].from, fences[1].epoch), (HALF, Epoch(2)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_range_moves_under_load_through_pgbouncer() {
    let mut split = Split::new(Engine::Postgres, Engine::Postgres).await;
    let pooler = PgBouncer::start(split.source.port(), "pool_mode = transaction").unwrap();
    for side in [&mut split.source, &mut split.target] {
        side.dsn = side.dsn_through(pooler.port());
    }
    within_limit(a_range_moves_while_people_write(split)).await;
}

/// On PostgreSQL, waits until the node has committed from its cache once more.
async fn await_cached_commit(node: &Store, engine: Engine) {
    let before = node.cached_batches();
    let is_committed = || async { engine != Engine::Postgres || node.cached_batches() > before };
    until("a commit from the cache", is_committed).await;
}

/// All writers run while a fence changes or changes are drained, and one per half during the scans of the
/// tables.
async fn a_range_moves_while_people_write(split: Split) {
    let store = split.node().await;
    let pairs = pairs(8);
    let moving = pairs
        .iter()
        .position(|pair| placement::slot(&pair.id.0) >= HALF)
        .unwrap();
    let mut nodes = Vec::new();
    let mut writers = Writers::paused();
    for pair in pairs {
        let node = split.node().await;
        nodes.push(node.clone());
        writers.add(node, pair).await;
    }
    writers.set(Load::OnePerHalf);
    assert_eq!(split.step(&store, Step::PrepareTarget).await, Done::Ok);
    writers.await_all().await;
    assert_eq!(split.step(&store, Step::MarkSource).await, Done::Ok);
    await_cached_commit(&nodes[moving], split.source.engine).await;
    writers.set(Load::OnePerHalf);
    split.copy_all(&store).await;
    writers.await_all().await;
    for _ in 0..5 {
        split.step(&store, Step::DrainChanges).await;
    }
    // The writers wait without an error, and add nothing to the backlog.
    while split.step(&store, Step::DrainExclusively { millis: 0 }).await != (Done::Drained { left: 0 }) {}
    writers.set(Load::OnePerHalf);
    assert!(split.is_equal(&store).await);
    writers.await_all().await;
    split.decide(&store).await;
    assert_eq!(split.step(&store, Step::OpenTarget).await, Done::Ok);
    writers.set(Load::OnePerHalf);
    split.clean_source(&store).await;
    // Writes continue after the cutover, in the target.
    await_cached_commit(&nodes[moving], split.target.engine).await;
    writers.check(&store, &split_map()).await;
}

async fn every_step_twice_and_none_of_a_lower_term(source: Engine, target: Engine) {
    let split = Split::new(source, target).await;
    let store = split.node().await;
    fill(&store, &pairs(6)).await;
    let twice = async |step: Step, expected: Done| {
        for _ in 0..2 {
            assert_eq!(
                repartition::run_step(&store, &split.plan, Term(5), &step)
                    .await
                    .unwrap(),
                expected,
                "{step:?}"
            );
        }
        let stale = repartition::run_step(&store, &split.plan, Term(4), &step).await;
        if step != Step::OpenTarget {
            assert!(
                matches!(stale, Err(StoreError::StaleTerm { seen: Term(5), .. })),
                "{step:?}: {stale:?}"
            );
            assert_eq!(step_result(stale), Err(StepError::OldTerm));
        }
    };
    twice(Step::PrepareTarget, Done::Ok).await;
    twice(Step::MarkSource, Done::Ok).await;
    while repartition::run_step(&store, &split.plan, Term(5), &Step::CopyChunk)
        .await
        .unwrap()
        != (Done::Copied {
            rows: 0,
            finished: true,
        })
    {}
    twice(
        Step::CopyChunk,
        Done::Copied {
            rows: 0,
            finished: true,
        },
    )
    .await;
    twice(Step::DrainChanges, Done::Drained { left: 0 }).await;
    twice(Step::DrainExclusively { millis: 0 }, Done::Drained { left: 0 }).await;
    let first = Step::Verify { after: Vec::new() };
    let verified = repartition::run_step(&store, &split.plan, Term(5), &first)
        .await
        .unwrap();
    assert!(matches!(verified, Done::Verified { equal: true, .. }));
    twice(first, verified).await;
    twice(Step::Close { attempt: 1 }, Done::Ok).await;
    twice(Step::Reopen { attempt: 1 }, Done::Ok).await;
    // A delayed `close` of an aborted attempt is ignored.
    twice(Step::Close { attempt: 1 }, Done::Ok).await;
    let closing = repartition::closing(&store.database(&database_name("d0")).unwrap(), HALF)
        .await
        .unwrap();
    assert_eq!(closing, None);
    twice(Step::Move { attempt: 1 }, Done::Moved(false)).await;
    twice(Step::Close { attempt: 2 }, Done::Ok).await;
    twice(Step::Move { attempt: 2 }, Done::Moved(true)).await;
    // Delayed earlier steps find their work done, and change nothing.
    twice(Step::Reopen { attempt: 2 }, Done::Moved(true)).await;
    twice(Step::MarkSource, Done::Ok).await;
    twice(Step::DrainChanges, Done::Drained { left: 0 }).await;
    twice(Step::OpenTarget, Done::Ok).await;
    twice(Step::PrepareTarget, Done::Ok).await;
    twice(Step::CleanSource, Done::Cleaned { finished: true }).await;
    let never = step_result(repartition::run_step(&store, &split.plan, Term(5), &Step::CleanTarget).await);
    assert!(matches!(never, Err(StepError::Never(_))), "{never:?}");
    twice(Step::UnmarkSource, Done::Moved(true)).await;
}
