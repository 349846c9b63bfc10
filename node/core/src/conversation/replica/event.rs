//! Events: entries in the form in which they travel between data centres.
//!
//! Events are stored and sent with postcard, which numbers variants by position. Add variants only at the
//! end, here and in [`Operation`], [`RoomOperation`](crate::conversation::RoomOperation), [`EntryKind`] and
//! [`Write`].

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Baseline, Write};
use crate::conversation::{Entry, EntryKind, MAX_MANAGERS, Operation, Submission};
use crate::id::{AccountId, ContentHash, ConversationId, DeviceClass, MessageKey, Mid, Seq};

/// The most dependencies of one event. A conversation normally has at most one head per data centre.
pub const MAX_DEPENDENCIES: usize = 64;
pub(super) const MAX_WRITES: usize = 16;
const FORMAT: u8 = 1;

/// The identity of an event. The order is that of history, and decides which write to a register wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EventRef {
    /// The number that clients see.
    pub mid: Mid,
    /// The key of the submission at its origin.
    pub id: MessageKey,
}

/// The origin's decision about a submission.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventHeader {
    /// The number that clients see.
    pub mid: Mid,
    /// The conversation's heads at the origin.
    pub deps: Vec<EventRef>,
    /// The entry's kind at the origin, or [`EntryKind::Tombstone`] if its content has been erased since.
    pub kind: EntryKind,
    /// See [`Entry::audience`].
    pub audience: Vec<AccountId>,
    /// The message that it erases, edits or reacts to.
    pub target: Option<EventRef>,
    /// The registers that it changes. They concern at most one room member.
    pub writes: Vec<Write>,
}

/// The part of a submission that comes from another data centre. Such a submission is merged without
/// authorisation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replicated {
    /// An event.
    Event(EventHeader),
    /// One part of a baseline. It is not an event and is not relayed.
    Baseline(Baseline),
}

