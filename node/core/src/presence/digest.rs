//! A fixed-size summary of a set of sessions, by which two nodes find where their sets differ.

use crate::id::{SessionId, ViewHash};
use crate::placement;

/// The number of buckets of a [`Digest`]. Like the hash, it is a contract between nodes.
pub const BUCKETS: usize = 32;

/// For each bucket, the wrapping sum of the hashes of its session IDs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Digest(pub [u64; BUCKETS]);

impl Digest {
    /// Adds a session that is not in the set.
    pub fn add(&mut self, session: SessionId) {
        let sum = &mut self.0[bucket(session)];
        *sum = sum.wrapping_add(hash(session));
    }

    /// Removes a session that is in the set.
    pub fn remove(&mut self, session: SessionId) {
        let sum = &mut self.0[bucket(session)];
        *sum = sum.wrapping_sub(hash(session));
    }

    /// Returns the buckets in which the two sets differ.
    #[must_use]
    pub fn differing(&self, other: &Self) -> Buckets {
        let differing = (0..BUCKETS).filter(|bucket| self.0[*bucket] != other.0[*bucket]);
        Buckets(differing.map(|bucket| 1 << bucket).sum())
    }
}

/// A set of a digest's buckets, one bit each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Buckets(pub u32);

impl Buckets {
    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn contains(self, bucket: usize) -> bool {
        self.0 & (1 << bucket) != 0
    }
}

/// An owner's response to a [`Digest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Comparison {
    /// The owner's view.
    pub view: ViewHash,
    /// The buckets whose sessions it has not renewed, and which must be listed.
    pub differing: Buckets,
    /// Whether it needs the whole list of the sessions whose primary it is.
    pub needs_list: bool,
}

fn hash(session: SessionId) -> u64 {
    placement::hash(&session.0.to_be_bytes())
}

/// Returns the bucket of a session.
pub(super) fn bucket(session: SessionId) -> usize {
    (hash(session) % BUCKETS as u64) as usize
}
