//! The gRPC messages and services of a node.
//!
//! [`peer`] is used between the nodes of a cluster, once `Link.Handshake` has passed on a connection.
//! [`border`] is used between data centres, and [`federation`] between the clusters of a network. [`control`]
//! is the API that an operator or a supervisor calls on one node.
//!
//! The files in `proto/` document them and are the contract: fields are only added. The version that a
//! handshake negotiates is the highest feature level that both nodes support.

pub mod bounded;
pub mod rewind;

/// Node to node.
pub mod peer {
    /// Version 1 of the peer protocol.
    #[allow(
        missing_docs,
        unreachable_pub,
        unused_qualifications,
        clippy::all,
        clippy::too_many_lines,
        clippy::allow_attributes_without_reason,
        reason = "generated; the .proto files hold the documentation"
    )]
    pub mod v1 {
        include!("../generated/tim.peer.v1.rs");
    }
}

/// Data centre to data centre.
pub mod border {
    /// Version 1 of the border protocol.
    #[allow(
        missing_docs,
        unreachable_pub,
        unused_qualifications,
        clippy::all,
        clippy::too_many_lines,
        clippy::allow_attributes_without_reason,
        reason = "generated; the .proto files hold the documentation"
    )]
    pub mod v1 {
        include!("../generated/tim.border.v1.rs");
    }
}

/// Cluster to cluster, in an open network.
pub mod federation {
    /// Version 1 of the federation protocol.
    #[allow(
        missing_docs,
        unreachable_pub,
        unused_qualifications,
        clippy::all,
        clippy::too_many_lines,
        clippy::allow_attributes_without_reason,
        reason = "generated; the .proto files hold the documentation"
    )]
    pub mod v1 {
        include!("../generated/tim.federation.v1.rs");
    }
}

/// Operator or supervisor to node.
pub mod control {
    /// Version 1 of the node control protocol.
    #[allow(
        missing_docs,
        unreachable_pub,
        unused_qualifications,
        clippy::all,
        clippy::too_many_lines,
        clippy::allow_attributes_without_reason,
        reason = "generated; the .proto files hold the documentation"
    )]
    pub mod v1 {
        include!("../generated/tim.control.v1.rs");
    }
}
