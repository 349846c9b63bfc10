//! Holds a bucket's access keys between requests, and tries new ones before a transfer needs them.

use std::sync::Arc;
use tim_blobs::StaticKeys;
use tim_config::reloaded::TRIAL_INTERVAL;
use tim_node_runtime::health::HealthRegistry;
use tokio::task::JoinHandle;

#[derive(Default)]
pub(super) struct BucketKeys {
    keys: Option<Arc<StaticKeys>>,
    trial: Option<JoinHandle<()>>,
}

impl BucketKeys {
    pub(super) fn follow(&mut self, health: &HealthRegistry, setting: &str, config: &tim_config::S3) {
        self.keys = Some(config)
            .filter(|config| config.is_enabled())
            .and_then(tim_blobs::static_keys);
        let Some(keys) = &self.keys else { return };
        health.watch(setting, keys);
        if keys.replacement().is_some() && self.trial.as_ref().is_none_or(JoinHandle::is_finished) {
            let config = config.clone();
            self.trial = Some(tokio::spawn(async move {
                tim_blobs::try_keys(&config).await;
                tokio::time::sleep(TRIAL_INTERVAL).await;
            }));
        }
    }
}
