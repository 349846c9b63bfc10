//! Backups and restores while an administrator rebuilds, filters or empties tables.

use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use super::*;
use crate::database::is_mysql;
use crate::support::until;
use tim_store::{backup, rotation};

on_every_engine!(table_that_changes_after_its_verification_fails_the_restore);

async fn with_tokens(engine: Engine) -> (Databases, Store) {
    let databases = Databases::new(engine, 1).await;
    let store = databases.found().await;
    for number in 0..8 {
        put(&store, &databases.even(), &format!("token-{number}")).await;
    }
    (databases, store)
}

async fn until_waiting(fresh: &Fresh, event: &str) {
    let text = format!(
        "SELECT COUNT(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = '{event}'"
    );
    until(event, || async { fresh.sql(&text).await != "0" }).await;
}

/// Takes a backup, and runs `swap` after its snapshot has begun and before it has locked `tim_token`.
async fn rows_across(fresh: &Fresh, store: &Store, swap: impl Future<Output = ()>) -> usize {
    let mut blocker = Raw::open(fresh).await;
    blocker.run("BEGIN; LOCK TABLE tim_account").await;
    let swapped = async {
        until_waiting(fresh, "relation").await;
        swap.await;
        blocker.run("COMMIT").await;
    };
    let ((batches, _), ()) = tokio::join!(Box::pin(dump(store)), Box::pin(swapped));
    rows(&batches).len()
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn backup_beside_pg_repack_holds_every_row() {
    let (databases, direct) = with_tokens(Engine::Postgres).await;
    let fresh = &databases.0[0];
    let pooler = PgBouncer::start(fresh.port(), "pool_mode = transaction").unwrap();
    let pooled = Store::new(config(CLUSTER));
    pooled
        .configure([(database_name("d0"), fresh.dsn_through(pooler.port()))])
        .unwrap();
    let mut gate = Raw::open(fresh).await;
    gate.run("CREATE EXTENSION pg_repack").await;
    for store in [direct, pooled] {
        // The order stops the tool within its copy.
        gate.run("SELECT pg_advisory_lock(7)").await;
        let mut tool = Command::new("pg_repack")
            .args([
                "--host=127.0.0.1",
                "--username=postgres",
                "--table=tim_token",
                "--elevel=WARNING",
            ])
            .args([
                "--order-by=pg_advisory_xact_lock(7)::text",
                &format!("--port={}", fresh.port()),
                fresh.name(),
            ])
            .kill_on_drop(true)
            .spawn()
            .expect("e2e/install-prerequisites installs pg_repack");
        until_waiting(fresh, "advisory").await;
        let swap = async {
            gate.run("SELECT pg_advisory_unlock(7)").await;
            assert!(tool.wait().await.unwrap().success());
        };
        assert_eq!(Box::pin(rows_across(fresh, &store, swap)).await, 8);
    }
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn backup_on_postgres_holds_the_rows_of_a_swapped_table_or_partition() {
    let (databases, store) = with_tokens(Engine::Postgres).await;
    let mut raw = Raw::open(&databases.0[0]).await;
    raw.run(
        "CREATE SCHEMA spare; CREATE TABLE spare.tim_token (LIKE tim_token INCLUDING ALL); \
         CREATE TABLE parent (LIKE tim_token INCLUDING ALL) PARTITION BY RANGE (slot); \
         CREATE TABLE one PARTITION OF parent DEFAULT; CREATE TABLE two (LIKE tim_token INCLUDING ALL)",
    )
    .await;
    for swap in [
        "INSERT INTO spare.tim_token TABLE tim_token; DROP TABLE tim_token; ALTER TABLE spare.tim_token SET SCHEMA public",
        "INSERT INTO parent TABLE tim_token; DROP TABLE tim_token; ALTER TABLE parent RENAME TO tim_token",
        "INSERT INTO two TABLE one; ALTER TABLE tim_token DETACH PARTITION one; ALTER TABLE tim_token ATTACH PARTITION two DEFAULT",
        "TRUNCATE two; INSERT INTO two TABLE one",
    ] {
        assert_eq!(
            Box::pin(rows_across(&databases.0[0], &store, raw.run(swap))).await,
            8,
            "{swap}"
        );
    }
}

/// Makes the tool wait for the end of its input before it copies.
const PLUGIN: &str = r#"package pt_online_schema_change_plugin;
sub new { bless {}, shift }
sub before_copy_rows { $| = 1; print "paused\n"; <STDIN>; }
1;"#;

#[tokio::test]
#[ignore = "needs a database server"]
async fn backup_beside_pt_online_schema_change_holds_every_row() {
    // Debian's version of the tool is older than MySQL 8.4.
    if is_mysql() {
        return;
    }
    let (databases, store) = with_tokens(Engine::MariaDb).await;
    let fresh = &databases.0[0];
    let plugin = fresh.directory.path().join("pause.pl");
    std::fs::write(&plugin, PLUGIN).unwrap();
    let mut tool = Command::new("pt-online-schema-change")
        // The version check would contact the vendor.
        .args([
            "--no-version-check",
            "--recursion-method=none",
            "--no-check-foreign-keys",
        ])
        .args([
            "--max-load=Threads_running=9999",
            "--critical-load=Threads_running=9999",
        ])
        .args(["--set-vars=lock_wait_timeout=1", "--tries=swap_tables:1000:1"])
        .args([
            "--execute",
            "--alter=ENGINE=InnoDB",
            "--alter-foreign-keys-method=none",
            "--force",
            "--plugin",
        ])
        .arg(plugin)
        .arg(format!(
            "h=127.0.0.1,P={},u=root,D={},t=tim_token",
            fresh.port(),
            fresh.name()
        ))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("e2e/install-prerequisites installs percona-toolkit");
    let mut lines = BufReader::new(tool.stdout.take().unwrap()).lines();
    while lines.next_line().await.unwrap().unwrap() != "paused" {}
    let (snapshot, _) = backup::snapshot(&store).await.unwrap();
    drop(tool.stdin.take());
    let waiting = "SELECT COUNT(*) FROM information_schema.processlist \
                   WHERE db = DATABASE() AND info LIKE 'RENAME%' AND state LIKE '%metadata lock'";
    tokio::select! {
        _ = tool.wait() => {}
        () = until("the swap", || async { fresh.sql(waiting).await != "0" }) => {}
    }
    assert_eq!(rows(&read_all(snapshot).await).len(), 8);
    assert!(tool.wait().await.unwrap().success());
    assert_eq!(rows(&dump(&store).await.0).len(), 8);
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn row_level_security_on_postgres_fails_a_backup_and_a_rotation() {
    let (mut databases, _) = with_tokens(Engine::Postgres).await;
    let mut owner = databases.0[0].use_ordinary_role().await;
    let store = databases.open(CLUSTER).await.unwrap();
    owner.run("ALTER TABLE tim_token ENABLE ROW LEVEL SECURITY").await;
    let database = store.database(&database_name("d0")).unwrap();
    let refused = loop {
        match rotation::rotate(&database, 2).await {
            Ok(step) => assert_ne!(step, RotationStep::Done),
            Err(error) => break error,
        }
    };
    assert!(refused.to_string().contains("tim_token"), "{refused}");
    let refused = backup::snapshot(&store).await.err().unwrap();
    assert!(
        refused.cause().code == "TIM-S201" && refused.observed().contains("tim_token"),
        "{refused}"
    );
    owner
        .run("ALTER TABLE tim_token DISABLE ROW LEVEL SECURITY")
        .await;
    assert_eq!(rows(&dump(&store).await.0).len(), 8);
}

async fn table_that_changes_after_its_verification_fails_the_restore(engine: Engine) {
    let backup = tokens(4).await;
    let databases = Databases::new(engine, 1).await;
    let restore = databases.restore("place");
    let map = databases.even();
    let writer = claim(&restore, &map, &backup.1).await;
    let mut changes = vec![("DELETE FROM tim_token", "SELECT 1", "tim_token was emptied")];
    if engine == Engine::Postgres {
        changes.push(("VACUUM FULL tim_token", "SELECT 1", "was replaced"));
        changes.push((
            "ALTER TABLE tim_token SET UNLOGGED",
            "ALTER TABLE tim_token SET LOGGED",
            "is unlogged",
        ));
    }
    let mut raw = Raw::open(&databases.0[0]).await;
    for (change, remedy, expected) in changes {
        writer
            .verify(write(&writer, &backup.0).await, Duration::ZERO)
            .await
            .unwrap();
        raw.run(change).await;
        let refused = writer.commit().await.unwrap_err();
        assert!(refused.observed().contains(expected), "{refused}");
        raw.run(remedy).await;
    }
    let store = databases.restore_all(&map, &backup).await;
    assert_eq!(rows(&dump(&store).await.0), rows(&backup.0));
}

async fn check_backup_needs_durable_table(engine: Engine, change: &str, remedy: &str) {
    let (databases, store) = with_tokens(engine).await;
    let mut raw = Raw::open(&databases.0[0]).await;
    raw.run(change).await;
    let refused = backup::snapshot(&store).await.err().unwrap();
    assert!(
        refused.cause().code == "TIM-S200" && refused.observed().contains("tim_message"),
        "{refused}"
    );
    raw.run(remedy).await;
    assert_eq!(rows(&dump(&store).await.0).len(), 8);
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn unlogged_table_on_postgres_fails_a_backup() {
    let change = "ALTER TABLE tim_message SET UNLOGGED";
    let remedy = "ALTER TABLE tim_message SET LOGGED";
    Box::pin(check_backup_needs_durable_table(Engine::Postgres, change, remedy)).await;
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn table_without_transactions_on_mariadb_fails_a_backup() {
    let change = "ALTER TABLE tim_message ENGINE=MyISAM";
    let remedy = "ALTER TABLE tim_message ENGINE=InnoDB";
    Box::pin(check_backup_needs_durable_table(Engine::MariaDb, change, remedy)).await;
}
