//! The wire format of events between clusters.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tim_core::conversation::{
    ConversationState, EntryKind, EventHeader, EventRecord, EventRef, MalformedEvent, Operation, Part,
    Replicated, RoomOperation, Submission, Write,
};
use tim_core::id::{ContentHash, DeviceClass, MessageKey, Mid};

use crate::signature::{decode, encode, first_half, sha256};
use crate::{Address, ClusterId, Conversation, Error, MessageGroup, Network, RoomName, Signer};

/// The maximum size of an encoded [`Transfer`].
pub const MAX_EVENT_BYTES: usize = 1 << 20;
pub(crate) const PURPOSE: &str = "event";

/// Returns the state of a conversation before its first event. It is encrypted from the start, so no event
/// can race with the one that enables encryption.
#[must_use]
pub fn initial_state() -> ConversationState {
    ConversationState {
        key_epoch: 1,
        ..ConversationState::default()
    }
}

/// An event's conversation, as seen by its sender. The conversation's ID follows from it and cannot be
/// chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// The conversation with this address.
    Direct(Address),
    /// A room.
    Room(RoomName),
}

impl Scope {
    /// Returns the conversation in which `sender` has this scope.
    #[must_use]
    pub fn conversation(self, sender: Address) -> Conversation {
        match self {
            Self::Direct(peer) => Conversation::Direct(sender, peer),
            Self::Room(name) => Conversation::Room(name),
        }
    }
}

impl Conversation {
    /// Returns the name of a stored conversation, or `None` if it has no signed event. `state` must include
    /// the replica.
    #[must_use]
    pub fn of(state: &ConversationState) -> Option<Self> {
        let replica = state.replica.as_ref().filter(|replica| replica.is_signed)?;
        match (&state.room, &replica.parties) {
            (Some(room), _) => RoomName::of(&room.id).map(Self::Room),
            (None, Some((one, other))) => Some(Self::Direct(Address::of(one)?, Address::of(other)?)),
            (None, None) => None,
        }
    }

    /// Returns the conversation as one of its participants sees it.
    #[must_use]
    pub fn scope(self, sender: Address) -> Scope {
        match self {
            Self::Direct(one, other) => Scope::Direct(if one == sender { other } else { one }),
            Self::Room(name) => Scope::Room(name),
        }
    }
}

/// The fields that an origin signs. The event's ID is the first 16 bytes of the signed digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The cluster that signs.
    pub origin: ClusterId,
    /// The user that it acts for.
    pub sender: Address,
    pub scope: Scope,
    /// See [`EventHeader::mid`].
    pub mid: Mid,
    /// See [`EventHeader::deps`].
    pub deps: Vec<EventRef>,
    /// See [`Submission::operation`].
    pub operation: Operation,
    /// The entry's kind at the origin.
    pub kind: EntryKind,
    /// See [`EventHeader::target`].
    pub target: Option<EventRef>,
    /// See [`EventHeader::writes`].
    pub writes: Vec<Write>,
    /// See [`Submission::sender_class`].
    pub sender_class: DeviceClass,
    /// See [`Submission::client_id`]. Only messages, edits and reactions have one.
    pub client_id: Option<i64>,
    /// The SHA-256 of the body.
    pub body_hash: [u8; 32],
    /// The sender's signed host record, unless the conversation's log has it already. It must name the
    /// origin.
    pub record: Option<Bytes>,
}

/// The operations that share their admission rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Content,
    Erase,
    Registers,
    Rekey,
    Grants,
    MemberList,
}

impl Class {
    /// Returns `None` for an operation that does not cross clusters or never yields this kind of entry.
    fn of(operation: Operation, kind: EntryKind) -> Option<Self> {
        use {EntryKind as K, Operation as O, RoomOperation as R};
        Some(match (operation, kind) {
            (O::Message, K::Message)
            | (O::Application, K::Application)
            | (O::Edit(_), K::Edit)
            | (O::React(_), K::Reaction)
            | (O::Room(R::Message), K::RoomMessage)
            | (O::Room(R::Application), K::RoomApplication)
            | (O::Room(R::Edit(_)), K::RoomEdit)
            | (O::Room(R::React(_)), K::RoomReaction) => Self::Content,
            (O::Revoke(_), K::Revoke) | (O::Burn(_), K::Burn) | (O::Room(R::Revoke(_)), K::RoomRevoke) => {
                Self::Erase
            }
            (O::AddFriend, K::FriendRequest | K::FriendAccepted | K::FriendRepeated | K::Unannounced)
            | (O::RemoveFriend, K::FriendRemoved | K::Unannounced)
            | (O::BlockAccount, K::AccountBlocked | K::Unannounced)
            | (O::Room(R::Pull), K::RoomPulled)
            | (O::Room(R::Kick), K::RoomKicked)
            | (O::Room(R::Create | R::Modify | R::Configure | R::Restate), K::Unannounced)
            | (O::Room(R::Ban | R::Mute | R::Leave), K::Unannounced) => Self::Registers,
            (O::Rekey | O::Room(R::Rekey), K::Unannounced) => Self::Rekey,
            (O::Grants | O::Room(R::Grants), K::Unannounced) => Self::Grants,
            (O::Room(R::MemberList), K::Unannounced) => Self::MemberList,
            _ => return None,
        })
    }

