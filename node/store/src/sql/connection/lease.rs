//! One transaction on a pooled connection. The connection is reused only after the server has confirmed the
//! end.

use std::time::Duration;

use sea_orm::Statement;
use sea_orm::sea_query::Values;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::batch::{self, Batch};
use super::handshake::Connection;
use super::pool::close_later;
use super::{Driver, Isolation, Pool, Purpose, Response, within};
use crate::sql::error::{DriverError, Fault};

/// A request that is cancelled after waiting this long counts as timed out.
const UNRESPONSIVE_AFTER: Duration = Duration::from_millis(500);

/// While a server is in read-only mode, rejected writes replace the pool's connections at most this often.
const READ_ONLY_LIFETIME: Duration = Duration::from_secs(1);

/// A connection taken from a pool. Dropping it rolls its transaction back.
#[derive(Debug)]
pub(crate) struct Lease {
    pool: Pool,
    /// Absent once it has been discarded.
    connection: Option<Connection>,
    pub(crate) acquired: Instant,
    stage: Stage,
    /// When the pending request was sent.
    pending: Option<Instant>,
    remains: Remains,
    /// The error with which PostgreSQL has aborted the transaction. It would answer `COMMIT` with a rollback,
    /// and report no error.
    aborted: Option<DriverError>,
}

/// The server state that a lease leaves behind if it ends without its connection.
#[derive(Debug, Default)]
pub(super) struct Remains {
    /// The server session, while it may be in a transaction.
    pub(super) session: Option<u64>,
    /// When the pool admitted a `COMMIT`.
    pub(super) commit_sent: Option<Instant>,
    /// Whether the session may hold a named lock, which outlives the transaction.
    has_named_lock: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Outside a transaction.
    Idle,
    /// `BEGIN` is sent with the first statements.
    Deferred,
    Open,
    /// Dropped while open, and being rolled back in the background.
    Abandoned,
}

impl Lease {
    pub(super) fn new(pool: Pool, connection: Connection) -> Self {
        Self {
            pool,
            connection: Some(connection),
            acquired: Instant::now(),
            stage: Stage::Idle,
            pending: None,
            remains: Remains::default(),
            aborted: None,
        }
    }

    /// Creates a lease whose statements commit by themselves. Until [`Self::end_unlocked`], it is cancelled
    /// like a transaction.
    pub(super) fn unlocked(pool: Pool, connection: Connection) -> Self {
        let session = connection.session;
        let mut lease = Self::new(pool, connection);
        lease.stage = Stage::Open;
        lease.remains.session = session;
        lease
    }

    /// Releases the connection of [`Self::unlocked`], on which no statement is running. Returns whether it is
    /// still usable.
    pub(crate) fn end_unlocked(mut self) -> bool {
        self.stage = Stage::Idle;
        self.connection.is_some()
    }

    fn connection(&mut self) -> Result<&mut Connection, DriverError> {
        let closed = || DriverError::new(Fault::Connection, "the connection was closed after an error");
        self.connection.as_mut().ok_or_else(closed)
    }

    /// Turns a new lease of [`Self::unlocked`] into a transaction that begins with its first statement.
    pub(crate) fn deferred(mut self) -> Self {
        self.stage = Stage::Deferred;
        self
    }

    /// Whether its transaction has not begun on the server.
    pub(crate) fn is_deferred(&self) -> bool {
        self.stage == Stage::Deferred
    }

    pub(super) async fn begin(&mut self, isolation: Isolation) -> Result<(), DriverError> {
        let pool = self.pool.clone();
        let connector = pool.connector();
        let text = connector.begin_text(self.connection()?, isolation);
        let sent = Instant::now();
        self.stage = Stage::Open;
        match self.request(connector.limits.connect, text, None).await {
            Ok(response) => {
                self.remains.session = response.number(1).or(self.connection()?.session);
                if response.is_on() {
                    self.leave_server();
                    return Err(DriverError::read_only(Fault::ReadOnly));
                }
                Ok(())
            }
            Err(error) => {
                // It broke while it was idle, as those that were idle for longer probably did.
                self.connection = None;
                pool.evict_idle(sent);
                Err(error)
            }
        }
    }

    /// Runs a prepared statement or, without `values`, any number of plain ones.
    pub(crate) async fn run(
        &mut self,
        text: String,
        values: Option<Values>,
    ) -> Result<Response, DriverError> {
        if self.stage == Stage::Deferred {
            self.run_batch(Vec::new()).await?;
        }
        self.request(self.pool.connector().limits.response(), text, values)
            .await
    }

