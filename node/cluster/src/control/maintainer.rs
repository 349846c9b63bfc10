//! A node's background work on the group: it founds or joins it and, as the leader, maintains the map and the
//! voters.

use super::codec::{VERSION, decode};
use super::founder::{Founder, FounderError};
use super::group::Shared;
use super::leader::{self, Answer};
use super::machine::ControlView;
use super::recovery;
use super::schedule::Schedule;
use super::types::GroupNode;
use super::voters::{Candidate, Presence, Step, next_step};
use crate::membership::{MemberState, Members};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tim_core::backoff::{Backoff, Retries};
use tim_core::control::Command;
use tim_proto::peer::v1::ReadMapRequest;
use tokio::time::Instant;

/// The interval at which a follower confirms that it is still a member. A node that was removed while it was
/// down is never notified: a learner requests no votes, and its file still names the former leader.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(15);
/// The delay after a failed confirmation.
const CONFIRM_BACKOFF: Backoff = Backoff {
    min: Duration::from_secs(2),
    max: CONFIRM_INTERVAL,
};

/// Runs until the group is stopped on this node.
pub(super) async fn run(shared: Arc<Shared>, founder: Arc<dyn Founder>) {
    let mut maintainer = GroupMaintainer {
        joins: Schedule::new(shared.settings.step),
        shared,
        founder,
        leader_seen: Instant::now(),
        confirm_at: Instant::now(),
        confirmations: CONFIRM_BACKOFF.retries(),
        nobody_since: None,
        presence: HashMap::new(),
        last_complaint: String::new(),
    };
    let mut members = maintainer.shared.members.clone();
    loop {
        if let Err(error) = maintainer.step().await {
            maintainer.complain(error.as_ref());
        }
        let pause = tokio::time::sleep(maintainer.shared.settings.step);
        tokio::select! {
            () = pause => {}
            // A new node may know the map or the leader.
            Ok(()) = members.changed(), if maintainer.shared.group() == 0 => {}
        }
    }
}

struct GroupMaintainer {
    shared: Arc<Shared>,
    founder: Arc<dyn Founder>,
    leader_seen: Instant,
    /// When to confirm this node's membership with the leader.
    confirm_at: Instant,
    confirmations: Retries,
    /// When a node without state queries its peers, given the gossip members and its Raft ID and group.
    joins: Schedule<(Arc<Members>, (u64, u64))>,
    /// Since when no node has been found to have any state.
    nobody_since: Option<Instant>,
    presence: HashMap<String, (Kind, Instant)>,
    last_complaint: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Serving,
    Other,
    Away,
}

type Attempt = Result<(), Box<dyn std::error::Error + Send + Sync>>;

impl GroupMaintainer {
    async fn step(&mut self) -> Attempt {
        self.track_presence();
        let status = self.shared.status();
        if status.leader.is_some() {
            self.leader_seen = Instant::now();
        }
        if self.shared.is_leaving() {
            return Ok(());
        }
        if status.is_leader {
            return self.lead().await;
        }
        if status.group == 0 || status.voters.is_empty() {
            let inputs = (self.shared.members.borrow().clone(), self.shared.identity());
            if !self.joins.begin(inputs, Instant::now()) {
                return Ok(());
            }
            return self.find_a_place().await;
        }
        self.nobody_since = None;
        if self.leader_seen.elapsed() >= self.shared.settings.leaderless_max {
            // The node may have been removed while it was down, or the group may have been replaced.
            self.leader_seen = Instant::now();
            self.look_at_peers().await;
            let _ = self.join().await;
        }
        if self.confirm_at <= Instant::now() {
            let confirmed = self.join().await;
            let pause = if confirmed {
                self.confirmations.reset();
                CONFIRM_INTERVAL
            } else {
                self.confirmations.next_delay()
            };
            self.confirm_at = Instant::now() + pause;
        }
        Ok(())
    }

    fn complain(&mut self, error: &(dyn std::error::Error + Send + Sync)) {
        let text = error.to_string();
        if self.last_complaint != text {
            tracing::info!(error = text, "control group not ready; retrying");
            self.last_complaint = text;
        }
    }

    /// Joins the cluster's group, or founds it if that falls to this node. Runs while the node has no state.
    async fn find_a_place(&mut self) -> Attempt {
        let anybody = self.look_at_peers().await;
        if self.join().await {
            return Ok(());
        }
        let (raft_id, _) = self.shared.identity();
        let named = match self.founder.group().await? {
            Some(named) => named,
            // A group is named after its founder's Raft id, which is already on disk. A node that wins the
            // row and crashes therefore knows that it won, and a node that has merely joined never takes
            // itself for the founder.
            None => self.founder.claim(None, raft_id).await?,
        };
        if named == raft_id {
            return self.found(named).await;
        }
        if anybody || !self.is_first() {
            self.nobody_since = None;
            return Ok(());
        }
        let since = *self.nobody_since.get_or_insert_with(Instant::now);
        if since.elapsed() >= self.shared.settings.lost_after {
            recovery::recover(&self.shared, self.founder.as_ref(), true).await?;
            tracing::warn!("no node had control group state; recreated the group from the fences");
            self.nobody_since = None;
        }
        Ok(())
    }

    async fn found(&self, group: u64) -> Attempt {
        let _identity = self.shared.identity_changes.lock().await;
        let raft = self.shared.raft();
        if *raft.node_id() != group || raft.is_initialized().await? {
            return Ok(());
        }
        self.shared.set_group(group).await?;
        let node = GroupNode {
            name: self.shared.node.to_string(),
        };
        raft.initialize(BTreeMap::from([(group, node)])).await?;
        tracing::info!("control group founded");
        Ok(())
    }

