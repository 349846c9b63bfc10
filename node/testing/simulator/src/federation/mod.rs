//! Independent clusters that exchange signed events, in virtual time.
//!
//! Admission and the rings are those of `tim-federation`, and the merge is that of `tim-core`. Links, the
//! directory, the comparison of heads and the signature scheme are models. Users chat, add standby hosts and
//! move, while clusters go down, links lose messages, the directory delays, fails and returns outdated
//! records, and one cluster lies. [`rings`] measures a large room, and [`attrition`] destroys hosts.

pub mod attrition;
mod checker;
mod cluster;
mod hosting;
mod liar;
mod network;
pub mod rings;
mod users;
mod world;

use std::collections::BTreeMap;

pub use tim_federation::Check;

use crate::checker::Violation;

/// The result of one seed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Empty if all invariants held.
    pub violations: Vec<Violation>,
    /// How often the run reached each situation.
    pub coverage: BTreeMap<&'static str, u64>,
}

/// Runs one seed: 20 virtual seconds of faults, and then until the clusters agree. With debug assertions,
/// every cluster omits the check `skipped`.
#[must_use]
pub fn run(seed: u64, skipped: Option<Check>) -> Report {
    world::World::new(seed, skipped).run()
}
