//! The leader's operations, run locally or requested over a link.

use super::codec::{VERSION, decode};
use super::group::{Shared, TRANSFER_TIMEOUT};
use super::types::{GroupNode, Proposal, Raft, TypeConfig};
use crate::links::Link;
use crate::membership::{MemberState, Members};
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use std::collections::BTreeSet;
use std::time::Duration;
use tim_core::control::{Command, Response};
use tim_core::id::NodeName;
use tim_proto::peer::v1 as proto;
use tim_proto::peer::v1::{membership_reply, propose_reply};

/// The response of the leader, or of a node that was assumed to be the leader.
#[derive(Debug)]
pub(super) enum Answer<T> {
    /// A final result.
    Done(T),
    /// The node is not the leader. It may name the node that is.
    NotLeader(Option<NodeName>),
    /// No usable response. The request may have been applied.
    Unknown(String),
}

const LAST_VOTER: &str =
    "it is the last voter of the control group, and no other node is ready to become one";
/// The number of entries that a learner may lag and still count as up to date.
const LAG_MAX: u64 = 16;

pub(super) async fn propose(raft: &Raft, command: Command) -> Answer<Response> {
    match raft.client_write(Proposal(command)).await {
        Ok(written) => match written.data {
            Some(response) => Answer::Done(response),
            None => Answer::Unknown("the log entry was not applied as a command".to_owned()),
        },
        Err(error) => answer(error),
    }
}

pub(super) async fn propose_at(link: &Link, command: Vec<u8>) -> Answer<Response> {
    let request = proto::ProposeRequest {
        version: VERSION,
        command: command.into(),
    };
    match link
        .raft()
        .propose(request)
        .await
        .map(|reply| reply.into_inner().reply)
    {
        Ok(Some(propose_reply::Reply::Outcome(outcome))) => match decode(&outcome) {
            Ok(response) => Answer::Done(response),
            Err(error) => Answer::Unknown(error.to_string()),
        },
        Ok(Some(propose_reply::Reply::NotLeader(elsewhere))) => Answer::NotLeader(named(elsewhere)),
        Ok(Some(propose_reply::Reply::Unknown(reason))) => Answer::Unknown(reason),
        Ok(None) => Answer::Unknown("unknown response type".to_owned()),
        Err(status) => Answer::Unknown(status.to_string()),
    }
}

/// Adds a learner, and removes the same node's earlier Raft IDs. Returns the group's ID.
pub(super) async fn add_learner(shared: &Shared, raft_id: u64, name: &NodeName) -> Answer<u64> {
    let raft = shared.raft();
    let membership = membership(&raft);
    if membership
        .iter()
        .any(|(id, node, _)| *id == raft_id && node.name == name.as_str())
    {
        return Answer::Done(shared.group());
    }
    let _one_at_a_time = shared.changes.lock().await;
    let former: Vec<_> = membership
        .into_iter()
        .filter(|(_, node, _)| node.name == name.as_str())
        .collect();
    for (id, _, is_voter) in former {
        // The last voter cannot be removed. But it would be the leader that handles this request, so it has
        // not lost its volume.
        if let Answer::NotLeader(leader) = drop_member(&raft, id, is_voter).await {
            return Answer::NotLeader(leader);
        }
    }
    let node = GroupNode {
        name: name.as_str().to_owned(),
    };
    match raft.add_learner(raft_id, node, false).await {
        Ok(_) => Answer::Done(shared.group()),
        Err(error) => answer(error),
    }
}

/// Requests that the leader at `link` adds this node as a learner. `group` is the group whose state the node
/// has, or 0. Returns the leader's group ID.
pub(super) async fn add_learner_at(link: &Link, raft_id: u64, name: &NodeName, group: u64) -> Answer<u64> {
    let request = proto::AddLearnerRequest {
        node: Some(proto::RaftNode {
            raft_id,
            node: name.to_string(),
        }),
        group_id: group,
    };
    match link
        .raft()
        .add_learner(request)
        .await
        .map(|reply| reply.into_inner().reply)
    {
        Ok(Some(membership_reply::Reply::Done(done))) => Answer::Done(done.group_id),
        Ok(Some(membership_reply::Reply::NotLeader(elsewhere))) => Answer::NotLeader(named(elsewhere)),
        Ok(Some(membership_reply::Reply::Refused(reason))) => Answer::Unknown(reason),
        Ok(None) => Answer::Unknown("unknown response type".to_owned()),
        Err(status) => Answer::Unknown(status.to_string()),
    }
}

