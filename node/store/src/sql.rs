//! The base of the store: connections, statements, transactions, fences and encryption.
//!
//! Nothing here imports a module outside `sql`, and only this layer defines methods of `Store`, `Database`
//! and `Transaction`. Repository tests check both rules.

pub(crate) mod admit;
pub(crate) mod announce;
pub(crate) mod arrays;
pub(crate) mod arrivals;
pub(crate) mod column;
pub(crate) mod conditional;
pub mod connection;
pub(crate) mod contents;
pub(crate) mod damage;
pub(crate) mod decode;
pub(crate) mod disk;
pub(crate) mod drain;
pub mod dsn;
pub(crate) mod durability;
pub(crate) mod entity;
pub(crate) mod entry;
pub mod error;
#[cfg(feature = "explain")]
pub mod explain;
pub mod fence;
pub(crate) mod index_row;
pub(crate) mod integrity;
pub(crate) mod invalidations;
pub(crate) mod key_state;
pub mod keys;
pub(crate) mod large_reads;
pub(crate) mod latency;
pub(crate) mod listed;
pub(crate) mod log;
pub(crate) mod lookup;
pub(crate) mod meter;
pub(crate) mod model;
pub(crate) mod packed;
pub(crate) mod param;
#[cfg(feature = "planted-bugs")]
pub(crate) mod planted;
pub(crate) mod projection;
pub(crate) mod queries;
pub(crate) mod queue;
mod range;
pub(crate) mod read;
pub(crate) mod receipts;
pub(crate) mod rows;
pub(crate) mod scan;
pub(crate) mod schema;
pub mod seal;
pub(crate) mod standbys;
pub(crate) mod state_cache;
pub(crate) mod statement;
pub mod store;
pub(crate) mod tag_search;
pub(crate) mod timeline;
pub(crate) mod topology;
pub(crate) mod transaction;
pub(crate) mod usage;
pub(crate) mod withdrawal;
