//! External user databases: column types, and errors that concern one request.

use std::time::Duration;

use tim_store::{Foreign, ForeignError, ForeignValue, Reads, StatementError};

use crate::support::{Engine, Fresh, on_every_engine};

on_every_engine!(
    ids_of_every_supported_type_keep_their_value,
    conditions_accept_every_numeric_type,
    unsupported_types_fail_the_check,
    a_rejected_value_is_not_a_database_failure,
);

const UUID: &str = "6f1c2a9e-84b3-4d07-9a55-0c3e7b1f42d8";
const U64_MAX: &str = "18446744073709551615";
const DIGITS_38: &str = "99999999999999999999000000000000000001";
const SELECT: &str = "SELECT v FROM t WHERE name = ?";

struct Table {
    pool: Foreign,
    fresh: Fresh,
    /// Number of tables created so far.
    count: usize,
}

impl Table {
    async fn new(engine: Engine) -> Self {
        let fresh = Fresh::new(engine).await;
        if engine == Engine::Sqlite {
            std::fs::write(fresh.directory.path().join("d0.db"), []).unwrap();
        }
        let pool = Foreign::open(&fresh.dsn, 1, Duration::from_secs(60), 10).unwrap();
        Self {
            pool,
            fresh,
            count: 0,
        }
    }

    /// Creates a table with the row `a`, which holds `literal`, and the row `null`. Returns the query for one
    /// row.
    async fn create(&mut self, of_type: &str, literal: &str) -> String {
        self.count += 1;
        let table = format!("t{}", self.count);
        let temporary = if self.fresh.engine == Engine::Sqlite {
            ""
        } else {
            "TEMPORARY"
        };
        for statement in [
            format!("CREATE {temporary} TABLE {table} (name VARCHAR(8), v {of_type})"),
            format!("INSERT INTO {table} VALUES ('a', {literal}), ('null', NULL)"),
        ] {
            self.pool.rows(&statement, &[], 0).await.unwrap();
        }
        SELECT.replace(" t ", &format!(" {table} "))
    }

    async fn value(&self, query: &str, name: &str) -> ForeignValue {
        self.pool
            .rows(query, &[name], 1)
            .await
            .unwrap()
            .remove(0)
            .remove(0)
    }
}

/// Column type, SQL literal and expected ID.
fn ids(engine: Engine) -> Vec<(&'static str, String, &'static str)> {
    let plain = |of_type, id: &'static str| (of_type, format!("'{id}'"), id);
    let bytes = |of_type, hex: &str, id| match engine {
        Engine::Postgres => (of_type, format!("'\\x{hex}'"), id),
        _ => (of_type, format!("X'{hex}'"), id),
    };
    let binary = match engine {
        Engine::Sqlite => "BLOB",
        Engine::Postgres => "BYTEA",
        Engine::MariaDb => "VARBINARY(32)",
    };
    let mut cases = vec![
        plain("SMALLINT", "-200"),
        plain("INTEGER", "2"),
        plain("BIGINT", "9223372036854775807"),
        plain("NUMERIC(18)", "100000000"),
        plain("DECIMAL(10)", "0"),
        plain("CHAR(12)", "anna"),
        plain("CHAR(36)", UUID),
        plain("VARCHAR(20)", "007"),
        plain("TEXT", "Anna B"),
        bytes(binary, "616e6e61", "anna"),
        bytes(binary, &UUID.replace('-', ""), UUID),
        bytes(binary, "507f1f77bcf86cd799439011", "507f1f77bcf86cd799439011"),
        bytes(binary, "0001", "0001"),
    ];
    cases.extend(match engine {
        Engine::Sqlite => vec![
            plain("UNSIGNED BIG INT", "200"),
            plain("UUID", UUID),
            plain("", "anna"),
        ],
        Engine::Postgres => vec![
            plain("UUID", UUID),
            plain("NAME", "anna"),
            plain("NUMERIC(38)", DIGITS_38),
            plain("NUMERIC", "-12.50"),
            plain("NUMERIC", "0.000012"),
            plain("information_schema.cardinal_number", "7"),
        ],
        Engine::MariaDb => vec![
            plain("TINYINT(1)", "2"),
            plain("TINYINT(1) UNSIGNED", "200"),
            plain("TINYINT UNSIGNED", "200"),
            plain("SMALLINT UNSIGNED", "65535"),
            plain("MEDIUMINT", "-8388608"),
            plain("MEDIUMINT UNSIGNED", "16777215"),
            plain("INT UNSIGNED", "2"),
            plain("INT UNSIGNED", "4294967295"),
            plain("BIGINT UNSIGNED", "3"),
            plain("BIGINT UNSIGNED", U64_MAX),
            plain("DECIMAL(38)", DIGITS_38),
            plain("BINARY(16)", "anna"),
            plain("CHAR(8) CHARACTER SET latin1 COLLATE latin1_bin", "René"),
            plain("ENUM('anna', 'otto')", "otto"),
            bytes("BINARY(16)", &UUID.replace('-', ""), UUID),
        ],
    });
    if engine == Engine::MariaDb && !crate::database::is_mysql() {
        cases.push(plain("UUID", UUID));
    }
    cases
}

