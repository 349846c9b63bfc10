//! Joining, and the shell around the sweep.

use std::collections::BTreeMap;

use rand::Rng;
use tim_core::border::shipping::Shipment;
use tim_core::border::sweep::{
    self, BucketHashes, Digest, Kind, PeerProgress, Range, Sweep, is_synced, unmatched,
};
use tim_core::conversation::Submission;
use tim_core::id::{ConversationId, MessageKey, Mid};
use tim_core::placement;

use super::database::SiteIndex;
use super::world::{Site, World};
use crate::options::SECOND;

#[derive(Debug, Default)]
pub(super) enum Phase {
    /// Copies conversations from a peer, in the order of their IDs.
    Joining {
        source: SiteIndex,
        copied: Option<ConversationId>,
    },
    /// Has no clients until its passes against the peers are clean.
    Syncing(BTreeMap<SiteIndex, Sweep>),
    #[default]
    Active,
    Lost,
}

impl Site {
    pub(super) fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Active)
    }

    pub(super) fn accepts_events(&self) -> bool {
        matches!(self.phase, Phase::Active | Phase::Syncing(_))
    }

    pub(super) fn is_lost(&self) -> bool {
        matches!(self.phase, Phase::Lost)
    }

    fn digests(&self, range: Range) -> Vec<Digest> {
        let logs = self
            .database
            .logs
            .iter()
            .filter(|(_, log)| log.replica().is_some());
        let digests =
            logs.map(|(id, log)| Digest::of_conversation(placement::slot(&id.0), id.0, &log.heads()));
        let mut digests: Vec<_> = digests
            .filter(|one| (range.from..range.until).contains(&one.slot))
            .collect();
        digests.sort_by_key(|digest| digest.slot);
        digests
    }

    fn has_arrived(&self, digest: &Digest) -> bool {
        let Some(log) = self.database.logs.get(&ConversationId(digest.key)) else {
            return false;
        };
        digest.versions.iter().map(|mid| Mid(*mid)).all(|mid| {
            let is_stored = log.records.values().any(|record| record.header.mid == mid);
            is_stored || log.replica().is_some_and(|replica| replica.floor.covers(mid))
        })
    }
}

impl World {
    /// Does the next piece of a join or a sweep. Returns the pause after it.
    pub(super) fn repair(&mut self, site: SiteIndex) -> u64 {
        let peers: Vec<_> = self.sites[site].gateways.keys().copied().collect();
        match std::mem::take(&mut self.sites[site].phase) {
            Phase::Joining { source, copied } => self.sites[site].phase = self.copy(site, source, copied),
            Phase::Syncing(mut passes) => {
                let mut progress = Vec::new();
                for peer in peers {
                    let pass = passes.entry(peer).or_insert_with(Sweep::until_clean);
                    progress.push(self.advance(site, peer, pass));
                }
                if !is_synced(&progress) {
                    self.sites[site].phase = Phase::Syncing(passes);
                }
            }
            Phase::Active | Phase::Lost => {
                for peer in peers {
                    if self.setup.sweeps {
                        self.advance(site, peer, &mut Sweep::marking());
                    }
                }
                return 4 * SECOND;
            }
        }
        SECOND / 5
    }

    /// Copies one conversation, and returns the next phase.
    fn copy(&mut self, site: SiteIndex, source: SiteIndex, copied: Option<ConversationId>) -> Phase {
        if !self.is_connected(site, source) {
            return Phase::Joining { source, copied };
        }
        let from = &self.sites[source].database;
        let next = from.logs.iter().find(|(id, _)| Some(**id) > copied);
        let Some((id, log)) = next.map(|(id, log)| (*id, log.clone())) else {
            // The deletion tasks run again, because conversations may have been copied before their steps.
            for (account, sent) in from.deleted.clone() {
                self.delete_account(site, &account, sent);
            }
            self.coverage.joins += 1;
            return Phase::Syncing(BTreeMap::new());
        };
        self.trace
            .line(self.now, || format!("{site} {id} copied from {source}"));
        self.sites[site].database.logs.insert(id, log);
        let copied = Some(id);
        Phase::Joining { source, copied }
    }

