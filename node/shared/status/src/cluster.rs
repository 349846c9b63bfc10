//! The cluster as the node sees it.

use crate::{Reason, convert_all, node_state};
use serde::{Deserialize, Serialize};
use tim_proto::control::v1 as api;

/// The cluster's feature level and this node's limits on it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FeatureLevels {
    pub active: u32,
    pub supported: u32,
    pub hold: Option<u32>,
}

/// The set of serving nodes, and all live members.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct View {
    /// Hexadecimal.
    pub hash: String,
    pub members: Vec<Member>,
}

impl From<View> for api::View {
    fn from(view: View) -> Self {
        Self {
            hash: u64::from_str_radix(&view.hash, 16).unwrap_or(0),
            members: convert_all(view.members),
        }
    }
}

/// A live node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Member {
    pub name: String,
    pub zone: String,
    pub state: String,
    pub boot_generation: u64,
    pub peer_address: String,
}

impl From<Member> for api::Member {
    fn from(member: Member) -> Self {
        Self {
            name: member.name,
            zone: member.zone,
            boot_generation: member.boot_generation,
            state: node_state(&member.state).into(),
            peer_address: member.peer_address,
        }
    }
}

/// The control group.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Control {
    /// Decimal.
    pub raft_id: String,
    pub leader: Option<String>,
    pub leader_raft_id: u64,
    pub is_leader: bool,
    pub is_voter: bool,
    pub term: u64,
    pub applied_index: u64,
    /// Last entry of the log on this node, applied or not.
    pub last_log_index: u64,
    pub voters: Vec<String>,
    pub learners: Vec<String>,
}

impl From<Control> for api::ControlGroup {
    fn from(control: Control) -> Self {
        Self {
            raft_id: control.raft_id.parse().unwrap_or(0),
            leader_node: control.leader.unwrap_or_default(),
            leader_raft_id: control.leader_raft_id,
            leader: control.is_leader,
            voter: control.is_voter,
            term: control.term,
            applied_index: control.applied_index,
            last_log_index: control.last_log_index,
            voters: control.voters,
            learners: control.learners,
        }
    }
}

/// The progress of session rebalancing.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Rebalance {
    /// `off`, `checking`, `moving`, `waiting`, `stalled` or `balanced`.
    pub state: String,
    /// Sessions that the current or last run has closed.
    pub moved: u64,
    /// Why it waits or has stalled.
    pub cause: Option<Reason>,
}

impl From<Rebalance> for api::RebalanceStatus {
    fn from(rebalance: Rebalance) -> Self {
        Self {
            state: rebalance.state,
            n_moved: rebalance.moved,
            cause: rebalance.cause.map(Into::into),
        }
    }
}
