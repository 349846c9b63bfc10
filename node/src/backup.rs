//! Connects `tim-backup` to the node's configuration.

use crate::storage_key;
use std::path::Path;
use std::sync::Arc;
use tim_backup::{Cluster, KeyFiles};
use tim_catalogue::{Report, configuration};
use tim_config::NodeConfig;
use tim_federation::KeyFile;
use tim_store::Store;

/// Describes the cluster of `config`. `federation_id` is its ID in its network.
pub(crate) fn cluster(config: &NodeConfig, federation_id: Option<String>) -> Cluster {
    let data_center = config.data_center.clone();
    let storage_key = config.trust.storage_key_file.clone();
    let federation_key = federation_id
        .clone()
        .map(|id| (config.federation.key_file.clone(), id));
    let keys = move |store: &Store| {
        let federation = federation_key.as_ref();
        let federation = federation.map(|(file, id)| file.read_or_copy(|path| read_federation_key(path, id)));
        Ok(KeyFiles {
            storage: storage_key::export(&storage_key, store)?,
            federation: federation.transpose()?,
        })
    };
    Cluster {
        keys: Arc::new(keys),
        recovery_key: String::new(),
        id: config.node.cluster_id.clone(),
        attachments: config.attachments.clone(),
        federation_id,
        tuning: tim_backup::Tuning::default(),
        data_center: Arc::new(move |copies: &[String]| {
            tim_node_border::link::restored_record(copies, &data_center)
        }),
    }
}

/// Returns the file's text if it holds the key of the cluster `id`.
fn read_federation_key(path: &Path, id: &str) -> Result<String, Report> {
    let unreadable = |reason: String| {
        Report::new(
            &configuration::UNREADABLE_FILE,
            format!("{}: {reason}", path.display()),
        )
    };
    let text = tim_config::text::read(path).map_err(|error| unreadable(error.to_string()))?;
    let file = KeyFile::parse(&text).map_err(|error| unreadable(error.to_string()))?;
    if file.cluster().to_string() != id {
        return Err(unreadable("it holds another cluster's key".to_owned()));
    }
    Ok(text)
}
