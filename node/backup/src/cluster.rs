//! The cluster settings that a backup needs besides the databases.

use crate::objects::Objects;
use std::sync::Arc;
use tim_blobs::Retries;
use tim_catalogue::{Report, storage};

/// Takes the copies of a data centre's record, and returns the record to restore. Fails if they cannot be
/// restored here.
pub type DataCenterRule = Arc<dyn Fn(&[String]) -> Result<Option<Vec<u8>>, Report> + Send + Sync>;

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
}

impl Cluster {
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
