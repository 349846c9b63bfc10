//! The record that the cluster has held data, which keeps lost databases from passing for new ones.
//!
//! It is a file beside the storage key, so it shares the fate of neither the databases nor the nodes'
//! volumes. On Kubernetes that directory is read-only, and the operator provides the file beside the DSNs.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use tim_config::{HELD_DATA_FILE, NodeConfig};
use tim_store::{Database, StoreError};

/// The places of the record.
#[derive(Debug)]
pub(super) struct HeldData {
    beside_key: PathBuf,
    from_operator: PathBuf,
}

impl HeldData {
    pub(super) fn new(config: &NodeConfig) -> Self {
        let name = format!("{}.held-data", config.node.cluster_id);
        Self {
            beside_key: config.trust.storage_key_file.with_file_name(name),
            from_operator: config.storage.dsn_directory.join(HELD_DATA_FILE),
        }
    }

    pub(super) fn exists(&self) -> bool {
        self.from_operator.exists() || self.beside_key.exists()
    }

    /// Refuses to found a cluster in an empty database if the record exists.
    pub(super) fn check_new(&self, database: &Database) -> Result<(), StoreError> {
        let record = if self.from_operator.exists() {
            "the annotation timcluster.io/held-data".to_owned()
        } else if self.beside_key.exists() {
            self.beside_key.display().to_string()
        } else {
            return Ok(());
        };
        Err(StoreError::HeldData {
            database: database.name().clone(),
            record,
        })
    }

    /// Writes the record, unless it exists.
    pub(super) async fn save(&self) {
        if self.exists() {
            return;
        }
        let path = self.beside_key.clone();
        let create = move || -> io::Result<()> { std::fs::File::create(path)?.sync_all() };
        let path = self.beside_key.display();
        match tokio::task::spawn_blocking(create).await {
            Ok(Err(error)) if error.kind() == ErrorKind::ReadOnlyFilesystem => {
                tracing::info!(
                    "{path} is on a read-only file system; create it, unless the operator runs this node"
                );
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot create {path}, so lost databases would look like new ones");
            }
            _ => {}
        }
    }
}
