//! The cluster as one of several data centres.

use crate::{Reason, convert_all};
use serde::{Deserialize, Serialize};
use tim_proto::control::v1 as api;

/// This data centre.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DataCenter {
    pub name: String,
    pub number: u32,
    pub phase: String,
    pub peers: Vec<DataCenterPeer>,
}

impl From<DataCenter> for api::DataCenterStatus {
    fn from(own: DataCenter) -> Self {
        Self {
            name: own.name,
            number: own.number,
            phase: phase(&own.phase).into(),
            peers: convert_all(own.peers),
        }
    }
}

/// Another data centre. The backlog covers only the databases for which this node is the gateway.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DataCenterPeer {
    pub name: String,
    pub number: u32,
    pub state: String,
    pub since_unix_ms: i64,
    pub owed: u64,
    pub oldest_owed_seconds: u64,
    pub files_missing: u64,
    pub clock_offset_ms: Option<i64>,
    pub cause: Option<Reason>,
}

impl From<DataCenterPeer> for api::DataCenterPeer {
    fn from(peer: DataCenterPeer) -> Self {
        Self {
            name: peer.name,
            number: peer.number,
            state: state(&peer.state).into(),
            since_unix_ms: peer.since_unix_ms,
            owed: peer.owed,
            oldest_owed_seconds: peer.oldest_owed_seconds,
            files_missing: peer.files_missing,
            clock_offset_ms: peer.clock_offset_ms,
            cause: peer.cause.map(Into::into),
        }
    }
}

fn phase(name: &str) -> api::DataCenterPhase {
    match name {
        "Inactive" => api::DataCenterPhase::Inactive,
        "Joining" => api::DataCenterPhase::Joining,
        "Syncing" => api::DataCenterPhase::Syncing,
        "Active" => api::DataCenterPhase::Active,
        _ => api::DataCenterPhase::Unspecified,
    }
}

fn state(name: &str) -> api::DataCenterState {
    match name {
        "InSync" => api::DataCenterState::InSync,
        "Behind" => api::DataCenterState::Behind,
        "Joining" => api::DataCenterState::Joining,
        "Unreachable" => api::DataCenterState::Unreachable,
        "Retired" => api::DataCenterState::Retired,
        _ => api::DataCenterState::Unspecified,
    }
}
