//! Reads on PostgreSQL without a transaction or a lock: the last round trip ends with a check of the fences.
//!
//! A range is served under one epoch for a single, unbroken period. If an earlier transaction has seen that,
//! and the fence still shows it after the read, then it held throughout. Whenever this is not certain, the
//! read is repeated in a transaction.

use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use tokio::sync::Mutex;

use super::{Inner, SendBody, SqliteTransaction, Transaction, Work};
use crate::sql::connection::{Connections, Lease};
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;

impl Database {
    /// [`Self::transact`] for a read that begins by taking its fences. `body` may see rows that a repartition
    /// has half removed, in which case its result is discarded. It must therefore have no other effect.
    pub(crate) fn read<'a, T: Send + 'a, B>(&'a self, body: B) -> BoxFuture<'a, Result<T, StoreError>>
    where
        B: AsyncFnOnce(&mut Transaction) -> Result<T, StoreError>,
        B: for<'t> SendBody<'t, T> + Copy + Send + Sync + 'a,
    {
        Box::pin(self.read_work(Box::new(body), false))
    }

    /// [`Self::read`] for statements without fences or a common snapshot, which need no transaction on SQLite
    /// either.
    pub(crate) fn read_once<'a, T: Send + 'a, B>(&'a self, body: B) -> BoxFuture<'a, Result<T, StoreError>>
    where
        B: AsyncFnOnce(&mut Transaction) -> Result<T, StoreError>,
        B: for<'t> SendBody<'t, T> + Copy + Send + Sync + 'a,
    {
        Box::pin(self.read_work(Box::new(body), true))
    }

    async fn read_work<T>(&self, work: Box<dyn Work<T> + '_>, is_single: bool) -> Result<T, StoreError> {
        let mut permit = self.connection_permit(Access::Read).await?;
        if let Some(inner) = self.unlocked(is_single).await? {
            let mut transaction = self.transaction(inner, permit, self.high_water_mark(), Access::Read);
            transaction.is_unlocked = self.engine() != Engine::Sqlite;
            let unknown_keys = || self.inner.unknown_keys.load(Ordering::Relaxed);
            let unknown_before = unknown_keys();
            let result = work.run(&mut transaction).await;
            let result = transaction.confirmed(result).await;
            let is_connected = transaction.inner.end_unlocked();
            match result {
                Ok(value) if unknown_keys() == unknown_before => return Ok(value),
                // The server has ended the statement, and would do so again.
                Err(error @ StoreError::Timeout { .. }) if is_connected => return Err(error),
                Ok(_) | Err(_) => permit = transaction.permit,
            }
        }
        self.retry(Access::Read, work, Some(permit)).await
    }

    /// Takes a connection for statements outside a transaction, if there is one. Unlike [`Self::read_once`],
    /// it repeats nothing.
    #[tim_macros::boxed]
    pub(crate) async fn begin_unlocked(&self) -> Result<Option<Transaction>, StoreError> {
        let permit = self.connection_permit(Access::Read).await?;
        let inner = self.unlocked(true).await?;
        Ok(inner.map(|inner| self.transaction(inner, permit, self.high_water_mark(), Access::Read)))
    }

    async fn unlocked(&self, is_single: bool) -> Result<Option<Inner>, StoreError> {
        Ok(match &self.inner.connections {
            Connections::Sqlite(pools) if is_single => {
                let begun = Box::pin(SqliteTransaction::begin(pools.of(Access::Read), Access::Read)).await;
                Some(Inner::Sqlite(
                    begun.map_err(|error| self.error(error))?.unlocked(),
                ))
            }
            _ => self.recent_lease().map(|lease| Inner::Server(Mutex::new(lease))),
        })
    }

    /// Not on MySQL, where a proxy may send a statement outside a transaction to a replica.
    pub(super) fn recent_lease(&self) -> Option<Lease> {
        let (Connections::Server(pool), Engine::Postgres) = (&self.inner.connections, self.engine()) else {
            return None;
        };
        pool.begin_unlocked()
    }
}

impl Inner {
    fn end_unlocked(self) -> bool {
        match self {
            Self::Server(lease) => lease.into_inner().end_unlocked(),
            Self::Sqlite(_) => true,
        }
    }
}

impl Transaction {
    /// Releases the connection of [`Database::begin_unlocked`]. Returns whether it is still usable.
    pub(crate) fn end_unlocked(self) -> bool {
        self.inner.end_unlocked()
    }

    /// The error that repeats the read in a transaction.
    pub(crate) fn needs_transaction(&self) -> StoreError {
        StoreError::Contention {
            database: self.database.name().clone(),
            attempts: 1,
        }
    }
}