    pub(crate) fn has_body(self) -> bool {
        matches!(self, Self::Content | Self::Grants | Self::MemberList)
    }
}

/// Returns whether an event may carry a write. All clusters must refuse the same events, and the
/// permissions cover only these.
fn crosses_clusters(write: &Write) -> bool {
    matches!(
        write,
        Write::Added(..)
            | Write::Blocked(..)
            | Write::Part(_, Part::None | Part::Applied | Part::Member)
            | Write::Banned(..)
            | Write::BlocksRoom(..)
            | Write::Creation(_)
            | Write::Leaders(_)
            | Write::Profile(_)
            | Write::Cancelled(_)
            | Write::Closed(_)
            | Write::HistoryHidden(_)
            | Write::Muted(..)
    )
}

impl Header {
    /// Returns the header and the body for a local operation that `decide` has allowed and that has not been
    /// stored. Only content and key material keep their body, so the text of a friend request does not leave
    /// the cluster.
    ///
    /// # Errors
    /// If the sender is a local account, or the operation does not cross clusters.
    pub fn from_decision(
        origin: ClusterId,
        scope: Scope,
        submission: &Submission,
        decided: &EventHeader,
    ) -> Result<(Self, Bytes), Error> {
        let class = Class::of(submission.operation, decided.kind).ok_or(UNSUPPORTED)?;
        let body = Some(&submission.body).filter(|_| class.has_body());
        let body = body.cloned().unwrap_or_default();
        let header = Self {
            origin,
            sender: Address::of(&submission.sender).ok_or(Error::Address)?,
            scope,
            mid: decided.mid,
            deps: decided.deps.clone(),
            operation: submission.operation,
            kind: decided.kind,
            target: decided.target,
            writes: decided.writes.clone(),
            sender_class: submission.sender_class,
            client_id: submission.client_id.filter(|_| class == Class::Content),
            body_hash: Self::hash_body(&body),
            record: None,
        };
        Ok((header, body))
    }

    /// Returns the value of [`Self::body_hash`] for a body.
    #[must_use]
    pub fn hash_body(body: &[u8]) -> [u8; 32] {
        sha256(&[body])
    }

    /// Returns the signed header.
    #[must_use]
    pub fn sign(&self, network: Network<'_>, origin: &dyn Signer) -> Bytes {
        network.sign(PURPOSE, self, origin)
    }

    /// Decodes a signed header that this cluster has verified before. It does not check the signature.
    pub(crate) fn from_stored(signed: &[u8]) -> Result<Self, Error> {
        let (_signature, payload) = signed.split_first_chunk::<64>().ok_or(Error::Encoding)?;
        decode(payload)
    }

    /// Returns the event's conversation.
    #[must_use]
    pub fn conversation(&self) -> Conversation {
        self.scope.conversation(self.sender)
    }

    /// Returns whether both events are one message that a client sent to both of its hosts.
    #[must_use]
    pub fn is_twin_of(&self, other: &Self) -> bool {
        let identity = |one: &Self| (one.sender, one.scope, one.client_id, one.operation, one.body_hash);
        self.client_id.is_some() && identity(self) == identity(other)
    }

    pub(crate) fn can_have_twins(&self) -> bool {
        self.is_message() && self.client_id.is_some()
    }

    /// Returns a submission that matches the stored entry of this message or its twin, unless it cannot have
    /// twins.
    pub(crate) fn twin_lookup(&self) -> Option<Submission> {
        self.can_have_twins()
            .then(|| self.submission(MessageKey([0; 16]), EntryKind::Tombstone, Bytes::new()))
    }

    /// Returns a value that only the event `id` with this header and its twins have.
    pub(crate) fn group(&self, id: MessageKey) -> MessageGroup {
        let identity = (
            self.sender,
            self.scope,
            self.client_id,
            self.operation,
            self.body_hash,
        );
        match self.client_id {
            Some(_) => first_half(sha256(&[&encode(&identity)])),
            None => id.0,
        }
    }