    /// Runs statements in order, and returns the result of each. Small ones share round trips, unless a
    /// result `is_large`. Only PostgreSQL can take any.
    pub(crate) async fn run_all(
        &mut self,
        mut statements: Vec<Statement>,
        is_large: bool,
    ) -> Result<Vec<Response>, DriverError> {
        let mut responses = Vec::with_capacity(statements.len());
        while !statements.is_empty() || self.stage == Stage::Deferred {
            let count = statements
                .iter()
                .take_while(|one| !is_large && batch::fits(one))
                .count();
            // Through a pooler, the driver takes two round trips for a single statement.
            if count > 1 || self.stage == Stage::Deferred || (count == 1 && self.connection()?.stateless) {
                responses.extend(self.run_batch(statements.drain(..count).collect()).await?);
            } else {
                let Statement { sql, values, .. } = statements.remove(0);
                responses.push(self.run(sql, values).await?);
            }
        }
        Ok(responses)
    }

    fn write_batch(&mut self, text: &mut String, statements: Vec<Statement>) -> Result<Batch, DriverError> {
        let connection = self.connection()?;
        let prepared = (!connection.stateless).then_some(&mut connection.prepared);
        Ok(Batch::write(text, statements, prepared))
    }

    #[tim_macros::boxed]
    async fn run_batch(&mut self, statements: Vec<Statement>) -> Result<Vec<Response>, DriverError> {
        let is_first = self.stage == Stage::Deferred;
        let mut text = String::from(if is_first { "BEGIN; " } else { "" });
        let batch = self.write_batch(&mut text, statements)?;
        let response = if is_first {
            self.first_request(text).await?
        } else {
            self.request(self.pool.connector().limits.response(), text, None)
                .await?
        };
        Ok(batch.results(response, &mut self.connection()?.prepared))
    }

    /// Sends the request that contains a deferred `BEGIN`. It is also the connection's liveness check, so it
    /// gets the full time of a statement only while other connections work.
    async fn first_request(&mut self, text: String) -> Result<Response, DriverError> {
        let pool = self.pool.clone();
        let limits = pool.connector().limits;
        self.stage = Stage::Open;
        let sent = *self.pending.insert(Instant::now());
        let mut running = Box::pin(self.connection()?.driver.plain(text));
        let mut outcome = within(limits.connect, &mut running).await;
        if outcome.is_none() && pool.has_responded(sent) {
            outcome = within(limits.response().saturating_sub(limits.connect), &mut running).await;
        }
        drop(running);
        self.settle(sent, outcome).map_err(|error| {
            if error.is_rejection() {
                return error;
            }
            // Nothing can have been committed, so even a timeout is a broken connection, which the caller
            // replaces.
            self.connection = None;
            pool.evict_idle(sent);
            DriverError::new(Fault::Connection, error.to_string())
        })
    }

    /// Sends a whole transaction as one request, which PostgreSQL commits or rolls back by itself. It gets
    /// the full time of a commit, because giving up leaves the outcome unknown.
    #[tim_macros::boxed]
    async fn only_request(&mut self, text: String) -> Result<Response, DriverError> {
        let limit = self.pool.connector().limits.response();
        let sent = Instant::now();
        self.stage = Stage::Open;
        let result = self.request(limit, text, None).await;
        if result.as_ref().is_err_and(|error| !error.is_rejection()) {
            self.connection = None;
            self.pool.evict_idle(sent);
        } else {
            self.stage = Stage::Idle;
        }
        result
    }

    /// Runs a quick query outside a transaction.
    pub(super) async fn query(&mut self, text: String) -> Result<Response, DriverError> {
        self.request(self.pool.connector().limits.connect, text, None)
            .await
    }

    /// Releases the session's named locks on MySQL once the transaction has ended, however it ends.
    pub(crate) fn release_named_locks_at_end(&mut self) {
        self.remains.has_named_lock = true;
    }

    /// Fails if the server has become read-only.
    pub(crate) async fn check_writable(&mut self) -> Result<(), DriverError> {
        let text = self.connection()?.driver.read_only_query();
        let response = self.run(text.to_owned(), None).await?;
        if response.is_on() {
            self.write_was_rejected();
            return Err(DriverError::read_only(Fault::ReadOnlyMode));
        }
        Ok(())
    }

