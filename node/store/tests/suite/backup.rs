//! Snapshots of several databases, and restores into other layouts and engines.

mod chunks;
mod consistency;
mod indexes;
mod keys;
mod packed;
mod tables;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::StoredLevel;
use tim_core::id::{AccountId, DatabaseName, Epoch};
use tim_core::mailbox::MailboxId;
use tim_core::map::{HomePlacement, PartitionMap};
use tim_core::repartition::{Done, Step};
use tim_core::rewind::{Cause, Rewind};
use tim_federation::{Address, ClusterId, Payer};
use tim_store::backup::{self, Batch, Cell, Restore, Settings, Snapshot, Writer};
use tim_store::remote_usage::{self, RemoteRecord};
use tim_store::rotation::{self, KeyState, RotationStep};
use tim_store::{Limits, StorageKeys, Store, StoreConfig, StoreError, level, migration, token};
use tokio::time::{sleep, timeout};

use crate::database::PgBouncer;
use crate::repartition::{HALF, Split, check_filled, fill, pairs};
use crate::support::{
    CLUSTER, EPOCH, Engine, Fresh, KEY, Raw, database_name, on_every_engine, whole, within_limit,
};
use crate::{mailbox, report};

/// Long enough for a snapshot that does not wait.
const BLOCKED: Duration = Duration::from_millis(300);
const CHUNK_BYTES: u64 = 8_192;
const RESTORED: &str = "cluster-2";

/// Empty databases named d0, d1 and so on.
struct Databases(Vec<Fresh>);

impl Databases {
    async fn new(engine: Engine, count: usize) -> Self {
        let mut all = Vec::new();
        for _ in 0..count {
            all.push(Fresh::new(engine).await);
        }
        Self(all)
    }

    fn dsns(&self) -> Vec<(DatabaseName, String)> {
        let named =
            |(index, fresh): (usize, &Fresh)| (database_name(&format!("d{index}")), fresh.dsn.clone());
        self.0.iter().enumerate().map(named).collect()
    }

    fn even(&self) -> PartitionMap {
        let homes: Vec<_> = (self.dsns().into_iter())
            .map(|(name, _)| (name, HomePlacement::PerConversation))
            .collect();
        PartitionMap::even(&homes).unwrap()
    }

    /// A node's store, after it has opened all databases.
    async fn open(&self, cluster: &str) -> Result<Store, StoreError> {
        let store = Store::new(config(cluster));
        store.configure(self.dsns()).unwrap();
        for name in store.databases() {
            migration::prepare(&store.database(&name)?).await?;
        }
        Ok(store)
    }

    async fn found(&self) -> Store {
        let store = self.open(CLUSTER).await.unwrap();
        for name in store.databases() {
            migration::create_fences(&store.database(&name).unwrap(), &self.even())
                .await
                .unwrap();
        }
        store
    }

    fn restore(&self, source: &str) -> Restore {
        Restore::new(
            config(RESTORED),
            &[b"rule".to_vec()],
            self.dsns(),
            Limits::default(),
            source,
        )
        .unwrap()
    }

    async fn restore_all(&self, map: &PartitionMap, (batches, settings): &(Vec<Batch>, Settings)) -> Store {
        let restore = self.restore("place");
        let writer = claim(&restore, map, settings).await;
        finish(&writer, write(&writer, batches).await).await.unwrap();
        self.open(RESTORED).await.unwrap()
    }
}

fn config(cluster: &str) -> StoreConfig {
    StoreConfig {
        cluster: cluster.to_owned(),
        keys: StorageKeys::new(&[KEY.into(), [2; 32].into()]).unwrap(),
    }
}

async fn dump(store: &Store) -> (Vec<Batch>, Settings) {
    let (snapshot, settings) = backup::snapshot(store).await.unwrap();
    (read_all(snapshot).await, settings)
}

pub(crate) async fn read_all(mut snapshot: Snapshot) -> Vec<Batch> {
    let mut batches = Vec::new();
    for view in &mut snapshot.views {
        let mut chunks = view.chunks(CHUNK_BYTES).await.unwrap();
        while let Some(chunk) = chunks.pop() {
            let mut listing = view.list(&chunk, CHUNK_BYTES).await.unwrap();
            chunks.extend(listing.next.take().map(|next| (chunk.0, next)));
            let mut wanted = Vec::from_iter(0..listing.stamps.len());
            while !wanted.is_empty() {
                let batch = view.take(&mut listing, &wanted).await.unwrap();
                wanted.drain(..batch.rows.len());
                batches.push(batch);
            }
        }
    }
    snapshot.close().await;
    batches
}

