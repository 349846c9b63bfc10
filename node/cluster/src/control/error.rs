//! The errors of the control group.

use super::founder::FounderError;
use super::quorum::Quorum;
use tim_catalogue::{Cause, node};
use tim_core::control::Refused;

/// The group cannot be opened, or has stopped on this node. Nothing was changed. Fix the file or the disk,
/// and then restart the node.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The file on the node's volume cannot be used.
    #[error("control group's file {path}: {reason}")]
    File { path: String, reason: String },
    /// The Raft engine failed to start or has stopped.
    #[error("control group's engine: {0}")]
    Engine(String),
}

impl ControlError {
    /// Returns the entry in the error catalogue.
    pub fn cause(&self) -> &'static Cause {
        &node::CONTROL_LOG
    }
}

/// Why a proposal failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The state machine refused it; nothing changed, and it will be refused again.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// No leader responded in time. The command may or may not have been applied; it is idempotent, so retry
    /// it.
    #[error("no response from a control group leader: {reason}")]
    NoLeader {
        /// The last error observed.
        reason: String,
    },
}

/// Why a node was not removed from the group. Either nothing changed, or the change is in progress. Retry it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RemoveError {
    /// It is the last voter, and no other node is ready to become one.
    #[error("{0}")]
    Refused(String),
    /// No leader responded in time.
    #[error("no response from a control group leader: {reason}")]
    NoLeader {
        /// The last error observed.
        reason: String,
    },
}

/// The group was not recovered. Recovery is always safe to repeat.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// The quorum is available, or is not provably lost and `force` was not given. Nothing was changed.
    #[error("{0}")]
    Refused(Quorum),
    /// The cluster is still starting for the first time. Nothing was changed.
    #[error("the control group has not been founded yet")]
    NotFounded,
    /// This node is being removed and cannot be the first voter. Nothing was changed.
    #[error("this node is leaving the control group")]
    Leaving,
    /// Another node started a recovery at the same time and won.
    #[error("another node is recovering the control group")]
    Superseded,
    /// A database failed. The old group may already have been retired.
    #[error(transparent)]
    Database(#[from] FounderError),
    /// This node's volume failed after the old group was retired.
    #[error(transparent)]
    Control(#[from] ControlError),
}
