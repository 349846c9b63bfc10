//! The volume with the TURN server's shared secret.

use serde_json::{Value, json};

use super::{Source, paths, pod::SECRET_MODE};

const VOLUME: &str = "tim-turn";

/// The file name in [`paths::TURN`].
pub(super) const SECRET_FILE: &str = "secret";

pub(super) fn mount(source: &Source<'_>) -> Option<Value> {
    source.cluster.spec.calls.turn.as_ref()?;
    Some(json!({"name": VOLUME, "mountPath": paths::TURN, "readOnly": true}))
}

/// Optional, so that a missing Secret stops only relayed calls.
pub(super) fn volume(source: &Source<'_>) -> Option<Value> {
    let reference = &source.cluster.spec.calls.turn.as_ref()?.secret_ref;
    Some(json!({"name": VOLUME, "secret": {
        "secretName": reference.name,
        "defaultMode": SECRET_MODE,
        "items": [{"key": reference.key, "path": SECRET_FILE}],
        "optional": true,
    }}))
}

#[cfg(test)]
mod tests {
    use tim_config::NodeConfig;

    use super::*;
    use crate::objects::presence::tests::plan;

    #[test]
    fn turn_secret_is_mounted_where_the_node_reads_it_and_changes_the_revision() {
        let turn = json!({"urls": ["turn:turn.example"], "secretRef": {"name": "coturn"}});
        let (pod, node_toml, revision) = plan(json!({"calls": {"turn": turn}}));
        let named = |list: &Value| {
            let mut items = list.as_array().unwrap().iter();
            items.find(|item| item["name"] == VOLUME).cloned().unwrap()
        };
        let volume = named(&pod["volumes"]);
        let mount = named(&pod["containers"][0]["volumeMounts"]);
        let item = &volume["secret"]["items"][0];
        assert_eq!(volume["secret"]["secretName"], "coturn");
        assert_eq!(item["key"], "secret");
        let file =
            std::path::Path::new(mount["mountPath"].as_str().unwrap()).join(item["path"].as_str().unwrap());
        let config: NodeConfig = toml::from_str(&node_toml).unwrap();
        assert_eq!(config.calls.turn_secret_file, file);
        assert_eq!(config.calls.turn_urls, ["turn:turn.example"]);

        // Released nodes reject the section, so it must be absent by default.
        let (pod, node_toml, without) = plan(json!({"calls": {}}));
        assert!(!pod.to_string().contains(VOLUME) && !node_toml.contains("calls"));
        assert_ne!(revision, without);
    }
}
