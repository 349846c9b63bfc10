//! Scans in stored order: their cost, rows that move, and positions that have become invalid.

use std::time::Duration;

use tim_core::id::{NodeName, Term};
use tim_core::repartition::{Done, Step};
use tim_store::rotation::{self, RotationStep};
use tim_store::{Store, Throttle, append, repartition, rewind};

use super::fixture::*;
use crate::support::{Engine, Fresh, NOW_NS, Raw, database_name, on_every_engine, on_every_server, until};

on_every_engine!(
    cleanup_resumes_and_finds_a_copy_that_arrived_behind_it,
    drains_return_for_the_records_behind_their_position,
    checkpoint_of_a_release_that_copied_in_key_order_is_continued,
);

mod servers {
    use super::*;
    on_every_server!(
        throttle_notices_the_writes_of_another_node,
        copy_does_not_throttle_itself
    );
}

/// Adds small rows in the order of `up_to`. Their slots are scattered over both halves.
pub(super) async fn add_rows(source: &Fresh, count: u64) {
    let key = match source.engine {
        Engine::Postgres => r"'\x00000000000000000000000000000000'::bytea",
        Engine::Sqlite | Engine::MariaDb => "x'00000000000000000000000000000000'",
    };
    let text = format!(
        "INSERT INTO tim_trimmed WITH RECURSIVE d(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM d WHERE i < 499) \
         SELECT n * 7919 % 1048576, {key}, n, 1 FROM \
         (SELECT a.i * 500 + b.i AS n FROM d a, d b WHERE a.i < {}) numbers ORDER BY n",
        count / 500
    );
    source.sql(&text).await;
}

/// Returns a marked split of `count` rows, about half of which move.
async fn marked(engine: Engine, count: u64) -> (Split, Store) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    add_rows(&split.source, count).await;
    split.step(&store, Step::PrepareTarget).await;
    split.step(&store, Step::MarkSource).await;
    (split, store)
}

async fn cleanup_resumes_and_finds_a_copy_that_arrived_behind_it(engine: Engine) {
    let (split, store) = marked(engine, 20_000).await;
    split.copy_all(&store).await;
    assert_eq!(
        split.step(&store, Step::CleanTarget).await,
        Done::Cleaned { finished: false }
    );
    moving_pair().befriend(&split.source.node().await).await;
    split.drain_all(&store).await;
    while split.step(&split.node().await, Step::CleanTarget).await != (Done::Cleaned { finished: true }) {}
    assert_eq!(upper_rows(&split.target).await, 0);
    assert_eq!(split.target.sql("SELECT COUNT(*) FROM tim_copy").await, "0");
}

async fn drains_return_for_the_records_behind_their_position(engine: Engine) {
    let (split, store) = marked(engine, 24_000).await;
    let rows = upper_rows(&split.source).await;
    let record = |condition: &str| {
        format!(
            "INSERT INTO tim_change SELECT slot, 22, conversation, version FROM tim_trimmed WHERE slot >= {} {condition}",
            HALF.0
        )
    };
    split.source.sql(&record("AND slot >= 530000")).await;
    split.step(&store, Step::DrainChanges).await;
    // These are behind the position of the drains.
    split.source.sql(&record("AND slot < 530000")).await;
    let before = upper_rows(&split.target).await;
    split.step(&store, Step::DrainExclusively { millis: 0 }).await;
    let copied = upper_rows(&split.target).await - before;
    assert!(copied <= 128, "writers have waited for {copied} rows");
    while split.step(&store, Step::DrainExclusively { millis: 0 }).await != (Done::Drained { left: 0 }) {}
    assert_eq!(upper_rows(&split.target).await, rows);
    assert_eq!(upper_rows(&split.source).await, rows);
}

