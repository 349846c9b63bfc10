//! The stored state of one cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use tim_core::conversation::{
    ConversationBatch, ConversationState, Decision, EventRef, Refusal, RoomMember, Submission, Verdict,
    decide_with,
};
use tim_core::id::ConversationId;
use tim_federation::{
    Address, Admitted, Body, ClusterId, Context, Conversation, Erasure, Header, HostRecord, Identity, Logged,
    Network, Signed, Signer, Transfer, Verifier, Void, initial_state,
};

use super::liar::Expected;
use super::world::World;
use crate::datacenters::log::{self, Log};

pub(super) const NETWORK: Network<'static> = Network {
    name: "simulation",
    verifier: &Key([0; 32]),
};

/// A fast stand-in for Ed25519. It is unforgeable because the simulated liar signs only with its own keys.
#[derive(Debug, Clone, Copy)]
pub(super) struct Key(pub(super) [u8; 32]);

impl Signer for Key {
    fn public_key(&self) -> [u8; 32] {
        self.0
    }

    fn sign(&self, message: &[u8]) -> [u8; 64] {
        let mut hasher = DefaultHasher::new();
        let mut signature = [0; 64];
        (self.0, message).hash(&mut hasher);
        signature[..8].copy_from_slice(&hasher.finish().to_le_bytes());
        signature
    }
}

