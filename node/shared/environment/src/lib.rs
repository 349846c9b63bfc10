//! The clock, the peer network, the limit of open files and the system CAs that a node runs with.
//!
//! The first two are the system's unless a test replaces them. A replacement applies to one thread, like
//! Tokio's own clock, so several nodes can share a process if each has a single-threaded runtime.

#![allow(missing_docs, reason = "internal crate")]

pub mod clock;
pub mod open_files;
pub mod system_cas;
pub mod transport;

/// Whether process tests can set a node's fail points and clock offset. False in every build that is
/// installed or shipped.
pub const HAS_TEST_HOOKS: bool = cfg!(debug_assertions);
