//! Encodes transient content, which is relayed to the nodes of its recipients without being stored.

use crate::envelope::{Envelope, EnvelopeError};
use bytes::Bytes;
use std::sync::Arc;
use tim_core::id::{AccountId, RoomId, SessionId};
use tim_proto::peer::v1 as peer;
use tim_wire::extension::{TimEvent, TimResponse};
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
    /// A `typing` event, and the time of its request in Unix nanoseconds.
    Typing(Bytes, i64),
}

/// The sessions of one node that get some content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recipients {
    /// The result of a lookup.
    Sessions(Vec<SessionId>),
    /// Those of some accounts.
    Accounts(Arc<[AccountId]>),
    /// Those of a room's members, except one account.
    Room(RoomId, AccountId),
}

impl Recipients {
    /// Returns the size that counts against queue limits.
    #[must_use]
    pub fn account_bytes(&self) -> usize {
        match self {
            Self::Accounts(accounts) => accounts.iter().map(|account| account.as_str().len()).sum(),
            Self::Sessions(_) | Self::Room(..) => 0,
        }
    }
}

impl Relayed {
    /// Returns the size that counts against queue limits.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        match self {
            Self::Message { body, .. } => body.len(),
            Self::Presence(payload) | Self::Event(payload) | Self::Typing(payload, _) => payload.len(),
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
            Self::Event(payload) | Self::Typing(payload, _) => {
                let response = TimResponse {
                    event: Some(TimEvent::decode_payload(payload, Encoding::Thrift)?),
                    ..TimResponse::default()
                };
                return Ok(tim_wire::extension::response_frame(&response, encoding));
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

/// Encodes transient content with its recipients.
#[must_use]
pub fn relay_request(relayed: Vec<(Recipients, Arc<Relayed>)>) -> peer::RelayRequest {
    let mut entries = Vec::with_capacity(relayed.len());
    for (to, relayed) in relayed {
        match to {
            Recipients::Sessions(sessions) => {
                if let Some((first, more)) = sessions.split_first() {
                    entries.push(peer::RelayEntry {
                        session: first.0,
                        more_sessions: more.iter().map(|session| session.0).collect(),
                        ..relay_entry(&relayed)
                    });
                }
            }
            Recipients::Accounts(accounts) if accounts.is_empty() => {}
            Recipients::Accounts(accounts) => entries.push(peer::RelayEntry {
                accounts: accounts
                    .iter()
                    .map(|account| account.as_str().to_owned())
                    .collect(),
                ..relay_entry(&relayed)
            }),
            Recipients::Room(room, except) => entries.push(peer::RelayEntry {
                room: Some(peer::RoomRecipients {
                    room: room.as_str().to_owned(),
                    except: except.as_str().to_owned(),
                }),
                ..relay_entry(&relayed)
            }),
        }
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
        Relayed::Typing(event, at_ns) => peer::RelayEntry {
            event: Some(event.clone()),
            typed_at_ns: Some(*at_ns),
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

/// Decodes the recipients. Returns `None` if they are malformed.
#[must_use]
pub fn recipients(entry: &peer::RelayEntry) -> Option<Recipients> {
    Some(if let Some(to) = &entry.room {
        Recipients::Room(RoomId::new(&to.room).ok()?, AccountId::new(&to.except).ok()?)
    } else if entry.accounts.is_empty() {
        let sessions = std::iter::once(&entry.session).chain(&entry.more_sessions);
        Recipients::Sessions(sessions.copied().map(SessionId).collect())
    } else {
        Recipients::Accounts(crate::presence::accounts(&entry.accounts)?.into())
    })
}

/// Decodes relayed content. Returns `None` if it is malformed.
#[must_use]
pub fn relayed(entry: peer::RelayEntry) -> Option<Relayed> {
    if let Some(event) = entry.event {
        return Some(match entry.typed_at_ns {
            Some(at_ns) => Relayed::Typing(event, at_ns),
            None => Relayed::Event(event),
        });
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
            let to = Recipients::Sessions((0..count).map(SessionId).collect());
            let request = relay_request(vec![(to, Arc::clone(&message))]);
            let sessions = request.entries.iter().map(|entry| 1 + entry.more_sessions.len());
            (request.entries.len(), sessions.sum::<usize>())
        };
        assert_eq!(told(0), (0, 0));
        assert_eq!(told(2), (1, 2));
        assert_eq!(told(100_000), (1, 100_000));
    }
}
