//! The group's status, as this node sees it.

use super::quorum::Quorum;
use super::types::TypeConfig;
use openraft::RaftMetrics;
use tim_core::id::{NodeName, Term};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ControlStatus {
    /// This node's Raft ID.
    pub raft_id: u64,
    /// The ID of this node's group; 0 while it belongs to none.
    pub group: u64,
    /// The leader, if a quorum has recently acknowledged one.
    pub leader: Option<(u64, NodeName)>,
    /// Without a leader: whether one can be elected, once that has been checked.
    pub quorum: Option<Quorum>,
    /// Whether this node leads. The Raft term is then the coordinator's term.
    pub is_leader: bool,
    /// Whether this node is a voter.
    pub is_voter: bool,
    pub term: Term,
    /// The voters, sorted by name.
    pub voters: Vec<NodeName>,
    /// The learners, sorted by name.
    pub learners: Vec<NodeName>,
    /// Index of the last entry applied here.
    pub applied_index: u64,
    /// Index of the last entry that this node has in its log, applied or not.
    pub last_log_index: u64,
    /// The reason, if the engine has stopped on this node. The node needs a restart, but chat continues.
    pub failed: Option<String>,
}

impl ControlStatus {
    pub(super) fn of(metrics: &RaftMetrics<TypeConfig>, group: u64, has_quorum: bool) -> Self {
        // Use the committed membership, because a change in progress may still be undone.
        let membership = metrics.committed_membership_config.membership();
        let name = |id: &u64| {
            membership
                .get_node(id)
                .and_then(|node| NodeName::new(&node.name).ok())
        };
        let names = |ids: Vec<u64>| {
            let mut names: Vec<NodeName> = ids.iter().filter_map(name).collect();
            names.sort();
            names
        };
        let leader = metrics.current_leader.filter(|_| has_quorum);
        let leader = leader.and_then(|id| Some((id, name(&id)?)));
        Self {
            raft_id: metrics.id,
            group,
            is_leader: leader.as_ref().is_some_and(|(id, _)| *id == metrics.id),
            leader,
            quorum: None,
            is_voter: membership.voter_ids().any(|id| id == metrics.id),
            term: Term(metrics.current_term),
            voters: names(membership.voter_ids().collect()),
            learners: names(membership.learner_ids().collect()),
            applied_index: metrics.last_applied.map_or(0, |id| id.index),
            last_log_index: metrics.last_log_index.unwrap_or(0),
            failed: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }
}
