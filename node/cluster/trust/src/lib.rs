//! Mutual TLS and outgoing gRPC channels. Separate from `tim-cluster`, so that the operator and the CLI need
//! no Raft.

#![allow(missing_docs, reason = "internal crate")]

pub mod links;
mod metrics;
pub mod tls;
