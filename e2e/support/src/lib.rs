//! Fixtures shared by the tests of several crates.

#![allow(missing_docs, reason = "internal crate")]

pub mod database;
pub mod drill;
pub mod fixture;
mod port;
mod progress;
pub mod proxy;
pub mod push;
mod signal;

pub use port::free_port;
pub use progress::{Progress, STALL_LIMIT};
pub use proxy::Proxy;
pub use signal::send_signal;

/// A temporary directory for durability tests. The default one, `TMPDIR`, is usually in memory.
pub const DISK_DIRECTORY: &str = "/var/tmp";
