//! Copies the TURN server's shared secret from its Secret to the file that nodes read.

use crate::directory::ClusterDirectory;
use crate::objects::{ObjectError, ObjectStore};
use crate::presence::copy_secret;
use std::path::PathBuf;
use tim_crds::TimCluster;

pub(crate) fn secret_file(directory: &ClusterDirectory) -> PathBuf {
    directory.keys().join("turn-secret")
}

/// Without `spec.calls.turn` the file stays, because nodes of the previous revision may still need it.
pub(crate) fn write(
    store: &ObjectStore,
    directory: &ClusterDirectory,
    cluster: &TimCluster,
) -> Result<(), ObjectError> {
    let Some(turn) = &cluster.spec.calls.turn else {
        return Ok(());
    };
    copy_secret(
        store,
        &turn.secret_ref.name,
        &turn.secret_ref.key,
        &secret_file(directory),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::LocalDirectory;
    use k8s_openapi::ByteString;
    use k8s_openapi::api::core::v1::Secret;

    #[test]
    fn turn_secret_file_follows_the_secret() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path()).cluster("chat");
        let store = ObjectStore::new(folder.path().join(".tim/objects"));
        let spec =
            serde_json::json!({"calls": {"turn": {"urls": ["turn:a"], "secretRef": {"name": "coturn"}}}});
        let cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
        let mut secret = Secret::default();
        secret.metadata.name = Some("coturn".into());
        secret.data = Some([("secret".to_owned(), ByteString(b"hush".to_vec()))].into());
        store.apply(&secret, |_, _| {}).unwrap();
        write(&store, &directory, &cluster).unwrap();
        assert_eq!(std::fs::read_to_string(secret_file(&directory)).unwrap(), "hush");
    }
}
