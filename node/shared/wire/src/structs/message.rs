//! A message.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use super::Tid;
use crate::extension::message::{BACKEND, BOT, DISPLAYED_AUTHOR, SILENT, VISIBLE_TO};
use crate::wire_struct::wire_struct;

wire_struct! {
    /// A message, revoke, burn or notice. `docs/protocols/wire.md#fields-by-operation` lists the fields that
    /// a sender can set.
    pub struct TimMessage {
        /// 1 from the system to an account, 2 between two accounts, 3 into a room.
        required 1 "msType" ms_type: i8,
        /// 1 message, 2 revoke, 3 burn, 4 notice, 5 transient (online sessions only), 20 edit, 21 reaction,
        /// 31 to 127 application-defined.
        required 2 "odType" od_type: i8,
        /// The same in every copy. It is the client's own ID if the client set one.
        optional 3 "id" id: i64,
        /// Its number in the conversation, given by the server.
        optional 4 "mid" mid: i64,
        /// For a notice, the `rtype` of command 41 that caused it.
        optional 5 "bnType" bn_type: i32,
        /// Sender, filled in by the server.
        optional 6 "fromTid" from_tid: Tid,
        /// Receiver.
        optional 7 "toTid" to_tid: Tid,
        /// Room.
        optional 8 "roomTid" room_tid: Tid,
        /// Bytes of the body.
        optional 9 "dataBinary" data_binary: Bytes,
        /// Text of the body.
        optional 10 "dataString" data_string: String,
        /// Whether it was delivered in a batch of offline messages (command 17).
        optional 11 "isOffline" is_offline: bool,
        /// Unix nanoseconds, given by the server.
        optional 12 "timestamp" timestamp: i64,
        /// For applications.
        optional 13 "udtype" udtype: i16,
        /// For applications.
        optional 14 "udshow" udshow: i16,
        /// For applications.
        optional 15 "extend" extend: BTreeMap<String, String>,
        /// For applications.
        optional 16 "extra" extra: BTreeMap<String, Bytes>,
        /// Internal to upstream tim. A client's value is dropped.
        optional 17 "ToList" to_list: Vec<String>,
    }
}

pub mod message_kind {
    //! Values of `TimMessage.msType`: the kind of conversation.

    /// From the system to an account.
    pub const SYSTEM: i8 = 1;
    /// Between two accounts.
    pub const DIRECT: i8 = 2;
    /// Into a room.
    pub const ROOM: i8 = 3;
}

pub mod operation {
    //! Values of `TimMessage.odType`: the operation.

    /// An ordinary, stored message.
    pub const NORMAL: i8 = 1;
    /// Revokes a message.
    pub const REVOKE: i8 = 2;
    /// Burns a message that was read.
    pub const BURN: i8 = 3;
    /// A notice about roster or rooms.
    pub const BUSINESS: i8 = 4;
    /// A transient message, which only online sessions receive.
    pub const STREAM: i8 = 5;
    /// The first number that applications may use.
    pub const APPLICATION_FIRST: i8 = 31;

    /// Returns whether a delivery of this operation needs a confirmation
    /// (`docs/protocols/frames.md#frame-layout`).
    #[must_use]
    pub const fn is_confirmed(operation: i8) -> bool {
        matches!(operation, NORMAL | REVOKE | BURN | BUSINESS) || operation >= APPLICATION_FIRST
    }
}

impl TimMessage {
    /// Creates a message to a room.
    #[must_use]
    pub fn to_room(room: impl Into<String>, operation: i8) -> Self {
        Self {
            ms_type: message_kind::ROOM,
            od_type: operation,
            room_tid: Some(Tid::of(room)),
            ..Self::default()
        }
    }

    /// Returns the target room, if any.
    #[must_use]
    pub fn room_node(&self) -> Option<&str> {
        self.room_tid.as_ref().map(|tid| tid.node.as_str())
    }

    /// Creates a direct message.
    #[must_use]
    pub fn direct(to: impl Into<String>, operation: i8) -> Self {
        Self {
            ms_type: message_kind::DIRECT,
            od_type: operation,
            to_tid: Some(Tid::of(to)),
            ..Self::default()
        }
    }

    /// Returns the receiving account, if any.
    #[must_use]
    pub fn to_node(&self) -> Option<&str> {
        self.to_tid.as_ref().map(|tid| tid.node.as_str())
    }

    /// Returns the sending account, if any.
    #[must_use]
    pub fn from_node(&self) -> Option<&str> {
        self.from_tid.as_ref().map(|tid| tid.node.as_str())
    }

    /// Returns whether the server has marked the sender as a bot.
    #[must_use]
    pub fn is_from_bot(&self) -> bool {
        self.extend.as_ref().is_some_and(|keys| keys.contains_key(BOT))
    }

    /// Returns whether the app's backend has posted it in a room.
    #[must_use]
    pub fn is_from_backend(&self) -> bool {
        self.ms_type == message_kind::ROOM && self.from_node() == Some(BACKEND)
    }

    /// Returns the account to display as the author of a message of the backend.
    #[must_use]
    pub fn displayed_author(&self) -> Option<&str> {
        self.backend_key(DISPLAYED_AUTHOR)
    }

    /// Returns whether it is a message of the backend that is never unread.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        self.backend_key(SILENT) == Some("1")
    }

    /// Returns the only member who can read a message of the backend, unless all can.
    #[must_use]
    pub fn visible_to(&self) -> Option<&str> {
        self.backend_key(VISIBLE_TO)
    }

    /// Another sender may have forged these keys.
    fn backend_key(&self, key: &str) -> Option<&str> {
        let keys = self.extend.as_ref().filter(|_| self.is_from_backend())?;
        keys.get(key).map(String::as_str)
    }
}

/// Omits accounts and content, which must not reach a log.
impl fmt::Debug for TimMessage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("TimMessage")
            .field("ms_type", &self.ms_type)
            .field("od_type", &self.od_type)
            .field("id", &self.id)
            .field("mid", &self.mid)
            .field("bn_type", &self.bn_type)
            .field("data_binary_length", &self.data_binary.as_ref().map(Bytes::len))
            .field("data_string_length", &self.data_string.as_ref().map(String::len))
            .field("is_offline", &self.is_offline)
            .field("timestamp", &self.timestamp)
            .finish_non_exhaustive()
    }
}