    /// Runs a pass until it ends or has to wait.
    fn advance(&mut self, site: SiteIndex, peer: SiteIndex, pass: &mut Sweep) -> PeerProgress {
        loop {
            match pass.step() {
                sweep::Step::Done if self.sites[peer].is_active() => return PeerProgress::CleanWithActive,
                sweep::Step::Done => return PeerProgress::CleanWithInactive,
                _ if !self.is_connected(site, peer) || !self.sites[peer].accepts_events() => {
                    return PeerProgress::Unreachable;
                }
                sweep::Step::Compare(range) => {
                    let of_peer = self.compare(site, peer, range);
                    pass.compared(range.until, of_peer);
                }
                sweep::Step::Await(_, digests) => {
                    let arrived = digests
                        .iter()
                        .take_while(|digest| self.sites[site].has_arrived(digest));
                    pass.arrived(arrived.count());
                    return PeerProgress::Comparing;
                }
            }
        }
    }

    /// Marks the differences as owed on both sides, and returns the peer's unmatched digests.
    fn compare(&mut self, site: SiteIndex, peer: SiteIndex, range: Range) -> Vec<Digest> {
        if range.kind == Kind::Registers {
            self.send_registers(site, peer);
        }
        if range.kind != Kind::Conversations {
            return Vec::new();
        }
        let [mut own, mut theirs] = [site, peer].map(|site| self.sites[site].digests(range));
        let buckets = BucketHashes::of(&own).differing(&BucketHashes::of(&theirs));
        own.retain(|digest| buckets.contains(digest));
        theirs.retain(|digest| buckets.contains(digest));
        let of_peer = unmatched(&theirs, &own);
        self.mark(site, peer, &unmatched(&own, &theirs));
        self.mark(peer, site, &of_peer);
        of_peer
    }

    /// Returns the conversations that both have, with different registers.
    pub(super) fn differing_registers(&self, site: SiteIndex, peer: SiteIndex) -> Vec<ConversationId> {
        let digest = |site: SiteIndex, id: &ConversationId| {
            let log = self.sites[site]
                .database
                .logs
                .get(id)
                .filter(|log| log.replica().is_some())?;
            let mut digest = Digest::of_registers(placement::slot(&id.0), id.0, &log.registers());
            if log.state.key_epoch != 0 {
                digest.mark_encrypted();
            }
            digest.hash_encryption();
            Some(digest.hash)
        };
        let differs = |id: &ConversationId| {
            digest(site, id)
                .zip(digest(peer, id))
                .is_some_and(|(own, theirs)| own != theirs)
        };
        self.sites[site]
            .database
            .logs
            .keys()
            .copied()
            .filter(differs)
            .collect()
    }

    fn send_registers(&mut self, site: SiteIndex, peer: SiteIndex) {
        for id in self.differing_registers(site, peer) {
            let [own, theirs] = [site, peer].map(|site| &self.sites[site].database.logs[&id]);
            if own.heads().iter().all(|head| theirs.has(*head)) {
                let parts = own.registers().into_iter();
                let is_room = own.state.room.is_some();
                let parts =
                    parts.map(|part| part.into_submission(id, is_room, MessageKey(self.random.random())));
                let mut events: Vec<_> = parts.collect();
                if own.state.key_epoch != 0 {
                    // Drawing another random key would change the schedule of the regression seeds.
                    let key = MessageKey(events[0].key.0.map(|byte| !byte));
                    events.push(Submission::encryption_baseline(id, is_room, key));
                }
                let shipment = Shipment {
                    conversation: id,
                    events,
                    heads: Vec::new(),
                };
                self.deliver(peer, shipment);
                self.coverage.repairs += 1;
            }
        }
    }

    fn mark(&mut self, site: SiteIndex, peer: SiteIndex, digests: &[Digest]) {
        let now_ns = self.wall_ns(site);
        let database = &mut self.sites[site].database;
        for conversation in digests.iter().map(|digest| ConversationId(digest.key)) {
            if let Some(head) = database.logs.get(&conversation).map(|log| log.state.head) {
                database.owe(peer, conversation, head, now_ns);
            }
        }
    }

    /// Returns whether a sweep has yet to bring `site` something from `peer`.
    pub(super) fn lacks_heads(&self, site: SiteIndex, peer: SiteIndex) -> bool {
        self.sites[peer].database.logs.iter().any(|(id, theirs)| {
            let own = self.sites[site].database.logs.get(id);
            !theirs
                .heads()
                .iter()
                .all(|head| own.is_some_and(|log| log.has(*head)))
        })
    }
}
