//! Moves that are cancelled, repeated, abandoned or raced.

use std::collections::BTreeMap;
use std::time::Duration;

use tim_core::conversation::{ConversationOutcome, FenceRefusal};
use tim_core::id::Term;
use tim_core::placement::{self};
use tim_core::repartition::{Done, OperationId, Plan, Step};
use tim_store::{FenceState, StoreError, append, load, migration, repartition, token};
use tokio::time::timeout;

use crate::support::{EPOCH, Engine, Fresh, NOW_NS, Raw, database_name, until, whole};

use super::fixture::*;
use crate::support::on_every_engine;

on_every_engine!(
    a_cancelled_move_leaves_the_source_as_it_was,
    verification_finds_a_difference,
    verification_skips_rows_with_change_records,
    change_record_is_removed_only_for_the_copied_version,
    raising_a_fence_waits_for_running_transactions,
    exclusive_drain_waits_for_the_fence_before_it_copies,
    a_stale_copy_does_not_overwrite,
    copier_writes_nothing_after_a_takeover_within_its_step,
    any_node_aborts_the_cutover_of_a_dead_coordinator,
    non_empty_target_is_refused,
    delayed_preparation_does_not_block_a_later_move,
    new_coordinator_resumes_the_copy,
    large_rows_are_copied_in_small_pieces,
);

async fn a_cancelled_move_leaves_the_source_as_it_was(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let pairs = pairs(10);
    fill(&store, &pairs).await;
    split.copied(&store).await;
    split.step(&store, Step::Close { attempt: 1 }).await;
    assert_eq!(split.step(&store, Step::UnmarkSource).await, Done::Ok);
    while split.step(&store, Step::CleanTarget).await != (Done::Cleaned { finished: true }) {}
    assert_eq!(fences(&store, "d1").await, []);
    assert_eq!(split.target.sql("SELECT COUNT(*) FROM tim_message").await, "0");
    assert_eq!(split.target.sql("SELECT COUNT(*) FROM tim_copy").await, "0");
    let fences = fences(&store, "d0").await;
    assert_eq!(
        (fences.len(), &fences[0].state, fences[0].copying),
        (1, &FenceState::Open, false)
    );
    // The move can be repeated under another name.
    let again = Split {
        plan: Plan {
            operation: OperationId("split-2".to_owned()),
            ..split.plan.clone()
        },
        ..split
    };
    again.copied(&store).await;
    again.finish(&store).await;
    check_filled(&store, &pairs).await;
}

async fn verification_finds_a_difference(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    fill(&store, &pairs(10)).await;
    split.copied(&store).await;
    assert!(split.is_equal(&store).await);
    split.target.sql("UPDATE tim_conversation SET head = head + 1 WHERE slot = (SELECT s FROM (SELECT MIN(slot) AS s FROM tim_conversation) x)").await;
    assert!(!split.is_equal(&store).await);
}

async fn verification_skips_rows_with_change_records(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let database = store.database(&database_name("d0")).unwrap();
    let pair = moving_pair();
    split.copied(&store).await;
    pair.befriend(&database).await;
    // The conversation's row and two entries.
    assert_eq!(split.source.sql("SELECT COUNT(*) FROM tim_change").await, "3");
    assert!(split.is_equal(&store).await);
    split.source.sql("DELETE FROM tim_change").await;
    assert!(!split.is_equal(&store).await);
}

/// Returns a connection whose open transaction holds the fences exclusively.
async fn lock_fences(database: &Fresh, engine: Engine) -> Raw {
    let mut raw = Raw::open(database).await;
    raw.run(match engine {
        Engine::Sqlite => "BEGIN IMMEDIATE",
        Engine::Postgres => "BEGIN; SELECT pg_advisory_xact_lock(1414090054, from_slot::int) FROM tim_fence",
        Engine::MariaDb => "BEGIN",
    })
    .await;
    if engine == Engine::MariaDb {
        raw.run("SELECT from_slot FROM tim_fence FOR UPDATE").await;
    }
    raw
}

