//! The storage key of `spec.storageKeySecretRef`, which the operator only reads.

use k8s_openapi::api::core::v1::Secret;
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

/// Checks that `provided` begins with all keys of `used`, the ring with which the cluster may have encrypted data.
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
    Err(report.with_remedy(
        "copy those keys into the Secret; if no data needs them, delete the generated key instead",
    ))
}

fn unusable(reference: &StorageKeySecret, reason: &str) -> Report {
    let observed = format!("spec.storageKeySecretRef: Secret {} {reason}", reference.name);
    Report::new(&kubernetes::PROVIDED_KEY_UNUSABLE, observed)
}