async fn checkpoint_of_a_release_that_copied_in_key_order_is_continued(engine: Engine) {
    let (split, store) = marked(engine, 6_000).await;
    split.copy_all(&store).await;
    let rows = upper_rows(&split.target).await;
    for text in [
        "DELETE FROM tim_trimmed WHERE slot > 600000",
        "DELETE FROM tim_copy",
        "INSERT INTO tim_copy SELECT 'split-1', 22, MAX(slot), conversation, COUNT(*), 0 FROM tim_trimmed GROUP BY conversation",
    ] {
        split.target.sql(text).await;
    }
    let missing = rows - upper_rows(&split.target).await;
    assert_eq!(split.copied_pieces(&store).await.iter().sum::<u64>(), missing);
    assert_eq!(repartition::copied_rows(&store, &split.plan).await.unwrap(), rows);
    assert!(split.is_equal(&store).await);
}

async fn throttle_notices_the_writes_of_another_node(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let other = fresh.node().await;
    let throttle = tokio::sync::Mutex::new(Throttle::default());
    let streams = async || {
        let mut throttle = throttle.lock().await;
        throttle.pace(&database, Duration::ZERO).await;
        throttle.streams()
    };
    until("full speed", || async { streams().await > 1 }).await;
    moving_pair().befriend(&other).await;
    until("a single stream", || async { streams().await == 1 }).await;
}

async fn copy_does_not_throttle_itself(engine: Engine) {
    let (split, store) = marked(engine, 500).await;
    let target = store.database(&database_name("d1")).unwrap();
    rewind::write_as(&store, &NodeName::new("n0").unwrap());
    for database in [&store.database(&database_name("d0")).unwrap(), &target] {
        rewind::register_writer(database, &[]).await.unwrap();
    }
    let throttle = tokio::sync::Mutex::new(Throttle::default());
    let receipts = async || split.target.sql("SELECT COUNT(*) FROM tim_journal").await;
    until("full speed", || async {
        let before = receipts().await;
        split.target.sql("DELETE FROM tim_copy").await;
        split.copy_all(&store).await;
        assert_ne!(receipts().await, before);
        let mut throttle = throttle.lock().await;
        throttle.pace(&target, Duration::ZERO).await;
        throttle.streams() > 1
    })
    .await;
}

mod pages_of_postgres {
    use super::*;

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn large_conversation_at_the_start_of_a_range_does_not_inflate_its_estimate() {
        let (split, store) = marked(Engine::Postgres, 2_000).await;
        let text = format!(
            "INSERT INTO tim_trimmed SELECT {}, int8send(n) || int8send(n), 1, 1 FROM generate_series(1, 101000) n",
            HALF.0
        );
        split.source.sql(&text).await;
        let estimate = repartition::estimate_rows(&store, &split.plan).await.unwrap();
        assert_eq!(estimate, upper_rows(&split.source).await);
    }

