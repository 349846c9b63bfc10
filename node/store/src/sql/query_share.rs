//! Keeps clients' queries, such as history and list syncs, to half of a database's connections. The others stay free for commits and
//! deliveries.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::StoreError;
use crate::store::Database;

/// Longest wait for a permit.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The permits, and their number.
pub(crate) struct QueryShare(RwLock<(Arc<Semaphore>, u32)>);

impl QueryShare {
    pub(crate) fn new(connections: u32) -> Self {
        let share = Self(RwLock::new((Arc::new(Semaphore::new(0)), 0)));
        share.resize(connections);
        share
    }

    /// Queries that are running or waiting keep the earlier limit.
    pub(crate) fn resize(&self, connections: u32) {
        let permits = (connections / 2).max(1);
        let mut share = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if share.1 != permits {
            *share = (Arc::new(Semaphore::new(permits as usize)), permits);
        }
    }
}

impl Database {
    /// Waits, in order of arrival, until a client's query may run.
    ///
    /// # Errors
    /// [`StoreError::Overloaded`] after 10 s.
    #[tim_macros::boxed]
    pub async fn query_permit(&self) -> Result<OwnedSemaphorePermit, StoreError> {
        let permits = Arc::clone(
            &self
                .inner
                .queries
                .0
                .read()
                .unwrap_or_else(PoisonError::into_inner)
                .0,
        );
        let permit = tokio::time::timeout(WAIT_MAX, permits.acquire_owned()).await;
        permit
            .ok()
            .and_then(Result::ok)
            .ok_or_else(|| StoreError::Overloaded {
                database: self.name().clone(),
            })
    }
}
