//! gRPC messages between nodes and from the operator to a node.
//!
//! Three packages: [`border`] is spoken between data centres; [`peer`] is spoken by nodes among themselves, and only after
//! `Link.Handshake` has passed on a connection; [`control`] is what an operator or a
//! supervisor may ask of one node. Both are documented in `proto/`, which is the contract:
//! fields are only added. The version that a handshake negotiates is the highest feature level
//! that both nodes support.

pub mod bounded;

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
        tonic::include_proto!("tim.peer.v1");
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
        tonic::include_proto!("tim.border.v1");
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
        tonic::include_proto!("tim.federation.v1");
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
        tonic::include_proto!("tim.control.v1");
    }
}
