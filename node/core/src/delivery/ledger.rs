//! Detects that a stored entry may not have reached this node's sessions, so that they need not poll the database.
//!
//! A node numbers its pushes to each peer, and sends an empty push as a heartbeat. The receiver suspects a loss if a number is
//! missing or a node is silent. A node that cannot tell whom it has failed to reach skips a number towards every peer.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::delivery::Push;
use crate::id::{ConversationId, NodeName, SessionId};
use crate::mutation::Mutations;
use crate::time::Moment;
use crate::view::View;

/// The interval between calls of [`Ledger::heartbeat`], in milliseconds.
pub(crate) const HEARTBEAT_MS: u64 = 5_000;
/// A node without a new number for this long is missing, or too old to number its pushes.
const SILENCE_MS: u64 = 12_000;
/// Time for an overtaken push to arrive.
const REORDER_MS: u64 = 1_000;
/// A loss is assumed to last this long, because the commit of a failed node or connection can still complete.
const AFTERMATH_MS: u64 = 30_000;
/// A node that left the view without draining is expected back for this long. The roster drops it much sooner.
const FAILED_MS: u64 = 24 * 3_600_000;
/// Most open gaps per peer. More count as a loss at once.
const GAPS_MAX: usize = 64;

/// The numbers received from one peer.
#[derive(Debug)]
struct Incoming {
    /// One more than the highest number received.
    next: u64,
    heard: Moment,
    /// Missing numbers: the first of each range, its exclusive end, and when it was noticed.
    gaps: BTreeMap<u64, (u64, Moment)>,
}

impl Incoming {
    fn record(&mut self, now: Moment, number: u64) {
        if number >= self.next {
            if number > self.next {
                self.gaps.insert(self.next, (number, now));
            }
            (self.next, self.heard) = (number.saturating_add(1), now);
        } else if let Some((&first, &(end, noticed))) = self.gaps.range(..=number).next_back()
            && number < end
        {
            self.gaps.remove(&first);
            let parts = [(first, number), (number + 1, end)].into_iter();
            let parts = parts.filter(|(first, end)| first < end);
            self.gaps
                .extend(parts.map(|(first, end)| (first, (end, noticed))));
        }
    }

    fn is_silent(&self, now: Moment) -> bool {
        now.since_ms(self.heard) >= SILENCE_MS
    }
}

/// The numbers of one node's pushes to and from its peers.
#[derive(Debug)]
pub struct Ledger {
    name: NodeName,
    view: Arc<View>,
    /// All nodes of the cluster, reachable or not. Empty while unknown.
    roster: Vec<NodeName>,
    /// Nodes that left the view without draining, and when.
    failed: BTreeMap<NodeName, Moment>,
    /// The next number for each peer.
    outgoing: BTreeMap<NodeName, u64>,
    /// The next number for a peer that is not in `outgoing`.
    first: u64,
    incoming: BTreeMap<NodeName, Incoming>,
    suspect_until: Moment,
    mutations: Mutations,
}

impl Ledger {
    /// Creates a ledger. `seed` must be random, so that a restarted node does not continue its earlier numbers.
    pub(crate) fn new(name: NodeName, view: Arc<View>, now: Moment, seed: u64, mutations: Mutations) -> Self {
        Self {
            name,
            view,
            roster: Vec::new(),
            failed: BTreeMap::new(),
            outgoing: BTreeMap::new(),
            first: seed >> 16,
            incoming: BTreeMap::new(),
            suspect_until: now.plus_ms(AFTERMATH_MS),
            mutations,
        }
    }

    /// Returns a moment, possibly in the future, such that a search begun then or later has missed no push. Returns `None` while
    /// a number or a node is missing.
    #[must_use]
    pub fn lossless_since(&self, now: Moment) -> Option<Moment> {
        let is_complete = |peer: &Incoming| !peer.is_silent(now) && peer.gaps.is_empty();
        let mut expected = self.view.with_sessions().chain(&self.roster);
        let is_lossless = !self.roster.is_empty()
            && self.failed.is_empty()
            && expected.all(|node| *node == self.name || self.incoming.contains_key(node))
            && self.incoming.values().all(is_complete);
        is_lossless.then_some(self.suspect_until)
    }

