//! The volume with the S3 credentials.

use serde_json::{Value, json};

use super::{Source, paths, pod::SECRET_MODE};
use crate::attachments::credential_files;

const VOLUME: &str = "tim-s3";

pub(super) fn mount(source: &Source<'_>) -> Option<Value> {
    volume(source)?;
    Some(json!({"name": VOLUME, "mountPath": paths::S3, "readOnly": true}))
}

/// Optional, so that a node starts without the Secret, reports that, and serves everything but attachments
/// until it appears.
pub(super) fn volume(source: &Source<'_>) -> Option<Value> {
    let s3 = source.cluster.spec.attachments.s3.as_ref()?;
    let reference = s3.credentials_secret_ref.as_ref()?;
    let items = credential_files(reference).map(|(key, path)| json!({"key": key, "path": path}));
    Some(json!({"name": VOLUME, "secret": {
        "secretName": reference.name,
        "defaultMode": SECRET_MODE,
        "items": items,
        "optional": true,
    }}))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tim_config::NodeConfig;

    use super::*;
    use crate::objects::presence::tests::plan;

    #[test]
    fn s3_credentials_are_mounted_where_the_node_reads_them_and_change_the_revision() {
        let s3 = json!({"bucket": "files", "region": "eu-west-1", "credentialsSecretRef": {"name": "keys"}});
        let (pod, node_toml, revision) = plan(json!({"attachments": {"s3": s3}}));
        let named = |list: &Value| {
            let mut items = list.as_array().unwrap().iter();
            items.find(|item| item["name"] == VOLUME).cloned().unwrap()
        };
        let volume = named(&pod["volumes"]);
        let mount = named(&pod["containers"][0]["volumeMounts"]);
        assert_eq!(volume["secret"]["secretName"], "keys");
        let file = |key: &str| {
            let mut items = volume["secret"]["items"].as_array().unwrap().iter();
            let item = items.find(|item| item["key"] == key).unwrap();
            Path::new(mount["mountPath"].as_str().unwrap()).join(item["path"].as_str().unwrap())
        };
        let s3 = toml::from_str::<NodeConfig>(&node_toml).unwrap().attachments.s3;
        assert_eq!((s3.bucket.as_str(), s3.region.as_str()), ("files", "eu-west-1"));
        assert_eq!(s3.access_key_id_file, file("AWS_ACCESS_KEY_ID"));
        assert_eq!(s3.secret_access_key_file, file("AWS_SECRET_ACCESS_KEY"));

        assert!(
            !["credentials", "virtual", "checksum"]
                .iter()
                .any(|key| node_toml.contains(key)),
            "{node_toml}"
        );

        let role = json!({"bucket": "files", "credentials": "WebIdentity", "virtualHostedStyle": true, "checksum": "SHA256"});
        let (pod, node_toml, _) = plan(json!({"attachments": {"s3": role}}));
        let s3 = toml::from_str::<NodeConfig>(&node_toml).unwrap().attachments.s3;
        assert_eq!(
            json!([s3.credentials, s3.virtual_hosted_style, s3.checksum]),
            json!(["web_identity", true, "sha256"])
        );
        assert!(!pod.to_string().contains(VOLUME));

        // Released nodes reject the section, so it must be absent by default.
        let (pod, node_toml, without) = plan(json!({"attachments": {}}));
        assert!(!pod.to_string().contains(VOLUME) && !node_toml.contains("attachments"));
        assert_ne!(revision, without);
    }
}
