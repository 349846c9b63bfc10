//! The decision of a group commit in a signed conversation: local operations are signed, and every event is
//! admitted and merged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tim_core::conversation::{
    ConversationBatch, ConversationState, Decider, Decision, EntryKind, EventRef, Found, Proposal, Refusal,
    RoomMember, Submission, Unsolicited, Verdict, decide_with,
};
use tim_core::id::{MessageKey, Mid, Seq};

use crate::event::Class;
use crate::submission::{Federated, Received};
use crate::unsolicited::{self, is_deliberate};
use crate::{
    Address, Admission, Admitted, Body, ClusterId, Context, Conversation, Erasure, Error, Event, Header,
    HostRecord, Network, Restate, Rules, Scope, Signed, Signer, Transfer, Verifier, Void, initial_state,
};

/// The most heads of a conversation. A received event that would add another one is deferred.
pub const MAX_HEADS: usize = 256;

/// Identifies a message together with its twins and their edits and reactions. They are erased together.
pub type MessageGroup = [u8; 16];

/// A cluster as the origin of events.
#[derive(Clone)]
pub struct Identity {
    /// The network's name.
    pub network: String,
    /// The cluster's key.
    pub key: Arc<dyn Signer + Send + Sync>,
}

/// The rows that were read under a conversation's lock, in addition to [`Found`].
#[derive(Debug, Clone, Default)]
pub struct Logged {
    /// The signed headers of the events that the submissions may erase, edit or react to, by event ID.
    pub headers: BTreeMap<MessageKey, Bytes>,
    /// The [`twin_group`](crate::twin_group)s of the submissions in which a body has been replaced with a
    /// proof.
    pub erased: BTreeSet<MessageGroup>,
    /// The [`Context::logged_record`]s of the senders.
    pub records: BTreeMap<Address, Signed<HostRecord>>,
}

impl Logged {
    /// Returns submissions that match the stored entries of the [`Self::headers`]' messages or their twins.
    pub fn twin_lookups(&self) -> impl Iterator<Item = Submission> {
        let headers = self.headers.values();
        headers.filter_map(|signed| Header::from_stored(signed).ok()?.twin_lookup())
    }
}

/// The rows to write in addition to the [`Decision`].
#[derive(Debug, Clone, Default)]
pub struct Additions {
    /// The new events as they are relayed, in order.
    pub events: Vec<(MessageKey, MessageGroup, Transfer)>,
    /// For each received event, the cluster that pays for it and the number of heads that are stored with it.
    pub deliveries: BTreeMap<MessageKey, (ClusterId, usize)>,
    /// The changed [`Context::logged_record`]s.
    pub records: BTreeMap<Address, Signed<HostRecord>>,
    /// The groups whose bodies, including those in `events`, are replaced with a proof.
    pub erasures: BTreeMap<MessageGroup, Erasure>,
    /// The groups that gained a body which no entry shows. If one is already erased, its proof replaces that
    /// body too.
    pub late: BTreeSet<MessageGroup>,
    /// Set if an event [needs a restatement](Admitted::needs_restatement).
    pub restate: Option<Conversation>,
}

/// A verifier that accepts every signature. Received events were verified before they were submitted, and
/// local ones have just been signed.
struct AlreadyVerified;

impl Verifier for AlreadyVerified {
    fn verify(&self, _: &[u8; 32], _: &[u8], _: &[u8; 64]) -> bool {
        true
    }
}

