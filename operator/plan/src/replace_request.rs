//! The request to replace a node and its volume, as the annotation `timcluster.io/replace` holds it.

use std::fmt;

use tim_crds::{TimCluster, labels};

/// A request. It names one volume claim, so it takes effect once, however long the annotation stays.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplaceRequest {
    pub node: String,
    /// UID of the node's volume claim.
    pub claim_uid: String,
    /// Whether the administrator declares the node's machine lost.
    pub force: bool,
}

/// The annotation does not hold a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "annotation timcluster.io/replace must be NODE/UID or NODE/UID/force, with the UID of the volume claim"
)]
pub struct Malformed;

impl ReplaceRequest {
    /// Reads the cluster's request, if it has one.
    pub fn of(cluster: &TimCluster) -> Option<Result<Self, Malformed>> {
        let text = cluster
            .metadata
            .annotations
            .as_ref()?
            .get(labels::ANNOTATION_REPLACE)?;
        let (rest, force) = text
            .strip_suffix("/force")
            .map_or((text.as_str(), false), |rest| (rest, true));
        let parts = rest
            .split_once('/')
            .filter(|(_, uid)| !uid.is_empty() && !uid.contains('/'));
        Some(parts.ok_or(Malformed).map(|(node, uid)| Self {
            node: node.to_owned(),
            claim_uid: uid.to_owned(),
            force,
        }))
    }
}

impl fmt::Display for ReplaceRequest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let force = if self.force { "/force" } else { "" };
        write!(formatter, "{}/{}{force}", self.node, self.claim_uid)
    }
}
