//! Deterministic simulation of several nodes, with an invariant checker.
//!
//! Nodes are built from the sans-I/O state machines of `tim-core`. Clients, databases (with locks and unknown
//! commit outcomes), the network (streams and datagrams) and membership (with temporarily different views)
//! are models. All run in virtual time from one event queue, and every choice comes from one seeded
//! generator, so a seed reproduces a run exactly.
//!
//! The [`checker`] shares no code with the state machines. It observes only the clients and the databases.

#![allow(missing_docs, reason = "internal crate")]

pub mod checker;
mod client;
mod cutoffs;
mod database;
pub mod datacenters;
pub mod disks;
mod event;
mod faults;
pub mod federation;
mod membership;
mod network;
mod node;
pub mod options;
pub mod overload;
pub mod pairwise;
mod queue;
pub mod registration;
mod repartition;
pub mod scale;
pub mod streaming;
mod trace;
mod world;

pub use options::{Mutation, Options, Part};
pub use repartition::Counts;
pub use world::{Report, run};
