//! Bounds the work that logins and repairs give the databases.

use super::Databases;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::DatabaseName;
use tim_core::schedule;
use tim_store::{Permit, Priority};

impl Databases {
    /// See [`tim_store::Database::rows_permit`].
    #[crate::boxed]
    pub async fn admit(
        &self,
        name: &DatabaseName,
        priority: Priority,
        rows: usize,
    ) -> Result<Permit, Report> {
        let database = self.database(name)?;
        let permit = database.rows_permit(priority, rows).await;
        permit.map_err(|error| error.report())
    }

    /// Returns how many logins and first searches are queued. A failed database does not count, because
    /// refusing the logins of other accounts would not help it.
    pub fn waiting_logins(&self) -> u64 {
        let mut waiting = 0;
        for name in self.store.databases() {
            if let (None, Ok(database)) = (self.error_at(&name), self.store.database(&name)) {
                waiting += database.queue_counts(schedule::Priority::Login).waiting;
                waiting += self.queues(&name).undelivered.length() as u64;
            }
        }
        waiting
    }

    /// Runs a call of the store, unless the database answers nothing for `limit`. A plain timeout would also
    /// discard work that is only queued, which its caller would then repeat.
    pub async fn while_responsive<F: Future>(
        &self,
        name: &DatabaseName,
        limit: Duration,
        call: F,
    ) -> Option<F::Output> {
        let mut call = Box::pin(call);
        loop {
            let before = self.health.answers(name);
            let output = tokio::time::timeout(limit, call.as_mut()).await.ok();
            if output.is_some() || self.health.answers(name) == before {
                return output;
            }
        }
    }
}
