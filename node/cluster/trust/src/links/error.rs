//! The errors of opening a link.

use tim_catalogue::{Cause, node};
use tim_core::id::NodeName;

/// Why no link to a node could be opened. In every case, no request was sent.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LinkError {
    /// The node is not a known member. Retry when the members change.
    #[error("node {node} is not known")]
    Unknown { node: NodeName },
    /// The connection failed or timed out. Retry later; the pool applies a backoff.
    #[error("node {node} cannot be reached: {reason}")]
    Unreachable { node: NodeName, reason: String },
    /// The last attempt failed, and its backoff has not passed.
    #[error("node {node} was recently unreachable: {reason}")]
    Waiting {
        node: NodeName,
        /// Why the last attempt failed.
        reason: String,
    },
    /// The node rejected this node's proof or gave no valid one, so the cluster secrets differ. This lasts
    /// until one of them is corrected.
    #[error("node {node} has a different cluster secret")]
    Secret { node: NodeName },
    /// The peer at that address has another identity's certificate. This lasts until the addresses or
    /// certificates are corrected.
    #[error("the peer at the address of node {node} has a different node or cluster identity")]
    OtherPeer { node: NodeName },
    /// The peer's certificate or this node's has expired.
    #[error("the certificate of this node or of {node} has expired")]
    Expired { node: NodeName },
    /// There is no common protocol version. This lasts until one of the nodes is upgraded.
    #[error("node {node} has no protocol version in common with this node")]
    Version { node: NodeName },
    /// Our own certificate cannot be used.
    #[error("own certificate: {reason}")]
    OwnCertificate { reason: String },
}

impl LinkError {
    /// Returns the entry in the error catalogue.
    pub fn cause(&self) -> &'static Cause {
        match self {
            Self::Unknown { .. } | Self::Unreachable { .. } | Self::Waiting { .. } => &node::NODE_UNREACHABLE,
            Self::Secret { .. } => &node::WRONG_CLUSTER_SECRET,
            Self::OtherPeer { .. } => &node::WRONG_CLUSTER,
            Self::Expired { .. } => &node::CERTIFICATE_EXPIRED,
            Self::Version { .. } => &node::UNSUPPORTED_VERSION,
            Self::OwnCertificate { .. } => &node::CERTIFICATE_UNREADABLE,
        }
    }
}

impl From<LinkError> for tonic::Status {
    /// Maps every link error to `Unavailable`, so that callers retry.
    fn from(error: LinkError) -> Self {
        Self::unavailable(error.to_string())
    }
}
