//! The cached form of a snapshot. Its Kubernetes objects are kept as JSON, which is many times smaller than their Rust types.

use super::snapshot::Snapshot;
use std::mem::take;
use tim_plan::action::ObjectId;

/// A snapshot without its large objects, and their JSON.
pub(super) struct Packed {
    pub(super) rest: Snapshot,
    object_ids: Vec<ObjectId>,
    json: Box<[u8]>,
}

impl Packed {
    /// Returns `None` if an object cannot be serialised, so that the snapshot is not cached.
    pub(super) fn new(snapshot: &Snapshot) -> Option<Self> {
        let mut rest = snapshot.clone();
        let (object_ids, objects): (Vec<_>, Vec<_>) = take(&mut rest.objects).into_iter().unzip();
        let workload = (
            rest.stateful_set.take(),
            take(&mut rest.pods),
            take(&mut rest.claims),
        );
        let json = serde_json::to_vec(&(objects, workload)).ok()?.into();
        Some(Self {
            rest,
            object_ids,
            json,
        })
    }

    pub(super) fn unpack(&self) -> Option<Snapshot> {
        let (objects, (stateful_set, pods, claims)): (Vec<_>, _) = serde_json::from_slice(&self.json).ok()?;
        Some(Snapshot {
            objects: self.object_ids.iter().cloned().zip(objects).collect(),
            stateful_set,
            pods,
            claims,
            ..self.rest.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn unpacking_returns_every_object_under_its_key() {
        let named = |name: &str| json!({"metadata": {"name": name}, "spec": {}});
        let object = |name: &str| (ObjectId::new("Service", name), from_value(named(name)).unwrap());
        let snapshot = Snapshot {
            objects: [object("chat"), object("chat-peers")].into(),
            stateful_set: from_value(json!({"metadata": {"name": "chat"}})).unwrap(),
            pods: [("chat-0".to_owned(), from_value(named("chat-0")).unwrap())].into(),
            claims: [("chat-0".to_owned(), from_value(named("data-chat-0")).unwrap())].into(),
            has_waiting_objects: true,
            ..Snapshot::default()
        };
        let parts = |of: Snapshot| {
            (
                of.objects,
                of.stateful_set,
                of.pods,
                of.claims,
                of.has_waiting_objects,
            )
        };
        let unpacked = Packed::new(&snapshot).unwrap().unpack().unwrap();
        assert_eq!(parts(unpacked), parts(snapshot));
    }
}