fn rows(batches: &[Batch]) -> Vec<(i16, &Vec<Cell>)> {
    let mut rows = Vec::new();
    for batch in batches {
        rows.extend(batch.rows.iter().map(|row| (batch.table, row)));
    }
    rows.sort();
    rows
}

async fn claim<'a>(restore: &'a Restore, map: &'a PartitionMap, settings: &'a Settings) -> Writer<'a> {
    let lease = restore.inspect().await.unwrap().unwrap();
    restore.claim(lease, map, settings).await.unwrap().unwrap()
}

/// Returns the number of rows, which also serves as the backup's ID.
async fn write(writer: &Writer<'_>, batches: &[Batch]) -> u64 {
    let count = rows(batches).len() as u64;
    let mut streams = writer.begin(&count.to_string(), &[].into()).await.unwrap();
    for (number, batch) in (0..).zip(batches) {
        writer
            .write(&mut streams[0], 0, number, batch.clone())
            .await
            .unwrap();
    }
    count
}

async fn finish(writer: &Writer<'_>, rows: u64) -> Result<(), tim_catalogue::Report> {
    writer.verify(rows, Duration::ZERO).await?;
    writer.commit().await
}

/// Stores a login token of that name in its database.
async fn put(store: &Store, map: &PartitionMap, token: &str) {
    let database = store
        .database(&map.range_of_id(token.as_bytes()).database)
        .unwrap();
    token::put(&database, EPOCH, token.as_bytes(), b"owner", i64::MAX)
        .await
        .unwrap();
}

async fn tokens(count: usize) -> (Vec<Batch>, Settings) {
    let source = Databases::new(Engine::Sqlite, 1).await;
    let store = source.found().await;
    for number in 0..count {
        put(&store, &source.even(), &format!("token-{number}")).await;
    }
    dump(&store).await
}

/// Stores mailboxes with entries, and the usage of another cluster.
async fn fill_schema_9(store: &Store) {
    let database = store.database(&database_name("d0")).unwrap();
    for seed in 0..8 {
        let id = MailboxId([seed; 32]);
        let operations = [mailbox::INVITATION, mailbox::accept(2)];
        let changed = mailbox::change((&database, EPOCH), id, mailbox::CONTEXT.today, operations);
        changed.await.unwrap();
        let address = Address([seed; 32]);
        let records = [RemoteRecord::Profile(address)];
        let payer = Payer::account(ClusterId([1; 32]), address);
        remote_usage::set_charges(&database, EPOCH, &records, payer, 1)
            .await
            .unwrap();
    }
}

