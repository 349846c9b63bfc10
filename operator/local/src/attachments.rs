//! Copies the S3 credentials from their Secret to the files that nodes read.

use crate::directory::ClusterDirectory;
use crate::file::{Readers, remove_file, write_if_changed};
use crate::objects::{ObjectError, ObjectStore};
use k8s_openapi::api::core::v1::Secret;
use tim_crds::TimCluster;
use tim_plan::attachments::credential_files;

/// Removes a file if the Secret or its key is missing; the nodes report that. Without `spec.attachments.s3`
/// the files stay, because nodes of the previous revision may still need them.
pub(crate) fn write_credentials(
    store: &ObjectStore,
    directory: &ClusterDirectory,
    cluster: &TimCluster,
) -> Result<(), ObjectError> {
    let s3 = cluster.spec.attachments.s3.as_ref();
    let Some(reference) = s3.and_then(|s3| s3.credentials_secret_ref.as_ref()) else {
        return Ok(());
    };
    let secret = store.get::<Secret>(&reference.name)?;
    let data = secret.and_then(|secret| secret.data).unwrap_or_default();
    for (key, name) in credential_files(reference) {
        let file = directory.keys().join(name);
        match data.get(key) {
            Some(value) => drop(write_if_changed(&file, &value.0, Readers::Owner)?),
            None => remove_file(&file)?,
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

    #[test]
    fn credential_files_follow_the_secret() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path()).cluster("chat");
        let store = ObjectStore::new(folder.path().join(".tim/objects"));
        let reference = json!({"name": "keys", "accessKeyIdKey": "id"});
        let spec = json!({"attachments": {"s3": {"bucket": "files", "credentialsSecretRef": reference}}});
        let cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
        let mut secret = Secret::default();
        secret.metadata.name = Some("keys".into());
        secret.data = Some([("id".to_owned(), ByteString(b"AKIA".to_vec()))].into());
        store.apply(&secret, |_, _| {}).unwrap();
        write_credentials(&store, &directory, &cluster).unwrap();
        let file = directory.keys().join("access-key-id");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "AKIA");
        store.delete::<Secret>("keys").unwrap();
        write_credentials(&store, &directory, &cluster).unwrap();
        assert!(!file.exists());
    }
}
