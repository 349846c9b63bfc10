//! Copies the keys of [`secret_files`] from their Secrets to the files that nodes read.

use crate::directory::ClusterDirectory;
use crate::file::{Readers, remove_file, write_if_changed};
use crate::objects::{ObjectError, ObjectStore};
use k8s_openapi::api::core::v1::Secret;
use tim_crds::TimCluster;
use tim_plan::secret_files::secret_files;

/// Removes a file if its Secret or key is missing; the nodes report that. The files of a Secret that the spec
/// no longer names stay, because nodes of the previous revision may still need them.
pub(crate) fn write(
    store: &ObjectStore,
    directory: &ClusterDirectory,
    cluster: &TimCluster,
) -> Result<(), ObjectError> {
    for source in secret_files(&cluster.spec) {
        let secret = store.get::<Secret>(source.secret)?;
        let data = secret.and_then(|secret| secret.data).unwrap_or_default();
        for file in source.files {
            let path = directory.keys().join(file.copied_as);
            match data.get(file.key) {
                Some(value) => drop(write_if_changed(&path, &value.0, Readers::Owner)?),
                None => remove_file(&path)?,
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::LocalDirectory;
    use k8s_openapi::ByteString;
    use serde_json::json;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn files_follow_their_secrets_and_are_private() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path()).cluster("chat");
        let store = ObjectStore::new(folder.path().join(".tim/objects"));
        let keys = json!({"name": "keys", "accessKeyIdKey": "id"});
        let spec = json!({
            "presence": {"redis": {"urlSecretRef": {"name": "cache"}}},
            "calls": {"turn": {"urls": ["turn:a"], "secretRef": {"name": "coturn"}}},
            "attachments": {"s3": {"bucket": "files", "credentialsSecretRef": keys}},
        });
        let cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
        for (name, key, file) in [
            ("cache", "url", "redis-url"),
            ("coturn", "secret", "turn-secret"),
            ("keys", "id", "access-key-id"),
            ("keys", "AWS_SECRET_ACCESS_KEY", "secret-access-key"),
        ] {
            let mut secret = Secret::default();
            secret.metadata.name = Some(name.into());
            secret.data = Some([(key.to_owned(), ByteString(b"hush".to_vec()))].into());
            store.apply(&secret, |_, _| {}).unwrap();
            write(&store, &directory, &cluster).unwrap();
            let file = directory.keys().join(file);
            assert_eq!(std::fs::read_to_string(&file).unwrap(), "hush");
            assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0);
            store.delete::<Secret>(name).unwrap();
            write(&store, &directory, &cluster).unwrap();
            assert!(!file.exists());
        }
    }
}