/// Backs up in each stage of a split, when both databases hold rows of the moving range.
async fn cluster_in_a_repartition_is_restored(source: Engine, target: Engine) {
    let split = Split::new(source, source).await;
    let store = split.node().await;
    let pairs = pairs(8);
    fill(&store, &pairs).await;
    fill_schema_9(&store).await;
    let reported = report::about(&AccountId::new("alice").unwrap(), "bob");
    report::file(&store.database(&database_name("d0")).unwrap(), &reported, 0).await;
    let before = dump(&store).await;
    for table in 90..=92 {
        assert!(before.0.iter().any(|batch| batch.table == table), "{table}");
    }
    split.copied(&store).await;
    assert_eq!(rows(&dump(&store).await.0), rows(&before.0));
    split.step(&store, Step::Close { attempt: 1 }).await;
    split.drain_all(&store).await;
    assert_eq!(
        split.step(&store, Step::Move { attempt: 1 }).await,
        Done::Moved(true)
    );
    // No database serves the range until the target is opened.
    let mut during = Box::pin(dump(&store));
    assert!(timeout(BLOCKED, during.as_mut()).await.is_err());
    let (during, _) = tokio::join!(during, split.step(&store, Step::OpenTarget));
    assert_eq!(rows(&during.0), rows(&before.0));

    let map = whole("d0").split(
        HALF,
        database_name("d1"),
        HomePlacement::PerConversation,
        Epoch(2),
    );
    let databases = Databases::new(target, 2).await;
    let map = map.unwrap();
    let restored = databases.restore_all(&map, &before).await;
    assert_eq!(rows(&dump(&restored).await.0), rows(&before.0));
    check_filled(&restored, &pairs).await;
    let range = map.range_of_id(b"alice");
    let database = restored.database(&range.database).unwrap();
    let open = report::list(&database, (range.epoch, range.from), &report::query(false)).await;
    assert_eq!(open[0].report, reported);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn sqlite_is_restored_to_postgres() {
    within_limit(cluster_in_a_repartition_is_restored(
        Engine::Sqlite,
        Engine::Postgres,
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_postgres_is_restored_to_mariadb() {
    within_limit(cluster_in_a_repartition_is_restored(
        Engine::Postgres,
        Engine::MariaDb,
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_mariadb_is_restored_to_sqlite() {
    within_limit(cluster_in_a_repartition_is_restored(
        Engine::MariaDb,
        Engine::Sqlite,
    ))
    .await;
}

on_every_engine!(
    snapshot_waits_for_writes_in_progress_and_ignores_later_ones,
    unfinished_restore_is_never_served_and_can_be_taken_over,
    snapshot_holds_a_prefix_of_ordered_writes,
    #[ignore = "needs a server"]
    snapshot_outlasts_the_idle_timeout_of_the_pool,
);

async fn snapshot_waits_for_writes_in_progress_and_ignores_later_ones(engine: Engine) {
    let databases = Databases::new(engine, 2).await;
    let store = databases.found().await;
    let mut writer = Raw::open(&databases.0[0]).await;
    let (take_fence, key) = match engine {
        Engine::Sqlite => ("BEGIN IMMEDIATE", "zeroblob(16)"),
        Engine::Postgres => (
            "BEGIN; SELECT pg_advisory_xact_lock_shared(1414090054, 0)",
            "'0123456789abcdef'",
        ),
        Engine::MariaDb => (
            "BEGIN; SELECT 1 FROM tim_fence WHERE from_slot = 0 LOCK IN SHARE MODE",
            "'0123456789abcdef'",
        ),
    };
    writer.run(take_fence).await;
    writer
        .run(&format!("INSERT INTO tim_trimmed VALUES (5, {key}, 1, 1)"))
        .await;
    let mut taking = Box::pin(backup::snapshot(&store));
    assert!(timeout(BLOCKED, taking.as_mut()).await.is_err());
    let (taken, ()) = tokio::join!(taking, writer.run("COMMIT"));
    let (snapshot, _) = taken.unwrap();
    for number in 0..8 {
        put(&store, &databases.even(), &format!("later-{number}")).await;
    }
    let [batch]: [Batch; 1] = read_all(snapshot).await.try_into().unwrap();
    assert_eq!((batch.rows.len(), &batch.rows[0][0]), (1, &Cell::Number(5)));
}

async fn snapshot_holds_a_prefix_of_ordered_writes(engine: Engine) {
    snapshots_hold_prefixes(&Databases::new(engine, 3).await).await;
}

/// Returns the store after the writes have ended.
async fn snapshots_hold_prefixes(databases: &Databases) -> Store {
    let store = databases.found().await;
    let map = databases.even();
    let mut next = 0_i64;
    let mut write_next = async || {
        let token = format!("token-{next}");
        let database = store
            .database(&map.range_of_id(token.as_bytes()).database)
            .unwrap();
        token::put(&database, EPOCH, token.as_bytes(), b"owner", next)
            .await
            .unwrap();
        next += 1;
        usize::try_from(next).unwrap()
    };
    for _ in 0..20 {
        let before = write_next().await;
        let is_taken = AtomicBool::new(false);
        let mut after = before;
        let writing = async {
            while !is_taken.load(Ordering::Relaxed) {
                after = write_next().await;
            }
        };
        let taking = async {
            let (snapshot, _) = backup::snapshot(&store).await.unwrap();
            is_taken.store(true, Ordering::Relaxed);
            snapshot
        };
        let ((), snapshot) = tokio::join!(writing, taking);
        // The snapshot must not hold this one.
        write_next().await;
        let batches = read_all(snapshot).await;
        let mut numbers: Vec<&Cell> = rows(&batches).into_iter().map(|(_, row)| &row[2]).collect();
        numbers.sort();
        assert!(
            (before..=after).contains(&numbers.len()),
            "{before}..={after}: {numbers:?}"
        );
        assert!(
            (0..)
                .zip(numbers)
                .all(|(expected, found)| *found == Cell::Number(expected))
        );
    }
    store
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_backup_and_restore_work_through_pgbouncer() {
    within_limit(async {
        let mut source = Databases::new(Engine::Postgres, 2).await;
        let mut target = Databases::new(Engine::Postgres, 2).await;
        let pooler = PgBouncer::start(source.0[0].port(), "pool_mode = transaction").unwrap();
        for fresh in source.0.iter_mut().chain(&mut target.0) {
            fresh.dsn = fresh.dsn_through(pooler.port());
        }
        let backup = dump(&snapshots_hold_prefixes(&source).await).await;
        assert!(!backup.0.is_empty());
        let restored = target.restore_all(&target.even(), &backup).await;
        assert_eq!(rows(&dump(&restored).await.0), rows(&backup.0));
    })
    .await;
}

async fn snapshot_outlasts_the_idle_timeout_of_the_pool(engine: Engine) {
    let databases = Databases::new(engine, 1).await;
    let store = databases.found().await;
    put(&store, &databases.even(), "token").await;
    let (snapshot, _) = backup::snapshot(&store).await.unwrap();
    assert_eq!(snapshot.write_pause, Duration::ZERO);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(rows(&read_all(snapshot).await).len(), 1);
}

async fn unfinished_restore_is_never_served_and_can_be_taken_over(engine: Engine) {
    let (stale, settings) = tokens(8).await;
    let (wanted, _) = tokens(3).await;
    let databases = Databases::new(engine, 2).await;
    let map = databases.even();
    let [first, second] = ["old", "place"].map(|place| databases.restore(place));
    let unclaimed = second.inspect().await.unwrap().unwrap();
    let stalled = claim(&first, &map, &settings).await;
    let written = write(&stalled, &stale).await;
    let refused = databases.open(RESTORED).await.unwrap_err();
    assert!(
        matches!(refused, StoreError::RestoreUnfinished { .. }),
        "{refused}"
    );
    assert!(!unclaimed.is_held() && second.inspect().await.unwrap().unwrap().is_held());
    assert!(second.claim(unclaimed, &map, &settings).await.unwrap().is_none());

    let successor = claim(&second, &map, &settings).await;
    assert_eq!(
        finish(&stalled, written).await.unwrap_err().cause().code,
        "TIM-S161"
    );
    finish(&successor, write(&successor, &wanted).await)
        .await
        .unwrap();
    assert!(stalled.begin("other", &[].into()).await.is_err());
    assert!(first.claim(unclaimed, &map, &settings).await.unwrap().is_none());
    let store = databases.open(RESTORED).await.unwrap();
    assert_eq!(rows(&dump(&store).await.0), rows(&wanted));
    // The restore has declared a rewind that needs no repair.
    let rewind = Rewind {
        epoch: store.rewind_epoch(),
        cause: Cause::Restore,
        intact_ms: settings.point_ms,
    };
    let summary = store.rewind_summary();
    assert_eq!(
        summary.databases,
        ["d0", "d1"].map(|name| (database_name(name), rewind))
    );
    assert!(rewind.epoch > 0 && rewind.intact_ms > 0 && !summary.repair.is_pending());
    assert_eq!(second.inspect().await.unwrap(), None);
    assert_eq!(first.inspect().await.unwrap_err().cause().code, "TIM-S157");
}

#[tokio::test]
async fn restore_interrupted_after_its_commit_is_completed() {
    let backup = tokens(4).await;
    let databases = Databases::new(Engine::Sqlite, 2).await;
    let restore = databases.restore("place");
    let map = databases.even();
    let writer = claim(&restore, &map, &backup.1).await;
    let written = write(&writer, &backup.0).await;
    let last = &databases.0[1];
    last.sql("CREATE TRIGGER crash BEFORE UPDATE OF cluster ON tim_binding BEGIN SELECT RAISE(ABORT, 'crash'); END").await;
    finish(&writer, written).await.unwrap_err();
    databases.open(RESTORED).await.unwrap_err();
    last.sql("DROP TRIGGER crash").await;
    assert_eq!(databases.restore("place").inspect().await.unwrap(), None);
    let store = databases.open(RESTORED).await.unwrap();
    assert_eq!(rows(&dump(&store).await.0), rows(&backup.0));
}

#[tokio::test]
async fn restore_with_a_replaced_database_does_not_count_as_complete() {
    let mut databases = Databases::new(Engine::Sqlite, 2).await;
    databases.restore_all(&databases.even(), &tokens(4).await).await;
    databases.0[1] = Fresh::new(Engine::Sqlite).await;
    let error = databases.restore("place").inspect().await.unwrap_err();
    assert!(
        error.cause().code == "TIM-S157" && error.observed().contains("d1"),
        "{error}"
    );
}

#[tokio::test]
async fn rows_that_differ_from_the_backup_are_not_served() {
    let backup = tokens(2).await;
    let databases = Databases::new(Engine::Sqlite, 1).await;
    let restore = databases.restore("place");
    let map = databases.even();
    let writer = claim(&restore, &map, &backup.1).await;
    let written = write(&writer, &backup.0).await;
    databases.0[0].sql("UPDATE tim_token SET used = 1").await;
    let error = finish(&writer, written).await.unwrap_err();
    assert!(
        error.cause().code == "TIM-S161" && error.observed().contains("tim_token"),
        "{error}"
    );
    databases.open(RESTORED).await.unwrap_err();
    let store = databases.restore_all(&map, &backup).await;
    assert_eq!(rows(&dump(&store).await.0), rows(&backup.0));
}

#[tokio::test]
async fn restore_is_continued_after_a_database_or_the_layout_has_changed() {
    let backup = tokens(16).await;
    for is_replaced in [true, false] {
        let mut databases = Databases::new(Engine::Sqlite, 2).await;
        let restore = databases.restore("place");
        let mut map = databases.even();
        write(&claim(&restore, &map, &backup.1).await, &backup.0).await;
        if is_replaced {
            databases.0[1] = Fresh::new(Engine::Sqlite).await;
        } else {
            map = whole("d1");
        }
        let store = databases.restore_all(&map, &backup).await;
        assert_eq!(rows(&dump(&store).await.0), rows(&backup.0));
    }
}

#[tokio::test]
async fn one_used_database_stops_a_restore_before_any_other_is_touched() {
    let databases = Databases::new(Engine::Sqlite, 2).await;
    let store = Store::new(config(RESTORED));
    let used = store
        .add(database_name("d1"), &databases.0[1].dsn, Limits::default())
        .unwrap();
    migration::prepare(&used).await.unwrap();
    migration::create_fences(&used, &whole("d1")).await.unwrap();
    put(&store, &whole("d1"), "token").await;
    for expected in ["already holds cluster cluster-2", "has rows in tim_token"] {
        let error = databases.restore("place").inspect().await.unwrap_err();
        assert!(
            error.cause().code == "TIM-S157" && error.observed().contains(expected),
            "{error}"
        );
        databases.0[1].sql("DELETE FROM tim_binding").await;
    }
    assert_eq!(
        databases.0[0].sql("SELECT COUNT(*) FROM sqlite_master").await,
        "0"
    );
}

#[tokio::test]
async fn old_level_is_restored_at_the_floor_and_an_unfinished_rotation_carries_over() {
    let source = Databases::new(Engine::Sqlite, 2).await;
    let store = source.found().await;
    let map = source.even();
    let first = store.database(&database_name("d0")).unwrap();
    let names: Vec<String> = (0..8).map(|number| format!("token-{number}")).collect();
    for name in &names {
        put(&store, &map, name).await;
    }
    while rotation::rotate(&first, 2).await.unwrap() != RotationStep::Done {}

    let target = Databases::new(Engine::Sqlite, 1).await;
    let (batches, mut settings) = dump(&store).await;
    settings.level = FeatureLevel(2);
    let restored = target.restore_all(&whole("d0"), &(batches, settings)).await;
    let database = restored.database(&database_name("d0")).unwrap();
    let floor = StoredLevel::at(FeatureLevel::FLOOR);
    assert_eq!(level::stored(&database), Some(floor));
    let required = 2;
    let active = 2;
    let completed = 1;
    assert_eq!(
        rotation::key_state(&database),
        Some(KeyState {
            required,
            active,
            completed
        })
    );
    while rotation::rotate(&database, 2).await.unwrap() != RotationStep::Done {}
    let mut config = config(RESTORED);
    config.keys = config.keys.retire(1).unwrap();
    let database = Store::new(config)
        .add(database_name("d0"), &target.0[0].dsn, Limits::default())
        .unwrap();
    migration::prepare(&database).await.unwrap();
    for name in &names {
        assert!(
            token::find(&database, EPOCH, name.as_bytes(), 0)
                .await
                .unwrap()
                .is_some()
        );
    }
}

#[tokio::test]
async fn schema_of_another_version_is_not_backed_up() {
    for change in [
        "ALTER TABLE tim_token ADD COLUMN added BIGINT",
        "DELETE FROM tim_migration WHERE version LIKE 'm0008%'",
    ] {
        let databases = Databases::new(Engine::Sqlite, 1).await;
        let store = databases.found().await;
        databases.0[0].sql(change).await;
        assert_eq!(
            backup::snapshot(&store).await.err().unwrap().cause().code,
            "TIM-S156",
            "{change}"
        );
    }
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn stamps_on_postgres_are_comparable_only_within_one_history() {
    let databases = Databases::new(Engine::Postgres, 1).await;
    let store = databases.found().await;
    put(&store, &databases.even(), "token").await;
    let mut witness = None;
    let mut previous = Vec::new();
    for (change, is_same) in [
        ("ANALYZE tim_token", false),
        ("VACUUM FREEZE tim_token", true),
        ("UPDATE tim_token SET used = 1", false),
        ("VACUUM FULL tim_token", false),
        // As after a rewind, and after loading a dump.
        ("DELETE FROM tim_copy", false),
        ("UPDATE tim_copy SET done = done", false),
        ("ANALYZE tim_token", true),
    ] {
        databases.0[0].sql(change).await;
        let mut view = backup::snapshot(&store).await.unwrap().0.views.remove(0);
        witness = view.continue_history(witness).await.unwrap();
        let chunks = view.chunks(CHUNK_BYTES).await.unwrap();
        let tokens = chunks.iter().find(|(table, _)| *table == 2).unwrap();
        let stamps = view.list(tokens, CHUNK_BYTES).await.unwrap().stamps;
        assert_eq!(
            view.sum(tokens, None, CHUNK_BYTES).await.unwrap(),
            Some((1, stamps[0]))
        );
        view.close().await;
        assert_eq!((stamps.len(), stamps == previous), (1, is_same), "{change}");
        previous = stamps;
    }
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn second_connection_to_postgres_reads_the_same_snapshot_in_bounded_batches() {
    let databases = Databases::new(Engine::Postgres, 1).await;
    let store = databases.found().await;
    let fill = "INSERT INTO tim_room SELECT i, '0123456789abcdef', \
        repeat('a', CASE WHEN i <= 3 THEN 3000000 ELSE 100 END)::bytea, 1 FROM generate_series(1, 200) i";
    databases.0[0].sql(fill).await;
    let (mut snapshot, _) = backup::snapshot(&store).await.unwrap();
    databases.0[0].sql("DELETE FROM tim_room").await;
    snapshot.views[0].chunks(CHUNK_BYTES).await.unwrap();
    snapshot.views[0] = snapshot.views[0].fork().await.unwrap().unwrap();
    let batches = read_all(snapshot).await;
    let has_large_row = |batch: &&Batch| batch.rows[0][0] <= Cell::Number(3);
    assert_eq!(
        (rows(&batches).len(), batches.iter().filter(has_large_row).count()),
        (200, 3)
    );
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn indexes_that_a_killed_restore_into_postgres_has_dropped_are_built() {
    let backup = tokens(3).await;
    let databases = Databases::new(Engine::Postgres, 1).await;
    let definitions = "(SELECT indexdef FROM pg_indexes WHERE tablename LIKE 'tim%' UNION ALL \
        SELECT conname::text FROM pg_constraint WHERE conname LIKE 'tim%') AS d";
    let schema = || databases.0[0].sum("hashtext(indexdef)", definitions);
    let restore = databases.restore("place");
    let map = databases.even();
    let killed = claim(&restore, &map, &backup.1).await;
    let uninterrupted = Databases::new(Engine::Postgres, 1).await;
    uninterrupted.restore_all(&map, &backup).await;
    let complete = uninterrupted.0[0].sum("hashtext(indexdef)", definitions).await;
    let sizes = (0..200).map(|table| (table, u64::MAX)).collect();
    let mut streams = killed.begin("3", &sizes).await.unwrap();
    assert_ne!(schema().await, complete);
    let successor = claim(&restore, &map, &backup.1).await;
    let written = write(&successor, &backup.0).await;
    killed
        .write(&mut streams[0], 0, 0, backup.0[0].clone())
        .await
        .unwrap_err();
    finish(&successor, written).await.unwrap();
    assert_eq!(schema().await, complete);
}