    /// The driver's connection, for a caller that applies its own deadline and then ends the transaction.
    pub(crate) fn driver(&mut self) -> Result<&mut Driver, DriverError> {
        self.pending = Some(Instant::now());
        Ok(&mut self.connection()?.driver)
    }

    pub(crate) async fn commit(self) -> Result<(), DriverError> {
        self.commit_after(Vec::new(), String::new()).await.map(drop)
    }

    /// Returns whether [`Self::commit_after`] may take writes. It may not begin the transaction, because a
    /// connection that broke while it was idle would leave the outcome unknown.
    pub(crate) fn admit_writing_commit(&mut self) -> bool {
        self.stage == Stage::Open && self.admit_guarded_commit()
    }

    /// [`Self::admit_writing_commit`] for a commit that may be the transaction's only request.
    pub(crate) fn admit_guarded_commit(&mut self) -> bool {
        let is_admitted = self.pool.admit_writing_commit();
        self.remains.commit_sent = is_admitted.then(Instant::now);
        is_admitted
    }

    /// Commits in one round trip with small `writes` on PostgreSQL, or with `plain` statements that end in
    /// semicolons. Returns the rows of all.
    pub(crate) async fn commit_after(
        mut self,
        writes: Vec<Statement>,
        mut plain: String,
    ) -> Result<Response, DriverError> {
        if let Some(error) = self.aborted.take() {
            return Err(error);
        }
        if self.pool.connector().purpose == Purpose::Partition && self.remains.commit_sent.is_none() {
            self.pool.admit_commit().await?;
            self.remains.commit_sent = Some(Instant::now());
        }
        let batch = self.write_batch(&mut plain, writes)?;
        let response = if self.is_deferred() && !plain.is_empty() {
            self.only_request(plain).await?
        } else {
            self.end(plain, "COMMIT").await?
        };
        batch.results(Response::default(), &mut self.connection()?.prepared);
        Ok(response)
    }

    pub(crate) async fn rollback(mut self) -> Result<(), DriverError> {
        self.end(String::new(), "ROLLBACK").await.map(drop)
    }

    async fn end(&mut self, statements: String, verb: &'static str) -> Result<Response, DriverError> {
        if self.stage == Stage::Deferred {
            return Ok(Response::default());
        }
        let limit = self.pool.connector().limits.response();
        let sent = *self.pending.insert(Instant::now());
        let has_named_lock = self.remains.has_named_lock;
        let connection = self.connection()?;
        let mut text = statements + &connection.end_text(verb);
        if has_named_lock {
            text += "; DO RELEASE_ALL_LOCKS()";
        }
        let ending = async {
            if connection.stateless {
                connection.driver.deallocate().await?;
            }
            connection.driver.plain(text).await
        };
        let outcome = within(limit, Box::pin(ending)).await;
        let ended = self.settle(sent, outcome);
        match &ended {
            Ok(_) => self.stage = Stage::Idle,
            // Dropping the lease rolls back.
            Err(error) if verb == "COMMIT" && error.is_rejection() => {}
            Err(_) => self.connection = None,
        }
        ended
    }

    async fn request(
        &mut self,
        limit: Duration,
        text: String,
        values: Option<Values>,
    ) -> Result<Response, DriverError> {
        let sent = *self.pending.insert(Instant::now());
        let connection = self.connection()?;
        let running = connection.driver.run(text, values, !connection.stateless);
        let outcome = within(limit, Box::pin(running)).await;
        self.settle(sent, outcome)
    }

    /// Discards the connection, and others like it, if the outcome of a request shows that it is unusable.
    fn settle(
        &mut self,
        sent: Instant,
        outcome: Option<Result<Response, sqlx::Error>>,
    ) -> Result<Response, DriverError> {
        self.pending = None;
        let Some(result) = outcome else {
            self.connection = None;
            self.pool.evict_idle(sent);
            return Err(DriverError::timeout());
        };
        let result = result.map_err(DriverError::from);
        match result.as_ref().map_err(|error| error.fault) {
            Err(Fault::ReadOnlyMode) => self.write_was_rejected(),
            Err(Fault::Connection | Fault::Tls) => self.connection = None,
            _ => {}
        }
        if let (Err(error), Some(connection)) = (&result, &self.connection)
            && error.is_rejection()
            && self.stage == Stage::Open
            && matches!(connection.driver, Driver::Postgres(_))
        {
            self.aborted.get_or_insert_with(|| error.clone());
        }
        result
    }

