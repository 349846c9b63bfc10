//! Decodes shipments, comparisons and signals from other clusters, and enforces their limits. Signatures are
//! checked later.

use bytes::Bytes;
use tim_core::conversation::EventRef;
use tim_core::id::{MessageKey, Mid};
use tim_federation::{Address, Conversation, MAX_HEADS, RoomName, Scope};
use tim_proto::border::v1::EventId;
use tim_proto::federation::v1 as proto;
use tim_proto::federation::v1::conversation_name::Kind;

/// The most shipments in one request, and the most events.
pub const SHIPMENTS_MAX: usize = 1_024;
/// The most comparisons in one request.
pub const COMPARISONS_MAX: usize = 256;
/// The most signals in one request.
pub const SIGNALS_MAX: usize = 256;
/// The most host records in one shipment or comparison, and in one response.
pub const RECORDS_MAX: usize = 1_024;
/// The most invitees in one shipment.
pub const INVITEES_MAX: usize = 16;
/// Records and events contain a signature. Shorter ones would take more memory than the quota that they cost.
const SIGNED_BYTES_MIN: usize = 64;

/// Encodes the heads of a log.
#[must_use]
pub fn encode_heads(heads: &[EventRef]) -> Vec<EventId> {
    let encode = |head: &EventRef| EventId {
        mid: head.mid.0,
        id: Bytes::copy_from_slice(&head.id.0),
    };
    heads.iter().map(encode).collect()
}

/// Decodes the heads of a log.
#[must_use]
pub fn decode_heads(heads: &[EventId]) -> Option<Vec<EventRef>> {
    let decode = |head: &EventId| {
        let id = MessageKey(head.id.as_ref().try_into().ok()?);
        let mid = Mid(head.mid);
        (Mid::FIRST_EVENT..=Mid::MAX)
            .contains(&mid)
            .then_some(EventRef { mid, id })
    };
    heads.iter().map(decode).collect()
}

/// Encodes an address.
#[must_use]
pub fn encode_address(address: &Address) -> Bytes {
    Bytes::copy_from_slice(&address.0)
}

/// Decodes an address.
#[must_use]
pub fn decode_address(bytes: &[u8]) -> Option<Address> {
    bytes.try_into().ok().map(Address)
}

/// Encodes the name of a conversation.
#[must_use]
pub fn encode_name(conversation: Conversation) -> proto::ConversationName {
    let (address, kind) = match conversation {
        Conversation::Direct(one, other) => (one, Kind::Peer(encode_address(&other))),
        Conversation::Room(name) => (
            name.founder,
            Kind::RoomSuffix(Bytes::copy_from_slice(&name.suffix)),
        ),
    };
    proto::ConversationName {
        address: encode_address(&address),
        kind: Some(kind),
    }
}

/// Decodes the name of a conversation.
#[must_use]
pub fn decode_name(name: Option<&proto::ConversationName>) -> Option<Conversation> {
    let name = name?;
    let address = decode_address(&name.address)?;
    match name.kind.as_ref()? {
        Kind::Peer(peer) => {
            let peer = decode_address(peer).filter(|peer| *peer != address)?;
            Some(Conversation::Direct(address, peer))
        }
        Kind::RoomSuffix(suffix) => Some(Conversation::Room(RoomName {
            founder: address,
            suffix: suffix.as_ref().try_into().ok()?,
        })),
    }
}

/// A shipment or a comparison.
#[derive(Debug, Clone)]
pub struct Claim {
    pub conversation: Conversation,
    /// The heads of the peer's log.
    pub heads: Vec<EventRef>,
    /// Unverified events. A comparison has none.
    pub transfers: Vec<Bytes>,
    /// Unverified host records.
    pub records: Vec<Bytes>,
    /// Members of the room that, according to the peer, the receiver hosts.
    pub invitees: Vec<Address>,
}

impl Claim {
    /// Decodes a shipment.
    #[must_use]
    pub fn of_shipment(shipment: proto::Shipment) -> Option<Self> {
        let is_too_short = |bytes: &Bytes| bytes.len() < SIGNED_BYTES_MIN;
        if shipment.heads.len() > MAX_HEADS
            || shipment.records.len() > RECORDS_MAX
            || shipment.invitees.len() > INVITEES_MAX
            || shipment
                .transfers
                .iter()
                .chain(&shipment.records)
                .any(is_too_short)
        {
            return None;
        }
        let invitees = shipment.invitees.iter().map(|invitee| decode_address(invitee));
        Some(Self {
            conversation: decode_name(shipment.conversation.as_ref())?,
            heads: decode_heads(&shipment.heads)?,
            invitees: invitees.collect::<Option<_>>()?,
            transfers: shipment.transfers,
            records: shipment.records,
        })
    }

    /// Decodes a comparison.
    #[must_use]
    pub fn of_comparison(comparison: proto::Comparison) -> Option<Self> {
        Self::of_shipment(proto::Shipment {
            conversation: comparison.conversation,
            heads: comparison.heads,
            records: comparison.records,
            ..proto::Shipment::default()
        })
    }

    /// Returns its cost in the peer's quota of events. Two records are free, and 16 heads cost one event.
    #[must_use]
    pub fn cost(&self) -> usize {
        self.transfers.len().max(1) + self.records.len().saturating_sub(2) + self.heads.len() / 16
    }
}

/// Typing or presence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signal {
    /// The user that it is about.
    pub sender: Address,
    /// The recipients.
    pub scope: Scope,
    /// `None` means that the sender is typing.
    pub presence: Option<Presence>,
}

/// The fields of a presence that cross clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Presence {
    /// The sender's last session has ended.
    pub offline: bool,
    /// As in `TimPresence`.
    pub sub_status: Option<i8>,
    /// As in `TimPresence`.
    pub show: Option<i16>,
}

impl Signal {
    /// Encodes it.
    #[must_use]
    pub fn encode(&self) -> proto::Signal {
        let conversation = match self.scope {
            Scope::Direct(peer) => Conversation::Direct(self.sender, peer),
            Scope::Room(name) => Conversation::Room(name),
        };
        let kind = match self.presence {
            None => proto::signal::Kind::Typing(proto::SignalledTyping {}),
            Some(presence) => proto::signal::Kind::Presence(proto::SignalledPresence {
                offline: presence.offline,
                sub_status: presence.sub_status.map(i32::from),
                show: presence.show.map(i32::from),
            }),
        };
        proto::Signal {
            conversation: Some(encode_name(conversation)),
            sender: encode_address(&self.sender),
            kind: Some(kind),
        }
    }

    /// Returns `None` for a malformed signal, or one of an unknown kind.
    #[must_use]
    pub fn decode(signal: &proto::Signal) -> Option<Self> {
        let sender = decode_address(&signal.sender)?;
        let scope = match decode_name(signal.conversation.as_ref())? {
            Conversation::Direct(one, other) if one == sender => Scope::Direct(other),
            Conversation::Direct(one, other) if other == sender => Scope::Direct(one),
            Conversation::Direct(..) => return None,
            Conversation::Room(name) => Scope::Room(name),
        };
        let presence = match (signal.kind.as_ref()?, scope) {
            (proto::signal::Kind::Typing(_), _) => None,
            (proto::signal::Kind::Presence(_), Scope::Room(_)) => return None,
            (proto::signal::Kind::Presence(presence), Scope::Direct(_)) => Some(Presence {
                offline: presence.offline,
                sub_status: presence.sub_status.map(i8::try_from).transpose().ok()?,
                show: presence.show.map(i16::try_from).transpose().ok()?,
            }),
        };
        Some(Self {
            sender,
            scope,
            presence,
        })
    }
}
