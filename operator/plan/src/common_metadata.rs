//! `spec.commonMetadata` on generated objects.
//!
//! An object that the operator applies as a whole gets it through [`add`]. Pods, volume claims and generated
//! keys get it at creation, and later changes through [`patch`].

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Map, Value, json};
use tim_crds::{TimCluster, cluster::CommonMetadata, labels::ANNOTATION_COMMON_KEYS};

type Entries = BTreeMap<String, String>;

/// Returns the labels and annotations to set. One more annotation lists their keys.
fn wanted(common: &CommonMetadata) -> [(&'static str, Entries); 2] {
    let mut annotations = common.annotations.clone();
    if !common.is_empty() {
        let keys = |entries: &Entries| entries.keys().cloned().collect::<Vec<_>>();
        let listed = json!({"annotations": keys(&common.annotations), "labels": keys(&common.labels)});
        annotations.insert(ANNOTATION_COMMON_KEYS.to_owned(), listed.to_string());
    }
    [("labels", common.labels.clone()), ("annotations", annotations)]
}

/// Returns the common metadata of pods, without the keys that `pod.overlay` sets or removes.
pub fn of_pods(cluster: &TimCluster) -> CommonMetadata {
    let overlay = cluster.spec.pod.overlay.get("metadata").unwrap_or(&Value::Null);
    let mut common = cluster.spec.common_metadata.clone();
    common
        .labels
        .retain(|key, _| overlay["labels"].get(key).is_none());
    common
        .annotations
        .retain(|key, _| overlay["annotations"].get(key).is_none());
    common
}

/// Returns the common metadata of volume claims and generated keys, which must not override their protection
/// from pruning.
pub fn of_retained(cluster: &TimCluster) -> CommonMetadata {
    let mut common = cluster.spec.common_metadata.clone();
    for (key, _) in crate::ownership::missing_prune_protection(&ObjectMeta::default()) {
        common.annotations.remove(key);
    }
    common
}

/// Adds `common` to the JSON of an object's metadata. The object's own entries take precedence.
pub fn add(common: &CommonMetadata, metadata: &mut Value) {
    for (section, entries) in wanted(common) {
        for (key, value) in entries {
            if metadata[section].get(&key).is_none() {
                metadata[section][&key] = value.into();
            }
        }
    }
}

/// As [`add`], for typed metadata.
pub fn add_typed(common: &CommonMetadata, metadata: &mut ObjectMeta) {
    let targets = [&mut metadata.labels, &mut metadata.annotations];
    for ((_, entries), target) in wanted(common).into_iter().zip(targets) {
        for (key, value) in entries {
            target.get_or_insert_default().entry(key).or_insert(value);
        }
    }
}

/// Returns the merge patch that gives a live object `common` and removes earlier common entries, or `None` if
/// it is up to date.
pub fn patch(common: &CommonMetadata, live: &ObjectMeta) -> Option<Value> {
    let listed = live
        .annotations
        .as_ref()
        .and_then(|all| all.get(ANNOTATION_COMMON_KEYS));
    let earlier = listed.and_then(|text| serde_json::from_str::<BTreeMap<String, Vec<String>>>(text).ok());
    let mut earlier = earlier.unwrap_or_default();
    earlier
        .entry("annotations".to_owned())
        .or_default()
        .push(ANNOTATION_COMMON_KEYS.to_owned());
    let mut metadata = Map::new();
    for ((section, entries), present) in wanted(common).into_iter().zip([&live.labels, &live.annotations]) {
        let keys = entries.keys().chain(earlier.get(section).into_iter().flatten());
        let changes: Map<String, Value> = keys
            .filter(|key| entries.get(*key) != present.as_ref().and_then(|present| present.get(*key)))
            .map(|key| (key.clone(), json!(entries.get(key))))
            .collect();
        if !changes.is_empty() {
            metadata.insert(section.to_owned(), changes.into());
        }
    }
    if metadata.is_empty() {
        return None;
    }
    metadata.insert("uid".to_owned(), json!(live.uid));
    Some(json!({"metadata": metadata}))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn common() -> impl Strategy<Value = CommonMetadata> {
        let entries = || prop::collection::btree_map("[abc]", "[xy]", 0..3);
        (entries(), entries()).prop_map(|(labels, annotations)| CommonMetadata { labels, annotations })
    }

    fn created_with(common: &CommonMetadata) -> ObjectMeta {
        let own = Some(Entries::from([("own".to_owned(), "kept".to_owned())]));
        let mut metadata = ObjectMeta {
            labels: own.clone(),
            annotations: own,
            ..ObjectMeta::default()
        };
        let mut untyped = json!(metadata);
        add(common, &mut untyped);
        add_typed(common, &mut metadata);
        assert_eq!(untyped, json!(metadata));
        metadata
    }

    proptest! {
        #[test]
        fn a_patched_object_equals_a_new_one(before in common(), after in common()) {
            let mut live = created_with(&before);
            let changes = patch(&after, &live);
            prop_assert_eq!(changes.is_none(), before == after);
            let changes = changes.unwrap_or_default();
            for (section, entries) in [("labels", &mut live.labels), ("annotations", &mut live.annotations)] {
                let entries = entries.get_or_insert_default();
                for (key, value) in changes["metadata"][section].as_object().into_iter().flatten() {
                    match value.as_str() {
                        Some(value) => entries.insert(key.clone(), value.to_owned()),
                        None => entries.remove(key),
                    };
                }
            }
            prop_assert_eq!(live, created_with(&after));
        }
    }
}