/// An event that cannot be merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed event: {0}")]
pub struct MalformedEvent(pub &'static str);

impl Replicated {
    /// Returns the register writes.
    pub fn writes(&self) -> impl Iterator<Item = &Write> {
        let (of_event, of_baseline) = match self {
            Self::Event(header) => (header.writes.as_slice(), [].as_slice()),
            Self::Baseline(baseline) => ([].as_slice(), baseline.writes.as_slice()),
        };
        of_event.iter().chain(of_baseline.iter().map(|(_, write)| write))
    }

    /// Encodes it for a peer in the same cluster.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Decodes the result of [`Self::encode`].
    ///
    /// # Errors
    /// If the bytes are damaged or have a newer format.
    pub fn decode(bytes: &[u8]) -> Result<Self, MalformedEvent> {
        decode(bytes)
    }

    fn validate(&self, operation: Operation) -> Result<(), MalformedEvent> {
        let require = |holds: bool, fault| holds.then_some(()).ok_or(MalformedEvent(fault));
        let is_room = matches!(operation, Operation::Room(_));
        match self {
            Self::Event(header) => {
                require(is_event(header.mid), "invalid mid")?;
                require(header.deps.len() <= MAX_DEPENDENCIES, "too many dependencies")?;
                let is_older = |dep: &EventRef| is_event(dep.mid) && dep.mid < header.mid;
                require(header.deps.iter().all(is_older), "invalid dependency")?;
                require(header.audience.len() <= MAX_MANAGERS + 1, "audience too large")?;
                let fits = !header.kind.has_content() || header.kind.is_of_room() == is_room;
                require(fits, "entry kind does not fit the conversation")?;
                let target = header.target.map(|target| target.mid);
                let annotates = target.is_some() && operation.erases().is_none();
                let fits = target == operation.target() && (annotates || !header.kind.is_extension());
                require(fits, "target does not fit the operation")?;
            }
            Self::Baseline(baseline) => {
                let stamps = baseline.writes.iter().map(|(stamp, _)| stamp.mid);
                require(stamps.max() <= Some(Mid::MAX), "invalid mid")?;
                require(baseline.floor.mids().all(is_event), "invalid floor")?;
                require(baseline.heads.len() <= MAX_DEPENDENCIES, "too many heads")?;
                let is_deleted = |head: &EventRef| is_event(head.mid) && baseline.floor.covers(head.mid);
                require(baseline.heads.iter().all(is_deleted), "head is above the floor")?;
            }
        }
        require(self.writes().count() <= MAX_WRITES, "too many writes")?;
        let fits = |write: &Write| write.is_valid_in(is_room);
        require(self.writes().all(fits), "write does not fit the conversation")?;
        let mut members = self.writes().filter_map(Write::member);
        let first = members.next();
        require(
            members.all(|member| Some(member) == first),
            "writes concern several members",
        )
    }
}

/// The fields of a submission that cross the link, in their order.
type Sent = (
    (ConversationId, MessageKey, Operation),
    (AccountId, AccountId, DeviceClass),
    (Option<i64>, ContentHash, Bytes),
    Replicated,
);

impl Submission {
    /// Returns the event's identity and header if this submission is an event from another data centre.
    #[must_use]
    pub fn event(&self) -> Option<(EventRef, &EventHeader)> {
        match self.replicated.as_deref()? {
            Replicated::Event(header) => Some((event_ref(header, self.key), header)),
            Replicated::Baseline(_) => None,
        }
    }

    /// Returns the `mid`s of the stored events that a decision about this submission needs.
    pub fn event_lookups(&self) -> impl Iterator<Item = Mid> {
        let (own, refs) = match self.replicated.as_deref() {
            Some(Replicated::Event(header)) => (Some(header.mid), header.deps.as_slice()),
            Some(Replicated::Baseline(baseline)) => (None, baseline.heads.as_slice()),
            None => (None, [].as_slice()),
        };
        let own = refs.iter().map(|event| event.mid).chain(own);
        own.chain(self.operation.target().filter(|target| target.as_seq().is_none()))
    }

    /// Encodes a replicated submission for another data centre. Returns `None` for a local one.
    #[must_use]
    pub fn encode_replicated(&self) -> Option<Bytes> {
        Some(encode(&(
            (self.conversation, self.key, self.operation),
            (&self.sender, &self.peer, self.sender_class),
            (self.client_id, self.content_hash, &self.body),
            self.replicated.as_deref()?,
        )))
    }

    /// Decodes and validates the result of [`Self::encode_replicated`].
    ///
    /// # Errors
    /// If the bytes are damaged, have a newer format, or describe an event that no data centre creates.
    pub fn decode_replicated(bytes: &[u8]) -> Result<Self, MalformedEvent> {
        let (identity, accounts, content, replicated): Sent = decode(bytes)?;
        let (conversation, key, operation) = identity;
        let (sender, peer, sender_class) = accounts;
        let (client_id, content_hash, body) = content;
        replicated.validate(operation)?;
        Ok(Self {
            key,
            conversation,
            sender,
            peer,
            sender_class,
            operation,
            client_id,
            content_hash,
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body,
            replicated: Some(Arc::new(replicated)),
            federated: None,
            claim: None,
        })
    }
}

/// An event as a data centre stores it, next to its entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRecord {
    /// The key of the submission at its origin.
    pub id: MessageKey,
    /// See [`Submission::operation`].
    pub operation: Operation,
    /// See [`Submission::peer`].
    pub peer: AccountId,
    /// The origin's decision.
    pub header: EventHeader,
    /// The position in the local log.
    pub seq: Seq,
    /// The entry that holds its content. This is `seq`, unless the event is a *twin*: a message that a client
    /// sent to two data centres. The twin that arrives second has a silent entry, and history lists the lower
    /// `mid` of the two.
    pub content: Seq,
    /// The conversation's heads after it.
    pub heads: Vec<EventRef>,
}

impl EventRecord {
    /// Returns the event's identity.
    #[must_use]
    pub fn event(&self) -> EventRef {
        event_ref(&self.header, self.id)
    }

    /// Rebuilds the event for another data centre from the entry at [`Self::content`]. If retention has
    /// deleted that entry, pass the one at [`Self::seq`].
    #[must_use]
    pub fn to_submission(
        &self,
        conversation: ConversationId,
        entry: &Entry,
        hash: ContentHash,
    ) -> Submission {
        let mut header = self.header.clone();
        if entry.kind == EntryKind::Tombstone || entry.seq != self.content {
            header.kind = EntryKind::Tombstone;
        }
        Submission {
            key: self.id,
            conversation,
            sender: entry.sender.clone(),
            peer: self.peer.clone(),
            sender_class: entry.sender_class,
            operation: self.operation,
            client_id: entry.client_id,
            content_hash: hash,
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body: entry.body.clone(),
            replicated: Some(Arc::new(Replicated::Event(header))),
            federated: None,
            claim: None,
        }
    }
}

fn is_event(mid: Mid) -> bool {
    (Mid::FIRST_EVENT..=Mid::MAX).contains(&mid) && mid.origin().0 != 0
}

fn event_ref(header: &EventHeader, id: MessageKey) -> EventRef {
    EventRef { mid: header.mid, id }
}

fn encode(value: &impl Serialize) -> Bytes {
    // These types always serialise; an empty result would be refused as malformed.
    postcard::to_extend(value, vec![FORMAT]).map_or_else(|_| Bytes::new(), Bytes::from)
}

fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, MalformedEvent> {
    match bytes {
        [FORMAT, rest @ ..] => postcard::from_bytes(rest).map_err(|_| MalformedEvent("cannot be decoded")),
        _ => Err(MalformedEvent("unknown format")),
    }
}
