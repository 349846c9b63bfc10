//! The record outside the group that identifies the cluster's control group.

use async_trait::async_trait;
use tim_core::control::ControlState;
use tim_core::id::Term;
use tim_core::map::PartitionMap;

/// A database is unavailable or returned inconsistent data. Nothing was decided, and the call is retried.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct FounderError(pub String);

/// Access to the bootstrap row, of which every database holds a copy, and to the fences. The node implements
/// this. Calls are retried until they succeed.
#[async_trait]
pub trait Founder: Send + Sync + 'static {
    /// Returns the group that the row names, or `None` while there is no row.
    ///
    /// # Errors
    /// The database is unavailable.
    async fn group(&self) -> Result<Option<u64>, FounderError>;

    /// Atomically sets the row to `group` if it is still `expected` (`None` means that there is no row).
    /// Returns the row's value afterwards, whichever node wrote it.
    ///
    /// # Errors
    /// The outcome is unknown. Retry the call.
    async fn claim(&self, expected: Option<u64>, group: u64) -> Result<u64, FounderError>;

    /// Returns the initial map of a group: from the fences or, in a new cluster, from the configuration.
    ///
    /// # Errors
    /// A database is unavailable.
    async fn map(&self) -> Result<PartitionMap, FounderError>;

    /// Returns the highest coordinator term in the fences.
    ///
    /// # Errors
    /// A database that holds a range is unavailable.
    async fn term(&self) -> Result<Term, FounderError>;

    /// Raises the fences to `term`, then returns `state` with its map and running repartition updated from
    /// them.
    ///
    /// # Errors
    /// A database that holds a range is unavailable. Some fences may have been raised.
    async fn restore(&self, state: ControlState, term: Term) -> Result<ControlState, FounderError>;
}
