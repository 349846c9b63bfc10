//! The names of users, clusters and conversations. Each contains the public key that verifies it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use tim_address::{ID_LENGTH, base32};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, RoomId};
use tim_core::placement::{direct_conversation, room_conversation};

use crate::Error;

/// Precedes an Ed25519 key in a libp2p peer ID: the identity multihash's header, then the key's protobuf
/// header.
const PEER_ID_PREFIX: [u8; 6] = [0, 36, 8, 1, 18, 32];

/// A user's master public key. Its text form is its account ID; [`tim_address::parse`] reads what users type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Address(pub [u8; 32]);

impl Address {
    /// Returns the address's account ID, which is the same on every cluster.
    #[must_use]
    #[expect(clippy::expect_used, reason = "56 bytes are a valid name")]
    pub fn account(&self) -> AccountId {
        AccountId::new(self.to_string()).expect("a valid name")
    }

    /// Returns the address of an account, or `None` for a local account.
    #[must_use]
    pub fn of(account: &AccountId) -> Option<Self> {
        account.as_str().parse().ok()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&tim_address::to_id(&self.0))
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        tim_address::from_id(text).map(Self).ok_or(Error::Address)
    }
}

/// A cluster's Ed25519 public key. Its text form is the key's libp2p peer ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterId(pub [u8; 32]);

impl ClusterId {
    /// Returns the low byte of the cluster's `mid`s. It makes collisions rarer and proves nothing.
    #[must_use]
    pub fn number(&self) -> DataCenterNumber {
        DataCenterNumber(self.0[0].max(1))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&bs58::encode([&PEER_ID_PREFIX[..], &self.0].concat()).into_string())
    }
}

impl FromStr for ClusterId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut bytes = [0; 38];
        let length = bs58::decode(text)
            .onto(&mut bytes[..])
            .map_err(|_| Error::ClusterId)?;
        let key = bytes[..length].strip_prefix(&PEER_ID_PREFIX);
        key.and_then(|key| key.try_into().ok())
            .map(Self)
            .ok_or(Error::ClusterId)
    }
}

/// The name of a room that spans clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RoomName {
    /// The only account that administers the room.
    pub founder: Address,
    /// Random. A room shares it with its continuations.
    pub suffix: [u8; 5],
}

impl RoomName {
    /// Returns the ID that clients use: the founder's address and 8 characters.
    #[must_use]
    #[expect(clippy::expect_used, reason = "64 bytes are a valid name")]
    pub fn id(&self) -> RoomId {
        RoomId::new(format!("{}{}", self.founder, base32::encode(&self.suffix))).expect("a valid name")
    }

    /// Parses a room ID as a federated room's name. Returns `None` for a local room.
    #[must_use]
    pub fn of(id: &RoomId) -> Option<Self> {
        let (founder, suffix) = id.as_str().split_at_checked(ID_LENGTH)?;
        Some(Self {
            founder: founder.parse().ok()?,
            suffix: base32::decode(suffix)?,
        })
    }
}

/// A conversation that spans clusters.
#[derive(Debug, Clone, Copy)]
pub enum Conversation {
    /// Between two addresses, in either order.
    Direct(Address, Address),
    Room(RoomName),
}

impl Conversation {
    /// Returns its ID, which is the same on every cluster.
    #[must_use]
    pub fn id(&self) -> ConversationId {
        match self {
            Self::Direct(one, other) => direct_conversation(&one.account(), &other.account()),
            Self::Room(name) => room_conversation(&name.id()),
        }
    }
}
