//! Simulates people who register the same names in different data centres, with `tim-core`'s votes, proposals
//! and handovers.
//!
//! A deployment begins with a registrar, and its data centres are upgraded one by one. Links are cut,
//! messages are lost, repeated and delayed, replication stalls, and data centres restart, join and are
//! destroyed. Each learns of a changed member list at its own time.
//!
//! No name may have two owners (D7). At the end, the lowest-numbered minority is cut off, and the others must
//! still register names.

mod checker;
mod faults;
mod site;
mod world;

use crate::checker::Violation;
use crate::options::Options;

/// The result of one seed.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Empty if all invariants held.
    pub violations: Vec<Violation>,
    /// Equal for equal seeds and options.
    pub trace_hash: u64,
    /// Events handled.
    pub events: u64,
    /// Accounts that a registrar created alone.
    pub created_alone: u64,
    /// Accounts that a vote created.
    pub created_by_vote: u64,
    /// Complete handovers of single data centres.
    pub handovers: u64,
}

/// Runs one seed.
#[must_use]
pub fn run(options: &Options) -> Report {
    world::World::new(options.clone()).run()
}