/// The step's first check reads the fence without a lock, so it passes while a successor's term is
/// uncommitted.
async fn copier_writes_nothing_after_a_takeover_within_its_step(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    split.copied(&store).await;
    let source = store.database(&database_name("d0")).unwrap();
    moving_pair().befriend(&source).await;
    let mut successor = lock_fences(&split.target, engine).await;
    successor.run("UPDATE tim_fence SET term = 2").await;

    let mut drain = Box::pin(repartition::run_step(
        &store,
        &split.plan,
        Term(1),
        &Step::DrainChanges,
    ));
    // On a busy machine the commit may precede the first check, with the same result.
    let result = match timeout(Duration::from_millis(300), drain.as_mut()).await {
        Ok(result) => result,
        Err(_) => tokio::join!(drain, successor.run("COMMIT")).0,
    };
    assert!(
        matches!(result, Err(StoreError::StaleTerm { seen: Term(2), .. })),
        "{result:?}"
    );
    assert_eq!(split.target.sql("SELECT COUNT(*) FROM tim_message").await, "0");
}

/// If a row is written again between its copy and the removal of its change record, the record stays.
async fn change_record_is_removed_only_for_the_copied_version(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let database = store.database(&database_name("d0")).unwrap();
    let pair = moving_pair();
    split.copied(&store).await;
    pair.befriend(&database).await;
    // Holding the fence keeps the step from removing change records, but not from copying.
    let mut raw = lock_fences(&split.source, engine).await;
    let drain = {
        let store = store.clone();
        let plan = split.plan.clone();
        tokio::spawn(async move { repartition::run_step(&store, &plan, Term(1), &Step::DrainChanges).await })
    };
    until("the rows are copied", || async {
        split.target.sql("SELECT COUNT(*) FROM tim_message").await == "2"
    })
    .await;
    raw.run("UPDATE tim_conversation SET last_timestamp_ns = 5, version = version + 1")
        .await;
    raw.run("UPDATE tim_change SET version = version + 1 WHERE table_code = 4")
        .await;
    raw.run("COMMIT").await;
    assert_eq!(drain.await.unwrap().unwrap(), Done::Drained { left: 1 });
    split.drain_all(&store).await;
    assert!(split.is_equal(&store).await);
}

/// Raising a fence waits for transactions that began under the old one. They would otherwise commit without
/// change records.
async fn raising_a_fence_waits_for_running_transactions(engine: Engine) {
    if engine == Engine::Sqlite {
        // On SQLite a writer locks the whole file.
        return;
    }
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let database = store.database(&database_name("d0")).unwrap();
    let pair = moving_pair();
    pair.befriend(&database).await;
    split.step(&store, Step::PrepareTarget).await;
    // Holds the append between its fence and its commit.
    let mut raw = Raw::open(&split.source).await;
    raw.run("BEGIN").await;
    raw.run("SELECT slot FROM tim_conversation FOR UPDATE").await;
    let append = {
        let database = database.clone();
        let pair = pair.clone();
        tokio::spawn(async move {
            append::commit(
                &database,
                &[pair.batch(2, vec![pair.message(b"under way")])],
                NOW_NS,
            )
            .await
        })
    };
    let waiting = match engine {
        Engine::MariaDb => {
            "SELECT COUNT(*) FROM information_schema.innodb_trx t JOIN information_schema.processlist p \
             ON p.id = t.trx_mysql_thread_id WHERE p.db = DATABASE() AND t.trx_state = 'LOCK WAIT'"
        }
        _ => {
            "SELECT COUNT(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
        }
    };
    until("the append waits", || waiters(&split.source, waiting, "1")).await;
    let mark = {
        let store = store.clone();
        let plan = split.plan.clone();
        tokio::spawn(async move { repartition::run_step(&store, &plan, Term(1), &Step::MarkSource).await })
    };
    until("the raise waits, too", || async {
        mark.is_finished() || waiters(&split.source, waiting, "2").await
    })
    .await;
    if mark.is_finished() {
        // This is correct only if the append has timed out and is retried, so that it sees the mark.
        // Otherwise it commits after this copy without a change record, which the comparison below detects.
        split.copy_all(&store).await;
    }
    raw.run("COMMIT").await;
    let outcomes = append.await.unwrap().unwrap();
    assert!(
        matches!(outcomes[0], ConversationOutcome::Done { .. }),
        "{outcomes:?}"
    );
    assert_eq!(mark.await.unwrap().unwrap(), Done::Ok);
    split.copy_all(&store).await;
    assert!(split.is_equal(&store).await);
}

