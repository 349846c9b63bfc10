//! Copies the Redis URL from its Secret to the file that nodes read.

use crate::directory::ClusterDirectory;
use crate::file::{Readers, remove_file, write_if_changed};
use crate::objects::{ObjectError, ObjectStore};
use k8s_openapi::api::core::v1::Secret;
use std::path::{Path, PathBuf};
use tim_crds::TimCluster;

pub(crate) fn url_file(directory: &ClusterDirectory) -> PathBuf {
    directory.keys().join("redis-url")
}

/// Without `spec.presence.redis` the file stays, because nodes of the previous revision may still need it.
pub(crate) fn write(
    store: &ObjectStore,
    directory: &ClusterDirectory,
    cluster: &TimCluster,
) -> Result<(), ObjectError> {
    let Some(redis) = &cluster.spec.presence.redis else {
        return Ok(());
    };
    let reference = &redis.url_secret_ref;
    copy_secret(store, &reference.name, &reference.key, &url_file(directory))
}

/// Removes the file if the Secret or its key is missing; the nodes report that.
pub(crate) fn copy_secret(
    store: &ObjectStore,
    name: &str,
    key: &str,
    file: &Path,
) -> Result<(), ObjectError> {
    let secret = store.get::<Secret>(name)?;
    match secret.and_then(|secret| secret.data?.remove(key)) {
        Some(value) => drop(write_if_changed(file, &value.0, Readers::Owner)?),
        None => remove_file(file)?,
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::LocalDirectory;
    use k8s_openapi::ByteString;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn redis_url_file_follows_the_secret_and_is_private() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path()).cluster("chat");
        let store = ObjectStore::new(folder.path().join(".tim/objects"));
        let spec = serde_json::json!({"presence": {"redis": {"urlSecretRef": {"name": "cache"}}}});
        let cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
        let mut secret = Secret::default();
        secret.metadata.name = Some("cache".into());
        secret.data = Some([("url".to_owned(), ByteString(b"redis://cache".to_vec()))].into());
        store.apply(&secret, |_, _| {}).unwrap();
        write(&store, &directory, &cluster).unwrap();
        let file = url_file(&directory);
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "redis://cache");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0);
        store.delete::<Secret>("cache").unwrap();
        write(&store, &directory, &cluster).unwrap();
        assert!(!file.exists());
    }
}
