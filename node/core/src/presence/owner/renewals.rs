//! The time of each session's last renewal.
//!
//! A list renews single sessions, and a digest whole buckets, without touching their sessions. Renewals are
//! kept apart from the entries, so that neither reads, hashes or compares an account's name.
//!
//! A node that sends digests loses a session only if its heartbeats arrive and omit it. A slow node or link
//! proves nothing, and gossip removes a failed node.

use std::collections::HashMap;

use crate::id::{NodeName, SessionId};
use crate::placement::AccountHash;
use crate::presence::digest::{BUCKETS, bucket};
use crate::presence::{Buckets, Config, Digest};
use crate::time::Moment;

/// The sessions of a node that stays in the view expire after this many milliseconds without a digest.
const SILENCE_MAX_MS: u64 = 120_000;

#[derive(Debug)]
struct Renewal {
    /// The key of the entry's account.
    place: AccountHash,
    /// When it was last registered or listed.
    at: Moment,
    /// An index into [`Renewals::sources`].
    source: u32,
    bucket: u8,
}

impl Renewal {
    fn age_ms(&self, now: Moment, sources: &[Source]) -> u64 {
        let source = &sources[self.source as usize];
        let renewed_at = source.renewed_at[usize::from(self.bucket)];
        source.clock(now).since_ms(self.at.max(renewed_at))
    }
}

/// The sessions of one node.
#[derive(Debug)]
struct Source {
    node: NodeName,
    n_sessions: usize,
    digest: Digest,
    /// When a digest last renewed each bucket.
    renewed_at: [Moment; BUCKETS],
    /// When the next digest is expected, if the node has sent any.
    digest_due: Option<Moment>,
    /// Whether the last digest differed, and no list has followed.
    awaits_list: bool,
}

impl Source {
    /// Returns the time by which its sessions age. It stops while a digest is late.
    fn clock(&self, now: Moment) -> Moment {
        let due = self.digest_due.filter(|due| now.since_ms(*due) < SILENCE_MAX_MS);
        due.map_or(now, |due| due.min(now))
    }

    fn remove(&mut self, session: SessionId) {
        self.n_sessions -= 1;
        self.digest.remove(session);
    }
}

/// One renewal for each entry that an owner holds.
#[derive(Debug)]
pub(super) struct Renewals {
    heartbeat_ms: u64,
    expiry_ms: u64,
    sessions: HashMap<SessionId, Renewal>,
    /// A source without sessions is reused for another node.
    sources: Vec<Source>,
}

impl Renewals {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            heartbeat_ms: config.heartbeat_ms,
            expiry_ms: config.expiry_ms(),
            sessions: HashMap::new(),
            sources: Vec::new(),
        }
    }

    /// Adds or refreshes a session, whose node was last heard from at `at`.
    pub(super) fn insert(&mut self, session: SessionId, node: &NodeName, place: AccountHash, at: Moment) {
        let at = self.sessions.get(&session).map_or(at, |known| known.at.max(at));
        self.remove(session);
        let index = self.source_of(node);
        let source = &mut self.sources[index];
        source.n_sessions += 1;
        source.digest.add(session);
        let renewal = Renewal {
            place,
            at,
            source: index as u32,
            bucket: bucket(session) as u8,
        };
        self.sessions.insert(session, renewal);
    }

    fn source_of(&mut self, node: &NodeName) -> usize {
        if let Some(index) = self.sources.iter().position(|source| source.node == *node) {
            return index;
        }
        let source = Source {
            node: node.clone(),
            n_sessions: 0,
            digest: Digest::default(),
            renewed_at: Default::default(),
            digest_due: None,
            awaits_list: false,
        };
        if let Some(index) = self.sources.iter().position(|source| source.n_sessions == 0) {
            self.sources[index] = source;
            return index;
        }
        self.sources.push(source);
        self.sources.len() - 1
    }

    pub(super) fn remove(&mut self, session: SessionId) {
        if let Some(renewal) = self.sessions.remove(&session) {
            self.sources[renewal.source as usize].remove(session);
        }
    }

    /// Renews a session and returns its account's key, or `None` if it is missing or has expired.
    pub(super) fn renew(&mut self, now: Moment, session: SessionId) -> Option<AccountHash> {
        let renewal = self.sessions.get_mut(&session)?;
        if renewal.age_ms(now, &self.sources) >= self.expiry_ms {
            return None;
        }
        renewal.at = now;
        Some(renewal.place)
    }

    /// Renews the buckets that hold exactly the sessions of the node's digest, and returns the others. It
    /// renews those too if the digest is very late, or if the list for the last one has not arrived.
    pub(super) fn renew_matching(&mut self, now: Moment, node: &NodeName, digest: &Digest) -> Buckets {
        let Some(source) = self.sources.iter_mut().find(|source| source.node == *node) else {
            return digest.differing(&Digest::default());
        };
        let differing = digest.differing(&source.digest);
        let is_late = source
            .digest_due
            .is_some_and(|due| now.since_ms(due) >= self.heartbeat_ms);
        let is_slow = is_late || source.awaits_list;
        for bucket in (0..BUCKETS).filter(|bucket| is_slow || !differing.contains(*bucket)) {
            source.renewed_at[bucket] = now;
        }
        source.digest_due = Some(now.plus_ms(self.heartbeat_ms));
        source.awaits_list = !differing.is_empty();
        differing
    }

    /// Records that a node has sent a list. Returns whether it also sends digests.
    pub(super) fn listed_by(&mut self, node: &NodeName) -> bool {
        let source = self.sources.iter_mut().find(|source| source.node == *node);
        source.is_some_and(|source| {
            source.awaits_list = false;
            source.digest_due.is_some()
        })
    }

    /// Returns the milliseconds since a session was renewed, or `None` if it is missing or has expired.
    pub(super) fn age_ms(&self, now: Moment, session: SessionId) -> Option<u64> {
        let renewal = self.sessions.get(&session)?;
        Some(renewal.age_ms(now, &self.sources)).filter(|age_ms| *age_ms < self.expiry_ms)
    }

    /// Returns whether a session is present and has not expired.
    pub(super) fn is_live(&self, now: Moment, session: SessionId) -> bool {
        self.age_ms(now, session).is_some()
    }

    /// Removes and returns the expired sessions with their accounts' keys. They are sorted by ID, so that a
    /// simulated run does not depend on the hash table's order.
    pub(super) fn take_expired(&mut self, now: Moment) -> Vec<(SessionId, AccountHash)> {
        let sources = &self.sources;
        let in_use = sources.iter().filter(|source| source.n_sessions > 0);
        let mut buckets = in_use.flat_map(|source| &source.renewed_at);
        if buckets.all(|at| now.since_ms(*at) < self.expiry_ms) {
            return Vec::new();
        }
        let sessions = self.sessions.iter();
        let expired = sessions.filter(|(_, renewal)| renewal.age_ms(now, sources) >= self.expiry_ms);
        let mut expired = Vec::from_iter(expired.map(|(session, renewal)| (*session, renewal.place)));
        expired.sort_unstable_by_key(|(session, _)| *session);
        for (session, _) in &expired {
            self.remove(*session);
        }
        expired
    }

    pub(super) fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.sessions.clear();
        self.sources.clear();
    }
}