    /// Reverses the stored order, which moves the rows that a scan has not reached behind its position.
    async fn rewrite(side: &Fresh, order: &str) {
        let text = format!(
            "CREATE INDEX o ON tim_trimmed (up_to {order}); CLUSTER tim_trimmed USING o; DROP INDEX o"
        );
        Raw::open(side).await.run(&text).await;
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn copy_verification_and_cleanup_start_a_rewritten_table_again() {
        let (split, store) = marked(Engine::Postgres, 24_000).await;
        let rows = upper_rows(&split.source).await;
        split.step(&store, Step::CopyChunk).await;
        assert!(upper_rows(&split.target).await < rows);
        rewrite(&split.source, "DESC").await;
        split.copy_all(&store).await;
        assert_eq!(upper_rows(&split.target).await, rows);
        assert_eq!(repartition::copied_rows(&store, &split.plan).await.unwrap(), rows);

        let mut done = split.step(&store, Step::Verify { after: Vec::new() }).await;
        split
            .target
            .sql("UPDATE tim_trimmed SET up_to = 99999 WHERE up_to > 23800")
            .await;
        rewrite(&split.target, "DESC").await;
        while let Done::Verified {
            equal: true, next, ..
        } = done
        {
            let after = next.expect("the difference is found");
            done = split.step(&store, Step::Verify { after }).await;
        }

        // The rewritten table is verified again, over several steps.
        split
            .target
            .sql("DELETE FROM tim_trimmed WHERE up_to % 1000 < 2")
            .await;
        split.drain_all(&store).await;
        assert_eq!(upper_rows(&split.target).await, rows);
        split.decide(&store).await;
        assert_eq!(
            split.step(&store, Step::CleanSource).await,
            Done::Cleaned { finished: false }
        );
        Raw::open(&split.source)
            .await
            .run("VACUUM FULL tim_trimmed")
            .await;
        split.clean_source(&store).await;
        assert_eq!(upper_rows(&split.source).await, 0);
        assert_eq!(
            split.source.sql("SELECT COUNT(*) FROM tim_trimmed").await,
            (24_000 - rows).to_string()
        );
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn cleanup_finds_the_rows_that_a_key_rotation_moves() {
        // The cleanup begins before the rotation, or after the two steps that activate its key.
        for steps_before in [0, 2] {
            let split = Split::new(Engine::Postgres, Engine::Postgres).await;
            let store = split.node().await;
            let pair = moving_pair();
            let source = store.database(&database_name("d0")).unwrap();
            pair.befriend(&source).await;
            for version in 2..14 {
                let messages = (0..500).map(|_| pair.message(&[b'x'; 300])).collect();
                append::commit(&source, &[pair.batch(version, messages)], NOW_NS)
                    .await
                    .unwrap();
            }
            split.copied(&store).await;
            split.decide(&store).await;
            rotation::extend_keys(&store, &crate::rotation::ring()).unwrap();
            for _ in 0..steps_before {
                rotation::rotate(&source, 2).await.unwrap();
            }
            assert_eq!(
                split.step(&store, Step::CleanSource).await,
                Done::Cleaned { finished: false }
            );
            while rotation::rotate(&source, 2).await.unwrap() != RotationStep::Done {}
            split.clean_source(&store).await;
            assert_eq!(upper_rows(&split.source).await, 0);
        }
    }

    /// Tools that compact a table move rows with updates that change nothing.
    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn verification_copies_rows_that_keep_moving_without_a_change_record() {
        let (split, store) = marked(Engine::Postgres, 24_000).await;
        let rows = upper_rows(&split.source).await;
        // It keeps a vacuum from freeing pages, so the rows always move past the end of a scan.
        let mut snapshot = Raw::open(&split.source).await;
        snapshot
            .run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            .await;
        let compact = "UPDATE tim_trimmed SET version = version WHERE up_to > 23000";
        split.step(&store, Step::CopyChunk).await;
        split.source.sql(compact).await;
        split.copy_all(&store).await;
        assert!(upper_rows(&split.target).await < rows);
        let mut after = Vec::new();
        while let Done::Verified { next: Some(next), .. } = split.step(&store, Step::Verify { after }).await {
            split.source.sql(compact).await;
            after = next;
        }
        assert_eq!(upper_rows(&split.target).await, rows);
        let vacuums = "SELECT vacuum_count FROM pg_stat_user_tables WHERE relname = 'tim_trimmed'";
        until("the vacuum", || async { split.target.sql(vacuums).await != "0" }).await;
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn partitioned_table_and_hidden_server_identity_do_not_stop_a_move() {
        let mut split = Split::new(Engine::Postgres, Engine::Postgres).await;
        let filled = pairs(4);
        fill(&split.node().await, &filled).await;
        let role = format!("owner_{}", split.source.name());
        let text = format!(
            "ALTER TABLE tim_trimmed RENAME TO old; \
             CREATE TABLE tim_trimmed (LIKE old INCLUDING ALL) PARTITION BY RANGE (slot); \
             CREATE TABLE part PARTITION OF tim_trimmed DEFAULT; \
             CREATE ROLE {role} IN ROLE pg_read_all_data, pg_write_all_data; GRANT ALL ON SCHEMA public TO {role}; \
             REVOKE ALL ON FUNCTION pg_control_system() FROM PUBLIC"
        );
        Raw::open(&split.source).await.run(&text).await;
        add_rows(&split.source, 3_000).await;
        let separator = if split.source.dsn.contains('?') { '&' } else { '?' };
        split.source.dsn += &format!("{separator}options=-crole%3D{role}");
        let store = split.node().await;
        let rows = upper_rows(&split.source).await;
        split.copied(&store).await;
        assert!(split.is_equal(&store).await);
        split.finish(&store).await;
        assert_eq!(
            [upper_rows(&split.source).await, upper_rows(&split.target).await],
            [0, rows]
        );
    }

    /// Returns the accesses to the pages of the table and its index so far. A session reports them when it
    /// ends.
    async fn page_accesses(side: &Fresh) -> u64 {
        let others = "SELECT COUNT(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tim-node'";
        until("the sessions have ended", || async {
            side.sql(others).await == "0"
        })
        .await;
        let text = "SELECT heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit \
                    FROM pg_statio_user_tables WHERE relname = 'tim_trimmed'";
        side.sql(text).await.parse().unwrap()
    }

    /// Returns the source's page accesses of the copy, the verification and the cleanup, and the statements
    /// of all.
    async fn costs(count: u64) -> [u64; 4] {
        let split = Split::new(Engine::Postgres, Engine::Postgres).await;
        split.node().await.close().await;
        // An open snapshot keeps deleted rows in the table and its index.
        let mut snapshot = Raw::open(&split.source).await;
        snapshot
            .run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            .await;
        add_rows(&split.source, count).await;
        let is_counted = "SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = 'tim_trimmed'";
        until("the statistics", || async {
            split.source.sql(is_counted).await != "0"
        })
        .await;
        let mut costs = [0; 4];
        for phase in 0..3 {
            let before = page_accesses(&split.source).await;
            let store = split.node().await;
            match phase {
                0 => split.copied(&store).await,
                1 => assert!(split.is_equal(&store).await),
                _ => split.finish(&store).await,
            }
            costs[3] += store.database(&database_name("d0")).unwrap().statements_sent();
            store.close().await;
            costs[phase] = page_accesses(&split.source).await - before;
        }
        costs
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn ten_times_the_rows_cost_at_most_twelve_times_the_pages() {
        let small = costs(2_500).await;
        let large = costs(25_000).await;
        println!("{small:?} {large:?}");
        assert!(small.iter().zip(large).all(|(small, large)| large <= 12 * small));
        assert!(large[0] < 25_000 / 40, "the copy reads pages, not rows");
        assert!(large[3] - small[3] < 25_000 / 100, "statements are per batch");
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn streams_repeat_a_step_that_has_left_no_checkpoint() {
        let (split, store) = marked(Engine::Postgres, 0).await;
        let source = store.database(&database_name("d0")).unwrap();
        let pair = moving_pair();
        pair.befriend(&source).await;
        let messages = (0..50).map(|_| pair.message(&[b'x'; 200_000])).collect();
        append::commit(&source, &[pair.batch(2, messages)], NOW_NS)
            .await
            .unwrap();
        let copy = async || {
            repartition::run_step_in_streams(&store, &split.plan, Term(1), &Step::CopyChunk, 4)
                .await
                .unwrap()
        };
        for _ in 0..2 {
            while !matches!(copy().await, Done::Copied { finished: true, .. }) {}
            assert_eq!(upper_rows(&split.target).await, 53);
            split.target.sql("DELETE FROM tim_copy").await;
            split
                .target
                .sql("DELETE FROM tim_message WHERE seq % 7 = 0")
                .await;
        }
    }
}
