//! Newtypes for IDs and counters, so that an account cannot be passed where a conversation is expected.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The maximum length of an account ID, room ID or node name, in bytes.
pub const MAX_NAME_BYTES: usize = 64;

/// A name was empty or longer than [`MAX_NAME_BYTES`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a name must be 1 to {MAX_NAME_BYTES} bytes, found {length}")]
pub struct BadName {
    /// Length of the refused name in bytes.
    pub length: usize,
}

macro_rules! name_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(Arc<str>);

        impl $name {
            /// Validates a name of 1 to [`MAX_NAME_BYTES`] bytes.
            ///
            /// # Errors
            /// [`BadName`] if it is empty or too long.
            pub fn new(name: impl AsRef<str>) -> Result<Self, BadName> {
                let name = name.as_ref();
                if name.is_empty() || name.len() > MAX_NAME_BYTES {
                    return Err(BadName { length: name.len() });
                }
                Ok(Self(Arc::from(name)))
            }

            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// Returns the bytes that are hashed and compared.
            #[must_use]
            pub fn as_bytes(&self) -> &[u8] {
                self.0.as_bytes()
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl TryFrom<String> for $name {
            type Error = BadName;
            fn try_from(name: String) -> Result<Self, BadName> {
                Self::new(name)
            }
        }

        impl TryFrom<&str> for $name {
            type Error = BadName;
            fn try_from(name: &str) -> Result<Self, BadName> {
                Self::new(name)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> Self {
                name.0.as_ref().to_owned()
            }
        }
    };
}

name_type!(
    /// An account, as clients address it (tim's "node" of a user).
    AccountId
);

/// The sender of system messages. It contains the frame separator, which no account's ID may contain.
const SYSTEM: &str = tim_wire::extension::message::BACKEND;
const VACANT: &str = "|vacant";

impl AccountId {
    /// Returns the sender of system messages.
    #[must_use]
    pub fn system() -> Self {
        Self(Arc::from(SYSTEM))
    }

    /// Returns the placeholder for a room's deleted founder, used until data centres agree on a successor.
    #[must_use]
    pub fn vacant() -> Self {
        Self(Arc::from(VACANT))
    }

    /// Returns whether this is [`Self::system`] or [`Self::vacant`], which no account can be.
    #[must_use]
    pub fn is_reserved(&self) -> bool {
        [SYSTEM, VACANT].contains(&self.as_str())
    }
}

name_type!(
    /// A room, as clients address it.
    RoomId
);
name_type!(
    /// A virtual room: the channel of a live stream. It is not stored, and expires some time after the last
    /// push.
    VirtualRoomId
);
name_type!(
    /// The stable name of a node; survives its restarts.
    NodeName
);
name_type!(
    /// The name of a database in the cluster's specification.
    DatabaseName
);

macro_rules! number_type {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
        )]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number_type!(
    /// One logged-in connection of one device; random.
    SessionId(u64)
);
number_type!(
    /// Increases with each incarnation of a process or session.
    Generation(u64)
);
number_type!(
    /// The sequence number of an entry in its conversation, from 1. 0 means before the first entry.
    Seq(u64)
);
number_type!(
    /// The number by which clients know an entry. It is the [`Seq`], except in a cluster with several data
    /// centres.
    Mid(u64)
);
number_type!(
    /// The number of a data centre: 1 to 255, never reused.
    DataCenterNumber(u8)
);
number_type!(
    /// Counts the committed changes of a conversation. A commit that expected another version changes
    /// nothing.
    Version(u64)
);
number_type!(
    /// The version of a slot range. It rises with each change to that range.
    Epoch(u64)
);
number_type!(
    /// 20 bits of an id's hash: 0 … 1,048,575.
    Slot(u32)
);
number_type!(
    /// One of the 4,096 parts of the presence registry.
    ShardId(u16)
);
number_type!(
    /// The kind of device of a session (tim's `termtyp`).
    DeviceClass(i8)
);
number_type!(
    /// Identifies a set of nodes. Equal hashes mean equal sets.
    ViewHash(u64)
);
number_type!(
    /// The term of a coordinator; steps of a lower term are refused.
    Term(u64)
);
number_type!(
    /// Identifies one period of a home's ownership of a conversation. It is random, and chosen when the home
    /// loads it.
    Tenure(u64)
);