impl Identity {
    /// Returns the cluster's ID.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        ClusterId(self.key.public_key())
    }

    /// [`tim_core::conversation::decide`] for a conversation between addresses. `found.replication` must name
    /// this cluster's [number](ClusterId::number).
    #[must_use]
    pub fn decide(
        &self,
        state: &ConversationState,
        (found, logged): (Found<'_>, Logged),
        batch: &ConversationBatch,
        now_ns: i64,
    ) -> (Decision, Additions) {
        let network = Network {
            name: &self.network,
            verifier: &AlreadyVerified,
        };
        let mut commit = Commit {
            identity: self,
            network,
            rules: Rules::new(network, |_, _| true),
            // Either clock may be behind, and must not defer what the other one allows.
            now_ns: now_ns
                .max(found.replication.map_or(0, |own| own.now_ns))
                .max(Mid::FIRST_EVENT.timestamp_ns()),
            logged,
            additions: Additions::default(),
        };
        let is_signed = state.replica.as_ref().is_some_and(|replica| replica.is_signed);
        let may_sign = is_signed || state.head == Seq(0);
        let state = ConversationState {
            key_epoch: state.key_epoch.max(initial_state().key_epoch),
            ..state.clone()
        };
        let decision = decide_with(
            &state,
            found,
            batch,
            now_ns,
            |judge, submission| match Federated::of(submission).filter(|_| may_sign) {
                None => Verdict::Refuse(Refusal::NotFederated),
                Some(Federated::Received(received)) => commit
                    .receive(judge, submission, &received, received.peer)
                    .unwrap_or_else(Verdict::Refuse),
                Some(Federated::Hosted(received)) => commit
                    .receive(judge, submission, &received, self.cluster())
                    .unwrap_or_else(Verdict::Refuse),
                Some(Federated::Local {
                    scope,
                    record,
                    restate,
                }) => commit
                    .originate(judge, submission, (scope, &record), restate, None)
                    .unwrap_or_else(|refusal| judge.refuse(submission, refusal)),
                Some(Federated::Charged { scope, record, payer }) => commit
                    .originate(judge, submission, (scope, &record), None, Some(payer))
                    .unwrap_or_else(|refusal| judge.refuse(submission, refusal)),
            },
        );
        (decision, commit.additions)
    }
}

struct Commit<'a> {
    identity: &'a Identity,
    network: Network<'a>,
    rules: Rules<'a>,
    now_ns: i64,
    /// Includes what the batch has stored so far.
    logged: Logged,
    additions: Additions,
}

