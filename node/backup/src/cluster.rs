//! The cluster settings that a backup needs besides the databases.

use crate::objects::Objects;
use std::sync::Arc;
use tim_backup_format::{EncryptedKeys, KeyFiles, RecoveryPublicKey};
use tim_blobs::Retries;
use tim_catalogue::{Report, storage};
use tim_store::Store;

/// Takes the copies of a data centre's record, and returns the record to restore. Fails if they cannot be
/// restored here.
pub type DataCenterRule = Arc<dyn Fn(&[String]) -> Result<Option<Vec<u8>>, Report> + Send + Sync>;

/// Reads the cluster's key files. Fails unless they have every key that the store has loaded.
pub type KeyReader = Arc<dyn Fn(&Store) -> Result<KeyFiles, Report> + Send + Sync>;

/// The cluster that is backed up or restored.
#[derive(Clone)]
pub struct Cluster {
    /// `node.cluster_id`.
    pub id: String,
    /// Its attachment store.
    pub attachments: tim_config::Attachments,
    /// Its ID in its network, if it federates.
    pub federation_id: Option<String>,
    /// See [`DataCenterRule`].
    pub data_center: DataCenterRule,
    pub tuning: crate::Tuning,
    /// See [`KeyReader`].
    pub keys: KeyReader,
    /// The text of its public recovery key. Empty if it has none.
    pub recovery_key: String,
}

impl Cluster {
    /// Encrypts the cluster's keys to its recovery key. A failure is only logged, because a backup without
    /// them is better than none.
    pub(crate) fn encrypt_keys(&self, store: &Store, backup: &str) -> Option<EncryptedKeys> {
        if self.recovery_key.is_empty() {
            return None;
        }
        let malformed = || "the public recovery key is malformed".to_owned();
        let encrypt = || {
            let public = RecoveryPublicKey::parse(&self.recovery_key).ok_or_else(malformed)?;
            let files = (self.keys)(store).map_err(|report| report.observed().to_owned())?;
            public
                .encrypt(&files, backup, rand::random())
                .map_err(|_| malformed())
        };
        let code = storage::RECOVERY_KEY_UNUSABLE.code;
        encrypt()
            .inspect_err(|reason| tracing::warn!(code, "the backup lacks the cluster's keys: {reason}"))
            .ok()
    }

    /// Opens the attachment store, if one is configured.
    pub(crate) fn attachment_store(&self) -> Result<Option<Objects>, Report> {
        let config = &self.attachments;
        let open = || {
            Objects::open(
                &config.directory,
                &config.s3,
                Retries::Persistent,
                &storage::ATTACHMENT_STORE,
            )
        };
        config.is_enabled().then(open).transpose()
    }
}
