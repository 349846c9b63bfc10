//! Sends several queries in one round trip.
//!
//! Each SQLite connection runs in its own thread, so a statement costs two context switches. On a busy
//! machine they dominate a small transaction. Independent queries are therefore sent to SQLite as one text.
//! PostgreSQL gets them as one batch, and MySQL one after the other. All keep their order, because they may
//! take locks.

use sea_orm::{QueryResult, Statement, Value};
use tim_core::id::{Epoch, Slot};

use crate::sql::admit::Admitted;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::{Summary, Transaction, summary};

/// The span name of a batch of queries, following the OpenTelemetry conventions.
const TOGETHER: Summary = summary("BATCH SELECT", "");

/// A query with one parameter.
#[derive(Debug)]
pub(crate) struct Query {
    summary: Summary,
    text: String,
    value: Value,
}

impl Query {
    pub(crate) fn new(summary: Summary, text: String, value: Value) -> Self {
        Self { summary, text, value }
    }

    pub(crate) fn statement(self, database: &Database) -> Statement {
        database.statement(&self.text, vec![self.value])
    }

    /// Returns a query over key rows, or `None` if there are no keys.
    pub(crate) fn over(keys: KeyRows, summary: Summary, text: impl FnOnce() -> String) -> Option<Self> {
        (!keys.is_empty()).then(|| Self::new(summary, text(), keys.finish()))
    }
}

impl Transaction {
    /// Takes the fences of `uses` like [`Self::admit`], and runs queries for the admitted ones. `queries`
    /// receives a predicate for whether to read the use at an index. Returns the result of each use, and the
    /// rows of each query. An error fails all uses.
    ///
    /// On SQLite the transaction already holds every lock, so fences and rows are read in one round trip,
    /// including the rows of uses that turn out to be refused.
    pub(crate) async fn admit_and_read<const N: usize>(
        &mut self,
        uses: &[(Slot, Epoch)],
        access: Access,
        queries: impl FnOnce(&Self, &dyn Fn(usize) -> bool) -> [Option<Query>; N],
    ) -> Result<(Vec<Admitted<()>>, [Vec<QueryResult>; N]), StoreError> {
        if self.engine() != Engine::Sqlite {
            let admitted = self.admit(uses, access).await?;
            let queries = queries(self, &|place| admitted.get(place).is_some_and(Result::is_ok));
            let mut answers = self.rows_of_each(queries.into()).await?.into_iter();
            return Ok((
                admitted,
                std::array::from_fn(|_| answers.next().unwrap_or_default()),
            ));
        }
        let fences = self.fences_ahead(uses);
        let all = std::iter::once(fences).chain(queries(self, &|_| true));
        let mut answers = self.rows_together(all.collect()).await?.into_iter();
        self.hold(&answers.next().unwrap_or_default())?;
        let answers = std::array::from_fn(|_| answers.next().unwrap_or_default());
        Ok((self.admit(uses, access).await?, answers))
    }

    /// Runs a query. `None` returns no rows.
    pub(crate) async fn rows_found(&self, query: Option<Query>) -> Result<Vec<QueryResult>, StoreError> {
        match query {
            Some(Query { summary, text, value }) => self.rows(summary, &text, vec![value]).await,
            None => Ok(Vec::new()),
        }
    }

    #[tim_macros::boxed]
    async fn rows_together(&self, queries: Vec<Option<Query>>) -> Result<Vec<Vec<QueryResult>>, StoreError> {
        let mut texts = Vec::new();
        let mut values = Vec::new();
        let mut is_sent = Vec::new();
        for query in queries {
            is_sent.push(query.is_some());
            if let Some(Query { summary, text, value }) = query {
                self.explain(summary, &text, std::slice::from_ref(&value)).await?;
                texts.push(text);
                values.push(value);
            }
        }
        let mut answers: Vec<Vec<QueryResult>> = is_sent.iter().map(|_| Vec::new()).collect();
        if texts.is_empty() {
            return Ok(answers);
        }
        let mut response = self.run_unexplained(TOGETHER, &texts.join("; "), values).await?;
        // From the end, because deferred statements run before the queries.
        for (answer, _) in answers
            .iter_mut()
            .zip(is_sent)
            .rev()
            .filter(|(_, is_sent)| *is_sent)
        {
            *answer = response.pop_statement().rows;
        }
        Ok(answers)
    }
}
