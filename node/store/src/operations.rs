//! Reads and writes that span several tables, such as the group commit, a page of history or the erasure of
//! an account.

pub mod account;
pub mod append;
pub mod backlog;
pub mod erase;
pub mod gap;
pub mod heads;
pub mod history;
pub mod inbox;
pub mod load;
pub mod replication;
pub mod sent;
pub(crate) mod signed_content;
pub mod skip;
