//! Placement: the hash of an ID, its slot and presence shard, and rendezvous hashing over the nodes.
//!
//! All of this is a contract between nodes, versions and databases. The golden vectors in the tests pin it.

use sha2::{Digest, Sha256};
use smallvec::SmallVec;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::id::{AccountId, ConversationId, NodeName, RoomId, ShardId, Slot, VirtualRoomId};
use crate::view::{NodeInfo, View};

/// Number of slots; a slot is 20 bits.
pub const SLOT_COUNT: u32 = 1 << 20;

/// Number of presence shards; a shard is 12 bits.
pub const SHARD_COUNT: u16 = 1 << 12;

/// How many nodes hold a presence shard.
pub const SHARD_REPLICAS: usize = 2;

/// Returns the stable hash of an ID: XXH3-64 with seed 0 over its bytes.
#[must_use]
pub fn hash(id: &[u8]) -> u64 {
    xxh3_64(id)
}

/// Returns the slot of an ID: bits 63…44 of its hash.
#[must_use]
pub fn slot(id: &[u8]) -> Slot {
    slot_of_hash(hash(id))
}

/// Like [`slot`], for an ID that is already hashed.
#[must_use]
pub fn slot_of_hash(hash: u64) -> Slot {
    Slot((hash >> 44) as u32)
}

/// An account's key in the presence registry: the hash of its ID. Collisions are rare but possible.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccountHash(u64);

impl AccountHash {
    /// Returns the shard: bits 43…32 of the hash.
    #[must_use]
    pub fn shard(self) -> ShardId {
        ShardId(((self.0 >> 32) & u64::from(SHARD_COUNT - 1)) as u16)
    }

    /// Returns which of the shard's two owners is the account's primary: bit 0 of the hash.
    #[must_use]
    pub fn writer(self) -> usize {
        (self.0 & 1) as usize
    }
}

/// Returns an account's key in the presence registry.
#[must_use]
pub fn of_account(account: &AccountId) -> AccountHash {
    AccountHash(hash(account.as_bytes()))
}

/// Returns the presence shard of an account.
#[must_use]
pub fn shard(account: &AccountId) -> ShardId {
    of_account(account).shard()
}

/// Returns which of a shard's two owners is an account's primary.
#[must_use]
pub fn writer(account: &AccountId) -> usize {
    of_account(account).writer()
}

/// Returns the rendezvous score of a node for a key: XXH3-64(key ‖ 0 ‖ node name).
#[must_use]
pub fn score(key: &[u8], node: &NodeName) -> u64 {
    let mut hasher = Xxh3::new();
    hasher.update(key);
    hasher.update(&[0]);
    hasher.update(node.as_bytes());
    hasher.digest()
}

/// Returns the node with the highest score; `None` only for an empty view. It ignores cutoffs, so work that
/// must reach anything outside the cluster is a [`crate::duty::Duty`] instead.
#[must_use]
pub fn best<'a>(key: &[u8], view: &'a View) -> Option<&'a NodeInfo> {
    highest(key, view.nodes().iter())
}

/// Returns the two owners of a presence shard: the node with the best score, and then the best other node, in
/// another zone if possible. A smaller view gives fewer.
#[must_use]
pub fn shard_owners(shard: ShardId, view: &View) -> SmallVec<[NodeName; SHARD_REPLICAS]> {
    two_best(&shard.to_bytes(), view.with_shards())
}

/// Returns the relay of a virtual room and its backup, chosen like the owners of a presence shard.
#[must_use]
pub fn virtual_room_owners(room: &VirtualRoomId, view: &View) -> SmallVec<[NodeName; SHARD_REPLICAS]> {
    two_best(room.as_bytes(), view.nodes().iter())
}

fn two_best<'a>(
    key: &[u8],
    nodes: impl Iterator<Item = &'a NodeInfo> + Clone,
) -> SmallVec<[NodeName; SHARD_REPLICAS]> {
    let mut owners = SmallVec::new();
    let Some(first) = highest(key, nodes.clone()) else {
        return owners;
    };
    owners.push(first.name.clone());
    let others = || nodes.clone().filter(|node| node.name != first.name);
    let elsewhere = highest(key, others().filter(|node| node.zone != first.zone));
    if let Some(second) = elsewhere.or_else(|| highest(key, others())) {
        owners.push(second.name.clone());
    }
    owners
}

/// The two owners of an account's presence shard, by their role for that account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccountOwners<'a> {
    /// Receives the account's writes and lookups; `None` only for an empty view.
    pub primary: Option<&'a NodeName>,
    /// Replicates the primary and takes over from it; `None` if the view has one node.
    pub follower: Option<&'a NodeName>,
}

/// Returns the owners of an account's presence shard. This is a cheap read of the view's table.
#[must_use]
pub fn shard_owners_of<'a>(account: &AccountId, view: &'a View) -> AccountOwners<'a> {
    owners_at(of_account(account), view)
}

/// Like [`shard_owners_of`], for an account that is already hashed.
#[must_use]
pub fn owners_at(place: AccountHash, view: &View) -> AccountOwners<'_> {
    match view.owners(place.shard()) {
        [first, Some(second)] if place.writer() == 1 => AccountOwners {
            primary: Some(second),
            follower: first,
        },
        [first, second] => AccountOwners {
            primary: first,
            follower: second,
        },
    }
}

/// Returns the conversation of two accounts: the first 16 bytes of SHA-256 of "d" ‖ 0 ‖ smaller ID ‖ 0 ‖
/// larger ID.
#[must_use]
pub fn direct_conversation(one: &AccountId, other: &AccountId) -> ConversationId {
    let (smaller, larger) = if one <= other { (one, other) } else { (other, one) };
    digest(&[b"d", smaller.as_bytes(), larger.as_bytes()])
}

/// Returns the conversation of a room: the first 16 bytes of SHA-256 of "r" ‖ 0 ‖ room ID.
#[must_use]
pub fn room_conversation(room: &RoomId) -> ConversationId {
    digest(&[b"r", room.as_bytes()])
}

/// Returns an account's system conversation: the first 16 bytes of SHA-256 of "s" ‖ 0 ‖ account ID.
#[must_use]
pub fn system_conversation(account: &AccountId) -> ConversationId {
    digest(&[b"s", account.as_bytes()])
}

/// Joins the parts by a zero byte and keeps the first half of their SHA-256.
fn digest(parts: &[&[u8]]) -> ConversationId {
    let mut hasher = Sha256::new();
    for (place, part) in parts.iter().enumerate() {
        if place > 0 {
            hasher.update([0]);
        }
        hasher.update(part);
    }
    let whole: [u8; 32] = hasher.finalize().into();
    let mut half = [0; 16];
    half.copy_from_slice(&whole[..16]);
    ConversationId(half)
}

/// Returns the node with the highest score. Ties go to the smaller name, so that all nodes agree.
pub(crate) fn highest<'a>(key: &[u8], nodes: impl Iterator<Item = &'a NodeInfo>) -> Option<&'a NodeInfo> {
    nodes
        .map(|node| (score(key, &node.name), node))
        .max_by(|(a, one), (b, other)| a.cmp(b).then_with(|| other.name.cmp(&one.name)))
        .map(|(_, node)| node)
}

#[cfg(test)]
mod tests;
