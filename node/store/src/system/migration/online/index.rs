//! Index builds: `CREATE INDEX CONCURRENTLY` on PostgreSQL, online DDL on MySQL, and a blocking build on
//! SQLite.
//!
//! A server continues a build after its client has died, so a runner that takes over waits for such a build
//! first.

use std::time::Duration;

use tim_core::feature::FeatureLevel;

use super::progress::{is_done, mark_done, register};
use super::{Change, Outcome, Runner, STEPS, Step};
use crate::sql::connection::{Speed, run_ddl};
use crate::sql::dsn::Engine;
use crate::sql::error::{DriverError, StoreError};
use crate::sql::fence::Access;
use crate::sql::param::{param, params};
use crate::sql::transaction::{Transaction, summary};

/// Lock wait on MySQL and SQLite. On MySQL chat queues behind the waiting build, so this is below chat's own
/// limit of 2 s.
const BLOCKING_LOCK_WAIT: Duration = Duration::from_secs(1);

/// A statement that the server has not been running for this many polls was lost with its connection.
const MISSED_POLLS_MAX: u32 = 30;

/// The statements for one index.
pub(super) struct Index<'a> {
    name: &'a str,
    /// `None` if the index is to be dropped.
    create: Option<String>,
    /// Also removes the invalid index that a failed build leaves on PostgreSQL.
    remove: String,
}

impl<'a> Index<'a> {
    /// Returns `None` for a step that changes no index.
    pub(super) fn of(step: &Step, engine: Engine) -> Option<Self> {
        let table = step.table;
        Some(match step.change {
            Change::Index { name, columns } => Self::plain(engine, table, name, columns),
            Change::PostgresUniqueIndex {
                name,
                columns,
                condition,
            } => Self::partial_unique(table, name, columns, condition),
            Change::PostgresPartialIndex {
                name,
                columns,
                condition,
            } => Self::partial(table, name, columns, condition),
            Change::PostgresDropIndex { name } => Self::unwanted(name),
            Change::Backfill { .. } => return None,
        })
    }

    fn plain(engine: Engine, table: &str, name: &'a str, columns: &str) -> Self {
        let create = match engine {
            Engine::Sqlite => format!("CREATE INDEX IF NOT EXISTS {name} ON {table} ({columns})"),
            Engine::Postgres => format!("CREATE INDEX CONCURRENTLY {name} ON {table} ({columns})"),
            // The server fails the statement rather than lock the table.
            Engine::MySql => {
                format!("ALTER TABLE {table} ADD INDEX {name} ({columns}), ALGORITHM=INPLACE, LOCK=NONE")
            }
        };
        Self {
            create: Some(create),
            ..Self::unwanted(name)
        }
    }

    fn partial_unique(table: &str, name: &'a str, columns: &str, condition: &str) -> Self {
        let create =
            format!("CREATE UNIQUE INDEX CONCURRENTLY {name} ON {table} ({columns}) WHERE {condition}");
        Self {
            create: Some(create),
            ..Self::unwanted(name)
        }
    }

    fn partial(table: &str, name: &'a str, columns: &str, condition: &str) -> Self {
        let create = format!("CREATE INDEX CONCURRENTLY {name} ON {table} ({columns}) WHERE {condition}");
        Self {
            create: Some(create),
            ..Self::unwanted(name)
        }
    }

    fn unwanted(name: &'a str) -> Self {
        Self {
            name,
            create: None,
            remove: format!("DROP INDEX CONCURRENTLY IF EXISTS {name}"),
        }
    }

    /// Returns the next statement, or `None` if the index is as wanted.
    fn next(&self, state: &State) -> Option<&str> {
        match state {
            State::Missing => self.create.as_deref(),
            State::Valid if self.create.is_some() => None,
            State::Valid | State::Invalid | State::Busy => Some(&self.remove),
        }
    }
}

enum State {
    Missing,
    /// A session is building or removing it.
    Busy,
    Invalid,
    Valid,
}

