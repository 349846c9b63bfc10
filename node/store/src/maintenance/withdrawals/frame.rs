//! The stored form of the log. A frame is a length of four bytes, and a value that is encrypted for its
//! segment and offset.

use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};
use tim_core::feature::FeatureLevel;
use tim_core::withdrawal::{Mark, SegmentId};

use super::{Payer, Withdrawal};
use crate::sql::keys::RowKey;
use crate::sql::schema::JOURNAL;
use crate::sql::seal::Place;
use crate::sql::store::Store;

/// The level of the frames. Older nodes never read them.
const LEVEL: FeatureLevel = FeatureLevel(8);
const LENGTH_BYTES: usize = 4;

/// It is stored with postcard, so variants are only appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Item {
    Mark(Mark),
    Withdrawal(Withdrawal),
    /// A payer has used its share of the log, so its records are left out for a while.
    Excess(Payer),
}

impl Item {
    /// Returns the plaintext of a frame that is logged at `at_ms`.
    #[must_use]
    pub fn encode(&self, at_ms: i64) -> Option<Vec<u8>> {
        postcard::to_stdvec(&(at_ms, self)).ok()
    }

    /// Reverses [`Self::encode`].
    #[must_use]
    pub fn decode(plain: &[u8]) -> Option<(i64, Self)> {
        postcard::from_bytes(plain).ok()
    }
}

/// A decoded frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// When it was logged, in Unix milliseconds.
    pub at_ms: i64,
    pub item: Item,
    /// The offset of its end in the segment.
    pub end: u64,
    /// The generation of the storage key that encrypts it.
    pub generation: u32,
}

/// Returns the name of a cluster's log. It differs for another storage key, but not after a rotation.
#[must_use]
pub fn log_name(store: &Store, cluster: &str) -> String {
    hex::encode(store.shared.keys.job(&[b"withdrawal log", cluster.as_bytes()]))
}

/// Returns the generation of the storage key that [`encode`] uses.
#[must_use]
pub fn key_generation(store: &Store) -> u32 {
    let active = store.shared.ticket_key.load(Ordering::Relaxed);
    // No database may have been read yet.
    active.max(store.shared.keys.seal.retired + 1)
}

fn keys(segment: SegmentId, offset: u64) -> [RowKey; 2] {
    let id = u128::from(segment.start_ms.cast_unsigned()) << 64 | u128::from(segment.stream.0);
    [id.to_be_bytes(), u128::from(offset).to_be_bytes()]
}

/// The log is in no table. No cell has this place, so neither can be decrypted as the other.
fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &JOURNAL,
        column: "withdrawal log",
        keys,
    }
}

/// Returns the frame for an offset of a segment, or `None` if the active key is not loaded.
#[must_use]
pub fn encode(
    store: &Store,
    (segment, offset): (SegmentId, u64),
    at_ms: i64,
    item: &Item,
) -> Option<Vec<u8>> {
    let plain = item.encode(at_ms)?;
    let [id, offset] = keys(segment, offset);
    let seal = &store.shared.keys.seal;
    let sealed = seal
        .seal(key_generation(store), LEVEL, place(&[&id, &offset]), &plain)
        .ok()?;
    let length = u32::try_from(sealed.len()).ok()?.to_be_bytes();
    Some([&length[..], &sealed[..]].concat())
}

/// Decodes the frames from an offset of a segment, up to the first that is cut off or damaged.
#[must_use]
pub fn decode(store: &Store, (segment, mut end): (SegmentId, u64), mut bytes: &[u8]) -> Vec<Frame> {
    let seal = &store.shared.keys.seal;
    let next = || {
        let (length, rest) = bytes.split_first_chunk::<LENGTH_BYTES>()?;
        let (sealed, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        let [id, offset] = keys(segment, end);
        let plain = seal.open(place(&[&id, &offset]), sealed.to_vec()).ok()?;
        let (at_ms, item) = Item::decode(&plain)?;
        bytes = rest;
        end += (LENGTH_BYTES + sealed.len()) as u64;
        Some(Frame {
            at_ms,
            item,
            end,
            generation: seal.generation_of(sealed)?,
        })
    };
    std::iter::from_fn(next).collect()
}

/// Returns a segment's frames under the active key. Their offsets stay the same.
#[must_use]
pub fn reencrypt(store: &Store, segment: SegmentId, bytes: &[u8]) -> Option<Vec<u8>> {
    let mut again = Vec::with_capacity(bytes.len());
    for frame in decode(store, (segment, 0), bytes) {
        again.extend(encode(
            store,
            (segment, again.len() as u64),
            frame.at_ms,
            &frame.item,
        )?);
    }
    Some(again)
}
