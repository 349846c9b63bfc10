//! `tim export` and `tim import`. Both need only the user's login, and hold one page of messages in memory.

pub(super) mod archive;
mod file;
mod private;
mod queries;
mod record;
mod restore;
mod save;

pub(super) use restore::exported_identity;
pub use restore::import;
pub use save::export;
