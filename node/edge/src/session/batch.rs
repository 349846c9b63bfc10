//! The surroundings of a session while it handles a batch of inputs.

use crate::edge::Edge;
use crate::outbox::Outbox;
use std::sync::Arc;
use tim_node_runtime::clock::{self, Now};
use tim_node_runtime::session::Mailbox;

/// The parts of its connection that a session needs, and the time of the batch.
pub(crate) struct Batch<'a> {
    pub(crate) edge: &'a Edge,
    pub(crate) mailbox: &'a Arc<Mailbox>,
    pub(crate) out: &'a mut Outbox,
    pub(crate) now: Now,
    wall_ns: Option<i64>,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(edge: &'a Edge, mailbox: &'a Arc<Mailbox>, out: &'a mut Outbox, now: Now) -> Self {
        Self {
            edge,
            mailbox,
            out,
            now,
            wall_ns: None,
        }
    }

    /// Returns the Unix time, which is read at most once.
    pub(super) fn wall_ns(&mut self) -> i64 {
        *self.wall_ns.get_or_insert_with(clock::wall_ns)
    }
}
