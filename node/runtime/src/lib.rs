//! Connects the pure state machines of `tim_core` to clocks, databases, peers and sockets.

#![warn(clippy::disallowed_methods)]
#![allow(missing_docs, reason = "only the node's own crates use this API")]

pub mod backlog;
mod batcher;
pub mod capacity;
pub mod change_feed;
pub mod clock;
pub mod coalescing;
pub mod conversation_cache;
pub mod databases;
pub mod datacenters;
pub mod engine;
pub mod engine_task;
pub mod expiring;
pub mod foreign_sessions;
pub mod health;
pub mod job_status;
pub mod jobs;
pub mod journal;
pub mod json;
mod keyed_queues;
pub mod last_hour;
pub mod listener;
pub mod log_limit;
pub mod metrics;
pub mod pacer;
pub mod peers;
pub mod periodic;
pub mod random;
pub mod recent;
pub mod redis_presence;
mod runtime;
pub mod sampled;
pub mod session;
pub mod slow_deliveries;
pub mod spare;
pub mod streams;
pub mod supervisor;
pub mod suspicions;
pub mod task;
pub mod tasks;
pub mod trace_forwarding;

use tim_macros::boxed;

pub use runtime::{Addresses, ClusterIds, Handles, RoomRelays, Runtime, server_number};