    /// Looks for a writable server, unless the connection has just been opened for want of one.
    fn write_was_rejected(&mut self) {
        let is_recent = |connection: &Connection| {
            connection.is_read_only && connection.opened.elapsed() < READ_ONLY_LIFETIME
        };
        if !self.connection.as_ref().is_some_and(is_recent) {
            self.leave_server();
        }
    }

    /// Only a new connection can reach the new primary.
    fn leave_server(&mut self) {
        if let Some(connection) = self.connection.take() {
            close_later(connection);
        }
        self.remains.session = None;
        self.pool.retire();
    }

    /// Whether a rollback can make the connection usable again.
    fn can_recover(&self, connection: &Connection) -> bool {
        let Some(sent) = self.pending else { return true };
        if sent.elapsed() >= UNRESPONSIVE_AFTER {
            self.pool.evict_idle(sent);
            return false;
        }
        // The MySQL driver loses track of a response that it stops reading, and a pooler would inherit a
        // prepared statement.
        matches!(connection.driver, Driver::Postgres(_)) && !connection.stateless
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let remains = std::mem::take(&mut self.remains);
        match (self.connection.take(), self.stage, Handle::try_current()) {
            (connection, Stage::Idle | Stage::Deferred, _) => self.pool.release(connection, &remains),
            (Some(connection), Stage::Open, Ok(runtime)) if self.can_recover(&connection) => {
                let mut abandoned = Self::new(self.pool.clone(), connection);
                abandoned.stage = Stage::Abandoned;
                abandoned.remains = remains;
                runtime.spawn(abandoned.rollback());
            }
            _ => self.pool.release(None, &remains),
        }
    }
}

#[cfg(test)]
mod tests {
    use tim_test_support::database::{Kind, Server};

    use super::*;
    use crate::sql::connection::Limits;
    use crate::sql::dsn::{Dsn, Target};

    const LIMITS: Limits = Limits {
        connections: 4,
        connect: Duration::from_secs(50),
        statement: Duration::from_secs(200),
    };

    fn new_pool(running: &Server) -> Pool {
        let dsn: Dsn = running.dsn(&running.create_database().unwrap()).parse().unwrap();
        let Target::Server(server) = dsn.target else {
            panic!("no server");
        };
        Pool::new(&server, LIMITS, Purpose::Partition, None)
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn first_request_gets_a_statements_time_only_while_others_work_on_postgresql() {
        let running = Server::start(Kind::Postgres).unwrap();
        for other_works in [false, true] {
            let pool = new_pool(&running);
            let mut silent = pool.begin(Isolation::Session).await.unwrap();
            let mut other = Some(pool.begin(Isolation::Session).await.unwrap());
            tokio::time::pause();
            let sent = Instant::now();
            let release_other = async {
                tokio::time::sleep(LIMITS.connect * 3 / 4).await;
                other.take_if(|_| other_works).map(Lease::end_unlocked)
            };
            let request = silent.first_request("SELECT pg_sleep(100)".to_owned());
            let (outcome, _) = tokio::join!(request, release_other);
            assert_eq!(outcome.err().map(|error| error.fault), Some(Fault::Connection));
            assert_eq!(sent.elapsed() >= LIMITS.statement, other_works);
            tokio::time::resume();
        }
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn only_request_gets_a_commits_time_on_postgresql() {
        let running = Server::start(Kind::Postgres).unwrap();
        let mut silent = new_pool(&running).begin(Isolation::Session).await.unwrap();
        tokio::time::pause();
        let sent = Instant::now();
        let outcome = silent.only_request("SELECT pg_sleep(100)".to_owned()).await;
        assert_eq!(outcome.err().map(|error| error.fault), Some(Fault::Timeout));
        assert!(sent.elapsed() >= LIMITS.statement);
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn commit_fails_after_an_ignored_error_on_postgresql() {
        let running = Server::start(Kind::Postgres).unwrap();
        let pool = new_pool(&running);
        for (text, succeeds) in [("SELECT 1 / 0", false), ("SELECT 1", true)] {
            let mut lease = pool.begin(Isolation::Session).await.unwrap();
            assert_eq!(lease.run(text.to_owned(), None).await.is_ok(), succeeds);
            assert_eq!(lease.commit().await.is_ok(), succeeds, "{text}");
        }
    }
}