impl Verifier for Key {
    fn verify(&self, key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> bool {
        Self(*key).sign(message) == *signature
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Chat {
    pub(super) id: ConversationId,
    pub(super) conversation: Conversation,
}

impl Chat {
    pub(super) fn new(conversation: Conversation) -> Self {
        let id = conversation.id();
        Self { id, conversation }
    }
}

pub(super) struct Stored {
    pub(super) id: EventRef,
    pub(super) header: Header,
    pub(super) transfer: Transfer,
    pub(super) void: Option<Void>,
    /// Belongs to the checker.
    pub(super) expected: Expected,
}

/// One cluster's copy of a conversation.
pub(super) struct Replica {
    pub(super) log: Log,
    /// In the order of arrival.
    pub(super) events: Vec<Stored>,
    pub(super) places: BTreeMap<EventRef, usize>,
    pub(super) records: BTreeMap<Address, Signed<HostRecord>>,
    /// The users whose registers this cluster must write again, if it hosts them.
    pub(super) to_restate: BTreeSet<Address>,
}

impl Default for Replica {
    fn default() -> Self {
        let mut log = Log::default();
        log.state = initial_state();
        Self {
            log,
            events: Vec::new(),
            places: BTreeMap::new(),
            records: BTreeMap::new(),
            to_restate: BTreeSet::new(),
        }
    }
}

impl Replica {
    pub(super) fn get(&self, id: EventRef) -> Option<&Stored> {
        self.places.get(&id).map(|place| &self.events[*place])
    }

    pub(super) fn includes(&self, other: &Self) -> bool {
        other.places.keys().all(|id| self.places.contains_key(id))
    }

    pub(super) fn is_member(&self, address: &Address) -> bool {
        let row = self.log.members.get(&address.account());
        row.is_some_and(|row| row.standing.is_member())
    }

    /// Returns the event that a node's commit signs for a local submission, without storing it.
    pub(super) fn sign(
        &self,
        submission: Submission,
        origin: ClusterId,
        now_ns: i64,
    ) -> Result<Transfer, Refusal> {
        let identity = Identity {
            network: NETWORK.name.to_owned(),
            key: Arc::new(Key(origin.0)),
        };
        let is_target = |one: &&Stored| Some(one.id.mid) == submission.operation.target();
        let targets = self.events.iter().filter(is_target);
        let logged = Logged {
            headers: targets
                .map(|one| (one.id.id, one.transfer.header.clone()))
                .collect(),
            records: self.records.clone(),
            erased: BTreeSet::new(),
        };
        let decided = self.log.load(
            &[Arc::new(submission)],
            context(origin, now_ns),
            |found, batch| identity.decide(&self.log.state, (found, logged), batch, now_ns),
        );
        let Some((Decision::Apply { verdicts, .. }, mut additions)) = decided else {
            return Err(Refusal::Malformed);
        };
        match (additions.events.pop(), verdicts.as_slice()) {
            (Some((_, _, transfer)), _) => Ok(transfer),
            (None, [Verdict::Refuse(refusal)]) => Err(*refusal),
            (None, _) => Err(Refusal::AlreadyReplicated),
        }
    }

    /// Replaces the bodies that an accepted revocation or burn erases with the proof.
    pub(super) fn strip(&mut self, eraser: EventRef) -> Option<()> {
        let eraser = self.get(eraser)?;
        let message = self.get(eraser.header.target?)?;
        let proof = Erasure {
            eraser: eraser.transfer.header.clone(),
            record: self.records.get(&eraser.header.sender)?.bytes().clone(),
            message: message.transfer.header.clone(),
        };
        let is_erased = |one: &&Stored| one.id == message.id || one.header.is_twin_of(&message.header);
        let erased: Vec<_> = self.events.iter().filter(is_erased).map(|one| one.id).collect();
        for one in &mut self.events {
            let annotated = one.header.target.filter(|_| one.header.kind.is_extension());
            if erased.contains(&annotated.unwrap_or(one.id)) {
                one.transfer.body = Body::Erased(proof.clone());
            }
        }
        Some(())
    }
}

fn context(cluster: ClusterId, now_ns: i64) -> log::Context {
    log::Context {
        data_center: Some(cluster.number()),
        now_ns,
        mutation: None,
    }
}

/// Merges an event and returns whether it is stored.
pub(super) fn commit(log: &mut Log, admitted: &Admitted, cluster: ClusterId, now_ns: i64) -> bool {
    let lookups = std::iter::once(&admitted.submission).chain(&admitted.erased);
    let lookups: Vec<_> = lookups.cloned().map(Arc::new).collect();
    let context = context(cluster, now_ns);
    let decision = log.load(&lookups, context, |found, batch| {
        let batch = ConversationBatch {
            submissions: lookups[..1].to_vec(),
            ..batch.clone()
        };
        decide_with(&log.state, found, &batch, now_ns, |judge, _| {
            admitted.merge(judge)
        })
    });
    matches!(
        log.apply(decision, &lookups, context)[..],
        [Verdict::Store { .. }]
    )
}

pub(super) struct Cluster {
    pub(super) id: ClusterId,
    pub(super) is_up: bool,
    pub(super) clock_offset_ns: i64,
    pub(super) records: BTreeMap<Address, Signed<HostRecord>>,
    pub(super) replicas: BTreeMap<ConversationId, Replica>,
    /// The conversations that it has copied for a user since it became a host.
    pub(super) copied: BTreeSet<(Address, ConversationId)>,
}

impl Cluster {
    pub(super) fn learn(&mut self, record: &Signed<HostRecord>) {
        if record.supersedes(self.records.get(&record.address)) {
            if !record.hosts.contains(&self.id) {
                self.copied.retain(|(user, _)| *user != record.address);
            }
            self.records.insert(record.address, record.clone());
        }
    }

    pub(super) fn hosts(&self, user: &Address) -> bool {
        self.records
            .get(user)
            .is_some_and(|record| record.hosts.contains(&self.id))
    }

    pub(super) fn acts_for(&self, user: Address, chat: Chat) -> bool {
        self.is_up && self.copied.contains(&(user, chat.id))
    }

    pub(super) fn open_requests(&self, user: &Address) -> usize {
        let is_open = |replica: &&Replica| {
            let mut headers = replica.events.iter().map(|one| &one.header);
            let is_request = headers
                .next()
                .is_some_and(|first| first.scope == tim_federation::Scope::Direct(*user));
            is_request && headers.all(|header| header.sender != *user)
        };
        self.replicas.values().filter(is_open).count()
    }
}

/// A cluster's knowledge of one conversation.
pub(super) struct View<'a> {
    pub(super) world: &'a World,
    pub(super) cluster: &'a Cluster,
    pub(super) replica: &'a Replica,
    pub(super) chat: Chat,
}

impl Context for View<'_> {
    fn cluster(&self) -> ClusterId {
        self.cluster.id
    }

    fn state(&self) -> &ConversationState {
        &self.replica.log.state
    }

    fn header(&self, event: EventRef) -> Option<&Header> {
        self.replica.get(event).map(|stored| &stored.header)
    }

    fn has_erased_twin(&self, message: &Header) -> bool {
        let is_erased = |one: &&Stored| matches!(one.transfer.body, Body::Erased(_));
        let mut erased = self.replica.events.iter().filter(is_erased);
        erased.any(|one| one.header.is_twin_of(message))
    }

    fn member(&self, address: &Address) -> Option<&RoomMember> {
        self.replica.log.members.get(&address.account())
    }

    fn room_participants(&self) -> Vec<Address> {
        let mut users = self.world.participants(self.chat);
        let is_copying = |user: &Address| {
            self.cluster.hosts(user) && !self.cluster.copied.contains(&(*user, self.chat.id))
        };
        if !users.iter().any(is_copying) {
            users.retain(|user| self.cluster.hosts(user) || self.replica.is_member(user));
        }
        users
    }

    fn logged_record(&self, address: &Address) -> Option<&Signed<HostRecord>> {
        self.replica.records.get(address)
    }

    fn newest_record(&self, address: &Address) -> Option<&Signed<HostRecord>> {
        self.cluster.records.get(address)
    }

    fn open_requests(&self, address: &Address) -> usize {
        self.cluster.open_requests(address)
    }
}
