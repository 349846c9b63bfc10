//! Gauges of the links.

use std::sync::Arc;
use tim_node_runtime::datacenters::{DataCenters, PeerState, PeerStatus};
use tim_telemetry::{attribute, names, observe_f64};

pub(super) fn register(data_centers: &Arc<DataCenters>) {
    let per_peer = |read: fn(&PeerStatus) -> Option<f64>| {
        let data_centers = Arc::downgrade(data_centers);
        move || {
            let peers = data_centers
                .upgrade()
                .map(|handle| handle.status())
                .unwrap_or_default();
            let reading =
                |peer: PeerStatus| Some((read(&peer)?, vec![attribute(&names::BORDER_PEER, peer.name)]));
            peers.into_iter().filter_map(reading).collect()
        }
    };
    let up = |peer: &PeerStatus| match peer.state {
        PeerState::Retired => None,
        PeerState::Unreachable => Some(0.0),
        PeerState::InSync | PeerState::Behind | PeerState::Joining => Some(1.0),
    };
    observe_f64(&names::BORDER_PEER_UP, per_peer(up));
    let missing = |peer: &PeerStatus| (peer.state != PeerState::Retired).then_some(peer.files_missing as f64);
    observe_f64(&names::ATTACHMENT_COPY_MISSING, per_peer(missing));
    let offset = |peer: &PeerStatus| Some(peer.clock_offset_ms? as f64 / 1_000.0);
    observe_f64(&names::BORDER_CLOCK_OFFSET, per_peer(offset));
    let handle = Arc::downgrade(data_centers);
    observe_f64(&names::BORDER_ACCOUNT_VOTERS, move || {
        let Some(topology) = handle.upgrade().map(|handle| handle.topology()) else {
            return Vec::new();
        };
        let voters = topology
            .electorates
            .settled()
            .map_or(0, |settled| settled.voters.len());
        vec![(voters as f64, Vec::new())]
    });
}
