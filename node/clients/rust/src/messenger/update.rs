//! Decodes the edits, reactions and events that an [`Event`] carries.

use tim_wire::extension::{self, TimEvent, TimResponse, event, message};
use tim_wire::{Encoding, ServerFrame, TimMessage, WireStruct as _};

use super::Chat;
use crate::encryption::Protection;
use crate::{Client, Event};

/// Names a streamed message. The stored message has the same sender and `id`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct MessageKey {
    /// The conversation.
    pub chat: Chat,
    /// The writer.
    pub account: String,
    /// The message's `id`.
    pub id: i64,
}

/// A change to a conversation other than a new or erased message.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Update {
    /// A message was edited. Of several edits, the one with the latest timestamp applies.
    Edited {
        /// The conversation.
        chat: Chat,
        /// The edited message.
        mid: i64,
        /// The new content and the edit's timestamp. A room with hidden history withholds it: use
        /// [`Client::fetch_message`].
        content: Option<Box<TimMessage>>,
    },
    /// An account has set or removed its reaction. The one with the latest timestamp applies.
    Reaction {
        /// The conversation.
        chat: Chat,
        /// The message.
        mid: i64,
        /// The account.
        account: String,
        /// Empty if the reaction was removed.
        text: String,
        /// In Unix nanoseconds.
        timestamp: i64,
    },
    /// An account, possibly this one on another device, has advanced its read position.
    Read {
        /// The conversation.
        chat: Chat,
        /// The account.
        account: String,
        /// The newest message that it has read.
        mid: i64,
    },
    /// An account is typing.
    Typing {
        /// The conversation.
        chat: Chat,
        /// The account.
        account: String,
    },
    /// A friendship, a room or this account's preferences have changed. Sync the conversation list.
    Changed {
        /// The conversation, if the server names one.
        chat: Option<Chat>,
    },
    /// A streamed message has grown. [`GrowingMessages`](super::GrowingMessages) joins the pieces.
    Piece {
        /// The message.
        key: MessageKey,
        /// The length in bytes of the text before this piece.
        offset: usize,
        /// Empty while the writer pauses.
        text: String,
    },
    /// A streamed message has ended without being stored.
    Discarded {
        /// The message.
        key: MessageKey,
    },
    /// A conversation's pinned messages have changed.
    Pins {
        /// The conversation.
        chat: Chat,
    },
    /// An account has changed its profile.
    Profile {
        /// The account.
        account: String,
    },
    /// The server may have lost recent data, and assigns the lost `mid` values again. Drop everything that is
    /// kept by `mid`, and load it again.
    ///
    /// It also follows a reconnect to a server with another [epoch](Client::rewind_epoch). The client itself
    /// starts the next sync of a conversation list over, repeats its push registration, and repairs its
    /// encryption keys.
    Rewind,
    /// With [gaps](super::MessengerOptions::gaps): the server has left out messages, and changes to earlier
    /// ones. Discard the conversation's messages, and load them from history.
    Gap {
        /// The conversation.
        chat: Chat,
    },
    /// Another device has changed this account's keys, such as a private name. Listing the devices with
    /// [`Encryption::device`](crate::encryption::Encryption::device) reads the change.
    Keys,
    /// The number of sessions that [attend](Client::attend) a room has changed.
    Viewers {
        /// The room.
        chat: Chat,
        /// The number on all nodes.
        count: u32,
    },
    /// This connection may have missed something in a room that it attends. Discard the room's messages,
    /// attend it again, and load its newest page.
    Lagged {
        /// The room.
        chat: Chat,
    },
    /// This connection no longer attends a room.
    AttendanceEnded {
        /// The room.
        chat: Chat,
        /// `withdrawn`, `banned`, or `unavailable`, after which it can attend again.
        reason: String,
    },
}

impl Update {
    /// Returns the edit, reaction or gap that a delivery to the account `me` is, or `None` for any other
    /// message and for one that is [unreadable](Protection::Unreadable).
    #[must_use]
    pub fn of_message(delivery: &TimMessage, me: &str) -> Option<Self> {
        if delivery.od_type == message::GAP {
            return Chat::of_message(delivery, me).map(|chat| Self::Gap { chat });
        }
        if ![message::EDIT, message::REACTION].contains(&delivery.od_type)
            || matches!(Protection::of(delivery), Protection::Unreadable { .. })
        {
            return None;
        }
        let chat = Chat::of_message(delivery, me)?;
        let mid = delivery.mid?;
        if delivery.od_type == message::EDIT {
            let is_withheld = delivery
                .extend
                .as_ref()
                .is_some_and(|keys| keys.contains_key(message::CONTENT_WITHHELD));
            // The sender's own devices get the content despite the key.
            let has_content = !is_withheld || delivery.from_node() == Some(me);
            let content = has_content.then(|| Box::new(delivery.clone()));
            return Some(Self::Edited { chat, mid, content });
        }
        Some(Self::Reaction {
            chat,
            mid,
            account: delivery.from_node()?.to_owned(),
            text: delivery.data_string.clone().unwrap_or_default(),
            timestamp: delivery.timestamp.unwrap_or_default(),
        })
    }

    pub(crate) fn of_frame(frame: &ServerFrame, encoding: Encoding) -> Option<Self> {
        if frame.number != extension::COMMAND {
            return None;
        }
        Self::of_event(
            TimResponse::decode_payload(&frame.payload, encoding)
                .ok()?
                .event?,
        )
    }

    fn of_event(notification: TimEvent) -> Option<Self> {
        let chat = Chat::named(notification.peer, notification.room);
        let key = || {
            Some(MessageKey {
                chat: chat.clone()?,
                account: notification.account.clone()?,
                id: notification.message_id?,
            })
        };
        match notification.kind.as_str() {
            event::PIECE => Some(Self::Piece {
                key: key()?,
                offset: notification.offset?.try_into().ok()?,
                text: notification.text.unwrap_or_default(),
            }),
            event::DISCARDED => Some(Self::Discarded { key: key()? }),
            event::PINS => Some(Self::Pins { chat: chat? }),
            event::PROFILE => Some(Self::Profile {
                account: notification.account?,
            }),
            event::KEYS => Some(Self::Keys),
            event::VIEWERS => Some(Self::Viewers {
                chat: chat?,
                count: notification.viewers?.try_into().ok()?,
            }),
            event::LAGGED => Some(Self::Lagged { chat: chat? }),
            event::ATTENDANCE_ENDED => Some(Self::AttendanceEnded {
                chat: chat?,
                reason: notification.reason.unwrap_or_default(),
            }),
            event::REWIND => Some(Self::Rewind),
            event::CHANGED => Some(Self::Changed { chat }),
            event::READ => Some(Self::Read {
                chat: chat?,
                account: notification.account?,
                mid: notification.mid?,
            }),
            event::TYPING => Some(Self::Typing {
                chat: chat?,
                account: notification.account?,
            }),
            _ => None,
        }
    }
}

impl Client {
    /// Returns the updates in one of this client's events, in order.
    ///
    /// Edits and reactions arrive as messages with odType 20 and 21, so that they keep their order and are
    /// confirmed like other messages. The remaining updates arrive as [`Event::Frame`].
    #[must_use]
    pub fn updates(&self, event: &Event) -> Vec<Update> {
        let messages = match event {
            Event::Frame(frame) => return Update::of_frame(frame, self.encoding).into_iter().collect(),
            Event::Echo(message) => std::slice::from_ref(message),
            other => other.messages(),
        };
        messages
            .iter()
            .filter_map(|message| Update::of_message(message, self.node()))
            .collect()
    }
}
