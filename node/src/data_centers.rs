//! The state of the data centres, in the forms that `/status`, the operator and the admin API show.

use serde::Serialize;
use std::collections::BTreeMap;
use tim_node_admin::overview::{DataCenterOverview, Diagnosis, PeerOverview};
use tim_node_runtime::datacenters::{DataCenters, PeerState, PeerStatus, Phase};
use tim_proto::control::v1 as api;

/// `dataCenter` in `/status`.
#[derive(Debug, Clone, Serialize, PartialEq)]
pub(crate) struct Status {
    name: String,
    number: u8,
    phase: &'static str,
    peers: Vec<Peer>,
}

/// Another data centre. The backlog covers only the databases for which this node is the gateway.
#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct Peer {
    name: String,
    number: u8,
    state: &'static str,
    since_unix_ms: i64,
    owed: u64,
    oldest_owed_seconds: u64,
    files_missing: u64,
    clock_offset_ms: Option<i64>,
    cause: Option<Cause>,
}

#[derive(Debug, Clone, Serialize, PartialEq)]
struct Cause {
    code: &'static str,
    message: String,
}

pub(crate) fn status(data_centers: &DataCenters) -> Status {
    let peer = |peer: PeerStatus| Peer {
        name: peer.name,
        number: peer.number.0,
        state: peer.state.name(),
        since_unix_ms: peer.since_unix_ms,
        owed: peer.backlog.owed,
        oldest_owed_seconds: peer.backlog.oldest.as_secs(),
        files_missing: peer.files_missing,
        clock_offset_ms: peer.clock_offset_ms,
        cause: peer.cause.map(|report| Cause {
            code: report.cause().code,
            message: report.to_string(),
        }),
    };
    let own = data_centers.own();
    Status {
        name: own.name,
        number: own.number.0,
        phase: data_centers.phase().name(),
        peers: data_centers.status().into_iter().map(peer).collect(),
    }
}

pub(crate) fn reply(data_centers: &DataCenters) -> api::DataCenterStatus {
    let peer = |peer: PeerStatus| api::DataCenterPeer {
        name: peer.name,
        number: peer.number.0.into(),
        state: state_number(peer.state),
        since_unix_ms: peer.since_unix_ms,
        owed: peer.backlog.owed,
        oldest_owed_seconds: peer.backlog.oldest.as_secs(),
        files_missing: peer.files_missing,
        clock_offset_ms: peer.clock_offset_ms,
        cause: peer.cause.map(|report| api::Cause {
            code: report.cause().code.to_owned(),
            detail: report.observed().to_owned(),
        }),
    };
    let phase = match data_centers.phase() {
        Phase::Inactive => api::DataCenterPhase::Inactive,
        Phase::Joining => api::DataCenterPhase::Joining,
        Phase::Syncing => api::DataCenterPhase::Syncing,
        Phase::Active => api::DataCenterPhase::Active,
    };
    let own = data_centers.own();
    api::DataCenterStatus {
        name: own.name,
        number: own.number.0.into(),
        phase: phase.into(),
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
