//! Compares the result of the migration steps with the described schema, using the catalogues of real
//! databases.

use std::collections::BTreeSet;

use tempfile::TempDir;
use tim_core::id::DatabaseName;
use tim_test_support::database::{Kind, Server};

use super::{SCHEMA_VERSION, begin_to_migrate, prepare};
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::keys::StorageKeys;
use crate::sql::schema::{CHANGE, FOUNDING, IDENTITY, Kind as ColumnKind, Table};
use crate::sql::store::{Database, Store, StoreConfig};
use crate::sql::transaction::summary;

/// Tables that are defined only by the steps.
const OWN: [&str; 13] = [
    "tim_account_rule",
    "tim_binding",
    "tim_bootstrap",
    "tim_copy",
    "tim_data_center",
    "tim_fence",
    "tim_job",
    "tim_journal",
    "tim_migration",
    "tim_rewind",
    "tim_storage_key",
    "tim_timeline",
    "tim_writer",
];

/// A column or an index: its table, name and definition.
type Part = (String, String, String);

#[tokio::test]
async fn steps_produce_the_described_schema_on_sqlite() {
    let directory = TempDir::new().unwrap();
    let dsn = |name: &str| format!("sqlite:{}", directory.path().join(name).display());
    compare(&dsn("steps"), &dsn("today")).await;
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn steps_produce_the_described_schema_on_postgresql() {
    on_server(Kind::Postgres).await;
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn steps_produce_the_described_schema_on_mariadb() {
    on_server(Kind::MariaDb).await;
}

async fn on_server(kind: Kind) {
    let server = Server::start(kind).unwrap();
    let dsn = || server.dsn(&server.create_database().unwrap());
    compare(&dsn(), &dsn()).await;
}

async fn compare(steps: &str, today: &str) {
    let steps = open(steps);
    let today = open(today);
    prepare(&steps).await.unwrap();
    create(&today).await;
    let steps = parts(&steps).await;
    let today = parts(&today).await;
    let missing: Vec<&Part> = today.difference(&steps).collect();
    let extra: Vec<&Part> = steps.difference(&today).collect();
    assert!(
        missing.is_empty() && extra.is_empty(),
        "the schema of today (schema.rs) is not what the migrations make.\n\
         In the schema alone: {missing:#?}\nIn the migrations alone: {extra:#?}\n\
         Databases that exist get only what a new step brings. Write src/system/migration/steps/m{:04}_NAME.{{sqlite,postgres,mysql}}.sql, \
         name it in src/system/migration/steps.rs, and leave the older ones as they are. To begin with:\n{}",
        SCHEMA_VERSION + 1,
        proposal(&steps, &missing),
    );
}

fn open(dsn: &str) -> Database {
    let config = StoreConfig {
        cluster: "cluster-1".to_owned(),
        keys: StorageKeys::single([7; 32].into()).unwrap(),
    };
    let store = Store::new(config);
    let name = DatabaseName::new("d0").unwrap();
    store.configure([(name.clone(), dsn)]).unwrap();
    store.database(&name).unwrap()
}

fn described() -> impl Iterator<Item = &'static Table> {
    MOVING.into_iter().chain([&CHANGE, &FOUNDING, &IDENTITY])
}

/// Creates the tables from their descriptions.
async fn create(database: &Database) {
    let transaction = begin_to_migrate(database).await.unwrap();
    for table in described() {
        let engine = database.engine();
        for statement in [table.create(engine)]
            .into_iter()
            .chain(table.create_indexes(engine))
        {
            transaction
                .run_plain(summary("CREATE", ""), &statement)
                .await
                .unwrap();
        }
    }
    transaction.commit().await.unwrap();
}

async fn parts(database: &Database) -> BTreeSet<Part> {
    let text = match database.engine() {
        Engine::Sqlite => {
            "SELECT t.name, c.name, c.type || ' null ' || (1 - c.\"notnull\") || ' key ' || c.pk || ' by key ' || t.wr \
             FROM pragma_table_list t JOIN pragma_table_info(t.name) c WHERE t.name LIKE 'tim%' \
             UNION ALL SELECT tbl_name, name, sql FROM sqlite_master WHERE type = 'index' AND sql IS NOT NULL"
        }
        Engine::Postgres => {
            "SELECT table_name::text, column_name::text, data_type || ' null ' || is_nullable \
             FROM information_schema.columns WHERE table_schema = 'public' \
             UNION ALL SELECT tablename::text, indexname::text, indexdef FROM pg_indexes WHERE schemaname = 'public'"
        }
        Engine::MySql => {
            "SELECT table_name, column_name, CONCAT(column_type, ' null ', is_nullable) \
             FROM information_schema.columns WHERE table_schema = DATABASE() \
             UNION ALL SELECT table_name, index_name, \
             CONCAT(GROUP_CONCAT(column_name ORDER BY seq_in_index), ' not unique ', non_unique) \
             FROM information_schema.statistics WHERE table_schema = DATABASE() GROUP BY table_name, index_name, non_unique"
        }
    };
    let transaction = begin_to_migrate(database).await.unwrap();
    let rows = transaction.rows(summary("SELECT", ""), text, Vec::new()).await;
    let rows = rows.unwrap();
    let column = |row: &sea_orm::QueryResult, index| row.try_get_by_index::<String>(index).unwrap();
    let parts = rows.iter().map(|row| {
        let text = column(row, 2);
        let on_one_line = text.split_whitespace().collect::<Vec<_>>().join(" ");
        (column(row, 0), column(row, 1), on_one_line)
    });
    let parts = parts
        .filter(|(table, ..)| !OWN.contains(&table.as_str()))
        .collect();
    transaction.rollback().await;
    parts
}

/// Returns the statements that add the missing parts, per engine.
fn proposal(steps: &BTreeSet<Part>, missing: &[&Part]) -> String {
    let mut text = String::new();
    for engine in [Engine::Sqlite, Engine::Postgres, Engine::MySql] {
        text += &format!("-- {}\n", engine.system_name());
        for table in described() {
            if !steps.iter().any(|(known, ..)| known == table.name) {
                text += &format!("{};\n", table.create(engine));
                text.extend(
                    table
                        .create_indexes(engine)
                        .iter()
                        .map(|index| format!("{index};\n")),
                );
                continue;
            }
            let is_missing = |name: &str| missing.iter().any(|part| part.0 == table.name && part.1 == name);
            for column in table.columns.iter().filter(|column| is_missing(column.name)) {
                let default = match column.kind {
                    ColumnKind::KeyOptional => "",
                    ColumnKind::Int | ColumnKind::Small | ColumnKind::Big => " DEFAULT 0",
                    ColumnKind::Key | ColumnKind::Sealed | ColumnKind::RowKey => " DEFAULT ('')",
                };
                let kind = column.kind.sql(engine);
                text += &format!(
                    "ALTER TABLE {} ADD COLUMN {} {kind}{default};\n",
                    table.name, column.name
                );
            }
        }
    }
    text
}
