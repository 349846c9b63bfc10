//! Generates and validates a cluster's keys and certificates, and defines the files that nodes read them
//! from.
//!
//! The operator stores them in Secrets, the local supervisor in files. Randomness comes from the operating
//! system and the time from the caller. Private keys are zeroized on drop and have no `Debug` output.

mod authority;
mod keys;
#[cfg(test)]
mod tests;

pub use authority::{Authority, Holder, Leaf, inspect};
pub(crate) use keys::decode_keys;
pub use keys::{
    STORAGE_KEYS_MAX, append_storage_keys, count_storage_keys, new_administrator_token,
    new_database_password, new_federation_key, new_key_ring, new_link_key, new_storage_key,
};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Secret;

use crate::observed::Certificate;

/// File name of the key ring, in the Secret and on the node.
pub const KEY_RING_FILE: &str = "keyring.toml";
/// File with the storage key.
pub const STORAGE_KEY_FILE: &str = "storage.key";
/// File with the key from which the data centres derive their mutual TLS.
pub const LINK_KEY_FILE: &str = "link.key";
/// File with the seed of the cluster's Ed25519 key.
pub const FEDERATION_KEY_FILE: &str = "cluster.key";
/// File with the public key to which backups encrypt the storage key and the federation key.
pub const RECOVERY_KEY_FILE: &str = "recovery.pub";
/// File name of the first administrator's token, in the Secret and on the node.
pub const ADMINISTRATOR_TOKEN_FILE: &str = "token";
/// File with the CA bundle: the current certificate first, then earlier ones that leaf certificates may still
/// chain to.
pub const AUTHORITY_FILE: &str = "ca.crt";
/// File with the CA's private key. Nodes never receive it.
pub const AUTHORITY_KEY_FILE: &str = "ca.key";
/// File with the operator's certificate.
pub const OPERATOR_CERTIFICATE_FILE: &str = "operator.crt";
/// File with the operator's key.
pub const OPERATOR_KEY_FILE: &str = "operator.key";

/// File name of the certificate in a `kubernetes.io/tls` Secret and in the node's directory.
pub const LISTENER_CERTIFICATE_FILE: &str = "tls.crt";
/// File name of that certificate's private key.
pub const LISTENER_KEY_FILE: &str = "tls.key";

/// How long a node's certificate is valid.
const LEAF_VALIDITY: SignedDuration = SignedDuration::from_hours(90 * 24);
/// How long a CA is valid.
const AUTHORITY_VALIDITY: SignedDuration = SignedDuration::from_hours(10 * 365 * 24);
/// A CA is renewed this long before it expires.
const AUTHORITY_RENEWAL: SignedDuration = SignedDuration::from_hours(365 * 24);
/// Certificates are backdated by this much to allow for clock skew.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_mins(10);

/// A key or certificate could not be generated or parsed. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    /// Generation failed. Retrying helps only if the random number generator was the cause.
    #[error("cannot issue a certificate: {0}")]
    Make(#[from] rcgen::Error),
    /// A text is not PEM, or not a certificate. Lasts until the Secret or file is fixed.
    #[error("not a certificate: {0}")]
    Read(String),
    /// The system's random number generator failed. Retryable.
    #[error("the system random number generator failed")]
    Random,
}

/// The name and content of a file in a Secret.
type File<'a> = (&'static str, &'a [u8]);

/// Returns the certificate and key of a `kubernetes.io/tls` Secret. A missing file is empty.
pub fn listener_parts(secret: &Secret) -> (File<'_>, File<'_>) {
    let part = |name: &'static str| {
        let found = secret.data.as_ref().and_then(|data| data.get(name));
        (name, found.map_or(&[][..], |bytes| bytes.0.as_slice()))
    };
    (part(LISTENER_CERTIFICATE_FILE), part(LISTENER_KEY_FILE))
}

/// Returns the file name of a node's certificate.
pub fn certificate_file(node: &str) -> String {
    format!("{node}.crt")
}

/// Returns the file name of a node's private key.
pub fn key_file(node: &str) -> String {
    format!("{node}.key")
}

/// Returns when a certificate is due for renewal: after two thirds of its lifetime.
pub fn renew_at(certificate: Certificate) -> Timestamp {
    let lifetime = certificate.not_after.duration_since(certificate.not_before);
    certificate
        .not_before
        .checked_add(lifetime * 2 / 3)
        .unwrap_or(certificate.not_after)
}

/// Returns when a CA is due for renewal.
pub fn authority_renew_at(not_after: Timestamp) -> Timestamp {
    not_after.checked_sub(AUTHORITY_RENEWAL).unwrap_or(not_after)
}