    pub(crate) fn class(&self) -> Option<Class> {
        Class::of(self.operation, self.kind)
    }

    pub(crate) fn is_message(&self) -> bool {
        self.class() == Some(Class::Content) && self.kind.is_message()
    }

    /// Checks the rules that need nothing but the header.
    pub(crate) fn validate(&self) -> Result<(), Error> {
        let require = |holds: bool, fault| holds.then_some(()).ok_or(MalformedEvent(fault));
        let class = self.class().ok_or(UNSUPPORTED)?;
        let is_room = matches!(self.scope, Scope::Room(_));
        let fits = is_room == matches!(self.operation, Operation::Room(_));
        require(
            fits && self.scope != Scope::Direct(self.sender),
            "invalid conversation",
        )?;
        require(
            class == Class::Registers || self.writes.is_empty(),
            "unexpected writes",
        )?;
        require(self.writes.iter().all(crosses_clusters), "unknown write")?;
        require(
            class == Class::Content || self.client_id.is_none(),
            "unexpected client ID",
        )?;
        require(
            class.has_body() || self.body_hash == Self::hash_body(&[]),
            "unexpected body",
        )?;
        // The rules of replication: the order of `mid`s, the target, and the number and type of writes.
        let replicated = self.submission(MessageKey::default(), self.kind, Bytes::new());
        Submission::decode_replicated(&replicated.encode_replicated().unwrap_or_default())?;
        Ok(())
    }

    /// Returns the submission that merges the event. The content hash and the audience are derived, so they
    /// cannot be forged.
    pub(crate) fn submission(&self, key: MessageKey, kind: EntryKind, body: Bytes) -> Submission {
        let member = self.writes.iter().find_map(Write::member);
        let header = EventHeader {
            mid: self.mid,
            deps: self.deps.clone(),
            kind,
            audience: member
                .filter(|_| kind.has_content())
                .cloned()
                .into_iter()
                .collect(),
            target: self.target,
            writes: self.writes.clone(),
        };
        let sender = self.sender.account();
        Submission {
            key,
            conversation: self.conversation().id(),
            peer: match self.scope {
                Scope::Direct(peer) => peer.account(),
                Scope::Room(_) => member.unwrap_or(&sender).clone(),
            },
            sender,
            sender_class: self.sender_class,
            operation: self.operation,
            client_id: self.client_id,
            content_hash: content_hash(&self.body_hash, self.operation),
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body,
            replicated: Some(Arc::new(Replicated::Event(header))),
            federated: None,
            claim: None,
        }
    }
}

pub(crate) fn content_hash(body_hash: &[u8; 32], operation: Operation) -> ContentHash {
    ContentHash(first_half(sha256(&[body_hash, &encode(&operation)])))
}

const UNSUPPORTED: MalformedEvent = MalformedEvent("the operation is not supported between clusters");

/// An event as it is sent, and as it is kept for relaying.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// The signed [`Header`].
    pub header: Bytes,
    /// The body, or the reason for its absence.
    pub body: Body,
}

impl Transfer {
    /// Returns the input of [`Rules::verify`](crate::Rules::verify).
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(self).into()
    }

    /// Returns the header of an encoded transfer, without checking its signature.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn peek(encoded: &[u8]) -> Result<Header, Error> {
        Header::from_stored(&decode::<Self>(encoded)?.header)
    }

    /// Returns a stored event as a shipper reads it: the submission that was merged, with the encoded
    /// transfer as its body.
    ///
    /// # Errors
    /// If the header is damaged.
    pub fn shipped(&self, record: &EventRecord) -> Result<Submission, Error> {
        let header = Header::from_stored(&self.header)?;
        Ok(Submission {
            operation: record.operation,
            peer: record.peer.clone(),
            replicated: Some(Arc::new(Replicated::Event(record.header.clone()))),
            ..header.submission(record.id, header.kind, self.encode())
        })
    }
}

/// The body of an event in transit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// The bytes that the origin hashed.
    Present(Bytes),
    /// The event is an erased message, or an edit of one or a reaction to one.
    Erased(Erasure),
    /// Retention has deleted it. An edit or a reaction holds the signed header of its message.
    Expired(Option<Bytes>),
}

/// Proof that a message was erased. It is self-contained, because the erasing event can only be merged after
/// the message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Erasure {
    /// The signed header of the revocation or burn.
    pub eraser: Bytes,
    /// A signed host record of the eraser's sender that names the eraser's origin.
    pub record: Bytes,
    /// The signed header of the eraser's target.
    pub message: Bytes,
}
