//! The Secrets of external services whose keys become files that nodes read.
//!
//! Kubernetes mounts each as a volume, `tim up` copies each into one directory, and `node.toml` names each
//! file. All of them are optional: without one, a node starts, reports that, and serves everything else.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tim_crds::TimClusterSpec;

use crate::{attachments::credential_files, objects::SECRET_MODE};

/// The volume in which a pod gets one Secret.
#[derive(Debug)]
pub(crate) struct Volume {
    pub(crate) name: &'static str,
    pub(crate) directory: &'static str,
    /// The section of `node.toml` under which nodes report a problem with the Secret.
    pub(crate) section: &'static str,
    /// The field of the spec that names the Secret.
    pub(crate) field: &'static str,
}

const REDIS: Volume = Volume {
    name: "tim-redis",
    directory: "/etc/tim/redis",
    section: "presence.redis",
    field: "spec.presence.redis",
};
pub(crate) const S3: Volume = Volume {
    name: "tim-s3",
    directory: "/etc/tim/s3",
    section: "attachments",
    field: "spec.attachments.s3",
};
const TURN: Volume = Volume {
    name: "tim-turn",
    directory: "/etc/tim/turn",
    section: "calls",
    field: "spec.calls.turn",
};
pub(crate) const VOLUMES: [Volume; 3] = [REDIS, S3, TURN];

/// One Secret that the spec names.
#[derive(Debug)]
pub struct SecretFiles<'a> {
    pub secret: &'a str,
    pub files: Vec<SecretFile<'a>>,
    pub(crate) volume: Volume,
}

/// One key of a Secret.
#[derive(Debug)]
pub struct SecretFile<'a> {
    pub key: &'a str,
    /// The file's name in the volume.
    mounted_as: &'static str,
    /// The file's name in the directory that it shares with those of other Secrets.
    pub copied_as: &'static str,
    /// The key of `node.toml` that holds the file's path.
    pub(crate) setting: String,
}

/// How the driver provides the files.
#[derive(Debug, Clone)]
pub enum Provision {
    /// Each Secret is a volume of the pod.
    Mounted,
    /// All files are copied to this directory.
    Copied(PathBuf),
}

/// Returns the Secrets that the spec names. Their order is part of the pod template, so add new ones last.
pub fn secret_files(spec: &TimClusterSpec) -> Vec<SecretFiles<'_>> {
    let mut all = Vec::new();
    if let Some(redis) = &spec.presence.redis {
        all.push(SecretFiles {
            secret: &redis.url_secret_ref.name,
            volume: REDIS,
            files: vec![SecretFile {
                key: &redis.url_secret_ref.key,
                mounted_as: "url",
                copied_as: "redis-url",
                setting: "presence.redis.url_file".into(),
            }],
        });
    }
    if let Some(s3) = &spec.attachments.s3
        && let Some(reference) = &s3.credentials_secret_ref
    {
        let files = credential_files(reference).map(|file| SecretFile {
            key: file.key,
            mounted_as: file.name,
            copied_as: file.name,
            setting: format!("attachments.s3.{}", file.setting),
        });
        all.push(SecretFiles {
            secret: &reference.name,
            volume: S3,
            files: files.into(),
        });
    }
    if let Some(turn) = &spec.calls.turn {
        all.push(SecretFiles {
            secret: &turn.secret_ref.name,
            volume: TURN,
            files: vec![SecretFile {
                key: &turn.secret_ref.key,
                mounted_as: "secret",
                copied_as: "turn-secret",
                setting: "calls.turn_secret_file".into(),
            }],
        });
    }
    all
}

