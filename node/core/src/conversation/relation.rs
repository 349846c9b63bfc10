//! The friendship and blocks between two accounts, stored as one byte in their conversation's row.

use serde::{Deserialize, Serialize};

use crate::id::AccountId;

/// One side's relation to the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Relation {
    #[default]
    None,
    /// Added the other side as a friend.
    Added,
    Blocked,
}

impl Relation {
    /// Encodes it as half of the stored byte.
    pub(super) fn to_nibble(self) -> u8 {
        match self {
            Self::None => 0,
            Self::Added => 1,
            Self::Blocked => 2,
        }
    }

    /// Decodes the result of [`Self::to_nibble`].
    pub(super) fn from_nibble(nibble: u8) -> Option<Self> {
        match nibble {
            0 => Some(Self::None),
            1 => Some(Self::Added),
            2 => Some(Self::Blocked),
            _ => None,
        }
    }
}

/// One of the two accounts of a direct conversation. Their IDs are compared bytewise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Side {
    /// The account with the smaller ID; the low nibble.
    Smaller,
    /// The account with the larger ID; the high nibble.
    Larger,
}

impl Side {
    /// Returns the side of `account` in its conversation with `peer`.
    #[must_use]
    pub fn of(account: &AccountId, peer: &AccountId) -> Self {
        if account <= peer {
            Self::Smaller
        } else {
            Self::Larger
        }
    }

    /// Returns the opposite side.
    #[must_use]
    pub fn other(self) -> Self {
        match self {
            Self::Smaller => Self::Larger,
            Self::Larger => Self::Smaller,
        }
    }
}

/// The relations of both sides of a direct conversation. Friends are stored as 0x11.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Relations {
    smaller: Relation,
    larger: Relation,
}

impl Relations {
    /// Mutual friends.
    pub const FRIENDS: Self = Self {
        smaller: Relation::Added,
        larger: Relation::Added,
    };

    /// Returns the relation of `side` to the other side.
    #[must_use]
    pub fn get(self, side: Side) -> Relation {
        match side {
            Side::Smaller => self.smaller,
            Side::Larger => self.larger,
        }
    }

    /// Returns a copy with the relation of `side` replaced.
    #[must_use]
    pub fn with(mut self, side: Side, relation: Relation) -> Self {
        match side {
            Side::Smaller => self.smaller = relation,
            Side::Larger => self.larger = relation,
        }
        self
    }

    /// Whether both have added each other.
    #[must_use]
    pub fn are_friends(self) -> bool {
        self == Self::FRIENDS
    }

    /// Returns whether `side` has a pending friend request.
    #[must_use]
    pub fn waits(self, side: Side) -> bool {
        (self.get(side), self.get(side.other())) == (Relation::Added, Relation::None)
    }

    /// Encodes one nibble per side, with the larger ID in the high nibble: 1 for added, 2 for blocked.
    #[must_use]
    pub fn to_byte(self) -> u8 {
        self.larger.to_nibble() << 4 | self.smaller.to_nibble()
    }

    /// Decodes the result of [`Self::to_byte`]. Returns `None` for any other byte.
    #[must_use]
    pub fn from_byte(byte: u8) -> Option<Self> {
        Some(Self {
            smaller: Relation::from_nibble(byte & 0xf)?,
            larger: Relation::from_nibble(byte >> 4)?,
        })
    }
}
