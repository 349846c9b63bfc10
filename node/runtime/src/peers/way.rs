//! What the tasks that send to one peer share.

use crate::engine::Engine;
use tim_cluster::links::Links;
use tim_core::id::NodeName;

/// What a courier works with.
#[derive(Clone)]
pub(super) struct Way {
    pub(super) links: Links,
    pub(super) engine: Engine,
    pub(super) to: NodeName,
}
