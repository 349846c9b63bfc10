//! The catalogue says which objects hold a backup's rows and files. The order of all fields is part of the
//! format.

use crate::{Chunk, Inventory, Object};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalogue {
    /// By the table's code and the chunk's position, which only a writer interprets.
    pub chunks: BTreeMap<(i16, Vec<u8>), Chunk>,
    /// By their first slot.
    pub shards: BTreeMap<u32, Shard>,
    /// The attachments that were deleted before their file could be copied. A restore skips their rows.
    pub omitted: BTreeSet<[u8; 16]>,
    /// By database, the proof that stamps are comparable. Only a writer interprets it.
    pub witnesses: BTreeMap<String, (u64, u64)>,
}

/// The attachments' files in a range of slots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// Holds the [`Files`].
    pub list: Object,
    /// The objects in the list.
    pub inventory: Inventory,
}

/// Files by their attachment's ID.
pub type Files = BTreeMap<[u8; 16], File>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// The bytes as the attachment store holds them.
    pub content: Object,
    /// The start of the key that decrypts them, or `None` if they are damaged.
    pub key_prefix: Option<[u8; 8]>,
}

impl Catalogue {
    /// Returns all objects that it refers to.
    #[must_use]
    pub fn inventory(&self) -> Inventory {
        let mut inventory = Inventory::default();
        for layer in self.chunks.values().flat_map(|chunk| &chunk.layers) {
            inventory.add(layer.delta);
            if let Some(rows) = layer.rows {
                inventory.add(rows);
            }
        }
        for shard in self.shards.values() {
            inventory.add(shard.list);
            inventory.merge(&shard.inventory);
        }
        inventory
    }

    /// Returns the number of rows that a restore writes.
    #[must_use]
    pub fn rows(&self) -> u64 {
        let stored: u64 = self.chunks.values().map(|chunk| chunk.rows).sum();
        stored.saturating_sub(self.omitted.len() as u64)
    }
}
