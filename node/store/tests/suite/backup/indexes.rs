//! The indexes that a restore builds, and the memory that it asks of a server.

use futures::future::try_join_all;
use tim_store::migration::online::{self, STEPS};

use super::*;
use crate::database::{Kind, Server};
use crate::support::migrate_online;

on_every_engine!(restore_ends_with_the_indexes_of_a_migrated_database);

async fn restore_ends_with_the_indexes_of_a_migrated_database(engine: Engine) {
    let backup = tokens(2).await;
    let databases = Databases::new(engine, 1).await;
    let store = databases.restore_all(&databases.even(), &backup).await;
    for step in STEPS {
        let database = store.database(&database_name("d0")).unwrap();
        assert!(
            online::is_migrated(&database, step).await.unwrap(),
            "{}",
            step.name
        );
    }
    let migrated = Fresh::new(engine).await;
    migrate_online(&migrated.node().await).await;
    let (hash, indexes) = match engine {
        Engine::Sqlite => ("LENGTH(sql)", "sqlite_master WHERE type = 'index'"),
        Engine::Postgres => ("hashtext(indexdef)", "pg_indexes"),
        Engine::MariaDb => (
            "CRC32(index_name)",
            "information_schema.statistics WHERE table_schema = DATABASE()",
        ),
    };
    assert_eq!(
        databases.0[0].sum(hash, indexes).await,
        migrated.sum(hash, indexes).await
    );
}

/// Records each index build, and each insert that overlaps with another.
const RECORDERS: &str = "CREATE TABLE built (name TEXT, memory TEXT); CREATE SEQUENCE overlap; \
    CREATE FUNCTION build() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO built \
    SELECT objid::regclass, current_setting('maintenance_work_mem') FROM pg_event_trigger_ddl_commands(); END $$; \
    CREATE EVENT TRIGGER build ON ddl_command_end WHEN TAG IN ('CREATE INDEX') EXECUTE FUNCTION build(); \
    CREATE FUNCTION probe() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
    PERFORM nextval('overlap') WHERE NOT pg_try_advisory_xact_lock(7); PERFORM pg_sleep(0.1); RETURN NULL; END $$; \
    CREATE TRIGGER probe AFTER INSERT ON tim_token EXECUTE FUNCTION probe()";

#[tokio::test]
#[ignore = "needs a database server"]
async fn small_postgres_gets_one_writer_small_sorts_and_no_obsolete_index() {
    let mut server = Server::start(Kind::Postgres).unwrap();
    server.restart_with(&["--shared_buffers=32MB"]).unwrap();
    let databases = Databases(vec![Fresh {
        engine: Engine::Postgres,
        dsn: server.dsn("postgres"),
        directory: tempfile::tempdir().unwrap(),
    }]);
    let (batches, settings) = tokens(4).await;
    let restore = databases.restore("place");
    let map = databases.even();
    let writer = claim(&restore, &map, &settings).await;
    let messages = [(6, u64::MAX)].into();
    writer.begin("interrupted", &messages).await.unwrap();
    let mut streams = writer.begin("backup", &messages).await.unwrap();
    Raw::open(&databases.0[0]).await.run(RECORDERS).await;
    let writes = streams
        .iter_mut()
        .zip(rows(&batches))
        .map(|(stream, (table, row))| {
            writer.write(
                stream,
                0,
                0,
                Batch {
                    table,
                    rows: vec![row.clone()],
                },
            )
        });
    try_join_all(writes).await.unwrap();
    finish(&writer, 4).await.unwrap();
    let recorded = "SELECT concat_ws(' ', (SELECT is_called::text FROM overlap), string_agg(DISTINCT memory, ' '), \
                    string_agg(name, ' ' ORDER BY name)) FROM built";
    assert_eq!(
        server.sql_in("postgres", recorded).unwrap().trim(),
        "false 16MB tim_message_client tim_message_key_partial tim_message_notice tim_message_pkey"
    );
}