impl Commit<'_> {
    fn originate(
        &mut self,
        judge: &mut Decider<'_>,
        local: &Submission,
        (scope, record): (Scope, &[u8]),
        restate: Option<Restate>,
        payer: Option<ClusterId>,
    ) -> Result<Verdict, Refusal> {
        if let Some(entry) = judge.earlier_attempt(local) {
            return Ok(Verdict::Known(entry));
        }
        let record = Signed::<HostRecord>::from_stored(record).map_err(refusal)?;
        let is_new = record.supersedes(self.logged.records.get(&record.address));
        let proposal = match restate {
            None => judge.propose(local)?,
            Some(what) => propose_restatement(judge, local, (record.address, scope), what, is_new)
                .ok_or(Refusal::AlreadyReplicated)?,
        };
        let origin = self.identity.cluster();
        let (mut header, body) =
            Header::from_decision(origin, scope, local, &proposal.header).map_err(refusal)?;
        header.record = is_new.then(|| record.bytes().clone());
        let transfer = Transfer {
            header: header.sign(self.network, &*self.identity.key),
            body: Body::Present(body),
        };
        let event = self.rules.verify(&transfer.encode()).map_err(refusal)?;
        // The log's newest event may be ahead of this node's clock.
        let now_ns = self.now_ns.max(header.mid.timestamp_ns());
        let view = self.view(judge, &event, vec![record], None);
        let admission = self.rules.admit(&event, origin, &view, now_ns).map_err(refusal)?;
        let Admission::Store(mut admitted) = admission else {
            return Err(Refusal::MissingDependency);
        };
        if let Some(void) = admitted.void {
            return Err(void_refusal(void));
        }
        admitted.submission.body = local.body.clone();
        let verdict = judge.merge_own(&admitted.submission, local, proposal.refusal);
        if is_deliberate(&header) {
            judge.set_unsolicited(Unsolicited::default());
        }
        let charge = payer.map(|payer| (event.id.id, (payer, 1)));
        self.additions.deliveries.extend(charge);
        self.keep(event, *admitted, &verdict);
        Ok(verdict)
    }

    fn receive(
        &mut self,
        judge: &mut Decider<'_>,
        submission: &Submission,
        received: &Received,
        payer: ClusterId,
    ) -> Result<Verdict, Refusal> {
        let event = self.event_of(submission, received).map_err(refusal)?;
        let newest = received.records();
        let view = self.view(judge, &event, newest.clone(), Some(received));
        let admission = self.rules.admit(&event, received.peer, &view, self.now_ns);
        let mut admitted = match admission.map_err(refusal)? {
            Admission::Duplicate if !matches!(event.transfer.body, Body::Present(_)) => {
                return Err(Refusal::AlreadyReplicated);
            }
            // The merge returns the stored entry, so that it is delivered even if the home that stored it has
            // crashed.
            Admission::Duplicate => return Ok(judge.merge_signed(submission)),
            Admission::Deferred => return Err(Refusal::Deferred),
            Admission::Missing(_) => return Err(Refusal::MissingDependency),
            Admission::Store(admitted) => admitted,
        };
        let is_too_wide = judge.state().replica.as_ref().is_some_and(|replica| {
            replica.heads.len() >= MAX_HEADS
                && !event.header.deps.iter().any(|dep| replica.heads.contains(dep))
        });
        if is_too_wide {
            return Err(Refusal::Deferred);
        }
        let is_void = admitted.void.is_some();
        let clusters = (self.identity.cluster(), received.peer);
        let count = unsolicited::count(judge.state(), (&event, is_void), clusters, &newest);
        let count = count.ok_or(Refusal::Deferred)?;
        if !is_void {
            admitted.submission.body = submission.body.clone();
        }
        let verdict = admitted.merge(judge);
        judge.set_unsolicited(count);
        let heads = judge
            .state()
            .replica
            .as_ref()
            .map_or(0, |replica| replica.heads.len());
        self.additions.deliveries.insert(event.id.id, (payer, heads));
        self.keep(event, *admitted, &verdict);
        Ok(verdict)
    }

    fn event_of(&self, submission: &Submission, received: &Received) -> Result<Event, Error> {
        let has_body = Header::from_stored(&received.header)?
            .class()
            .is_some_and(Class::has_body);
        let kind = submission.event().map(|(_, header)| header.kind);
        let body = match &received.erasure {
            Some(erasure) => Body::Erased(erasure.clone()),
            None if kind == Some(EntryKind::Tombstone) => {
                Body::Expired(Some(submission.body.clone()).filter(|target| !target.is_empty()))
            }
            None if has_body => Body::Present(submission.body.clone()),
            None => Body::Present(Bytes::new()),
        };
        let header = received.header.clone();
        self.rules.verify(&Transfer { header, body }.encode())
    }

    /// Returns the header of an event's target, and its signed form.
    fn target_of(&self, event: &Event) -> Option<(Header, &Bytes)> {
        let target = event.header.target?;
        let signed = self.logged.headers.get(&target.id)?;
        let header = Header::from_stored(signed).ok()?;
        (header.mid == target.mid).then_some((header, signed))
    }

    fn view<'v>(
        &'v self,
        judge: &'v Decider<'v>,
        event: &Event,
        newest: Vec<Signed<HostRecord>>,
        received: Option<&'v Received>,
    ) -> View<'v> {
        let target = self.target_of(event).map(|(header, _)| header);
        let is_own_erasure = received.is_none() && event.header.class() == Some(Class::Erase);
        View {
            eraser: is_own_erasure.then_some(event.header.sender),
            cluster: self.identity.cluster(),
            judge,
            logged: &self.logged,
            target: event.header.target.zip(target),
            newest,
            received,
        }
    }

    /// Records the signed form and the effects of an event that the merge has stored.
    fn keep(&mut self, event: Event, admitted: Admitted, verdict: &Verdict) {
        let Verdict::Store { entry, .. } = verdict else {
            return;
        };
        let id = event.id.id;
        let header = &event.header;
        if let Some(record) = admitted.record {
            self.additions.records.insert(record.address, record.clone());
            self.logged.records.insert(record.address, record);
        }
        if admitted.needs_restatement {
            self.additions.restate = Some(header.conversation());
        }
        let target = header.target.zip(self.target_of(&event));
        let target = target.map(|(target, (message, signed))| (message.group(target.id), signed.clone()));
        let group = match &target {
            Some((group, _)) if header.kind.is_extension() => *group,
            _ => header.group(id),
        };
        match header.class().filter(|_| admitted.void.is_none()) {
            Some(Class::Erase) => {
                if let Some(((erased, message), record)) = target.zip(self.logged.records.get(&header.sender))
                {
                    let proof = Erasure {
                        eraser: event.transfer.header.clone(),
                        record: record.bytes().clone(),
                        message,
                    };
                    self.additions.erasures.insert(erased, proof);
                    self.logged.erased.insert(erased);
                }
            }
            // An erased or expired event says nothing about the others of its group.
            Some(Class::Content)
                if !entry.kind.has_content() && matches!(event.transfer.body, Body::Present(_)) =>
            {
                self.additions.late.insert(group);
            }
            _ => {}
        }
        self.logged.erased.extend(event.erased.as_ref().map(|_| group));
        self.logged.headers.insert(id, event.transfer.header.clone());
        self.additions.events.push((id, group, event.transfer));
    }
}

