//! Index builds and backfills while messages are stored, with runners that crash and compete.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tim_core::feature::FeatureLevel;
use tim_store::migration::online::{self, Change, Event, Pace, Step};
use tim_store::migration::{self};
use tim_store::{Database, Limits};
use tokio::sync::Notify;

use crate::database::PgBouncer;
use crate::support::{
    Engine, Fresh, Pair, Raw, limited, on_every_engine, on_every_server, until, with_friends, within_limit,
};

on_every_engine!(each_row_is_updated_once_despite_a_crash_and_competing_runners);

mod servers {
    use super::*;
    on_every_server!(
        blocked_index_build_gives_up_and_is_retried,
        index_build_of_a_crashed_runner_is_taken_over
    );
}

pub(crate) const PACE: Pace = Pace {
    lease: Duration::from_millis(500),
    retry: Duration::from_millis(50),
    postgres_lock_wait: Duration::from_millis(300),
    batch_rows_max: 40,
};

const PATIENT: Limits = Limits {
    connections: 4,
    connect: Duration::from_secs(60),
    statement: Duration::from_secs(60),
};

const ADD_COLUMN: &str = "ALTER TABLE tim_message ADD COLUMN visits BIGINT NOT NULL DEFAULT 0";

/// Not idempotent, so that a row that is visited twice shows.
const BACKFILL: Step = Step {
    name: "count_visits",
    table: "tim_message",
    level: FeatureLevel::BASE,
    change: Change::Backfill {
        set: "visits = visits + 1",
        condition: "timestamp_ns >= 0",
    },
};

const INDEX: Step = Step {
    name: "index_times",
    table: "tim_message",
    level: FeatureLevel::BASE,
    change: Change::Index {
        name: "tim_message_time",
        columns: "timestamp_ns, kind",
    },
};

/// Generated rows have this kind.
const GENERATED: &str = "kind = 99";

impl Fresh {
    pub(crate) async fn has_table(&self, name: &str) -> bool {
        let tables = match self.engine {
            Engine::Sqlite => "sqlite_master WHERE name",
            Engine::Postgres => "pg_tables WHERE tablename",
            Engine::MariaDb => "information_schema.tables WHERE table_schema = DATABASE() AND table_name",
        };
        self.sql(&format!("SELECT COUNT(*) FROM {tables} = '{name}'"))
            .await
            == "1"
    }

    async fn has_valid_index(&self) -> bool {
        let indexes = match self.engine {
            Engine::Sqlite => "sqlite_master WHERE name",
            Engine::Postgres => "pg_index WHERE indisvalid AND indexrelid::regclass::text",
            Engine::MariaDb => "information_schema.statistics WHERE table_schema = DATABASE() AND index_name",
        };
        self.sql(&format!("SELECT COUNT(*) FROM {indexes} = 'tim_message_time'"))
            .await
            != "0"
    }

    async fn visited_once(&self) -> u64 {
        let text = format!("SELECT COUNT(*) FROM tim_message WHERE {GENERATED} AND visits = 1");
        self.sql(&text).await.parse().unwrap()
    }
}

/// Generates 600 rows: 25 per conversation and three conversations per slot, so that batches end inside of
/// both.
async fn generate(fresh: &Fresh) {
    let (divide, key): (_, fn(&str) -> String) = match fresh.engine {
        Engine::Sqlite => ("/", |number| format!("unhex(printf('%032x', {number}))")),
        Engine::Postgres => ("/", |number| format!("decode(md5(({number})::text), 'hex')")),
        Engine::MariaDb => ("DIV", |number| format!("UNHEX(MD5({number}))")),
    };
    let conversation = key(&format!("n {divide} 25"));
    let message = key("n");
    let text = format!(
        "INSERT INTO tim_message (slot, conversation, lane, seq, message, kind, timestamp_ns, sealed, version) \
         WITH RECURSIVE numbers(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n < 599) \
         SELECT (n {divide} 75) * 100000, {conversation}, 0, n, {message}, 99, n, {message}, 1 FROM numbers"
    );
    fresh.sql(&text).await;
}

