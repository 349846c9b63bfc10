//! The storage key ring: its file, and the rotation that a new line in it starts.

mod coordinator;
mod file;

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use tim_core::id::DatabaseName;
use tim_node_runtime::databases::Databases;
use tim_status::StorageKey;
use tim_store::keys::KeyTag;
use tim_store::rotation::{self, KeyState};

pub(crate) use coordinator::Coordinator;
pub(crate) use file::{export, follow, load};

/// State shared by the file watcher, the coordinator and the status.
#[derive(Debug, Default)]
pub(crate) struct Rotation {
    newest_key: AtomicU64,
    activity: Mutex<String>,
}

impl Rotation {
    /// Returns the tag of the last key in the file. Its generation is 0 while the file is unusable.
    pub(crate) fn newest_key(&self) -> KeyTag {
        KeyTag(self.newest_key.load(Ordering::Relaxed))
    }

    pub(crate) fn status(&self, databases: &Databases) -> StorageKey {
        let states = states(databases);
        let lowest = |field: fn(KeyState) -> u32| {
            let generations = states.iter().map(|(_, state)| state.map_or(0, field));
            generations.min().unwrap_or(0)
        };
        StorageKey {
            loaded: rotation::key_count(databases.store()),
            active: lowest(|state| state.active),
            completed: lowest(|state| state.completed),
            activity: self.activity.lock().clone(),
        }
    }
}

/// Returns the last known state of each declared database.
pub(crate) fn states(databases: &Databases) -> Vec<(DatabaseName, Option<KeyState>)> {
    let states = databases.declared().into_iter().map(|name| {
        let database = databases.store().database(&name).ok();
        (name, database.and_then(|database| rotation::key_state(&database)))
    });
    states.collect()
}
