//! The cached form of a snapshot. Its Kubernetes objects are kept as compressed JSON, which is many times
//! smaller than their Rust types.

use super::snapshot::Snapshot;
use flate2::{Compression, bufread::DeflateDecoder, write::DeflateEncoder};
use k8s_openapi::ByteString;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use kube::api::DynamicObject;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::mem::take;
use tim_crds::{TimBackup, TimRepartition};
use tim_plan::SecretKind;
use tim_plan::action::ObjectId;
use tim_plan::objects::SecretData;

/// A snapshot without its large parts, and their compressed JSON.
pub(super) struct Packed {
    pub(super) rest: Snapshot,
    object_ids: Vec<ObjectId>,
    secret_kinds: Vec<SecretKind>,
    compressed: Box<[u8]>,
}

/// Parts with similar content are adjacent, because the compression looks back only 32 KiB.
#[derive(Serialize, Deserialize)]
struct LargeParts {
    secrets: Vec<Secret>,
    /// In the order of [`secret_data`].
    secret_data: Vec<Vec<(String, ByteString)>>,
    objects: Vec<DynamicObject>,
    stateful_set: Option<StatefulSet>,
    pods: BTreeMap<String, Pod>,
    claims: BTreeMap<String, PersistentVolumeClaim>,
    repartitions: Vec<TimRepartition>,
    backups: Vec<TimBackup>,
}

impl Packed {
    /// Returns `None` if an object cannot be serialised, so that the snapshot is not cached.
    pub(super) fn new(snapshot: &Snapshot) -> Option<Self> {
        let mut rest = snapshot.clone();
        let (object_ids, objects) = take(&mut rest.objects).into_iter().unzip();
        let (secret_kinds, secrets) = take(&mut rest.secrets.found).into_iter().unzip();
        let secret_data = secret_data(&mut rest).map(take_files).collect();
        let parts = LargeParts {
            secrets,
            secret_data,
            objects,
            stateful_set: rest.stateful_set.take(),
            pods: take(&mut rest.pods),
            claims: take(&mut rest.claims),
            repartitions: take(&mut rest.repartitions),
            backups: take(&mut rest.backups),
        };
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(&serde_json::to_vec(&parts).ok()?).ok()?;
        Some(Self {
            rest,
            object_ids,
            secret_kinds,
            compressed: encoder.finish().ok()?.into(),
        })
    }

    pub(super) fn unpack(&self) -> Option<Snapshot> {
        let mut json = Vec::new();
        DeflateDecoder::new(&*self.compressed)
            .read_to_end(&mut json)
            .ok()?;
        let parts: LargeParts = serde_json::from_slice(&json).ok()?;
        let mut snapshot = Snapshot {
            objects: self.object_ids.iter().cloned().zip(parts.objects).collect(),
            stateful_set: parts.stateful_set,
            pods: parts.pods,
            claims: parts.claims,
            repartitions: parts.repartitions,
            backups: parts.backups,
            ..self.rest.clone()
        };
        snapshot.secrets.found = self.secret_kinds.iter().copied().zip(parts.secrets).collect();
        for (data, files) in secret_data(&mut snapshot).zip(parts.secret_data) {
            data.extend(files.into_iter().map(|(key, value)| (key, value.0)));
        }
        Some(snapshot)
    }
}

/// Returns the content of the Secrets that the snapshot holds without their metadata.
fn secret_data(snapshot: &mut Snapshot) -> impl Iterator<Item = &mut SecretData> {
    let referenced = snapshot.databases.referenced.values_mut();
    referenced
        .chain(snapshot.mounted.mounted.values_mut())
        .chain([&mut snapshot.databases.current, &mut snapshot.mounted.current])
}

fn take_files(data: &mut SecretData) -> Vec<(String, ByteString)> {
    let files = take(data).into_iter();
    files.map(|(key, value)| (key, ByteString(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn unpacking_returns_every_object_under_its_key() {
        let named = |name: &str| json!({"metadata": {"name": name}, "spec": {}});
        let object = |name: &str| (ObjectId::new("Service", name), from_value(named(name)).unwrap());
        let mut snapshot = Snapshot {
            objects: [object("chat"), object("chat-peers")].into(),
            stateful_set: from_value(json!({"metadata": {"name": "chat"}})).unwrap(),
            pods: [("chat-0".to_owned(), from_value(named("chat-0")).unwrap())].into(),
            claims: [("chat-0".to_owned(), from_value(named("data-chat-0")).unwrap())].into(),
            repartitions: vec![TimRepartition::new("split", Default::default())],
            has_waiting_objects: true,
            ..Snapshot::default()
        };
        let data = |byte: u8| SecretData::from([("key".to_owned(), vec![byte, 255])]);
        snapshot.databases.referenced.insert("d0".into(), data(0));
        snapshot.databases.current = data(1);
        snapshot.mounted.mounted.insert("files".into(), data(2));
        snapshot.mounted.current = data(3);
        let authority = from_value(json!({"metadata": {"name": "chat-ca"}})).unwrap();
        snapshot.secrets.found.insert(SecretKind::Authority, authority);
        let parts = |of: Snapshot| {
            (
                of.objects,
                of.stateful_set,
                of.pods,
                of.claims,
                json!(of.repartitions),
                of.secrets.found,
                [of.databases.referenced, of.mounted.mounted],
                [of.databases.current, of.mounted.current],
                of.has_waiting_objects,
            )
        };
        let unpacked = Packed::new(&snapshot).unwrap().unpack().unwrap();
        assert_eq!(parts(unpacked), parts(snapshot));
    }
}
