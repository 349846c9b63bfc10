//! Database connections: pools with limits, and a deadline on every step.
//!
//! Pools connect on first use, so a database that is down does not prevent a start. PostgreSQL and MySQL use
//! the pool in this module, for partitions and for the external user database. SQLite uses the driver's pool.

mod abandoned;
mod activity;
mod batch;
mod commit_check;
mod compatible;
mod ddl;
mod deadline;
mod driver;
mod galera;
mod handshake;
mod hosts;
mod lease;
mod outage;
mod pool;
mod routing;
mod session;
mod sqlite;

use std::time::Duration;

use crate::sql::dsn::Target;
use crate::sql::error::DriverError;

pub(crate) use batch::fits as fits_batch;
pub(crate) use commit_check::CommitCheck;
pub(crate) use ddl::{Speed, run_ddl};
pub use deadline::within;
pub(crate) use driver::{Driver, Isolation, Response};
pub(crate) use handshake::Purpose;
pub(crate) use hosts::Lineage;
pub(crate) use lease::Lease;
pub(crate) use pool::Pool;
pub(crate) use session::Session;
pub(crate) use sqlite::SqlitePools;

/// Added to the server's statement timeout, so that its error arrives before the client gives up.
const RESPONSE_MARGIN: Duration = Duration::from_secs(2);

/// Prepared statements kept per connection: twenty sizes for seven tables, and a hundred others.
pub(crate) const STATEMENT_CACHE: usize = 256;

/// Age at which a connection is replaced: the memory that a server keeps for it only grows.
const LIFETIME_MAX: Duration = Duration::from_secs(30 * 60);

/// Limits of one node's connections to one database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of connections to a PostgreSQL or MySQL database.
    pub connections: u32,
    /// Timeout for connecting to one host, and for the response to `BEGIN`.
    pub connect: Duration,
    /// Timeout for one statement.
    pub statement: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 16,
            connect: Duration::from_secs(3),
            statement: Duration::from_secs(5),
        }
    }
}

impl Limits {
    /// How long the client waits for the response to a statement.
    pub(crate) fn response(&self) -> Duration {
        self.statement + RESPONSE_MARGIN
    }
}

/// The connections to one partition database.
#[derive(Debug)]
pub(crate) enum Connections {
    Sqlite(SqlitePools),
    Server(Pool),
}

impl Connections {
    pub(crate) fn new(target: &Target, limits: Limits, lineage: Lineage) -> Self {
        match target {
            Target::Sqlite(path) => Self::Sqlite(SqlitePools::new(path)),
            Target::Server(server) => {
                Self::Server(Pool::new(server, limits, Purpose::Partition, Some(lineage)))
            }
        }
    }

    /// Returns how many reads can run at once.
    pub(crate) fn readers_max(&self) -> u32 {
        match self {
            Self::Sqlite(_) => sqlite::MAX_SQLITE_READERS,
            Self::Server(pool) => pool.size_max(),
        }
    }

    /// Uses only new connections from now on. Running transactions finish first.
    pub(crate) fn retire(&self) {
        match self {
            Self::Sqlite(pools) => pools.retire(),
            Self::Server(pool) => pool.retire(),
        }
    }

    /// Returns an error if the server is still working on a commit that has timed out.
    pub(crate) fn stalled_commit(&self) -> Option<DriverError> {
        match self {
            Self::Sqlite(_) => None,
            Self::Server(pool) => pool.stalled_commit(),
        }
    }

    pub(crate) fn commit_check(&self) -> Option<&CommitCheck> {
        match self {
            Self::Sqlite(_) => None,
            Self::Server(pool) => Some(pool.commit_check()),
        }
    }

    /// Returns whether a new connection has missed a receipt since the last verdict.
    pub(crate) fn may_lack_commits(&self) -> bool {
        self.commit_check().is_some_and(CommitCheck::needs_verdict)
    }

    pub(crate) async fn close(&self) {
        match self {
            Self::Sqlite(pools) => pools.close().await,
            Self::Server(pool) => pool.close().await,
        }
    }
}
