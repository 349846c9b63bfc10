//! Retention in signed logs: content is deleted, and its header stays so that the log remains complete.
//!
//! A holder may withhold the messages that one of its users may erase, so it relays those with a proof of
//! erasure, which every version accepts. It relays the others as [`Body::Expired`], which proves nothing.

use bytes::Bytes;
use tim_core::conversation::{EntryKind, EventRef, Operation, RoomOperation};
use tim_core::id::{DeviceClass, MessageKey, Mid};

use crate::admit::may_erase;
use crate::event::Class;
use crate::signature::decode;
use crate::{
    Address, Body, Ed25519, Erasure, Error, Header, Holders, Identity, Network, Rules, Scope, Transfer,
};

/// How long an unacknowledged event stays owed to a cluster: 30 days.
pub const OWED_FOR_NS: i64 = 30 * 24 * 60 * 60 * 1_000_000_000;

/// The index of [`Body::Expired`] in the encoding.
const EXPIRED: u8 = 2;
/// The ID on which the eraser of an expired event depends.
const NO_EVENT: MessageKey = MessageKey([0; 16]);

impl Erasure {
    /// Returns whether it comes from [`Identity::prove_expiry`]. It then says nothing about the other events
    /// of its group.
    #[must_use]
    pub fn is_expiry(&self) -> bool {
        let eraser = Header::from_stored(&self.eraser);
        eraser.is_ok_and(|eraser| eraser.deps.iter().any(|dep| dep.id == NO_EVENT))
    }
}

impl Transfer {
    /// Returns the event without its content, or `None` if it keeps its body. `target` is the signed header
    /// of its target.
    #[must_use]
    pub fn expired(&self, target: Option<Bytes>) -> Option<Self> {
        let header = Header::from_stored(&self.header).ok()?;
        let message = Header::from_stored(target.as_ref().unwrap_or(&self.header)).ok()?;
        let is_content = header.class() == Some(Class::Content) && message.is_message();
        (is_content && matches!(self.body, Body::Present(_))).then(|| Self {
            header: self.header.clone(),
            body: Body::Expired(target),
        })
    }
}

impl Rules<'_> {
    /// Checks that an expired event is a message, or an edit of one or a reaction to one. The caller decides
    /// whether to trust the peer.
    pub(crate) fn verify_expiry(&self, header: &Header, target: Option<&[u8]>) -> Result<(), Error> {
        let target = target.map(|target| self.verify_header(target)).transpose()?;
        let message = target.as_ref().map_or(header, |(_, message)| message);
        let fits = header.class() == Some(Class::Content)
            && message.is_message()
            && header.target == target.as_ref().map(|(id, _)| *id);
        fits.then_some(()).ok_or(Error::UnprovenErasure)
    }
}

impl Identity {
    /// Returns an encoded expired event with a proof of erasure. Returns `None` for other events, and if no
    /// participant of this cluster may erase the message.
    #[must_use]
    pub fn prove_expiry(&self, encoded: &[u8], holders: &Holders) -> Option<Bytes> {
        // Other bodies are not decoded.
        let (_, body) = postcard::take_from_bytes::<&[u8]>(encoded.get(1..)?).ok()?;
        body.first().filter(|variant| **variant == EXPIRED)?;
        let Transfer {
            header,
            body: Body::Expired(target),
        } = decode(encoded).ok()?
        else {
            return None;
        };
        let network = Network {
            name: &self.network,
            verifier: &Ed25519,
        };
        let signed = target.unwrap_or_else(|| header.clone());
        let (id, message) = Rules::new(network, |_, _| true).verify_header(&signed).ok()?;
        let cluster = self.cluster();
        let participants = holders.participants.iter();
        let mut own = participants.filter(|one| one.hosts().contains(&cluster));
        let (eraser, record) = own.find_map(|one| {
            let eraser = self.eraser(one.address, id, &message);
            may_erase(&eraser, &message).then_some((eraser, one.record.as_ref()?))
        })?;
        let body = Body::Erased(Erasure {
            eraser: eraser.sign(network, &*self.key),
            record: record.bytes().clone(),
            message: signed,
        });
        Some(Transfer { header, body }.encode())
    }

    /// Builds the header of an erasure that proves an expiry. Its dependency does not exist, so no cluster
    /// can replay it as an event and erase the message elsewhere.
    fn eraser(&self, sender: Address, target: EventRef, message: &Header) -> Header {
        let (operation, kind) = match message.scope {
            Scope::Room(_) => (
                Operation::Room(RoomOperation::Revoke(target.mid)),
                EntryKind::RoomRevoke,
            ),
            Scope::Direct(_) if sender == message.sender => {
                (Operation::Revoke(target.mid), EntryKind::Revoke)
            }
            Scope::Direct(_) => (Operation::Burn(target.mid), EntryKind::Burn),
        };
        Header {
            origin: self.cluster(),
            sender,
            scope: message.conversation().scope(sender),
            // One tick later. The lowest byte is an origin, which must not wrap to 0.
            mid: Mid(target.mid.0.saturating_add(1 << 8)),
            deps: vec![EventRef {
                id: NO_EVENT,
                ..target
            }],
            operation,
            kind,
            target: Some(target),
            writes: Vec::new(),
            sender_class: DeviceClass(0),
            client_id: None,
            body_hash: Header::hash_body(&[]),
            record: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Ed25519Key;
    use std::sync::Arc;

    #[test]
    fn eraser_is_valid_for_a_message_of_every_origin() {
        let identity = Identity {
            network: "example".to_owned(),
            key: Arc::new(Ed25519Key::from_seed(&[1; 32])),
        };
        let sender = Address([7; 32]);
        for origin in 1..=255 {
            let target = EventRef {
                mid: Mid(Mid::FIRST_EVENT.0 + origin),
                id: MessageKey([1; 16]),
            };
            let message = Header {
                origin: identity.cluster(),
                sender,
                scope: Scope::Direct(Address([8; 32])),
                mid: target.mid,
                deps: Vec::new(),
                operation: Operation::Message,
                kind: EntryKind::Message,
                target: None,
                writes: Vec::new(),
                sender_class: DeviceClass(0),
                client_id: None,
                body_hash: Header::hash_body(b"text"),
                record: None,
            };
            let eraser = identity.eraser(sender, target, &message);
            assert_eq!(eraser.validate(), Ok(()), "origin {origin}");
        }
    }
}
