//! Copies the storage key of `spec.storageKeySecretRef` to the file that nodes read.

use crate::directory::ClusterDirectory;
use crate::file::{Readers, read_optional, write_if_changed};
use crate::objects::{ObjectError, ObjectStore};
use k8s_openapi::api::core::v1::Secret;
use tim_catalogue::Report;
use tim_crds::TimCluster;
use tim_plan::provided_key::{check_continues, read};

/// A condition has no room for a separate remedy, and the catalogue's is for Kubernetes.
const FIRST_START: &str = "remove that field to get a generated key, or pass a second manifest with the Secret and a key from: openssl rand -base64 32";

/// Returns why the Secret cannot be used. A key that the file already has is never replaced or removed.
pub(crate) fn write(
    store: &ObjectStore,
    directory: &ClusterDirectory,
    cluster: &TimCluster,
) -> Result<Option<Report>, ObjectError> {
    let Some(reference) = &cluster.spec.storage_key_secret_ref else {
        return Ok(None);
    };
    let secret = store.get::<Secret>(&reference.name)?;
    let used = read_optional(&directory.storage_key())?.unwrap_or_default();
    let checked =
        read(reference, secret.as_ref()).and_then(|key| check_continues(reference, key, &used).map(|()| key));
    if let Ok(key) = &checked {
        write_if_changed(&directory.storage_key(), key, Readers::Owner)?;
    }
    Ok(checked.err().map(|report| {
        if secret.is_none() && used.is_empty() {
            Report::new(report.cause(), format!("{}; {FIRST_START}", report.observed()))
        } else {
            report
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::LocalDirectory;
    use k8s_openapi::ByteString;
    use serde_json::json;

    #[test]
    fn the_key_file_follows_the_secret_and_never_loses_a_key() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path()).cluster("chat");
        let store = ObjectStore::new(folder.path().join(".tim/objects"));
        let spec = json!({"storageKeySecretRef": {"name": "vault", "key": "ring"}});
        let cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
        let problem = || {
            write(&store, &directory, &cluster)
                .unwrap()
                .map(|report| report.to_string())
        };
        assert!(problem().unwrap().contains("does not exist; remove that field"));
        let [first, second] = ["A", "E"].map(|digit| format!("{}=\n", digit.repeat(43)));
        let both = format!("{first}{second}");
        for (ring, refusal, file) in [
            ("short", Some("not 32 bytes"), ""),
            (first.as_str(), None, first.as_str()),
            (second.as_str(), Some("does not begin with"), first.as_str()),
            (both.as_str(), None, both.as_str()),
            (first.as_str(), Some("does not begin with"), both.as_str()),
        ] {
            let mut secret = Secret::default();
            secret.metadata.name = Some("vault".into());
            secret.data = Some([("ring".to_owned(), ByteString(ring.into()))].into());
            store.apply(&secret, |_, _| {}).unwrap();
            let problem = problem();
            assert_eq!(problem.is_some(), refusal.is_some(), "{problem:?}");
            assert!(problem.unwrap_or_default().contains(refusal.unwrap_or_default()));
            assert_eq!(
                std::fs::read_to_string(directory.storage_key()).unwrap_or_default(),
                file
            );
        }
    }
}