/// Removes a node. The inner `Err` is the reason for a refusal.
pub(super) async fn remove(shared: &Shared, name: &NodeName) -> Answer<Result<(), String>> {
    let raft = shared.raft();
    let own = *raft.node_id();
    let _one_at_a_time = shared.changes.lock().await;
    let leaving: Vec<_> = membership(&raft)
        .into_iter()
        .filter(|(_, node, _)| node.name == name.as_str())
        .collect();
    for (id, _, is_voter) in leaving {
        if is_voter {
            match other_voter(&raft, id).await {
                Answer::Done(true) => {}
                Answer::Done(false) => return Answer::Done(Err(LAST_VOTER.to_owned())),
                Answer::NotLeader(leader) => return Answer::NotLeader(leader),
                Answer::Unknown(reason) => return Answer::Unknown(reason),
            }
        }
        if id == own {
            // The next leader removes this node.
            hand_over(shared, TRANSFER_TIMEOUT, Successors::Living).await;
            return Answer::NotLeader(shared.status().leader.as_ref().map(|(_, node)| node.clone()));
        }
        match drop_member(&raft, id, is_voter).await {
            Answer::Done(()) => {}
            Answer::NotLeader(leader) => return Answer::NotLeader(leader),
            Answer::Unknown(reason) => return Answer::Unknown(reason),
        }
    }
    // Only a confirmed leader knows that the node is gone, because a follower's member list may be stale.
    match raft.ensure_linearizable(openraft::ReadPolicy::ReadIndex).await {
        Ok(_) => Answer::Done(Ok(())),
        Err(error) => Answer::Unknown(error.to_string()),
    }
}

pub(super) async fn remove_at(link: &Link, name: &NodeName) -> Answer<Result<(), String>> {
    let request = proto::ChangeMembershipRequest {
        remove_node: name.to_string(),
    };
    match link
        .raft()
        .change_membership(request)
        .await
        .map(|reply| reply.into_inner().reply)
    {
        Ok(Some(membership_reply::Reply::Done(_))) => Answer::Done(Ok(())),
        Ok(Some(membership_reply::Reply::NotLeader(elsewhere))) => Answer::NotLeader(named(elsewhere)),
        Ok(Some(membership_reply::Reply::Refused(reason))) => Answer::Done(Err(reason)),
        Ok(None) => Answer::Unknown("unknown response type".to_owned()),
        Err(status) => Answer::Unknown(status.to_string()),
    }
}

/// Returns whether there is a voter other than `leaving`, promoting a learner if necessary.
async fn other_voter(raft: &Raft, leaving: u64) -> Answer<bool> {
    let members = membership(raft);
    if members
        .iter()
        .any(|(id, _, is_voter)| *is_voter && *id != leaving)
    {
        return Answer::Done(true);
    }
    let up_to_date = up_to_date(raft);
    let ready = members
        .iter()
        .find(|(id, _, is_voter)| !is_voter && *id != leaving && up_to_date.contains(id));
    let Some((id, _, _)) = ready else {
        return Answer::Done(false);
    };
    let promotion = ChangeMembers::AddVoterIds(BTreeSet::from([*id]));
    match raft.change_membership(promotion, true).await {
        Ok(_) => Answer::Done(true),
        // Another change may be in progress, in which case a retry succeeds.
        Err(error) => answer(error),
    }
}

pub(super) async fn promote(raft: &Raft, ids: Vec<u64>) -> Result<(), String> {
    change(raft, ChangeMembers::AddVoterIds(ids.into_iter().collect()), true).await
}

pub(super) async fn demote(raft: &Raft, id: u64) -> Result<(), String> {
    change(raft, ChangeMembers::RemoveVoters(BTreeSet::from([id])), true).await
}

pub(super) async fn forget(raft: &Raft, id: u64) -> Result<(), String> {
    change(raft, ChangeMembers::RemoveNodes(BTreeSet::from([id])), false).await
}

async fn change(raft: &Raft, change: ChangeMembers<u64, GroupNode>, retain: bool) -> Result<(), String> {
    raft.change_membership(change, retain)
        .await
        .map(|_| ())
        .map_err(|error| error.to_string())
}

async fn drop_member(raft: &Raft, id: u64, is_voter: bool) -> Answer<()> {
    let ids = BTreeSet::from([id]);
    let change = if is_voter {
        ChangeMembers::RemoveVoters(ids)
    } else {
        ChangeMembers::RemoveNodes(ids)
    };
    match raft.change_membership(change, false).await {
        Ok(_) => Answer::Done(()),
        Err(error) => answer(error),
    }
}

/// The nodes that may receive the leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Successors<'a> {
    /// Only serving nodes. One that is also leaving would have to transfer it again.
    Serving,
    /// Any live node, because this node cannot be removed while it leads.
    Living,
    /// Only these nodes, while they serve.
    Among(&'a [NodeName]),
}

