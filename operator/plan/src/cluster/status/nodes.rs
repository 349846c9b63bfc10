//! `status.nodes`.

use tim_crds::{
    Time,
    cluster::{DrainStatus, NodeState, NodeStatus},
};

use super::StatusInputs;
use crate::{
    cluster::{DisruptedNode, facts},
    observed::{Node, NodePhase, ReportedState},
};

pub(super) fn of(picture: &StatusInputs<'_>) -> Vec<NodeStatus> {
    let mut nodes: Vec<&Node> = picture.observed.nodes.iter().collect();
    nodes.sort_by_key(|node| (node.ordinal, node.phase == NodePhase::Terminating));
    // A pod and its successor should never coexist, but the list must have unique names regardless.
    nodes.dedup_by(|left, right| left.name == right.name);
    nodes
        .into_iter()
        .map(|node| NodeStatus {
            name: node.name.clone(),
            uid: Some(node.uid.clone()),
            revision: Some(node.revision.clone()),
            state: state(picture, node),
            serving: facts::is_healthy(node),
            drain: picture
                .work
                .focus
                .as_ref()
                .filter(|focus| focus.uid == node.uid)
                .map(|focus| drain(focus, node)),
        })
        .collect()
}

fn state(picture: &StatusInputs<'_>, node: &Node) -> NodeState {
    if node.phase == NodePhase::Failed || node.start_failure.is_some() {
        return NodeState::Failed;
    }
    match &node.report {
        Some(report) => match report.state {
            ReportedState::Joining => NodeState::Joining,
            ReportedState::Serving if node.phase == NodePhase::Terminating => NodeState::Draining,
            ReportedState::Serving => NodeState::Serving,
            ReportedState::Draining => NodeState::Draining,
            ReportedState::Left => NodeState::Left,
        },
        None if node.phase == NodePhase::Terminating => NodeState::Left,
        None if node.phase == NodePhase::Running && facts::is_broken(picture.observed, node) => {
            NodeState::Unreachable
        }
        None => NodeState::Pending,
    }
}

fn drain(focus: &DisruptedNode, node: &Node) -> DrainStatus {
    let connections = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    DrainStatus {
        started_at: Time(focus.started),
        deadline: Time(focus.deadline),
        initial_connections: connections(focus.initial_sessions),
        remaining_connections: connections(node.report.as_ref().map_or(0, |report| report.sessions)),
    }
}
