//! Encodes transient content, which is relayed to the nodes of its recipients without being stored.

use crate::envelope::{Envelope, EnvelopeError};
use bytes::Bytes;
use std::sync::Arc;
use tim_core::id::SessionId;
use tim_proto::peer::v1 as peer;
use tim_wire::complete::{TimEvent, TimResponse};
use tim_wire::frame::{BigData, server_frame};
use tim_wire::{Command, Encoding, TimPresence, WireStruct};

/// Content that goes only to online sessions.
#[derive(Debug, Clone, PartialEq)]
pub enum Relayed {
    /// A message that is not stored (odType 5).
    Message {
        /// The client's ID, or a random one.
        wire_id: i64,
        /// Wall clock of the sender's node.
        timestamp_ns: i64,
        /// The addresses and the body, as an encoded [`Envelope`].
        body: Bytes,
    },
    /// A presence in its thrift form.
    Presence(Bytes),
    /// Unstructured data; its node is the sender.
    BigData(BigData),
    /// A [`TimEvent`] in its thrift form. Only sessions that opted in to the extensions receive it.
    Event(Bytes),
}

impl Relayed {
    /// Returns the size that counts against queue limits.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        match self {
            Self::Message { body, .. } => body.len(),
            Self::Presence(payload) | Self::Event(payload) => payload.len(),
            Self::BigData(big_data) => big_data.data.len(),
        }
    }

    /// Returns the frame that a client receives.
    ///
    /// # Errors
    /// If the content from the sender's node cannot be decoded.
    pub fn frame(&self, encoding: Encoding) -> Result<Bytes, EnvelopeError> {
        let (command, payload) = match self {
            Self::BigData(big_data) => return Ok(big_data.server_frame()),
            Self::Event(payload) => {
                let response = TimResponse {
                    event: Some(TimEvent::decode_payload(payload, Encoding::Thrift)?),
                    ..TimResponse::default()
                };
                return Ok(tim_wire::complete::response_frame(&response, encoding));
            }
            Self::Message {
                wire_id,
                timestamp_ns,
                body,
            } => {
                let envelope = Envelope::open(body)?;
                let payload = envelope.relayed(*wire_id, *timestamp_ns, encoding)?;
                (Command::Message, payload)
            }
            Self::Presence(payload) => {
                let presence = TimPresence::decode_payload(payload, Encoding::Thrift)?;
                (Command::Presence, presence.encode_payload(encoding))
            }
        };
        Ok(server_frame(command, None, &payload))
    }
}

/// Up to this many sessions each get their own copy, which every version understands. More share one copy.
const TOLD_ALONE_MAX: usize = 16;

/// Encodes transient content with its recipient sessions.
#[must_use]
pub fn relay_request(relayed: Vec<(Vec<SessionId>, Arc<Relayed>)>) -> peer::RelayRequest {
    let mut entries = Vec::with_capacity(relayed.len());
    for (sessions, relayed) in relayed {
        let together = match sessions.len() {
            ..=TOLD_ALONE_MAX => 1,
            count => count,
        };
        entries.extend(sessions.chunks(together).filter_map(|sessions| {
            let (first, more) = sessions.split_first()?;
            Some(peer::RelayEntry {
                session: first.0,
                more_sessions: more.iter().map(|session| session.0).collect(),
                ..relay_entry(&relayed)
            })
        }));
    }
    peer::RelayRequest { entries }
}

/// Encodes the content, without recipients.
#[must_use]
pub fn relay_entry(relayed: &Relayed) -> peer::RelayEntry {
    match relayed {
        Relayed::Message {
            wire_id,
            timestamp_ns,
            body,
        } => peer::RelayEntry {
            wire_id: *wire_id,
            timestamp_ns: *timestamp_ns,
            body: body.clone(),
            ..peer::RelayEntry::default()
        },
        Relayed::Presence(presence) => peer::RelayEntry {
            presence: Some(presence.clone()),
            ..peer::RelayEntry::default()
        },
        Relayed::Event(event) => peer::RelayEntry {
            event: Some(event.clone()),
            ..peer::RelayEntry::default()
        },
        Relayed::BigData(big_data) => peer::RelayEntry {
            big_data: Some(peer::BigData {
                command: u32::from(big_data.command.number()),
                from: big_data.node.clone(),
                data: big_data.data.clone(),
            }),
            ..peer::RelayEntry::default()
        },
    }
}

/// Decodes relayed content. Returns `None` if it is malformed.
#[must_use]
pub fn relayed(entry: peer::RelayEntry) -> Option<Relayed> {
    if let Some(event) = entry.event {
        return Some(Relayed::Event(event));
    }
    Some(match (entry.presence, entry.big_data) {
        (Some(presence), _) => Relayed::Presence(presence),
        (None, Some(big_data)) => Relayed::BigData(BigData {
            command: u8::try_from(big_data.command)
                .ok()
                .and_then(Command::from_number)
                .filter(|command| command.is_big_data())?,
            node: big_data.from,
            data: big_data.data,
        }),
        (None, None) => Relayed::Message {
            wire_id: entry.wire_id,
            timestamp_ns: entry.timestamp_ns,
            body: entry.body,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_sessions_of_a_node_share_one_copy() {
        let message = Arc::new(Relayed::Presence(Bytes::from_static(b"here")));
        let told = |count: u64| {
            let request = relay_request(vec![((0..count).map(SessionId).collect(), Arc::clone(&message))]);
            let sessions = request.entries.iter().map(|entry| 1 + entry.more_sessions.len());
            (request.entries.len(), sessions.sum::<usize>())
        };
        assert_eq!(told(0), (0, 0));
        assert_eq!(told(16), (16, 16), "as an older node understands it");
        assert_eq!(told(100_000), (1, 100_000));
    }
}
