//! Records the query plans of statements, for the test that forbids table scans on the hot path. Needs the
//! feature `explain`.
//!
//! Each statement is explained before it runs, with its own parameters and in its own transaction.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use sea_orm::{DbErr, QueryResult, Statement, Value};

use crate::sql::dsn::Engine;
use crate::sql::error::{DriverError, StoreError};
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::transaction::Summary;

/// The aliases of key rows and of their unpacking function. They are parameters, so scanning them is fine.
const KEY_ROWS: [&str; 2] = ["k", "j"];

/// One statement and its plan.
#[derive(Debug, Clone)]
pub struct Explained {
    /// Operation and table, as in spans.
    pub summary: String,
    /// The SQL text.
    pub text: String,
    /// The plan as the engine prints it.
    pub plan: Vec<String>,
    /// The tables, or their aliases, that are scanned in full.
    pub reads_all_of: Vec<String>,
    source: (Summary, Vec<Value>),
}

/// The recorded plans by SQL text; `None` until recording is turned on.
#[derive(Debug, Default)]
pub(crate) struct Plans(Mutex<Option<BTreeMap<String, Explained>>>);

impl Plans {
    fn lock(&self) -> MutexGuard<'_, Option<BTreeMap<String, Explained>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether to explain a statement. Each text is explained once, and an INSERT never, because its
    /// plan is trivial.
    fn wants(&self, summary: Summary, text: &str) -> bool {
        matches!(summary.operation, "SELECT" | "UPDATE" | "DELETE")
            && self
                .lock()
                .as_ref()
                .is_some_and(|explained| !explained.contains_key(text))
    }
}

impl Database {
    /// Starts recording the plan of every statement.
    pub fn explain_from_now_on(&self) {
        self.plans().lock().get_or_insert_default();
    }

    /// Returns the recorded plans, sorted by summary and text.
    #[must_use]
    pub fn explained(&self) -> Vec<Explained> {
        let lock = self.plans().lock();
        let mut all: Vec<Explained> = lock
            .iter()
            .flatten()
            .map(|(_, explained)| explained.clone())
            .collect();
        all.sort_by(|one, other| (&one.summary, &one.text).cmp(&(&other.summary, &other.text)));
        all
    }

    /// Returns this database's plans for statements that another has run.
    pub async fn explain_again(&self, statements: &[Explained]) -> Result<Vec<Explained>, StoreError> {
        *self.plans().lock() = Some(BTreeMap::new());
        let transaction = self.begin(Access::Read).await?;
        for Explained { text, source, .. } in statements {
            transaction.explain(source.0, text, &source.1).await?;
        }
        transaction.rollback().await;
        Ok(self.explained())
    }

    /// Records the plan of one statement, if [`Plans::wants`] it.
    pub(crate) async fn explain<A>(
        &self,
        summary: Summary,
        text: &str,
        values: &[Value],
        ask: impl FnOnce(Statement) -> A,
    ) -> Result<(), StoreError>
    where
        A: Future<Output = Result<Vec<QueryResult>, DriverError>>,
    {
        if !self.plans().wants(summary, text) {
            return Ok(());
        }
        let verb = match self.engine() {
            Engine::Sqlite => "EXPLAIN QUERY PLAN",
            Engine::Postgres => "EXPLAIN (COSTS OFF)",
            Engine::MySql => "EXPLAIN",
        };
        let statement = self.statement(&format!("{verb} {text}"), values.to_vec());
        let rows = ask(statement).await.map_err(|error| self.driver_error(error))?;
        let mut explained = Explained {
            summary: named(summary),
            text: text.to_owned(),
            plan: Vec::new(),
            reads_all_of: Vec::new(),
            source: (summary, values.to_vec()),
        };
        for row in &rows {
            self.read_plan(row, &mut explained)
                .map_err(|error| self.error(error))?;
        }
        if let Some(all) = self.plans().lock().as_mut() {
            all.insert(text.to_owned(), explained);
        }
        Ok(())
    }

    fn read_plan(&self, row: &QueryResult, explained: &mut Explained) -> Result<(), DbErr> {
        let (line, read_whole) = match self.engine() {
            Engine::Sqlite => {
                let line: String = row.try_get_by_index(3)?;
                let scanned = line.strip_prefix("SCAN ").and_then(|rest| rest.split(' ').next());
                let scanned = scanned.map(str::to_owned);
                (
                    line,
                    scanned.filter(|name| !name.starts_with('(') && name != "CONSTANT"),
                )
            }
            Engine::Postgres => {
                let line: String = row.try_get_by_index(0)?;
                let scanned = line.split_once("Seq Scan on ").map(|(_, rest)| rest);
                let scanned = scanned.and_then(|rest| rest.split(' ').next()).map(str::to_owned);
                (line, scanned)
            }
            Engine::MySql => {
                let text = |name: &str| row.try_get::<Option<String>>("", name);
                let table = text("table")?;
                let how = text("type")?;
                let key = text("key")?;
                let extra = text("Extra")?;
                let shown = [&table, &how, &key, &extra].map(|cell| cell.as_deref().unwrap_or("-"));
                let whole = matches!(how.as_deref(), Some("ALL" | "index"));
                (
                    shown.join(" · "),
                    table.filter(|name| whole && !name.starts_with('<')),
                )
            }
        };
        explained.plan.push(line);
        explained
            .reads_all_of
            .extend(read_whole.filter(|name| !KEY_ROWS.contains(&name.as_str())));
        Ok(())
    }
}

fn named(summary: Summary) -> String {
    format!("{} {}", summary.operation, summary.table)
}
