//! The state of the data centres, in the forms that `/status`, the operator and the admin API show.

use crate::reason::reason;
use std::collections::BTreeMap;
use tim_node_admin::overview::{DataCenterOverview, Diagnosis, PeerOverview};
use tim_node_runtime::datacenters::{DataCenters, PeerState, PeerStatus};
use tim_proto::control::v1 as api;
use tim_status::{DataCenter, DataCenterPeer};

pub(crate) fn status(data_centers: &DataCenters) -> DataCenter {
    let peer = |peer: PeerStatus| DataCenterPeer {
        name: peer.name,
        number: peer.number.0.into(),
        state: peer.state.name().to_owned(),
        since_unix_ms: peer.since_unix_ms,
        owed: peer.backlog.owed,
        oldest_owed_seconds: peer.backlog.oldest.as_secs(),
        files_missing: peer.files_missing,
        clock_offset_ms: peer.clock_offset_ms,
        cause: peer.cause.as_ref().map(reason),
    };
    let own = data_centers.own();
    DataCenter {
        name: own.name,
        number: own.number.0.into(),
        phase: data_centers.phase().name().to_owned(),
        peers: data_centers.status().into_iter().map(peer).collect(),
    }
}

fn state_number(state: PeerState) -> i32 {
    i32::from(match state {
        PeerState::InSync => api::DataCenterState::InSync,
        PeerState::Behind => api::DataCenterState::Behind,
        PeerState::Joining => api::DataCenterState::Joining,
        PeerState::Unreachable => api::DataCenterState::Unreachable,
        PeerState::Retired => api::DataCenterState::Retired,
    })
}

/// Combines the peers that the cluster's nodes have reported.
pub(crate) fn overview(data_centers: &DataCenters, reported: Vec<api::DataCenterPeer>) -> DataCenterOverview {
    let peer = |peer: api::DataCenterPeer| {
        let state = PeerState::ALL
            .into_iter()
            .find(|state| state_number(*state) == peer.state);
        PeerOverview {
            name: peer.name,
            number: peer.number,
            state: state.unwrap_or(PeerState::Unreachable).name(),
            since_unix_ms: peer.since_unix_ms,
            owed: peer.owed,
            oldest_owed_seconds: peer.oldest_owed_seconds,
            files_missing: peer.files_missing,
            clock_offset_ms: peer.clock_offset_ms,
            cause: peer.cause.map(|cause| Diagnosis::new(cause.code, cause.detail)),
        }
    };
    let own = data_centers.own();
    DataCenterOverview {
        name: own.name,
        number: own.number.0.into(),
        phase: data_centers.phase().name(),
        peers: combine(reported).into_values().map(peer).collect(),
    }
}

fn combine(mut reported: Vec<api::DataCenterPeer>) -> BTreeMap<u32, api::DataCenterPeer> {
    reported.sort_by_key(|peer| (std::cmp::Reverse(peer.state), peer.since_unix_ms));
    let mut combined = BTreeMap::<_, api::DataCenterPeer>::new();
    for peer in reported {
        let Some(worst) = combined.get_mut(&peer.number) else {
            combined.insert(peer.number, peer);
            continue;
        };
        worst.owed = worst.owed.saturating_add(peer.owed);
        worst.oldest_owed_seconds = worst.oldest_owed_seconds.max(peer.oldest_owed_seconds);
        worst.files_missing = worst.files_missing.max(peer.files_missing);
        let offsets = worst.clock_offset_ms.into_iter().chain(peer.clock_offset_ms);
        worst.clock_offset_ms = offsets.max_by_key(|offset| offset.unsigned_abs());
        worst.cause = worst.cause.take().or(peer.cause);
    }
    combined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_each_state_converts_to_its_number() {
        for state in PeerState::ALL {
            let peer = DataCenterPeer {
                state: state.name().to_owned(),
                ..DataCenterPeer::default()
            };
            assert_eq!(api::DataCenterPeer::from(peer).state, state_number(state));
        }
    }

    #[test]
    fn nodes_are_combined_by_sum_and_worst_value() {
        let peer = |state, since_unix_ms, owed, oldest_owed_seconds, offset| api::DataCenterPeer {
            state: state_number(state),
            since_unix_ms,
            owed,
            oldest_owed_seconds,
            clock_offset_ms: Some(offset),
            ..Default::default()
        };
        let combined = combine(vec![
            peer(PeerState::InSync, 1, 1, 2, -9),
            peer(PeerState::Behind, 7, 2, 30, 3),
            peer(PeerState::Behind, 5, 4, 20, 4),
        ]);
        assert_eq!(combined[&0], peer(PeerState::Behind, 5, 7, 30, -9));
    }
}