async fn ids_of_every_supported_type_keep_their_value(engine: Engine) {
    let mut table = Table::new(engine).await;
    for (of_type, literal, id) in ids(engine) {
        let query = table.create(of_type, &literal).await;
        let checked = table.pool.check(&query, 1, &[Reads::Id]).await;
        assert!(checked.is_ok(), "{of_type}: {checked:?}");
        assert_eq!(table.value(&query, "a").await.text(), Some(id), "{of_type}");
        assert_eq!(table.value(&query, "null").await, ForeignValue::Null, "{of_type}");
    }
}

async fn conditions_accept_every_numeric_type(engine: Engine) {
    let mut table = Table::new(engine).await;
    let mut cases = vec![
        ("BOOLEAN", "TRUE", true),
        ("BOOLEAN", "FALSE", false),
        ("INTEGER", "-1", false),
        ("DECIMAL(10, 2)", "0.5", true),
        ("DECIMAL(10, 2)", "0", false),
        ("REAL", "0.5", true),
        ("DOUBLE PRECISION", "-0.5", false),
    ];
    if engine == Engine::MariaDb {
        cases.extend([
            ("BIT(1)", "1", true),
            ("BIT(1)", "0", false),
            ("INT UNSIGNED", "200", true),
        ]);
    }
    for (of_type, literal, holds) in cases {
        let query = table.create(of_type, literal).await;
        let checked = table.pool.check(&query, 1, &[Reads::Number]).await;
        assert!(checked.is_ok(), "{of_type}: {checked:?}");
        assert_eq!(
            table.value(&query, "a").await.is_positive(),
            holds,
            "{of_type} {literal}"
        );
        assert!(!table.value(&query, "null").await.is_positive(), "{of_type}");
    }
}

async fn unsupported_types_fail_the_check(engine: Engine) {
    let mut table = Table::new(engine).await;
    for (of_type, reads) in [
        ("DOUBLE PRECISION", Reads::Id),
        ("DATE", Reads::Id),
        ("INTEGER", Reads::Hash),
        ("TEXT", Reads::Number),
    ] {
        let query = table.create(of_type, "NULL").await;
        let checked = table.pool.check(&query, 1, &[reads]).await;
        assert!(
            matches!(checked, Err(StatementError::Type { .. })),
            "{of_type}: {checked:?}"
        );
    }
    // The check is skipped if the database is down at startup, so a float must not become an ID at run time
    // either.
    let query = table.create("DOUBLE PRECISION", "1").await;
    assert_eq!(table.value(&query, "a").await.text(), None);
}

async fn a_rejected_value_is_not_a_database_failure(engine: Engine) {
    let mut table = Table::new(engine).await;
    let (of_type, cases) = match engine {
        Engine::Sqlite => ("TEXT", vec![("json_extract(?, '$.a')", "hunter2")]),
        Engine::Postgres => (
            "TEXT",
            vec![
                ("CAST(CAST(? AS INTEGER) AS TEXT)", "hunter2"),
                ("?", "hunter2\0"),
                ("(SELECT name FROM t1 WHERE name <> ?)", "hunter2"),
            ],
        ),
        Engine::MariaDb => (
            "VARCHAR(8) CHARACTER SET latin1",
            vec![("?", "hunter2😀"), ("(SELECT 'a' UNION ALL SELECT ?)", "hunter2")],
        ),
    };
    table.create(of_type, "'a'").await;
    for (expression, parameter) in cases {
        let query = format!("SELECT name FROM t1 WHERE v = {expression}");
        let error = table.pool.rows(&query, &[parameter], 1).await.unwrap_err();
        assert!(
            matches!(error, ForeignError::Rejected(_)),
            "{expression}: {error}"
        );
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }
    let error = table.pool.rows(SELECT, &["a"], 1).await.unwrap_err();
    assert!(
        matches!(error, ForeignError::Refused(_)),
        "a missing table: {error}"
    );
}
