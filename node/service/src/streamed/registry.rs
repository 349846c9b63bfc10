//! A node's open streams by name, and its stop requests that await an answer.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use tim_core::id::{AccountId, ConversationId};
use tokio::sync::oneshot;

/// Names a stream, and the message that it becomes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Name {
    pub(super) conversation: ConversationId,
    pub(super) writer: AccountId,
    pub(super) id: i64,
}

/// An open stream, as its readers see it.
pub(super) trait Stoppable: Send + Sync {
    /// Stops the stream if the reader is privileged or wrote the message that it replies to. Returns whether
    /// it did.
    fn stop(&self, reader: &AccountId, is_privileged: bool) -> bool;
}

/// Held by the stream of a name that is being stored.
pub(super) type StoreLock = Arc<tokio::sync::Mutex<()>>;

/// The streams of one name. A retry can overlap the stream that it repeats.
type Attempts = (Vec<Arc<dyn Stoppable>>, StoreLock);

#[derive(Default)]
pub(super) struct Registry {
    streams: Mutex<HashMap<Name, Attempts>>,
    /// By ticket. The answer is whether the reader may stop the stream.
    pub(super) requests: Mutex<HashMap<u64, oneshot::Sender<bool>>>,
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Registry").finish_non_exhaustive()
    }
}

impl Registry {
    pub(super) fn insert(&self, name: Name, stream: &Arc<dyn Stoppable>) -> StoreLock {
        let mut all = self.streams.lock();
        let (streams, lock) = all.entry(name).or_default();
        streams.push(Arc::clone(stream));
        Arc::clone(lock)
    }

    pub(super) fn remove(&self, name: &Name, stream: &Arc<dyn Stoppable>) {
        let mut all = self.streams.lock();
        if let Some((streams, _)) = all.get_mut(name) {
            streams.retain(|other| !Arc::ptr_eq(other, stream));
            if streams.is_empty() {
                all.remove(name);
            }
        }
    }

    pub(super) fn get(&self, name: &Name) -> Vec<Arc<dyn Stoppable>> {
        let all = self.streams.lock();
        all.get(name)
            .map(|(streams, _)| streams.clone())
            .unwrap_or_default()
    }
}
