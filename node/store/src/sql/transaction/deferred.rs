//! Saves a round trip on PostgreSQL by sending `BEGIN` together with the locks of the fences.
//!
//! The fences are still read afterwards, because a statement's snapshot is older than the locks that it takes.

use tim_core::id::Slot;
use tokio::sync::Mutex;
use tracing::Instrument as _;

use super::{Inner, Transaction, summary};
use crate::connection::Isolation;
use crate::error::StoreError;
use crate::fence::{ADVISORY_NAMESPACE, Access};
use crate::store::Database;

impl Database {
    /// [`Self::begin`] for a caller that retries if the first statement finds the connection broken.
    #[tim_macros::boxed]
    pub(crate) async fn begin_deferred(&self, access: Access) -> Result<Transaction, StoreError> {
        let permit = self.connection_permit(access).await?;
        let Some(lease) = self.recent_lease() else {
            return self.begin_permitted(permit, access, Isolation::Session).await;
        };
        self.count_statement();
        let inner = Inner::Server(Mutex::new(lease.deferred()));
        Ok(self.transaction(inner, permit, self.mark(), access))
    }
}

impl Transaction {
    /// Returns whether it has begun a deferred transaction, and got the shared locks of these fences without waiting.
    pub(crate) async fn begin_with_locks(&self, starts: &[Slot]) -> Result<bool, StoreError> {
        let Inner::Server(lease) = &self.inner else {
            return Ok(false);
        };
        let lock = |start: &Slot| {
            format!(
                "pg_try_advisory_xact_lock_shared({ADVISORY_NAMESPACE}, {})",
                start.0
            )
        };
        let text = format!(
            "; SELECT {}",
            Vec::from_iter(starts.iter().map(lock)).join(" AND ")
        );
        let mut lease = lease.lock().await;
        if !lease.is_deferred() {
            return Ok(false);
        }
        self.database.count_statement();
        let span = self.database.statement_span(summary("BEGIN", ""));
        let begun = lease.begin_deferred(&text).instrument(span).await;
        let rows = begun.map_err(|error| self.database.driver_error(error))?.rows;
        Ok(rows
            .last()
            .is_some_and(|row| row.try_get_by_index(0).unwrap_or(false)))
    }
}
