//! Identifies the peer that makes a gRPC call.

use tim_cluster::links::PeerConnection;
use tim_core::id::NodeName;
use tonic::{Request, Status};

/// Returns the name of the calling node.
pub fn caller<T>(request: &Request<T>) -> Result<NodeName, Status> {
    request
        .extensions()
        .get::<Option<PeerConnection>>()
        .and_then(|connection| connection.as_ref()?.verified())
        .map(|peer| peer.node.clone())
        .ok_or_else(|| Status::permission_denied("the caller is not authenticated"))
}

pub fn malformed() -> Status {
    Status::invalid_argument("a field of the message is malformed")
}