async fn exclusive_drain_waits_for_the_fence_before_it_copies(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    split.copied(&store).await;
    moving_pair().befriend(&split.source.node().await).await;
    let mut writer = Raw::open(&split.source).await;
    writer
        .run(match engine {
            Engine::Sqlite => "BEGIN IMMEDIATE",
            Engine::Postgres => "BEGIN; SELECT pg_advisory_xact_lock_shared(1414090054, 0)",
            Engine::MariaDb => "BEGIN; SELECT from_slot FROM tim_fence LOCK IN SHARE MODE",
        })
        .await;
    let mut drain = Box::pin(split.step(&store, Step::DrainExclusively { millis: 0 }));
    assert!(timeout(Duration::from_millis(300), drain.as_mut()).await.is_err());
    assert_eq!(upper_rows(&split.target).await, 0);
    writer.run("COMMIT").await;
    assert_eq!(drain.await, Done::Drained { left: 0 });
    assert_eq!(upper_rows(&split.target).await, 3);
}

async fn a_stale_copy_does_not_overwrite(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let database = store.database(&database_name("d0")).unwrap();
    let pair = moving_pair();
    pair.befriend(&database).await;
    split.copied(&store).await;
    // A copy that restarts from the beginning meets a newer row in the target.
    split
        .target
        .sql("UPDATE tim_conversation SET version = 50, head = 9")
        .await;
    split.target.sql("DELETE FROM tim_copy").await;
    split.copy_all(&store).await;
    assert_eq!(split.target.sum("head", "tim_conversation").await, "9");
}

async fn any_node_aborts_the_cutover_of_a_dead_coordinator(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let database = store.database(&database_name("d0")).unwrap();
    let moving = moving_pair();
    let staying = pairs(20)
        .into_iter()
        .find(|pair| placement::slot(&pair.id.0) < HALF)
        .unwrap();
    for pair in [&moving, &staying] {
        pair.befriend(&database).await;
    }
    split.copied(&store).await;
    split.step(&store, Step::Close { attempt: 1 }).await;
    let batches = [&moving, &staying].map(|pair| pair.batch(2, vec![pair.message(b"text")]));
    let outcomes = append::commit(&database, &batches, NOW_NS).await.unwrap();
    assert_eq!(outcomes[0], ConversationOutcome::Fenced(FenceRefusal::Closing));
    assert!(matches!(outcomes[1], ConversationOutcome::Done { .. }));
    // Reads still work.
    assert!(
        load::open_conversations(&database, &[(moving.id, EPOCH)])
            .await
            .unwrap()[0]
            .is_ok()
    );
    let used = (0..)
        .map(|number| format!("used-token-{number}"))
        .find(|token| placement::slot(token.as_bytes()) >= HALF)
        .unwrap();
    let found = token::find(&database, EPOCH, used.as_bytes(), 0).await;
    assert_eq!(found.unwrap(), None, "looking for a token is reading");
    let slot = placement::slot(&moving.id.0);
    assert_eq!(repartition::closing(&database, slot).await.unwrap(), Some(1));
    assert!(!repartition::reopen_closing(&database, slot, 2).await.unwrap());
    assert!(repartition::reopen_closing(&database, slot, 1).await.unwrap());
    assert!(!repartition::reopen_closing(&database, slot, 1).await.unwrap());
    assert_eq!(repartition::closing(&database, slot).await.unwrap(), None);
    let outcomes = append::commit(&database, &batches[..1], NOW_NS).await.unwrap();
    assert!(matches!(outcomes[0], ConversationOutcome::Done { .. }));
    // The coordinator resumes. Its move is refused, and the writes since then still have change records.
    assert_eq!(
        split.step(&store, Step::Move { attempt: 1 }).await,
        Done::Moved(false)
    );
    assert_ne!(
        split.step(&store, Step::DrainChanges).await,
        Done::Drained { left: 9 }
    );
    assert!(split.is_equal(&store).await);
}

async fn non_empty_target_is_refused(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let target = store.database(&database_name("d1")).unwrap();
    migration::prepare(&target).await.unwrap();
    migration::create_fences(&target, &whole("d1")).await.unwrap();
    let refused = repartition::run_step(&store, &split.plan, Term(1), &Step::PrepareTarget).await;
    assert!(
        matches!(refused, Err(StoreError::TargetNotEmpty { .. })),
        "{refused:?}"
    );
    split.target.sql("DELETE FROM tim_fence").await;
    split
        .target
        .sql(&format!(
            "INSERT INTO tim_change (slot, table_code, row_key, version) SELECT 1, 1, {} , 1",
            if engine == Engine::Postgres {
                "'\\x00'::bytea"
            } else {
                "x'00'"
            }
        ))
        .await;
    assert_eq!(split.step(&store, Step::PrepareTarget).await, Done::Ok);
    let written = repartition::run_step(&store, &split.plan, Term(1), &Step::OpenTarget).await;
    assert!(
        matches!(written, Err(StoreError::StepRefused { .. })),
        "{written:?}"
    );
}

