//! The overlay that spreads a room's events without a full mesh.

use tim_core::id::ConversationId;

use crate::ClusterId;
use crate::signature::sha256;

/// A room's clusters on three rings, each sorted by the hash of room, ring and cluster.
#[derive(Debug, Clone)]
pub struct Rings([Vec<ClusterId>; 3]);

impl Rings {
    /// Builds the rings. The order of `clusters` and duplicates do not matter.
    #[must_use]
    pub fn new(room: ConversationId, clusters: &[ClusterId]) -> Self {
        Self([0, 1, 2].map(|ring| {
            let mut order = clusters.to_vec();
            order.sort_by_cached_key(|cluster| sha256(&[&room.0, &[ring], &cluster.0]));
            order.dedup();
            order
        }))
    }

    /// Returns the clusters that `local` passes events to: the nearest reachable one in each direction of
    /// each ring, so at most six. A cluster outside the rings has none.
    pub fn neighbours(&self, local: ClusterId, is_reachable: impl Fn(&ClusterId) -> bool) -> Vec<ClusterId> {
        let mut neighbours = Vec::new();
        for ring in &self.0 {
            if let Some(place) = ring.iter().position(|cluster| *cluster == local) {
                let others = ring[place + 1..].iter().chain(&ring[..place]).copied();
                neighbours.extend(others.clone().find(&is_reachable));
                neighbours.extend(others.rev().find(&is_reachable));
            }
        }
        neighbours.sort();
        neighbours.dedup();
        neighbours
    }
}
