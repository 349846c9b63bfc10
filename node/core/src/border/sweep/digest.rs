//! Digests of single items, and hashes of many. The hashes cross the link, so their functions must not
//! change.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

use crate::conversation::{Baseline, CursorPosition, EventRef, MemberState};
use crate::id::{DeviceClass, Slot};

const BUCKET_COUNT: usize = u64::BITS as usize;

/// The state of one account, list entry, conversation, member state or cursor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Digest {
    /// Its slot.
    pub slot: Slot,
    /// Its keyed ID, which is the same in every data centre.
    pub key: [u8; 16],
    /// Equal hashes mean equal state.
    pub hash: u64,
    /// An account's stamps, the `mid`s of a conversation's heads, or the [mark](Self::mark_encrypted) of
    /// encryption.
    pub versions: Vec<u64>,
}

impl Digest {
    /// Returns the digest of a conversation with these heads, in ascending order.
    #[must_use]
    pub fn of_conversation(slot: Slot, key: [u8; 16], heads: &[EventRef]) -> Self {
        let chain = |hash: u64, head: &EventRef| xxh3_64_with_seed(&head.id.0, hash ^ head.mid.0);
        Self {
            slot,
            key,
            hash: heads.iter().fold(0, chain),
            versions: heads.iter().map(|head| head.mid.0).collect(),
        }
    }

    /// Returns the digest of one entry in an account's list.
    #[must_use]
    pub fn of_list_entry(slot: Slot, account: [u8; 16], conversation: &[u8; 16]) -> Self {
        Self {
            slot,
            key: account,
            hash: xxh3_64_with_seed(conversation, 0),
            versions: Vec::new(),
        }
    }

    /// Returns the digest of a member state.
    #[must_use]
    pub fn of_member_state(slot: Slot, key: [u8; 16], state: MemberState) -> Self {
        Self {
            slot,
            key,
            hash: xxh3_64_with_seed(&state.encode(), 0),
            versions: Vec::new(),
        }
    }

    /// Returns the digest of a device class's cursor, given the keyed IDs of its conversation and account.
    #[must_use]
    pub fn of_cursor(
        slot: Slot,
        (conversation, account, class): (&[u8; 16], &[u8; 16], DeviceClass),
        position: &CursorPosition,
    ) -> Self {
        let ids = [*conversation, *account];
        let key = xxh3_128_with_seed(ids.as_flattened(), class.0.cast_unsigned().into()).to_be_bytes();
        let hash = match position {
            CursorPosition::Seq(seq) => seq.0,
            CursorPosition::Heads(heads) => Self::of_conversation(slot, key, heads).hash,
        };
        Self {
            slot,
            key,
            hash,
            versions: Vec::new(),
        }
    }

    /// Returns the digest of a conversation's registers. Add those of its members with
    /// [`Self::add_registers`].
    #[must_use]
    pub fn of_registers(slot: Slot, key: [u8; 16], parts: &[Baseline]) -> Self {
        let mut digest = Self {
            slot,
            key,
            hash: 0,
            versions: Vec::new(),
        };
        parts.iter().for_each(|part| digest.add_registers(part));
        digest
    }

    /// Adds registers, in any order. Those that no event has written are left out, because no repair can
    /// change them.
    pub fn add_registers(&mut self, part: &Baseline) {
        for write in part
            .writes
            .iter()
            .filter(|(stamp, _)| *stamp != EventRef::default())
        {
            let encoded = postcard::to_stdvec(write).unwrap_or_default();
            self.hash = self.hash.wrapping_add(xxh3_64_with_seed(&encoded, 0));
        }
    }

    /// Marks the digest of registers as that of an encrypted conversation. The hash does not change.
    pub fn mark_encrypted(&mut self) {
        self.versions = vec![1];
    }

    /// Adds the [mark](Self::mark_encrypted) to the hash of registers. Call it once on the digests of both
    /// sides, if the peer sets the mark.
    pub fn hash_encryption(&mut self) {
        self.hash = self.hash.wrapping_add(u64::from(!self.versions.is_empty()));
    }

    /// Returns whether this account's stamps have all reached those of `other`.
    #[must_use]
    pub fn has_reached(&self, other: &Self) -> bool {
        let mut stamps = self.versions.iter().zip(&other.versions);
        self.key == other.key && stamps.all(|(own, other)| own >= other)
    }

    fn bucket(&self) -> usize {
        self.slot.0 as usize % BUCKET_COUNT
    }
}

/// Returns the digests of `own` that `other` lacks or has with another hash.
#[must_use]
pub fn unmatched(own: &[Digest], other: &[Digest]) -> Vec<Digest> {
    let known: BTreeSet<_> = other.iter().map(|digest| (digest.key, digest.hash)).collect();
    let differs = |digest: &&Digest| !known.contains(&(digest.key, digest.hash));
    own.iter().filter(differs).cloned().collect()
}

/// One hash per bucket. An item's bucket is its slot modulo 64.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketHashes(pub [u64; BUCKET_COUNT]);

impl BucketHashes {
    /// Hashes digests, in any order.
    #[must_use]
    pub fn of(digests: &[Digest]) -> Self {
        let mut hashes = [0_u64; BUCKET_COUNT];
        for digest in digests {
            let hash = &mut hashes[digest.bucket()];
            *hash = hash.wrapping_add(xxh3_64_with_seed(&digest.key, digest.hash));
        }
        Self(hashes)
    }

    /// Returns the buckets whose hashes differ.
    #[must_use]
    pub fn differing(&self, other: &Self) -> Buckets {
        let differing = (0..BUCKET_COUNT).filter(|bucket| self.0[*bucket] != other.0[*bucket]);
        Buckets(differing.fold(0, |bits, bucket| bits | 1 << bucket))
    }
}

/// A set of buckets, one bit each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Buckets(pub u64);

impl Buckets {
    /// Returns whether the set is empty.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns whether the digest's bucket is in the set.
    #[must_use]
    pub fn contains(self, digest: &Digest) -> bool {
        self.0 >> digest.bucket() & 1 == 1
    }
}
