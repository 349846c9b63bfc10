//! Gossip without I/O: turns datagrams into a member list, and produces the datagrams to send.
//!
//! - [`keyring`]: the cluster secrets and the keys derived from them.
//! - [`seal`]: authenticated encryption of datagrams, with replay protection.
//! - [`membership`]: the protocol as a state machine.
//!
//! `tim-cluster` runs it over UDP. It is a separate crate so that its decoders can be fuzzed without building
//! the rest.

#![allow(missing_docs, reason = "internal crate")]

pub mod keyring;
pub mod membership;
pub mod seal;