    /// Requests that the leader, if any peer knows one, adds this node as a learner. Returns whether it is a
    /// member.
    async fn join(&mut self) -> bool {
        let raft_id = *self.shared.raft().node_id();
        let status = self.shared.status();
        // Without voters the node has no state, so it reports no group.
        let group = if status.voters.is_empty() { 0 } else { status.group };
        let mut asked = Vec::new();
        for link in self.shared.peers().await {
            let mut next = Some(link);
            while let Some(link) = next.take() {
                let name = link.peer().node.clone();
                if asked.contains(&name) {
                    break;
                }
                asked.push(name);
                match leader::add_learner_at(&link, raft_id, &self.shared.node, group).await {
                    Answer::Done(group) if group != 0 => {
                        let _identity = self.shared.identity_changes.lock().await;
                        if self.shared.identity().0 != raft_id {
                            return false;
                        }
                        if let Err(error) = self.shared.set_group(group).await {
                            tracing::warn!(%error, "failed to record the joined control group");
                            return false;
                        }
                        return true;
                    }
                    Answer::NotLeader(Some(leader)) => next = self.shared.links.link(&leader).await.ok(),
                    _ => {}
                }
            }
        }
        false
    }

    /// Adopts the newest view among the peers. Returns whether any of them belongs to a group or did not
    /// respond.
    async fn look_at_peers(&self) -> bool {
        let others = self.shared.members.borrow().nodes().len().saturating_sub(1);
        let links = self.shared.peers().await;
        let mut anybody = links.len() < others;
        for link in links {
            let Ok(reply) = link.raft().read_map(ReadMapRequest {}).await else {
                anybody = true;
                continue;
            };
            let reply = reply.into_inner();
            anybody |= reply.group_id != 0;
            if reply.version == VERSION
                && let Ok(state) = decode(&reply.state)
            {
                self.shared.offer_view(ControlView {
                    state,
                    applied_index: reply.applied_index,
                });
            }
        }
        anybody
    }

    /// Returns whether this node has the lowest name, so that only one node recreates the group.
    fn is_first(&self) -> bool {
        self.shared.members.borrow().nodes().keys().next() == Some(&self.shared.node)
    }

    async fn lead(&mut self) -> Attempt {
        if self.shared.view().state.map.is_none() {
            self.give_map().await.or_else(|error| self.tolerate(error))?;
        }
        self.look_after_voters().await
    }

    async fn give_map(&mut self) -> Attempt {
        let map = self.founder.map().await?;
        match leader::propose(&self.shared.raft(), Command::Initialise(map)).await {
            Answer::Done(_) => tracing::info!("partition map given to the control group"),
            Answer::NotLeader(_) => return Ok(()),
            Answer::Unknown(reason) => return Err(reason.into()),
        }
        Ok(())
    }

    /// Logs a database error instead of returning it, so that it does not block the leader's other work.
    fn tolerate(&mut self, error: Box<dyn std::error::Error + Send + Sync>) -> Attempt {
        if error.downcast_ref::<FounderError>().is_some() {
            self.complain(error.as_ref());
            return Ok(());
        }
        Err(error)
    }

    async fn look_after_voters(&mut self) -> Attempt {
        let raft = self.shared.raft();
        let up_to_date = leader::up_to_date(&raft);
        let candidates: Vec<Candidate> = leader::membership(&raft)
            .into_iter()
            .map(|(id, node, is_voter)| Candidate {
                id,
                presence: self.presence_of(&node.name),
                name: node.name,
                is_voter,
                is_up_to_date: up_to_date.contains(&id),
            })
            .collect();
        let Some(step) = next_step(*raft.node_id(), &candidates) else {
            return Ok(());
        };
        let Ok(_one_at_a_time) = self.shared.changes.try_lock() else {
            return Ok(());
        };
        tracing::info!(?step, "membership of the control group changes");
        match step {
            Step::Promote(ids) => leader::promote(&raft, ids).await?,
            Step::Demote(id) => leader::demote(&raft, id).await?,
            Step::Forget(id) => leader::forget(&raft, id).await?,
        }
        Ok(())
    }

    fn track_presence(&mut self) {
        let members = self.shared.members.borrow().clone();
        let group = leader::membership(&self.shared.raft());
        let known = self
            .presence
            .keys()
            .cloned()
            .chain(group.into_iter().map(|(_, node, _)| node.name));
        let names: Vec<String> = known
            .chain(members.nodes().keys().map(ToString::to_string))
            .collect();
        let now = Instant::now();
        for name in names {
            let member = members.nodes().iter().find(|(node, _)| node.as_str() == name);
            let kind = match member.map(|(_, member)| member.state) {
                Some(MemberState::Serving) => Kind::Serving,
                Some(_) => Kind::Other,
                None => Kind::Away,
            };
            let entry = self.presence.entry(name).or_insert((kind, now));
            if entry.0 != kind {
                *entry = (kind, now);
            }
        }
    }

    fn presence_of(&self, name: &str) -> Presence {
        match self.presence.get(name) {
            Some((Kind::Serving, since)) => Presence::Serving(since.elapsed()),
            Some((Kind::Other, _)) | None => Presence::Other,
            Some((Kind::Away, since)) => Presence::Away(since.elapsed()),
        }
    }
}