impl SecretFiles<'_> {
    /// Returns where a node finds one of the files.
    pub(crate) fn path(&self, file: &SecretFile<'_>, provision: &Provision) -> PathBuf {
        match provision {
            Provision::Mounted => Path::new(self.volume.directory).join(file.mounted_as),
            Provision::Copied(directory) => directory.join(file.copied_as),
        }
    }

    pub(crate) fn pod_mount(&self) -> Value {
        json!({"name": self.volume.name, "mountPath": self.volume.directory, "readOnly": true})
    }

    pub(crate) fn pod_volume(&self) -> Value {
        let files = self.files.iter();
        let items: Value = files
            .map(|file| json!({"key": file.key, "path": file.mounted_as}))
            .collect();
        json!({"name": self.volume.name, "secret": {
            "secretName": self.secret,
            "defaultMode": SECRET_MODE,
            "items": items,
            "optional": true,
        }})
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tim_config::NodeConfig;
    use tim_crds::TimCluster;

    use super::*;
    use crate::objects::{NODE_TOML, desired};

    /// Returns the pod spec and node.toml.
    fn plan(spec: Value) -> (Value, String) {
        let cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
        let desired = desired(&cluster, "tim:1", &BTreeMap::new());
        let secret = desired.ids().find(|id| id.kind == "Secret").unwrap();
        let node_toml = desired
            .secret_data(&secret.name)
            .unwrap()
            .remove(NODE_TOML)
            .unwrap();
        (
            desired.template()["spec"].clone(),
            String::from_utf8(node_toml).unwrap(),
        )
    }

    /// Returns the path at which the container sees a key of a Secret.
    fn mounted(pod: &Value, secret: &str, key: &str) -> PathBuf {
        let find = |list: &Value, pointer: &str, wanted: &str| {
            let mut items = list.as_array().unwrap().iter();
            items
                .find(|item| item.pointer(pointer) == Some(&json!(wanted)))
                .cloned()
                .unwrap()
        };
        let volume = find(&pod["volumes"], "/secret/secretName", secret);
        let item = find(&volume["secret"]["items"], "/key", key);
        let mount = find(
            &pod["containers"][0]["volumeMounts"],
            "/name",
            volume["name"].as_str().unwrap(),
        );
        Path::new(mount["mountPath"].as_str().unwrap()).join(item["path"].as_str().unwrap())
    }

    #[test]
    fn each_key_is_mounted_where_the_node_reads_it() {
        let (pod, node_toml) = plan(json!({
            "presence": {"redis": {"urlSecretRef": {"name": "cache"}}},
            "calls": {"turn": {"urls": ["turn:turn.example"], "secretRef": {"name": "coturn"}}},
            "attachments": {"s3": {"bucket": "files", "region": "eu-west-1", "credentialsSecretRef": {"name": "keys"}}},
        }));
        let config: NodeConfig = toml::from_str(&node_toml).unwrap();
        let s3 = config.attachments.s3;
        assert_eq!(config.presence.redis.url_file, mounted(&pod, "cache", "url"));
        assert_eq!(config.calls.turn_secret_file, mounted(&pod, "coturn", "secret"));
        assert_eq!(s3.access_key_id_file, mounted(&pod, "keys", "AWS_ACCESS_KEY_ID"));
        assert_eq!(
            s3.secret_access_key_file,
            mounted(&pod, "keys", "AWS_SECRET_ACCESS_KEY")
        );
        assert_eq!(config.calls.turn_urls, ["turn:turn.example"]);
        assert_eq!((s3.bucket.as_str(), s3.region.as_str()), ("files", "eu-west-1"));
        // Released nodes reject these keys, so their defaults must be absent.
        for key in ["credentials", "virtual", "checksum"] {
            assert!(!node_toml.contains(key), "{node_toml}");
        }
    }

    #[test]
    fn bucket_with_a_role_mounts_nothing() {
        let s3 = json!({"bucket": "files", "credentials": "WebIdentity", "virtualHostedStyle": true, "checksum": "SHA256"});
        let (pod, node_toml) = plan(json!({"attachments": {"s3": s3}}));
        let s3 = toml::from_str::<NodeConfig>(&node_toml).unwrap().attachments.s3;
        assert_eq!(
            json!([s3.credentials, s3.virtual_hosted_style, s3.checksum]),
            json!(["web_identity", true, "sha256"])
        );
        assert!(!pod.to_string().contains(S3.name));
    }

    /// Released nodes reject the sections.
    #[test]
    fn unused_services_leave_no_trace() {
        let (pod, node_toml) = plan(json!({"presence": {}, "calls": {}, "attachments": {}}));
        for volume in VOLUMES {
            assert!(!pod.to_string().contains(volume.name));
            assert!(!node_toml.contains(volume.section), "{node_toml}");
        }
    }
}