/// A stopped process sends its `PrepareTarget` after the move has been cancelled and cleaned up.
async fn delayed_preparation_does_not_block_a_later_move(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    assert_eq!(split.step(&store, Step::PrepareTarget).await, Done::Ok);
    let later = Plan {
        operation: OperationId("a-later-move".to_owned()),
        ..split.plan.clone()
    };
    let prepared = repartition::run_step(&store, &later, Term(2), &Step::PrepareTarget).await;
    assert_eq!(prepared.unwrap(), Done::Ok);
    let copied = repartition::run_step(&store, &split.plan, Term(1), &Step::CopyChunk).await;
    assert!(copied.is_err(), "{copied:?}");
}

async fn new_coordinator_resumes_the_copy(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let pairs = pairs(30);
    fill(&store, &pairs).await;
    split.step(&store, Step::PrepareTarget).await;
    split.step(&store, Step::MarkSource).await;
    let mut copied = BTreeMap::new();
    let mut term = 1;
    loop {
        // A different node coordinates each piece.
        term += 1;
        let store = split.node().await;
        migration::prepare(&store.database(&database_name("d1")).unwrap())
            .await
            .unwrap();
        let done = repartition::run_step(&store, &split.plan, Term(term), &Step::CopyChunk)
            .await
            .unwrap();
        let Done::Copied { rows, finished } = done else {
            panic!("{done:?}")
        };
        copied.insert(term, rows);
        if finished {
            break;
        }
    }
    let total: u64 = copied.values().sum();
    let mut there = 0;
    for table in MOVED_TABLES {
        there += split
            .target
            .sql(&format!("SELECT COUNT(*) FROM tim_{table}"))
            .await
            .parse::<u64>()
            .unwrap();
    }
    assert_eq!(total, there, "nothing was copied twice");
    let stale = repartition::run_step(&store, &split.plan, Term(1), &Step::CopyChunk).await;
    assert!(matches!(stale, Err(StoreError::StaleTerm { .. })), "{stale:?}");
    // A new coordinator may begin with any step.
    let first = Step::Verify { after: Vec::new() };
    term += 1;
    let verified = repartition::run_step(&store, &split.plan, Term(term), &first)
        .await
        .unwrap();
    assert!(matches!(verified, Done::Verified { equal: true, .. }));
    for (step, expected) in [
        (Step::DrainChanges, Done::Drained { left: 0 }),
        (
            Step::CopyChunk,
            Done::Copied {
                rows: 0,
                finished: true,
            },
        ),
        (Step::MarkSource, Done::Ok),
        (Step::PrepareTarget, Done::Ok),
        (first, verified),
    ] {
        term += 1;
        let done = repartition::run_step(&store, &split.plan, Term(term), &step).await;
        assert_eq!(done.unwrap(), expected, "{step:?}");
    }
}

async fn large_rows_are_copied_in_small_pieces(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let database = store.database(&database_name("d0")).unwrap();
    let pair = moving_pair();
    pair.befriend(&database).await;
    let large = vec![b'x'; 1 << 20];
    for version in 2..12 {
        append::commit(
            &database,
            &[pair.batch(version, vec![pair.message(&large)])],
            NOW_NS,
        )
        .await
        .unwrap();
    }
    split.step(&store, Step::PrepareTarget).await;
    split.step(&store, Step::MarkSource).await;
    let pieces = split.copied_pieces(&store).await;
    assert!(pieces.iter().all(|rows| *rows <= 6), "{pieces:?}");
    let pieces = verify(&store, &split.plan).await.unwrap().unwrap();
    assert!(pieces.iter().all(|rows| *rows <= 6), "{pieces:?}");
    for version in 12..18 {
        let batch = pair.batch(version, vec![pair.message(&large)]);
        append::commit(&database, &[batch], NOW_NS).await.unwrap();
    }
    let drained = split.step(&store, Step::DrainChanges).await;
    assert!(matches!(drained, Done::Drained { left: 3..=6 }), "{drained:?}");
}
