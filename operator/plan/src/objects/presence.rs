//! The volume with the URL of the Redis presence store.

use serde_json::{Value, json};

use super::{Source, paths, pod::SECRET_MODE};

const VOLUME: &str = "tim-redis";

/// The file name in [`paths::REDIS`].
pub(super) const URL_FILE: &str = "url";

pub(super) fn mount(source: &Source<'_>) -> Option<Value> {
    source.cluster.spec.presence.redis.as_ref()?;
    Some(json!({"name": VOLUME, "mountPath": paths::REDIS, "readOnly": true}))
}

/// Optional, so that a node starts without the Secret, reports that, and uses the embedded store until it
/// appears.
pub(super) fn volume(source: &Source<'_>) -> Option<Value> {
    let reference = &source.cluster.spec.presence.redis.as_ref()?.url_secret_ref;
    Some(json!({"name": VOLUME, "secret": {
        "secretName": reference.name,
        "defaultMode": SECRET_MODE,
        "items": [{"key": reference.key, "path": URL_FILE}],
        "optional": true,
    }}))
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeMap;

    use base64::{Engine as _, engine::general_purpose::STANDARD};
    use tim_config::NodeConfig;
    use tim_crds::TimCluster;

    use super::*;
    use crate::{intent::Intent, objects::desired};

    /// Returns the pod spec, node.toml and the revision.
    pub(crate) fn plan(spec: Value) -> (Value, String, String) {
        let cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
        let desired = desired(&cluster, "tim:1", &BTreeMap::new());
        let mut secrets = desired.ids().filter_map(|id| desired.get(id));
        let encoded = secrets.find_map(|object| object["data"]["node.toml"].as_str());
        let node_toml = String::from_utf8(STANDARD.decode(encoded.unwrap()).unwrap()).unwrap();
        let revision = Intent::new(&cluster, "tim:1", &BTreeMap::new()).revision;
        (
            desired.workload(1)["spec"]["template"]["spec"].clone(),
            node_toml,
            revision,
        )
    }

    #[test]
    fn redis_url_is_mounted_where_the_node_reads_it_and_changes_the_revision() {
        let (pod, node_toml, revision) =
            plan(json!({"presence": {"redis": {"urlSecretRef": {"name": "cache"}}}}));
        let named = |list: &Value| {
            let mut items = list.as_array().unwrap().iter();
            items.find(|item| item["name"] == VOLUME).cloned().unwrap()
        };
        let secret = &named(&pod["volumes"])["secret"];
        let mount = named(&pod["containers"][0]["volumeMounts"]);
        assert_eq!(
            (&secret["secretName"], &secret["items"][0]["key"]),
            (&json!("cache"), &json!("url"))
        );
        let file = std::path::Path::new(mount["mountPath"].as_str().unwrap())
            .join(secret["items"][0]["path"].as_str().unwrap());
        let config: NodeConfig = toml::from_str(&node_toml).unwrap();
        assert_eq!(config.presence.redis.url_file, file);

        // Released nodes reject the section, so it must be absent by default.
        let (pod, node_toml, embedded) = plan(json!({"presence": {}}));
        assert!(!pod.to_string().contains("redis") && !node_toml.contains("presence"));
        assert_ne!(revision, embedded);
    }
}