impl Seq {
    /// Returns the following sequence number.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl Version {
    /// Returns the version after one more committed change.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl ShardId {
    /// Returns the key from which this shard's owners are chosen.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 2] {
        self.0.to_be_bytes()
    }
}

macro_rules! bytes16_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
        pub struct $name(pub [u8; 16]);

        /// The order of the bytes, without a call to `memcmp`.
        impl Ord for $name {
            #[inline]
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                u128::from_be_bytes(self.0).cmp(&u128::from_be_bytes(other.0))
            }
        }

        impl PartialOrd for $name {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&hex::encode(self.0))
            }
        }
    };
}

bytes16_type!(
    /// A conversation. See [`crate::placement::direct_conversation`] for how the ID is derived.
    ConversationId
);
bytes16_type!(
    /// The idempotency key of one message: a millisecond timestamp and random bits, chosen by the sending
    /// session's node. Like the client's own ID, it is the same in every attempt.
    MessageKey
);
bytes16_type!(
    /// Distinguishes two messages with the same client ID. The store keys it before writing it, so that the
    /// database cannot be searched for guessed texts.
    ContentHash
);

impl ContentHash {
    /// The hash of every message that is sent by REST, whose client ID alone identifies it.
    pub const ANY: Self = Self([0xff; 16]);
}

impl MessageKey {
    /// The mark of an administrator's key. It follows the timestamp with which keys begin.
    const ADMINISTRATOR: [u8; 4] = *b"admn";

    /// Marks the key of an administrator's moderation. The mark reaches other data centres in the stamps of
    /// registers.
    #[must_use]
    pub fn by_administrator(mut self) -> Self {
        self.0[6..10].copy_from_slice(&Self::ADMINISTRATOR);
        self
    }

    /// See [`Self::by_administrator`].
    #[must_use]
    pub fn is_by_administrator(&self) -> bool {
        self.0[6..10] == Self::ADMINISTRATOR
    }

    /// Marks the key of a message that is neither unread nor pushed. Only the backend's messages can be.
    #[must_use]
    pub fn silenced(mut self) -> Self {
        self.0[6..10].copy_from_slice(b"slnt");
        self
    }

    /// Marks the key of an empty reaction with the `mid` of the reaction that it removes.
    #[must_use]
    pub fn removing(mut self, reaction: Mid) -> Self {
        let mark = u32::from_be_bytes(*b"rmvl") ^ reaction.0 as u32;
        self.0[6..10].copy_from_slice(&mark.to_be_bytes());
        self
    }

    /// See [`Self::removing`].
    #[must_use]
    pub fn removes(self, reaction: Mid) -> bool {
        self == self.removing(reaction)
    }

    /// Returns the `id` that clients see for a message without a client ID. It is always positive.
    #[must_use]
    pub fn wire_id(&self) -> i64 {
        // The first half may begin with the timestamp.
        let [.., a, b, c, d, e, f, g, h] = self.0;
        let id = i64::from_be_bytes([a, b, c, d, e, f, g, h]) & i64::MAX;
        id.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_bounds() {
        assert!(AccountId::new("").is_err());
        assert!(AccountId::new("a".repeat(64)).is_ok());
        assert_eq!(AccountId::new("a".repeat(65)), Err(BadName { length: 65 }));
        assert!(serde_json::from_str::<NodeName>("\"\"").is_err());
    }

    #[test]
    fn wire_id_is_positive() {
        assert_eq!(MessageKey([0; 16]).wire_id(), 1);
        assert_eq!(MessageKey([0xff; 16]).wire_id(), i64::MAX);
    }
}
