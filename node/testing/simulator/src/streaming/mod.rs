//! Simulates `tim-core`'s live streams on nodes that crash, stall and restart.
//!
//! Two accounts push from different nodes, and every node has a subscriber. There is one fault at a time: a
//! node is killed and restarts without state, a node is stopped for seconds, or a link drops its messages.
//! Each node detects a crash at a different time.
//!
//! The checker requires that each subscriber receives each pusher's frames in increasing order, without
//! duplicates. No gap may exceed a second, unless the fault hit the subscriber's or the pusher's own node.

mod checker;
mod world;

use crate::checker::Violation;
use crate::options::Options;

/// The result of one seed.
#[derive(Debug, Clone, Default)]
pub struct Report {
    pub seed: u64,
    /// Empty if all invariants held.
    pub violations: Vec<Violation>,
    /// Equal for equal seeds and options.
    pub trace_hash: u64,
    /// Events handled.
    pub events: u64,
    /// Faults injected.
    pub faults: u64,
    /// Frames pushed.
    pub pushed: u64,
    /// Frames that subscribers received.
    pub heard: u64,
}

/// Runs one seed.
#[must_use]
pub fn run(options: &Options) -> Report {
    world::World::new(options.clone()).map_or_else(Report::default, world::World::run)
}
