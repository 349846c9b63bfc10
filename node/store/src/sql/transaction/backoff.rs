//! Decides whether and when a failed transaction is retried.

use std::time::Duration;

use tim_core::backoff;
use tokio::time::{Instant, sleep};

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::store::Database;

/// Attempts of a transaction that meets contention on a server.
const MAX_ATTEMPTS: u32 = 6;

/// How long a transaction is retried while its SQLite file is busy. Other processes may write to the file
/// too.
const MAX_BUSY: Duration = Duration::from_secs(5);

/// The bounds of the backoff between attempts. Jitter is applied to it.
const RETRY_WAIT: backoff::Backoff = backoff::Backoff {
    min: Duration::from_micros(300),
    max: Duration::from_millis(12),
};

/// The retry state of one transaction.
pub(crate) struct Backoff {
    engine: Engine,
    started: Instant,
    attempts: u32,
    lost_connections: u32,
}

impl Backoff {
    pub(crate) fn new(engine: Engine) -> Self {
        Self {
            engine,
            started: Instant::now(),
            attempts: 0,
            lost_connections: 0,
        }
    }

    pub(super) fn is_first(&self) -> bool {
        self.attempts == 0
    }

    /// Waits until the next attempt may begin, or returns the error if there is none.
    #[tim_macros::boxed]
    pub(crate) async fn next(&mut self, database: &Database, error: StoreError) -> Result<(), StoreError> {
        self.attempts += 1;
        match error {
            StoreError::Contention { .. } => {
                let spent = match self.engine {
                    Engine::Sqlite => self.started.elapsed() >= MAX_BUSY,
                    Engine::Postgres | Engine::MySql => self.attempts >= MAX_ATTEMPTS,
                };
                if spent {
                    return Err(StoreError::Contention {
                        database: database.name().clone(),
                        attempts: self.attempts,
                    });
                }
            }
            // The connection broke or led to a former primary; the next one is new.
            StoreError::Unreachable { .. } | StoreError::ReadOnly { .. } if self.lost_connections == 0 => {
                self.lost_connections += 1;
            }
            // Privileges that are granted later apply only to new connections.
            denied @ StoreError::AccessDenied { .. } => {
                database.inner.connections.retire();
                return Err(denied);
            }
            other => return Err(other),
        }
        let wait = RETRY_WAIT
            .delay(self.attempts)
            .mul_f64(rand::random_range(0.25..1.0));
        sleep(wait).await;
        Ok(())
    }
}
