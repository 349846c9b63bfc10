//! The last snapshot of each cluster, kept until a watch reports a change or the operator writes.

use super::packed::Packed;
use super::snapshot::Snapshot;
use kube::runtime::reflector::ObjectRef;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tim_crds::TimCluster;

/// Bounds the effect of a change that no watch reported.
const AGE_MAX: Duration = Duration::from_secs(30 * 60);
/// Lifetime of a snapshot that depends on objects that are not watched.
const UNWATCHED_AGE_MAX: Duration = Duration::from_secs(10);
/// While a pod is missing or pending and no watch reports a change, the lifetime doubles up to this.
const WAITING_AGE_MAX: Duration = Duration::from_secs(5 * 60);

/// Receives a snapshot once it has been read. If the entry is invalidated during the read, the result is not
/// cached.
pub(super) type Slot = Arc<OnceLock<Packed>>;

struct Entry {
    /// UID and generation of the TimCluster, whose spec names the Secrets to read.
    spec: (Option<String>, Option<i64>),
    started: Instant,
    /// The lifetime if the snapshot has waiting objects.
    waiting_age_max: Duration,
    slot: Slot,
}

/// Snapshots by cluster.
#[derive(Default)]
pub(crate) struct Cache {
    entries: Mutex<HashMap<ObjectRef<TimCluster>, Entry>>,
}

impl Cache {
    /// Returns the snapshot of `cluster`, unless it may be out of date.
    pub(super) fn get(&self, cluster: &TimCluster) -> Option<Arc<Snapshot>> {
        let entries = self.entries.lock();
        let entry = entries.get(&ObjectRef::from_obj(cluster))?;
        let snapshot = &entry.slot.get()?.rest;
        let age_max = if snapshot.has_name_conflict || snapshot.managed.is_changing() {
            UNWATCHED_AGE_MAX
        } else if snapshot.has_waiting_objects {
            entry.waiting_age_max
        } else {
            AGE_MAX
        };
        let is_current = entry.spec == spec(cluster) && entry.started.elapsed() < age_max;
        let slot = is_current.then(|| Arc::clone(&entry.slot))?;
        // Parsing takes long enough to delay other clusters.
        drop(entries);
        slot.get()?.unpack().map(Arc::new)
    }

    /// Creates an empty entry. Call it before reading, so that a change during the read invalidates the
    /// result.
    pub(super) fn reserve(&self, cluster: &TimCluster) -> Slot {
        let slot = Slot::default();
        let key = ObjectRef::from_obj(cluster);
        let mut entries = self.entries.lock();
        entries.retain(|_, entry| entry.started.elapsed() < AGE_MAX);
        let expired = entries
            .get(&key)
            .filter(|entry| entry.spec == spec(cluster) && entry.slot.get().is_some());
        let entry = Entry {
            spec: spec(cluster),
            started: Instant::now(),
            waiting_age_max: expired.map_or(UNWATCHED_AGE_MAX, |entry| {
                WAITING_AGE_MAX.min(entry.waiting_age_max * 2)
            }),
            slot: Arc::clone(&slot),
        };
        entries.insert(key, entry);
        slot
    }

    /// Evicts the snapshot of one cluster.
    pub(crate) fn invalidate(&self, cluster: &ObjectRef<TimCluster>) {
        self.entries.lock().remove(cluster);
    }

    /// Evicts all snapshots, because a watch failed and may have missed changes.
    pub(crate) fn clear(&self) {
        self.entries.lock().clear();
    }
}

fn spec(cluster: &TimCluster) -> (Option<String>, Option<i64>) {
    (cluster.metadata.uid.clone(), cluster.metadata.generation)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn empty() -> Packed {
        Packed::new(&Snapshot::default()).unwrap()
    }

    #[test]
    fn a_snapshot_is_dropped_by_a_change_during_or_after_its_read() {
        let mut cluster = TimCluster::new("chat", Default::default());
        cluster.metadata.namespace = Some("eu".into());
        let watched = ObjectRef::new("chat").within("eu");
        let cache = Cache::default();
        let fill = |slot: Slot| assert!(slot.set(empty()).is_ok());

        let slot = cache.reserve(&cluster);
        cache.invalidate(&watched);
        fill(slot);
        assert!(cache.get(&cluster).is_none());

        fill(cache.reserve(&cluster));
        assert!(cache.get(&cluster).is_some());
        cache.invalidate(&watched);
        assert!(cache.get(&cluster).is_none());

        fill(cache.reserve(&cluster));
        cluster.metadata.generation = Some(2);
        assert!(cache.get(&cluster).is_none());
    }

    #[test]
    fn a_waiting_cluster_is_read_less_often_until_it_changes() {
        let cluster = TimCluster::new("chat", Default::default());
        let key = ObjectRef::from_obj(&cluster);
        let cache = Cache::default();
        let read = || {
            assert!(cache.reserve(&cluster).set(empty()).is_ok());
            cache.entries.lock()[&key].waiting_age_max.as_secs()
        };
        assert_eq!([(); 7].map(|()| read()), [10, 20, 40, 80, 160, 300, 300]);
        cache.invalidate(&key);
        assert_eq!(read(), 10);
    }
}