impl Runner<'_> {
    /// Takes the next step towards the wanted state of an index.
    #[tim_macros::boxed]
    pub(super) async fn change_index(&self, index: &Index<'_>) -> Result<Outcome, StoreError> {
        let state = match self.poll(index).await? {
            (Some(instead), _) => return Ok(instead),
            (None, State::Busy) => return Ok(Outcome::Wait),
            (None, state) => state,
        };
        let Some(statement) = index.next(&state) else {
            return Ok(Outcome::Done);
        };
        tracing::info!(database = %self.database.name(), statement, "running a schema change");
        let inner = &self.database.inner;
        let lock_wait = match self.database.engine() {
            Engine::Postgres => self.pace.postgres_lock_wait,
            Engine::MySql | Engine::Sqlite => BLOCKING_LOCK_WAIT,
        };
        let lineage = inner.timeline.lineage(self.database.engine());
        let result = tokio::select! {
            result = run_ddl(&inner.dsn.target, lineage, inner.limits, lock_wait, Speed::Full, statement) => result,
            () = self.supervise(index) => Err(DriverError::timeout()),
        };
        result.map_err(|error| self.database.driver_error(error))?;
        Ok(Outcome::Continue(Duration::ZERO))
    }

    /// Renews the lease during a statement. Returns if the server no longer runs it.
    #[tim_macros::boxed]
    async fn supervise(&self, index: &Index<'_>) {
        if self.database.engine() == Engine::Sqlite {
            // The build holds the file's write lock, so no node can renew or take the lease.
            return std::future::pending().await;
        }
        let mut missed = 0;
        while missed < MISSED_POLLS_MAX {
            tokio::time::sleep(self.pace.poll()).await;
            match self.poll(index).await {
                Ok((_, State::Busy)) => missed = 0,
                Ok(_) => missed += 1,
                Err(error) => tracing::debug!(%error, "failed to renew the migration lease"),
            }
        }
    }

    /// Claims the lease and returns the state of the index. Marks the step as done if the index is as wanted.
    async fn poll(&self, index: &Index<'_>) -> Result<(Option<Outcome>, State), StoreError> {
        self.database
            .transact(Access::Write, async |transaction| {
                let instead = self.claim(transaction).await?;
                let state = if self.is_busy(transaction, index).await? {
                    State::Busy
                } else {
                    state(transaction, self.step, index).await?
                };
                if index.next(&state).is_none() {
                    mark_done(transaction, self.step.name).await?;
                }
                Ok((instead, state))
            })
            .await
    }

    /// Whether the server runs one of the index's statements. On PostgreSQL it also cancels one that has
    /// waited too long for a lock, because `lock_timeout` cannot be set through a pooler.
    async fn is_busy(&self, transaction: &Transaction, index: &Index<'_>) -> Result<bool, StoreError> {
        let mut values = params![index.create.as_deref().unwrap_or(&index.remove)];
        let text = match transaction.engine() {
            Engine::Sqlite => return Ok(false),
            Engine::MySql => {
                "SELECT 1 FROM information_schema.processlist WHERE db = DATABASE() AND info = ?"
            }
            Engine::Postgres => {
                values.insert(0, self.pace.postgres_lock_wait.as_secs_f64().into());
                values.push(param(index.remove.as_str()));
                "SELECT CASE WHEN EXISTS (SELECT FROM pg_catalog.pg_locks l WHERE l.pid = a.pid AND NOT l.granted \
                 AND l.waitstart < clock_timestamp() - make_interval(secs => ?)) THEN pg_cancel_backend(a.pid) END \
                 FROM pg_catalog.pg_stat_activity a WHERE a.datname = current_database() AND a.usename = session_user \
                 AND a.state = 'active' AND a.query IN (?, ?)"
            }
        };
        let rows = transaction
            .rows_unexplained(summary("SELECT", ""), text, values)
            .await?;
        Ok(!rows.is_empty())
    }
}

async fn state(transaction: &Transaction, step: &Step, index: &Index<'_>) -> Result<State, StoreError> {
    let text = match transaction.engine() {
        Engine::Sqlite => "SELECT 1 FROM sqlite_master WHERE type = 'index' AND tbl_name = ? AND name = ?",
        Engine::Postgres => {
            "SELECT indisvalid FROM pg_catalog.pg_index WHERE indrelid = to_regclass(?) AND indexrelid = to_regclass(?)"
        }
        Engine::MySql => {
            "SELECT 1 FROM information_schema.statistics \
             WHERE table_schema = DATABASE() AND table_name = ? AND index_name = ?"
        }
    };
    let values = params![step.table, index.name];
    let rows = transaction
        .rows_unexplained(summary("SELECT", ""), text, values)
        .await?;
    let Some(row) = rows.first() else {
        return Ok(State::Missing);
    };
    let is_valid = transaction.engine() != Engine::Postgres || transaction.database.decode::<bool>(row)?;
    Ok(if is_valid { State::Valid } else { State::Invalid })
}

/// Gives empty tables that no node uses the indexes of a feature level. The first backfill and all later
/// steps are left to the nodes.
#[tim_macros::boxed]
pub(crate) async fn migrate_empty(transaction: &Transaction, level: FeatureLevel) -> Result<(), StoreError> {
    let engine = transaction.engine();
    for step in STEPS {
        let Some(index) = Index::of(step, engine).filter(|_| step.level <= level) else {
            break;
        };
        if !step.applies_to(engine) {
            continue;
        }
        register(transaction, step.name).await?;
        if is_done(transaction, step.name).await? {
            continue;
        }
        if let Some(statement) = index.next(&state(transaction, step, &index).await?) {
            let blocking = statement.replacen(" CONCURRENTLY", "", 1);
            transaction.run_plain(summary("MIGRATE", ""), &blocking).await?;
        }
        mark_done(transaction, step.name).await?;
    }
    Ok(())
}
