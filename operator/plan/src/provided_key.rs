//! The storage key of `spec.storageKeySecretRef`, which the operator only reads.

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Secret};
use tim_catalogue::{Report, kubernetes};
use tim_crds::{TimCluster, cluster::StorageKeySecret};

use crate::{
    action::SecretKind,
    names,
    trust::{STORAGE_KEY_FILE, count_storage_keys},
};

/// Returns the Secret and the key in it that hold the cluster's storage key, whether provided or generated.
pub fn location(cluster: &TimCluster) -> StorageKeySecret {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let provided = cluster.spec.storage_key_secret_ref.clone();
    provided.unwrap_or_else(|| StorageKeySecret {
        name: names::secret(name, SecretKind::Storage),
        key: STORAGE_KEY_FILE.to_owned(),
    })
}

/// Returns where the pod template still takes the storage key from, if the spec now names another place and
/// nodes have stored data.
pub fn previous_location(cluster: &TimCluster, set: &StatefulSet) -> Option<StorageKeySecret> {
    const VOLUME: &str = "storage";
    cluster.status.as_ref()?.partitions.as_ref()?;
    let overlay = cluster
        .spec
        .pod
        .overlay
        .get("spec")
        .and_then(|spec| spec["volumes"].as_array());
    if overlay
        .into_iter()
        .flatten()
        .any(|volume| volume["name"] == VOLUME)
    {
        return None;
    }
    let volumes = set.spec.as_ref()?.template.spec.as_ref()?.volumes.as_ref()?;
    let secret = volumes
        .iter()
        .find(|volume| volume.name == VOLUME)?
        .secret
        .as_ref()?;
    let mounted = StorageKeySecret {
        name: secret.secret_name.clone()?,
        key: secret.items.as_ref()?.first()?.key.clone(),
    };
    (mounted != location(cluster)).then_some(mounted)
}

/// Returns the text of the provided key ring.
///
/// # Errors
/// The Secret is missing or malformed (`TIM-K120`).
pub fn read<'a>(reference: &StorageKeySecret, secret: Option<&'a Secret>) -> Result<&'a [u8], Report> {
    let key = &reference.key;
    let secret = secret.ok_or_else(|| unusable(reference, "does not exist"))?;
    match secret.data.as_ref().and_then(|data| data.get(key)) {
        None => Err(unusable(reference, &format!("has no {key}"))),
        Some(ring) if count_storage_keys(&ring.0).is_none() => Err(unusable(
            reference,
            &format!("has a {key} that is not 32 bytes in base64"),
        )),
        Some(ring) => Ok(ring.0.as_slice()),
    }
}

/// Checks that `provided` begins with all keys of `used`, the ring with which the cluster may have encrypted
/// data.
///
/// # Errors
/// It lacks one of them (`TIM-K120`).
pub fn check_continues(reference: &StorageKeySecret, provided: &[u8], used: &[u8]) -> Result<(), Report> {
    let keys = |ring| crate::trust::decode_keys(ring).unwrap_or_default();
    if keys(provided).starts_with(&keys(used)) {
        return Ok(());
    }
    let report = unusable(
        reference,
        "does not begin with the storage keys that the cluster has used",
    );
    Err(report.with_remedy("copy those keys into the Secret, or revert spec.storageKeySecretRef"))
}

fn unusable(reference: &StorageKeySecret, reason: &str) -> Report {
    let observed = format!("spec.storageKeySecretRef: Secret {} {reason}", reference.name);
    Report::new(&kubernetes::PROVIDED_KEY_UNUSABLE, observed)
}
