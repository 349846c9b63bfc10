//! Looks up the process's receipts on each new connection, before a commit on it can cover them.
//!
//! A server that loses commits also loses its connections. A failed check only stops the pool's fenced
//! transactions: the verdict needs the timeline, and is that of `rewind::check_all_receipts`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tim_core::rewind::continuity::Receipts;

use super::handshake::{Connection, Connector};
use super::{Isolation, Lineage, within};
use crate::sql::error::DriverError;
use crate::sql::tag_search::TagSearch;

#[derive(Debug, Default)]
pub(crate) struct CommitCheck {
    receipts: Arc<Mutex<Receipts>>,
    /// The number of connections that have not found all receipts.
    failures: AtomicU64,
    /// The number of those that a verdict has followed.
    resolved: AtomicU64,
}

impl CommitCheck {
    pub(super) fn new(lineage: &Lineage) -> Self {
        Self {
            receipts: Arc::clone(&lineage.receipts),
            ..Self::default()
        }
    }

    pub(crate) fn failures(&self) -> u64 {
        self.failures.load(Ordering::SeqCst)
    }

    /// Records that nothing is lost, according to a search that began after so many failures.
    pub(crate) fn resolve(&self, failures: u64) {
        self.resolved.fetch_max(failures, Ordering::SeqCst);
    }

    pub(super) fn needs_verdict(&self) -> bool {
        self.resolved.load(Ordering::SeqCst) < self.failures()
    }

    /// Opens a connection and checks it.
    #[tim_macros::boxed]
    pub(super) async fn connect(&self, connector: &Connector) -> Result<Connection, DriverError> {
        let mut connection = connector.connect().await?;
        let receipts = self
            .receipts
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .held();
        let searches = TagSearch::of_receipts(&receipts);
        let has_all = if searches.is_empty() {
            Some(true)
        } else if self.needs_verdict() {
            // The search may have timed out, and the verdict needs a connection.
            Some(false)
        } else {
            within(
                connector.limits.connect,
                finds_all(connector, &mut connection, &searches),
            )
            .await
            .transpose()?
        };
        if has_all != Some(true) {
            self.failures.fetch_add(1, Ordering::SeqCst);
        }
        has_all.map(|_| connection).ok_or_else(|| connector.timed_out())
    }
}

/// Takes one round trip. It uses a transaction, which a proxy sends to the primary.
#[tim_macros::boxed]
async fn finds_all(
    connector: &Connector,
    connection: &mut Connection,
    searches: &[TagSearch],
) -> Result<bool, DriverError> {
    let counts = searches
        .iter()
        .map(|search| format!("(SELECT COUNT(*) FROM ({}) AS tags)", search.literal()));
    let begin = connector.begin_text(connection, Isolation::Session);
    let end = connection.end_text("ROLLBACK");
    let text = format!(
        "{begin}; SELECT CONCAT({}); {end}",
        Vec::from_iter(counts).join(" + ")
    );
    let expected: usize = searches.iter().map(|search| search.tags.len()).sum();
    if let Ok(response) = connection.driver.plain(text).await {
        return Ok(response.number(0) == Some(expected as u64));
    }
    // If the connection still works, the table is missing, locked or forbidden.
    connection
        .driver
        .plain(end)
        .await
        .map_err(DriverError::of_handshake)?;
    Ok(false)
}