/// Stores messages one by one, from version 2 on, while `work` runs. Returns their number and the longest
/// append.
pub(crate) async fn chat_during(
    database: &Database,
    pair: &Pair,
    work: impl Future<Output = ()>,
) -> (u64, Duration) {
    let done = AtomicBool::new(false);
    let chat = async {
        let mut sent = 0;
        let mut longest = Duration::ZERO;
        while !done.load(Ordering::Relaxed) {
            let started = Instant::now();
            pair.send(database, 2 + sent).await.unwrap();
            sent += 1;
            longest = longest.max(started.elapsed());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        (sent, longest)
    };
    let work = async {
        Box::pin(work).await;
        done.store(true, Ordering::Relaxed);
    };
    tokio::join!(Box::pin(chat), work).0
}

async fn each_row_is_updated_once_despite_a_crash_and_competing_runners(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    Box::pin(crash_and_compete(&fresh, &fresh.dsn)).await;
}

async fn crash_and_compete(fresh: &Fresh, dsn: &str) {
    let (database, pair) = with_friends(dsn, PATIENT).await;
    generate(fresh).await;
    fresh.sql(ADD_COLUMN).await;
    let steps = [BACKFILL, INDEX];
    let crash = Notify::new();
    let migrations = async {
        let updated = AtomicU64::new(0);
        let observe = |event| match event {
            Event::Updated(rows) if updated.fetch_add(rows, Ordering::Relaxed) > 100 => crash.notify_one(),
            _ => {}
        };
        let first = limited(dsn, PATIENT);
        tokio::select! {
            result = Box::pin(online::migrate(&first, &steps, PACE, &observe)) => panic!("ended before the crash: {result:?}"),
            () = crash.notified() => {}
        }
        assert!((1..600).contains(&fresh.visited_once().await));
        assert!(!online::is_migrated(&database, &BACKFILL).await.unwrap());
        let node = async || {
            online::migrate(&limited(dsn, PATIENT), &steps, PACE, &|_| ())
                .await
                .unwrap()
        };
        tokio::join!(Box::pin(node()), Box::pin(node()));
    };
    let (sent, _) = chat_during(&database, &pair, Box::pin(migrations)).await;
    assert_eq!(fresh.visited_once().await, 600);
    assert!(fresh.has_valid_index().await);
    let stored = fresh
        .sql(&format!("SELECT COUNT(*) FROM tim_message WHERE NOT {GENERATED}"))
        .await;
    assert_eq!(stored, (2 + sent).to_string());
    let nothing_left = |event| assert_eq!(event, Event::Pending(0));
    online::migrate(&database, &steps, PACE, &nothing_left)
        .await
        .unwrap();
    // The schema version is unchanged, so older nodes still start.
    let versions = fresh.sql("SELECT COUNT(*) FROM tim_migration").await;
    assert_eq!(versions, migration::SCHEMA_VERSION.to_string());
}

/// Opens a transaction that has written to the table, which an index build must wait for.
async fn open_writer(fresh: &Fresh) -> Raw {
    let mut writer = Raw::open(fresh).await;
    writer.run("BEGIN").await;
    writer
        .run("UPDATE tim_message SET version = 2 WHERE slot = 0 AND seq = 1")
        .await;
    writer
}

async fn blocked_index_build_gives_up_and_is_retried(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    Box::pin(block_and_retry(&fresh, &fresh.dsn)).await;
}

async fn block_and_retry(fresh: &Fresh, dsn: &str) {
    let (database, pair) = with_friends(dsn, PATIENT).await;
    let mut writer = open_writer(fresh).await;
    let gave_up = Notify::new();
    let observe = |event| {
        if event == Event::Retrying {
            gave_up.notify_one();
        }
    };
    let unblock = async {
        gave_up.notified().await;
        assert!(!fresh.has_valid_index().await);
        if fresh.engine == Engine::Postgres {
            assert_eq!(
                fresh
                    .sql("SELECT COUNT(*) FROM pg_index WHERE NOT indisvalid")
                    .await,
                "1"
            );
        }
        writer.run("COMMIT").await;
    };
    let build = async {
        let (result, ()) = tokio::join!(
            Box::pin(online::migrate(&database, &[INDEX], PACE, &observe)),
            Box::pin(unblock)
        );
        result.unwrap();
    };
    chat_during(&database, &pair, build).await;
    assert!(fresh.has_valid_index().await);
}

async fn index_build_of_a_crashed_runner_is_taken_over(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (database, _) = with_friends(&fresh.dsn, PATIENT).await;
    let mut writer = open_writer(&fresh).await;
    let pace = Pace {
        postgres_lock_wait: Duration::from_secs(600),
        ..PACE
    };
    let building = match engine {
        Engine::Postgres => "SELECT COUNT(*) FROM pg_index WHERE NOT indisvalid",
        _ => {
            "SELECT COUNT(*) FROM information_schema.processlist WHERE db = DATABASE() AND info LIKE 'ALTER%'"
        }
    };
    tokio::select! {
        result = Box::pin(online::migrate(&database, &[INDEX], pace, &|_| ())) => panic!("ended before the crash: {result:?}"),
        () = Box::pin(until("the build", async || fresh.sql(building).await == "1")) => {}
    }
    let runner = "SELECT runner FROM tim_online_migration";
    let crashed = fresh.sql(runner).await;
    // PostgreSQL is still running the crashed runner's statement. The index that it leaves must be kept.
    let index = "SELECT 'tim_message_time'::regclass::oid::bigint";
    let orphan = match engine {
        Engine::Postgres => Some(fresh.sql(index).await),
        _ => None,
    };
    let unblock = async {
        until("the takeover", async || fresh.sql(runner).await != crashed).await;
        writer.run("COMMIT").await;
    };
    let (result, ()) = tokio::join!(
        Box::pin(online::migrate(&database, &[INDEX], pace, &|_| ())),
        Box::pin(unblock)
    );
    result.unwrap();
    assert!(fresh.has_valid_index().await);
    if let Some(orphan) = orphan {
        assert_eq!(fresh.sql(index).await, orphan);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn migrations_and_their_lock_timeout_work_through_transaction_pooling() {
    let first = Fresh::new(Engine::Postgres).await;
    let second = Fresh::new(Engine::Postgres).await;
    let pooler = PgBouncer::start(first.port(), "pool_mode = transaction").unwrap();
    within_limit(Box::pin(crash_and_compete(
        &first,
        &first.dsn_through(pooler.port()),
    )))
    .await;
    within_limit(Box::pin(block_and_retry(
        &second,
        &second.dsn_through(pooler.port()),
    )))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn index_build_outlasts_the_pools_statement_and_lock_timeouts() {
    let fresh = Fresh::new(Engine::Postgres).await;
    fresh.node().await;
    let mut writer = open_writer(&fresh).await;
    let limits = Limits {
        statement: Duration::from_secs(2),
        ..PATIENT
    };
    let database = limited(&fresh.dsn, limits);
    let pace = Pace::default();
    let unblock = async {
        let waiting = "SELECT COUNT(*) FROM pg_stat_activity WHERE datname = current_database() AND state = 'active' \
            AND query LIKE 'CREATE INDEX%' AND query_start < now() - interval '2.5 s'";
        until("a long wait", async || {
            tokio::time::sleep(Duration::from_millis(250)).await;
            fresh.sql(waiting).await == "1"
        })
        .await;
        writer.run("COMMIT").await;
    };
    let (result, ()) = tokio::join!(
        Box::pin(online::migrate(&database, &[INDEX], pace, &|_| ())),
        Box::pin(unblock)
    );
    result.unwrap();
    assert!(fresh.has_valid_index().await);
}

#[tokio::test]
async fn step_waits_for_its_feature_level() {
    let fresh = Fresh::new(Engine::Sqlite).await;
    let (store, database) = fresh.raw_node();
    migration::prepare(&database).await.unwrap();
    let level = FeatureLevel(FeatureLevel::SUPPORTED.0 + 1);
    let steps = [Step { level, ..INDEX }];
    let mut migration = Box::pin(online::migrate(&database, &steps, PACE, &|_| ()));
    assert!(tokio::time::timeout(PACE.lease, &mut migration).await.is_err());
    assert!(!fresh.has_table("tim_online_migration").await);
    store.features().raise(level);
    migration.await.unwrap();
    assert!(fresh.has_valid_index().await);
}

/// Prints the durations; run it with `--nocapture`. `TIM_TEST_MIGRATION_ROWS` overrides the number of rows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_ten_million_rows_are_migrated_while_chat_continues() {
    let rows =
        std::env::var("TIM_TEST_MIGRATION_ROWS").map_or(10_000_000, |rows| rows.parse::<u64>().unwrap());
    let fresh = Fresh::new(Engine::Postgres).await;
    let (database, _) = with_friends(&fresh.dsn, Limits::default()).await;
    // 100 messages per conversation, with 96 bytes of content each.
    let text = format!(
        "INSERT INTO tim_message (slot, conversation, lane, seq, message, kind, timestamp_ns, sealed, version) \
         SELECT n / 100 * 10, int8send(n / 100) || int8send(0), 0, n % 100 + 1, int8send(n) || int8send(0), 99, \
         n * 7919 % {rows}, convert_to(repeat('x', 96), 'UTF8'), 1 FROM generate_series(0::bigint, {rows} - 1) n"
    );
    fresh.sql(&text).await;
    fresh.sql(ADD_COLUMN).await;
    for step in [BACKFILL, INDEX] {
        let pair = Pair::new("carol", step.name);
        pair.befriend(&database).await;
        let started = Instant::now();
        let migrate = async {
            online::migrate(&database, &[step], Pace::default(), &|_| ())
                .await
                .unwrap()
        };
        let (sent, longest) = chat_during(&database, &pair, Box::pin(migrate)).await;
        let name = step.name;
        let took = started.elapsed();
        println!(
            "{name}: {rows} rows in {took:.1?}; {sent} appends meanwhile, the longest took {longest:.1?}"
        );
    }
    assert_eq!(fresh.visited_once().await, rows);
    assert!(fresh.has_valid_index().await);
}
