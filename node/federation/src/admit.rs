//! Admission: the checks against a conversation's state. They run under its lock, before the merge.

mod permissions;

use bytes::Bytes;
use tim_core::conversation::{
    ConversationState, Decider, EntryKind, EventRef, Operation, RoomMember, RoomOperation, Submission,
    Verdict, Write,
};
use tim_core::id::Seq;

use crate::event::Class;
use crate::{
    Address, Body, Check, ClusterId, Conversation, Error, Event, Header, HostRecord, Rules, Scope, Signed,
};
pub(crate) use permissions::may_erase;

/// How far a `mid` may be ahead of the local clock: 10 minutes.
pub const MAX_CLOCK_LEAD_NS: i64 = 600_000_000_000;
/// The most unanswered friend requests of one address.
pub const MAX_OPEN_REQUESTS: usize = 20;

/// A cluster's stored state for one conversation.
pub trait Context {
    /// Returns this cluster's ID.
    fn cluster(&self) -> ClusterId;
    /// Returns the conversation's state, or [`initial_state`](crate::initial_state).
    fn state(&self) -> &ConversationState;
    /// Returns whether an event is stored in this conversation, void or not.
    fn contains(&self, event: EventRef) -> bool {
        self.header(event).is_some()
    }
    /// Returns the header of a stored event. With [`Self::contains`] implemented, it is called only for an
    /// event's target.
    fn header(&self, event: EventRef) -> Option<&Header>;
    /// Returns whether the body of a stored twin of this message, void or not, has been replaced with a proof
    /// of erasure.
    fn has_erased_twin(&self, message: &Header) -> bool;
    /// Returns an address's row in the room.
    fn member(&self, address: &Address) -> Option<&RoomMember>;
    /// Returns the room's members and the local users that have been invited to it. While the room is being
    /// copied for a local user, it also returns the members that the user's device names. A former member
    /// counts while it erases its own message.
    fn room_participants(&self) -> Vec<Address>;
    /// Returns the last [`Admitted::record`] of an address in this conversation. It decides who acts for the
    /// address, so that a former host's events stay valid when a log is copied.
    fn logged_record(&self, address: &Address) -> Option<&Signed<HostRecord>>;
    /// Returns the newest record of an address from any source. It decides which clusters hold the
    /// conversation.
    fn newest_record(&self, address: &Address) -> Option<&Signed<HostRecord>>;
    /// Returns how many conversations others have opened with a local address that it has not answered.
    fn open_requests(&self, address: &Address) -> usize;
}

/// The result for an event that is not refused.
#[derive(Debug, Clone)]
pub enum Admission {
    /// It is stored already.
    Duplicate,
    /// Its `mid` is too far ahead. The peer retries later.
    Deferred,
    /// These events must be stored first.
    Missing(Vec<EventRef>),
    /// Merge it. Keep its [`Transfer`](crate::Transfer) for relaying even if it is void, because it may not
    /// be void elsewhere.
    Store(Box<Admitted>),
}

/// The data to store for an event, in one transaction.
#[derive(Debug, Clone)]
pub struct Admitted {
    /// The input of `decide`.
    pub submission: Submission,
    /// The target of an accepted erasure, if it can have twins. A void target is not linked to them.
    pub erased: Option<Submission>,
    /// Set if the event has no effect, and is stored only as a silent entry.
    pub void: Option<Void>,
    /// The sender's new [`Context::logged_record`].
    pub record: Option<Signed<HostRecord>>,
    /// Clusters may disagree about a register write. The participants' hosts must write their current values
    /// again: each side its own friendship registers, and the founder those of the room.
    pub needs_restatement: bool,
}

impl Admitted {
    /// Merges the event. `judge` must have been given the stored entries that match [`Self::erased`].
    pub fn merge(&self, judge: &mut Decider<'_>) -> Verdict {
        let mut verdict = judge.merge_signed(&self.submission);
        if let Some(message) = &self.erased {
            judge.erase_twin(&mut verdict, message);
        }
        verdict
    }
}

/// Why an event has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Void {
    /// The origin does not host the sender.
    Origin,
    /// It writes another account's register.
    Registers,
    /// The sender is not a friend, not a member or muted, or the room is closed.
    Membership,
    /// The sender may not edit or erase the target.
    Target,
    /// The grants or the member list are invalid, or not the sender's to give.
    Keys,
}

/// Returns whether `cluster` hosts a participant. Only such clusters may send, receive or request a
/// conversation's events.
pub fn may_hold(context: &impl Context, conversation: Conversation, cluster: ClusterId) -> bool {
    let is_hosted = |address: &Address| hosts(context.newest_record(address), cluster);
    match conversation {
        Conversation::Direct(one, other) => is_hosted(&one) || is_hosted(&other),
        Conversation::Room(name) => {
            is_hosted(&name.founder) || context.room_participants().iter().any(is_hosted)
        }
    }
}

fn hosts(record: Option<&Signed<HostRecord>>, cluster: ClusterId) -> bool {
    record.is_some_and(|record| record.hosts.contains(&cluster))
}

