//! Replaces a group that has lost its quorum with a new one, founded by this node.
//!
//! 1. Compare-and-set the bootstrap row to the new group. Members of the old group read it and discard their
//!    state.
//! 2. Raise the term in the fences, so that a coordinator of the old group can no longer move data.
//! 3. Start as the only voter, from a snapshot of the newest surviving state reconciled with the fences.
//!
//! After a crash between these steps the row names a group without members, which is recovered in the same
//! way.

use super::codec::{VERSION, decode, encode};
use super::disk::{Stored, new_raft_id};
use super::error::{ControlError, RecoverError};
use super::founder::Founder;
use super::group::Shared;
use super::leader;
use super::machine::ControlView;
use super::quorum::{MemberReport, Quorum, assess};
use super::types::{GroupNode, LogId, SnapshotMeta, StoredMembership, Vote};
use openraft::Membership;
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tim_core::id::{NodeName, Term};
use tim_proto::peer::v1::{ReadMapReply, ReadMapRequest};

/// A node that has not responded after this long counts as slow if gossip sees it, and else as unreachable.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);
/// Added to the highest known term. An old group that is only cut off cannot hold this many elections before
/// it stops.
const TERM_GAP: u64 = 1_000_000;

/// The responses of all reachable nodes, including this one.
pub(super) struct Survey {
    reports: Vec<MemberReport>,
    /// The nodes without a report that gossip reports as alive.
    silent: BTreeSet<String>,
    newest: ControlView,
}

impl Survey {
    /// Returns whether `group` can elect a leader.
    pub(super) fn quorum(&self, group: u64) -> Quorum {
        assess(group, &self.reports, &self.silent)
    }
}

/// Returns this node's report.
pub(super) fn own_report(shared: &Shared) -> MemberReport {
    let status = shared.status();
    let metrics = shared.raft().metrics().borrow_watched().clone();
    let membership = metrics.membership_config.membership();
    let named = |id: &u64| Some((*id, membership.get_node(id)?.name.clone()));
    let sets = membership.get_joint_config().iter().filter(|ids| !ids.is_empty());
    MemberReport {
        node: shared.node.to_string(),
        raft_id: metrics.id,
        group: status.group,
        term: metrics.current_term,
        last_log_index: metrics.last_log_index.unwrap_or(0),
        has_leader: status.leader.is_some() && !shared.is_leaving(),
        failed: status.failed.is_some(),
        voter_sets: sets.map(|ids| ids.iter().filter_map(named).collect()).collect(),
    }
}

/// Queries every node known to gossip or to Raft.
pub(super) async fn survey(shared: &Shared) -> Survey {
    let mut names: BTreeSet<NodeName> = shared.members.borrow().nodes().keys().cloned().collect();
    let members = leader::membership(&shared.raft()).into_iter();
    names.extend(members.filter_map(|(_, node, _)| NodeName::new(node.name).ok()));
    names.remove(&shared.node);
    let replies = futures::future::join_all(names.iter().map(|name| query(shared, name))).await;
    let mut survey = Survey {
        reports: vec![own_report(shared)],
        silent: shared
            .members
            .borrow()
            .nodes()
            .keys()
            .map(ToString::to_string)
            .collect(),
        newest: ControlView::clone(&shared.view()),
    };
    for reply in replies.into_iter().flatten() {
        // A report that does not decode counts as no response.
        survey.reports.extend(decode::<MemberReport>(&reply.member).ok());
        let Ok(state) = decode(&reply.state) else {
            continue;
        };
        let view = ControlView {
            state,
            applied_index: reply.applied_index,
        };
        if view.is_newer_than(&survey.newest) {
            survey.newest = view;
        }
    }
    for report in &survey.reports {
        survey.silent.remove(&report.node);
    }
    survey
}

async fn query(shared: &Shared, name: &NodeName) -> Option<ReadMapReply> {
    let call = async {
        let link = shared.links.link(name).await.ok()?;
        link.raft().read_map(ReadMapRequest {}).await.ok()
    };
    let reply = tokio::time::timeout(SURVEY_TIMEOUT, call).await.ok()??;
    Some(reply.into_inner()).filter(|reply| reply.version == VERSION)
}

/// Recovers the group if its quorum is lost or, with `force`, unreachable.
pub(super) async fn recover(shared: &Shared, founder: &dyn Founder, force: bool) -> Result<(), RecoverError> {
    let _identity = shared.identity_changes.lock().await;
    if shared.is_leaving() {
        return Err(RecoverError::Leaving);
    }
    let old_group = founder.group().await?.ok_or(RecoverError::NotFounded)?;
    let survey = survey(shared).await;
    match survey.quorum(old_group) {
        Quorum::Lost { .. } => {}
        Quorum::Slow { .. } | Quorum::Unreachable { .. } | Quorum::Unknown if force => {}
        quorum => return Err(RecoverError::Refused(quorum)),
    }
    // Fail before anything is changed if a database that holds a range is down.
    founder.term().await?;
    let group = new_raft_id();
    if founder.claim(Some(old_group), group).await? != group {
        return Err(RecoverError::Superseded);
    }
    let known = survey.reports.iter().map(|report| report.term).max();
    let term = founder
        .term()
        .await?
        .0
        .max(known.unwrap_or(0))
        .saturating_add(TERM_GAP);
    let mut state = founder.restore(survey.newest.state, Term(term)).await?;
    // A node without a leader forwards proposals to any leader, so an old coordinator's report could still
    // arrive.
    for repartition in state.repartitions.values_mut() {
        repartition.term = Term(term);
    }
    let view = ControlView {
        state,
        applied_index: survey.newest.applied_index.saturating_add(1),
    };
    // A later recovery must claim the row after these fences were raised, and so gets a higher term.
    if founder.group().await? != Some(group) {
        return Err(RecoverError::Superseded);
    }
    shared.restart(seed(&shared.node, group, term, &view)?).await?;
    tracing::warn!(
        term,
        force,
        "control group recovered with this node as its first voter"
    );
    Ok(())
}

/// Returns the stored state of a group with one voter, whose Raft id is the group's id.
fn seed(node: &NodeName, group: u64, term: u64, view: &ControlView) -> Result<Stored, ControlError> {
    let engine = |error: &dyn std::fmt::Display| ControlError::Engine(error.to_string());
    let vote = Vote::new(term, group);
    let last = Some(LogId::new(vote.leader_id, view.applied_index));
    let name = node.to_string();
    let nodes = BTreeMap::from([(group, GroupNode { name })]);
    let membership = Membership::new(vec![BTreeSet::from([group])], nodes).map_err(|error| engine(&error))?;
    let meta = SnapshotMeta {
        last_log_id: last,
        last_membership: StoredMembership::new(last, membership),
    };
    Ok(Stored {
        raft_id: group,
        group,
        vote: Some(vote),
        purged: last,
        snapshot: Some((meta, encode(&view.state).map_err(|error| engine(&error))?)),
        ..Stored::default()
    })
}
