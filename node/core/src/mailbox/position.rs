//! Positions in a mailbox's logs.

use serde::{Deserialize, Serialize};

/// The bits of an encoded stamp below its origin.
const SEQ_BITS: u32 = 56;

/// The position of an entry. Stamps are ordered causally.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// Increases within a log, with gaps.
    pub seq: u64,
    /// The data centre that accepted the put, or 0.
    pub origin: u8,
}

/// How far each log has been read: at most one stamp per origin, ordered by origin.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position(Vec<Stamp>);

impl Position {
    /// Returns the position that covers every entry.
    #[must_use]
    pub fn end() -> Self {
        let seq = (1 << SEQ_BITS) - 1;
        Self((0..=u8::MAX).map(|origin| Stamp { seq, origin }).collect())
    }

    /// Returns the last covered `seq` of a log, or 0.
    #[must_use]
    pub fn get(&self, origin: u8) -> u64 {
        let stamp = self.0.iter().find(|stamp| stamp.origin == origin);
        stamp.map_or(0, |stamp| stamp.seq)
    }

    /// Covers a stamp and all earlier ones of its log.
    pub fn advance(&mut self, stamp: Stamp) {
        match self.0.binary_search_by_key(&stamp.origin, |known| known.origin) {
            Ok(index) => self.0[index] = self.0[index].max(stamp),
            Err(index) if stamp.seq > 0 => self.0.insert(index, stamp),
            Err(_) => {}
        }
    }

    /// Returns whether it covers everything that `other` covers.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        other.stamps().all(|stamp| stamp.seq <= self.get(stamp.origin))
    }

    /// Returns the last covered stamp of each log.
    pub fn stamps(&self) -> impl Iterator<Item = Stamp> {
        self.0.iter().copied()
    }

    /// Encodes it for clients.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let word = |stamp: Stamp| (u64::from(stamp.origin) << SEQ_BITS) | stamp.seq;
        self.stamps()
            .flat_map(|stamp| word(stamp).to_be_bytes())
            .collect()
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (words, rest) = bytes.as_chunks::<8>();
        let is_valid = rest.is_empty() && words.is_sorted_by(|one, next| one[0] < next[0]);
        let stamp = |word: &[u8; 8]| Stamp {
            seq: u64::from_be_bytes(*word) & ((1 << SEQ_BITS) - 1),
            origin: word[0],
        };
        is_valid.then(|| words.iter().map(stamp).collect())
    }
}

impl FromIterator<Stamp> for Position {
    fn from_iter<I: IntoIterator<Item = Stamp>>(stamps: I) -> Self {
        let mut position = Self::default();
        stamps.into_iter().for_each(|stamp| position.advance(stamp));
        position
    }
}
