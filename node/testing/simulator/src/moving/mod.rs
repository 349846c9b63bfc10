//! Simulates the repartition coordinator moving a range between two databases while nodes write to it.
//!
//! The coordinator is that of `tim-core`. Leaders change while the old leader's steps are in flight, processes stop
//! within a transaction, responses are lost and moves are cancelled. Nodes write with an outdated map, abort a cutover
//! that takes too long, and open the target of a decided one. The databases model the fence's locks. The checker sees
//! only acknowledged writes, not fences: every write must find the previous write to its key.

mod coordinator;
mod database;
mod step;
mod world;
mod writer;

use crate::checker::Violation;
use crate::options::Options;

/// The result of one seed.
#[derive(Debug, Clone)]
pub struct Report {
    pub seed: u64,
    /// Empty if all invariants held.
    pub violations: Vec<Violation>,
    /// Equal for equal seeds and options.
    pub trace_hash: u64,
    /// Events handled.
    pub events: u64,
    /// Writes acknowledged.
    pub written: u64,
    /// Moves that completed.
    pub completed: u64,
    /// Moves that were cancelled and undone.
    pub canceled: u64,
    /// Leader elections.
    pub elections: u64,
}

/// Runs one seed.
#[must_use]
pub fn run(options: &Options) -> Report {
    world::World::new(options.clone()).run()
}