/// Transfers the leadership to one of `nodes`. If none of them votes, one is promoted first, and the new
/// leader then restores the number of voters.
pub(super) async fn hand_over_to(shared: &Shared, nodes: &[NodeName]) {
    let Ok(_one_at_a_time) = shared.changes.try_lock() else {
        return;
    };
    let raft = shared.raft();
    let heirs = Successors::Among(nodes);
    if heir(shared, &raft, heirs).is_none() {
        let up_to_date = up_to_date(&raft);
        let learner = membership(&raft).into_iter().find(|(id, node, _)| {
            up_to_date.contains(id) && may_inherit(&shared.members.borrow(), &node.name, heirs)
        });
        let Some((id, ..)) = learner else {
            return;
        };
        let promoted = tokio::time::timeout(TRANSFER_TIMEOUT, promote(&raft, vec![id])).await;
        tracing::info!(?promoted, "promoting a learner to take over the leadership");
    }
    hand_over(shared, TRANSFER_TIMEOUT, heirs).await;
}

/// Transfers the leadership to the eligible voter with the longest log, if this node leads and there is one.
/// Returns when another node leads, the successor becomes ineligible, or the timeout passes. In the last two
/// cases, an election follows once this node is gone.
pub(super) async fn hand_over(shared: &Shared, timeout: Duration, heirs: Successors<'_>) {
    let raft = shared.raft();
    let own = *raft.node_id();
    let Some((heir, name)) = heir(shared, &raft, heirs) else {
        return;
    };
    if let Err(error) = raft.trigger().transfer_leader(heir).await {
        tracing::warn!(%error, "failed to transfer control group leadership");
        return;
    }
    let mut metrics = raft.metrics();
    let mut members = shared.members.clone();
    let handed_over = async {
        loop {
            let leader = metrics.borrow_watched().current_leader;
            if leader.is_some_and(|leader| leader != own) || metrics.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = handed_over => {}
        _ = members.wait_for(|members| !may_inherit(members, &name, heirs)) => {}
        () = tokio::time::sleep(timeout) => {}
    }
}

/// Returns the eligible other voter with the longest log, or `None` if this node does not lead.
fn heir(shared: &Shared, raft: &Raft, heirs: Successors<'_>) -> Option<(u64, String)> {
    let own = *raft.node_id();
    let metrics = raft.metrics().borrow_watched().clone();
    if metrics.current_leader != Some(own) {
        return None;
    }
    let matched = metrics.replication.unwrap_or_default();
    let members = shared.members.borrow();
    membership(raft)
        .into_iter()
        .filter(|(id, node, is_voter)| *id != own && *is_voter && may_inherit(&members, &node.name, heirs))
        .filter_map(|(id, node, _)| Some((matched.get(&id)?.map(|log| log.index), id, node.name)))
        .max()
        .map(|(_, id, name)| (id, name))
}

fn may_inherit(members: &Members, name: &str, heirs: Successors<'_>) -> bool {
    members.nodes().iter().any(|(node, member)| {
        let is_serving = member.state == MemberState::Serving;
        node.as_str() == name
            && match heirs {
                Successors::Serving => is_serving,
                Successors::Living => true,
                Successors::Among(nodes) => is_serving && nodes.contains(node),
            }
    })
}

/// Queries a peer for the leader that it knows.
pub(super) async fn leader_known_to(link: &Link) -> Option<NodeName> {
    // A removal with an empty name changes nothing, and a follower responds to it with the leader's name.
    let request = proto::ChangeMembershipRequest {
        remove_node: String::new(),
    };
    match link
        .raft()
        .change_membership(request)
        .await
        .ok()?
        .into_inner()
        .reply?
    {
        membership_reply::Reply::Done(_) => Some(link.peer().node.clone()),
        membership_reply::Reply::NotLeader(elsewhere) => named(elsewhere),
        membership_reply::Reply::Refused(_) => None,
    }
}

/// Returns each member's Raft ID, its node, and whether it is a voter.
pub(super) fn membership(raft: &Raft) -> Vec<(u64, GroupNode, bool)> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    membership
        .nodes()
        .map(|(id, node)| (*id, node.clone(), voters.contains(id)))
        .collect()
}

/// Returns the members whose logs are nearly complete, as the leader sees them.
pub(super) fn up_to_date(raft: &Raft) -> BTreeSet<u64> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let last = metrics.last_log_index.unwrap_or(0);
    let matched = metrics.replication.iter().flatten();
    let near = matched.filter(|(_, matched)| matched.is_some_and(|id| id.index + LAG_MAX >= last));
    near.map(|(id, _)| *id).collect()
}

fn named(elsewhere: proto::NotLeader) -> Option<NodeName> {
    NodeName::new(elsewhere.leader?.node).ok()
}

fn answer<T>(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Answer<T> {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            Answer::NotLeader(forward.leader_node.and_then(|node| NodeName::new(node.name).ok()))
        }
        other => Answer::Unknown(other.to_string()),
    }
}