impl Rules<'_> {
    /// Decides what becomes of an event that the authenticated cluster `peer` has sent. For a local event,
    /// `peer` is this cluster. `now_ns` is the wall clock in Unix nanoseconds.
    ///
    /// # Errors
    /// If the event is refused. It may be admitted later or from another peer.
    pub fn admit(
        &self,
        event: &Event,
        peer: ClusterId,
        context: &impl Context,
        now_ns: i64,
    ) -> Result<Admission, Error> {
        let header = &event.header;
        self.check_clusters(header, peer, context)?;
        if context.contains(event.id) {
            return Ok(Admission::Duplicate);
        }
        if header.mid.timestamp_ns() > now_ns.saturating_add(MAX_CLOCK_LEAD_NS) && !self.skips(Check::Clock) {
            return Ok(Admission::Deferred);
        }
        // Without its target, a revocation would take effect only on clusters that happen to have the
        // message.
        let needed = header.deps.iter().chain(&header.target).copied();
        let missing: Vec<_> = needed.filter(|one| !context.contains(*one)).collect();
        if !missing.is_empty() && !self.skips(Check::Dependencies) {
            return Ok(Admission::Missing(missing));
        }
        self.require(
            Check::ErasureTarget,
            has_body_or_proof(event, context),
            Error::UnprovenErasure,
        )?;

        let logged = context.logged_record(&header.sender);
        let record = event.record.as_ref();
        let record = record.filter(|record| record.supersedes(logged) || self.skips(Check::RecordOrder));
        let is_host = self.require(
            Check::Origin,
            hosts(record.or(logged), header.origin),
            Void::Origin,
        );
        let void = is_host.and_then(|()| self.authorise(event, context)).err();

        let creates = void.is_none()
            && header
                .writes
                .iter()
                .any(|write| matches!(write, Write::Creation(_)));
        let has_room = matches!(header.scope, Scope::Direct(_)) || context.state().room.is_some();
        self.require(Check::Creation, has_room || creates, Error::NoRoom)?;
        // An outdated record counts too: it may have been in force on another cluster.
        let records = event.record.as_ref().zip(logged);
        let drops_host =
            records.is_some_and(|(new, old)| old.hosts.iter().any(|host| !new.hosts.contains(host)));
        let voids_write = void == Some(Void::Origin) && !header.writes.is_empty();
        let erased = header
            .target
            .filter(|_| void.is_none() && header.class() == Some(Class::Erase));
        Ok(Admission::Store(Box::new(Admitted {
            erased: erased.and_then(|target| context.header(target)?.twin_lookup()),
            submission: match void {
                None if header.can_have_twins() && context.has_erased_twin(header) => {
                    header.submission(event.id.id, EntryKind::Tombstone, Bytes::new())
                }
                None => accepted(
                    event,
                    permissions::may_notify(header, context) || self.skips(Check::Notice),
                ),
                Some(_) => voided(event),
            },
            void,
            record: record.cloned(),
            needs_restatement: (drops_host || voids_write) && !self.skips(Check::Restatement),
        })))
    }

    fn check_clusters(&self, header: &Header, peer: ClusterId, context: &impl Context) -> Result<(), Error> {
        let conversation = header.conversation();
        let local = context.cluster();
        self.require(
            Check::Peer,
            may_hold(context, conversation, peer),
            Error::PeerNotHost,
        )?;
        self.require(
            Check::Recipient,
            may_hold(context, conversation, local),
            Error::NotHostedHere,
        )?;
        let Scope::Direct(recipient) = header.scope else {
            return Ok(());
        };
        // A copy from the local user's other host is not a request. The header's sender proves nothing yet.
        let is_full = |address: &Address| {
            let record = context.newest_record(address);
            hosts(record, local)
                && !hosts(record, peer)
                && context.open_requests(address) >= MAX_OPEN_REQUESTS
        };
        let is_refused = context.state().head == Seq(0) && [recipient, header.sender].iter().any(is_full);
        self.require(Check::OpenRequests, !is_refused, Error::TooManyRequests)
    }
}

fn has_body_or_proof(event: &Event, context: &impl Context) -> bool {
    let Some((erased_id, erased)) = &event.erased else {
        return true;
    };
    let (id, message) = match event.header.target {
        Some(target) => (target, context.header(target)),
        None => (event.id, Some(&event.header)),
    };
    let is_erased = id == *erased_id || message.is_some_and(|message| message.is_twin_of(erased));
    event.header.class() == Some(Class::Content) && is_erased
}

fn accepted(event: &Event, notifies: bool) -> Submission {
    let header = &event.header;
    let (kind, body) = match &event.transfer.body {
        Body::Erased(_) | Body::Expired(_) => (EntryKind::Tombstone, Bytes::new()),
        Body::Present(body) if notifies => (header.kind, body.clone()),
        Body::Present(body) => (EntryKind::Unannounced, body.clone()),
    };
    header.submission(event.id.id, kind, body)
}

/// Returns the submission of a void event. Its operation and client ID are cleared, because the merge erases
/// and changes the key epoch by operation, and finds twins by client ID.
fn voided(event: &Event) -> Submission {
    let header = Header {
        operation: match event.header.scope {
            Scope::Direct(_) => Operation::Message,
            Scope::Room(_) => Operation::Room(RoomOperation::Message),
        },
        target: None,
        writes: Vec::new(),
        client_id: None,
        ..event.header.clone()
    };
    header.submission(event.id.id, EntryKind::Tombstone, Bytes::new())
}
