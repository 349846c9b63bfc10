//! Re-exports the crate of the same name in `node/clients`, for programs that depend on its path in 0.4.0.
//!
//! A symbolic link would not do: Cargo takes two paths for two packages, and refuses to lock both under one
//! name and version. These crates therefore stay at 0.4.0, outside the workspace.

pub use current::*;
