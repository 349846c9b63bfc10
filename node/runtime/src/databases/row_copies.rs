//! An erasure is complete only when it has reached the copies that repartitions keep.

use super::Databases;
use super::forward::forward;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::DatabaseName;
use tim_store::repartition;

/// How often, and how long apart, an erasure looks whether the drains have copied its deletions.
const CHECKS: u32 = 15;
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Where repartitions keep rows besides those that are served.
#[derive(Debug, Clone, Default)]
pub struct RowCopies {
    /// The databases whose changes are applied to a copy.
    pub updated_from: BTreeSet<DatabaseName>,
    /// The databases that may hold a copy which only a cleanup changes.
    pub frozen_in: BTreeSet<DatabaseName>,
}

forward! {
    fn has_uncopied_deletions(name: &DatabaseName, until_ms: i64) -> bool
        => repartition::has_uncopied_deletions, read_database;
}

impl Databases {
    pub fn set_row_copies(&self, copies: RowCopies) {
        *self.row_copies.lock() = copies;
    }

    /// Waits a few seconds for the deletions so far to reach every copy, and returns whether they have.
    #[crate::boxed]
    pub async fn await_copied_deletions(&self) -> Result<bool, Report> {
        let until_ms = crate::clock::wall_ms();
        let sources = self.row_copies.lock().updated_from.clone();
        let mut checks = 0;
        for source in &sources {
            while self.has_uncopied_deletions(source, until_ms).await? {
                checks += 1;
                if checks == CHECKS {
                    return Ok(false);
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
        // Checked last, because a cancellation discards the records and leaves the copy. A database that is
        // no longer declared has left the cluster with its rows.
        let declared = self.declared();
        let copies = self.row_copies.lock();
        Ok(!declared.iter().any(|name| copies.frozen_in.contains(name)))
    }
}