/// Proposes a restatement. Returns `None` if the sender is not a participant, or has nothing to add to the
/// log.
fn propose_restatement(
    judge: &Decider<'_>,
    local: &Submission,
    (sender, scope): (Address, Scope),
    what: Restate,
    has_new_record: bool,
) -> Option<Proposal> {
    let takes_part = match scope {
        Scope::Direct(_) => judge.state().head > Seq(0),
        Scope::Room(_) => is_member(judge, &sender),
    };
    let mut proposal = judge.propose_silent();
    proposal.header.writes = what.writes(sender, scope, judge.state(), judge.member(&local.peer));
    (takes_part && (has_new_record || !proposal.header.writes.is_empty())).then_some(proposal)
}

fn is_member(judge: &Decider<'_>, address: &Address) -> bool {
    let row = judge.member(&address.account());
    row.is_some_and(|row| row.standing.is_member())
}

fn refusal(error: Error) -> Refusal {
    match error {
        Error::PeerNotHost | Error::NotHostedHere | Error::Record(_) => Refusal::NotHost,
        Error::TooManyRequests => Refusal::TooManyRequests,
        Error::TooLarge(_) => Refusal::EventTooLarge,
        Error::NoRoom => Refusal::NoSuchRoom,
        Error::Address | Error::Malformed(_) => Refusal::NotFederated,
        _ => Refusal::Malformed,
    }
}

/// Returns the refusal for a local event that would be void.
fn void_refusal(void: Void) -> Refusal {
    match void {
        Void::Origin => Refusal::NotHost,
        Void::Registers => Refusal::NotFederated,
        Void::Membership => Refusal::NotAllowed,
        Void::Target => Refusal::NotTheirs,
        Void::Keys => Refusal::InvalidKeys,
    }
}

/// The conversation as one event of the batch finds it.
struct View<'a> {
    cluster: ClusterId,
    judge: &'a Decider<'a>,
    logged: &'a Logged,
    target: Option<(EventRef, Header)>,
    newest: Vec<Signed<HostRecord>>,
    received: Option<&'a Received>,
    /// The sender of a local erasure, which is already authorised. An author need not still be a member.
    eraser: Option<Address>,
}

impl Context for View<'_> {
    fn cluster(&self) -> ClusterId {
        self.cluster
    }

    fn state(&self) -> &ConversationState {
        self.judge.state()
    }

    fn contains(&self, event: EventRef) -> bool {
        self.judge.contains(event)
    }

    fn header(&self, event: EventRef) -> Option<&Header> {
        let (target, header) = self.target.as_ref()?;
        (*target == event).then_some(header)
    }

    fn has_erased_twin(&self, message: &Header) -> bool {
        self.received.is_some() && self.logged.erased.contains(&message.group(MessageKey([0; 16])))
    }

    fn member(&self, address: &Address) -> Option<&RoomMember> {
        self.judge.member(&address.account())
    }

    fn room_participants(&self) -> Vec<Address> {
        let addresses = self.newest.iter().map(|record| record.address);
        let members = addresses.filter(|address| is_member(self.judge, address));
        let invitees = self.received.iter().flat_map(|received| &received.invitees);
        members.chain(invitees.copied()).chain(self.eraser).collect()
    }

    fn logged_record(&self, address: &Address) -> Option<&Signed<HostRecord>> {
        self.logged.records.get(address)
    }

    fn newest_record(&self, address: &Address) -> Option<&Signed<HostRecord>> {
        self.newest.iter().find(|record| record.address == *address)
    }

    fn open_requests(&self, address: &Address) -> usize {
        let mut counts = self.received.iter().flat_map(|received| &received.open_requests);
        counts
            .find(|(of, _)| of == address)
            .map_or(0, |(_, count)| *count)
    }
}
