//! Support for the tests on a real Kubernetes: cluster access, a namespace per test, watch-based waits, and
//! parsers for the audit log and the collector's output.
//!
//! ```text
//! e2e/kubernetes/run ──▶ builds images, brings the test cluster up ──▶ the test binary, in its network
//!                                                                          TestCluster ─▶ Sandbox ─▶ Chat, …
//! ```

pub mod audit;
pub mod command;
pub mod evidence;
pub mod permissions;
pub mod progress;
pub mod reachability;
pub mod sandbox;
pub mod signals;
pub mod test_cluster;
pub mod tim_cluster;
pub mod wait;

use std::path::{Path, PathBuf};

pub use sandbox::Sandbox;
pub use test_cluster::TestCluster;

/// Returns the repository's root directory.
pub fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .map_or_else(PathBuf::new, Path::to_path_buf)
}