    /// Sets the nodes that belong to the cluster. One that is outside the view may still commit, behind a network partition.
    pub fn set_roster(&mut self, now: Moment, mut roster: Vec<NodeName>) {
        roster.sort_unstable();
        if roster != self.roster {
            self.roster = roster;
            self.suspect(now);
        }
    }

    /// Records a peer's pushes and removes the heartbeats among them.
    pub fn received(&mut self, now: Moment, from: &NodeName, pushes: &mut Vec<Push>) {
        let mut numbers = pushes.iter().filter_map(|push| push.number).peekable();
        if let Some(&next) = numbers.peek()
            && !self.incoming.contains_key(from)
        {
            let (heard, gaps) = (now, BTreeMap::new());
            self.incoming.insert(from.clone(), Incoming { next, heard, gaps });
            self.suspect(now);
        }
        if let Some(peer) = self.incoming.get_mut(from) {
            numbers.for_each(|number| peer.record(now, number));
            if self.mutations.miss_gap() {
                peer.gaps.clear();
            }
            if peer.gaps.len() > GAPS_MAX {
                peer.gaps.clear();
                self.suspect(now);
            }
        }
        pushes.retain(|push| !push.entries.is_empty());
    }

    /// Numbers pushes that are about to be sent to a peer.
    pub(crate) fn number(&mut self, to: &NodeName, pushes: &mut [Push]) {
        let next = self.outgoing.entry(to.clone()).or_insert(self.first);
        for push in pushes {
            push.number = Some(*next);
            *next += 1;
        }
    }

    /// Makes every node suspect a loss. Call it when an entry may have been stored without a push to sessions on
    /// unknown nodes.
    pub(crate) fn announce_loss(&mut self, now: Moment) {
        let used = std::mem::take(&mut self.outgoing).into_values();
        self.first = used.fold(self.first, u64::max) + 1;
        self.suspect(now);
    }

    /// Records a new view. This counts as a loss: a home may have failed, or a lookup may have omitted a node's
    /// sessions.
    pub(crate) fn view_changed(&mut self, now: Moment, view: Arc<View>) {
        let before = self.view.nodes().iter();
        self.failed.extend(before.map(|node| (node.name.clone(), now)));
        self.failed.retain(|node, _| !view.may_have_sessions(node));
        self.view = view;
        self.announce_loss(now);
    }

    /// Gives up on old gaps and silent peers, and returns the heartbeat for each peer.
    pub(crate) fn heartbeat(&mut self, now: Moment) -> Vec<(NodeName, Vec<Push>)> {
        let failed = self.failed.len();
        self.failed.retain(|_, since| now.since_ms(*since) < FAILED_MS);
        let mut is_lost = self.failed.len() < failed;
        self.incoming.retain(|_, peer| {
            let gaps = peer.gaps.len();
            peer.gaps
                .retain(|_, (_, noticed)| now.since_ms(*noticed) < REORDER_MS);
            is_lost |= peer.gaps.len() < gaps || peer.is_silent(now);
            !peer.is_silent(now)
        });
        if is_lost {
            self.suspect(now);
        }
        let mut heartbeats = Vec::new();
        let view = Arc::clone(&self.view);
        for to in view.with_sessions() {
            if *to != self.name {
                // A 0.2.0 node treats this as a push to a session that has ended.
                let mut pushes = vec![Push {
                    session: SessionId(0),
                    conversation: ConversationId([0; 16]),
                    entries: Vec::new(),
                    cursor: None,
                    number: None,
                }];
                self.number(to, &mut pushes);
                heartbeats.push((to.clone(), pushes));
            }
        }
        heartbeats
    }

    /// Records that this node's sessions may have missed a push.
    pub(crate) fn suspect(&mut self, now: Moment) {
        self.suspect_until = self.suspect_until.max(now.plus_ms(AFTERMATH_MS));
    }
}

/// A node's [`Ledger`], shared by its engine shards, its sessions and the receiver of pushes.
#[derive(Debug, Clone)]
pub struct SharedLedger(Arc<Mutex<Ledger>>);

impl SharedLedger {
    pub(crate) fn new(ledger: Ledger) -> Self {
        Self(Arc::new(Mutex::new(ledger)))
    }

    /// Locks the ledger. Hold the guard for one call only.
    pub fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
