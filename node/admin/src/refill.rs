//! The bodies of `/api/v1/cluster/refill`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The refill of a lost database.
#[derive(Debug, Clone, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RefillRequest {
    /// Database name.
    pub database: String,
    /// A backup's name, or the absolute path or `s3://` URL of a backup or of a place with several. Defaults
    /// to the cluster's place. Of several, the newest whole backup is used.
    pub from: Option<String>,
    /// Gives the ranges back empty.
    #[serde(default)]
    pub accept_loss: bool,
    /// Only selects the backup.
    #[serde(default)]
    pub dry_run: bool,
}

/// The stage of a refill. `notLost` means that the database serves, and nothing was changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub enum RefillState {
    #[default]
    None,
    NotLost,
    Planned,
    Running,
    Done,
    Failed,
}

/// A refill, as the node that runs it knows it.
#[derive(Debug, Clone, Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RefillProgress {
    /// Its stage; `none` if this node has run no refill since it started.
    pub state: RefillState,
    /// Database name.
    pub database: String,
    /// Number of slots that the database gets back.
    pub slots: u32,
    /// The place of the backup; null if the ranges stay empty.
    pub backup: Option<String>,
    /// The backup's point in time.
    pub point_unix_millis: Option<i64>,
    /// Number of rows, once it is done.
    pub rows: u64,
    /// Why it has failed.
    pub failure: Option<RefillFailure>,
}

/// The error of a refill.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct RefillFailure {
    /// Error code.
    pub code: String,
    /// Details of this occurrence.
    pub detail: String,
    /// Suggested fix.
    pub remedy: String,
}
