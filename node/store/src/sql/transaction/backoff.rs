//! Whether and when a transaction that failed is repeated.

use std::time::Duration;

use tim_core::backoff;
use tokio::time::{Instant, sleep};

use crate::dsn::Engine;
use crate::error::StoreError;
use crate::store::Database;

/// How often a transaction that met other writers is repeated at a database server.
const MAX_ATTEMPTS: u32 = 6;

/// How long a transaction that found a SQLite file busy is repeated: other processes write it, too.
const MAX_BUSY: Duration = Duration::from_secs(5);

/// Shortest and longest wait before a repetition; the wait grows between them, with jitter.
const RETRY_WAIT: backoff::Backoff = backoff::Backoff {
    min: Duration::from_micros(300),
    max: Duration::from_millis(12),
};

/// Decides whether a failed transaction is repeated, and waits.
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

    /// Returns when the next attempt may begin, or the error when there is to be none.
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
            // Rights that are granted later count for new connections only.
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
