//! State shared by the tasks that send to one peer.

use crate::engine::Engine;
use tim_cluster::links::Links;
use tim_core::id::NodeName;

#[derive(Clone)]
pub(super) struct PeerContext {
    pub(super) links: Links,
    pub(super) engine: Engine,
    pub(super) to: NodeName,
}
