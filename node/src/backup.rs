//! Connects `tim-backup` to the node's configuration.

use std::sync::Arc;
use tim_backup::Cluster;
use tim_config::NodeConfig;

/// Describes the cluster of `config`. `federation_id` is its ID in its network.
pub(crate) fn cluster(config: &NodeConfig, federation_id: Option<String>) -> Cluster {
    let data_center = config.data_center.clone();
    Cluster {
        id: config.node.cluster_id.clone(),
        attachments: config.attachments.clone(),
        federation_id,
        tuning: tim_backup::Tuning::default(),
        data_center: Arc::new(move |copies: &[String]| {
            tim_node_border::link::restored_record(copies, &data_center)
        }),
    }
}
