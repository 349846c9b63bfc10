//! Waits until the node's certificate and key files exist and are valid, and then reloads them.

use super::build::RETRY;
use crate::storage_key;
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_cluster::tls::{PeerIdentity, TrustFiles, TrustReloader};
use tim_config::NodeConfig;
use tim_core::id::NodeName;
use tim_node_network::Identity;
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
use tim_node_runtime::periodic::Periodic;
use tim_store::StorageKeys;
use tokio::time::Instant;

/// Waits for the certificates and keys, and returns them.
pub(super) async fn secrets(
    config: &NodeConfig,
    name: &NodeName,
    health: &HealthRegistry,
) -> (TrustReloader, StorageKeys) {
    let reloader = wait_for(health, Component::Trust, || trust(config, name)).await;
    let file = &config.trust.storage_key_file;
    let retired = config.trust.retired_storage_keys;
    let keys = wait_for(health, Component::Trust, || storage_key::load(file, retired)).await;
    (reloader, keys)
}

/// Reloads the certificate and the key ring until the process ends.
pub(super) async fn follow(reloader: TrustReloader, interval: Duration, health: Arc<HealthRegistry>) {
    let reloader = Arc::new(Mutex::new(reloader));
    Periodic::new(&health, "trust files", interval)
        .delayed()
        .run_with(false, |has_failed, _| {
            reload(Arc::clone(&reloader), &health, has_failed)
        })
        .await;
}

#[tim_macros::boxed]
async fn reload(
    reloader: Arc<Mutex<TrustReloader>>,
    health: &HealthRegistry,
    has_failed: &mut bool,
) -> Result<(), Report> {
    let now = Instant::now();
    let is_serving = health.is_ready();
    // Reading may block on an unresponsive disk. An error means that the runtime is shutting down.
    if let Ok(outcome) = tokio::task::spawn_blocking(move || reloader.lock().look(now, is_serving)).await {
        // The certificate and its key are not written at the same instant.
        let is_lasting = std::mem::replace(has_failed, outcome.material.is_some());
        health.observe_input("trust.tls_directory", outcome.material.filter(|_| is_lasting));
        health.observe_input("trust.keyring_file", outcome.key_ring);
    }
    Ok(())
}

/// Waits for the cluster's key if the section `[federation]` is present.
pub(super) async fn federation_identity(config: &NodeConfig, health: &HealthRegistry) -> Option<Identity> {
    let federation = Some(&config.federation).filter(|federation| federation.is_enabled())?;
    let read = |file: &Path| Identity::load(&federation.network, file);
    // The network reloads the file, and reports one that is not this cluster's key.
    let load = || match (read(&federation.key_file), federation.key_file.read_copy(read)) {
        (Ok(identity), Some(copy)) if identity.id() == copy.id() => Ok(identity),
        (_, Some(copy)) => Ok(copy),
        (identity, None) => identity,
    };
    Some(wait_for(health, Component::Trust, load).await)
}

/// Retries `attempt` until it succeeds, and reports its failure as a health problem meanwhile.
async fn wait_for<T>(
    health: &HealthRegistry,
    place: Component,
    attempt: impl Fn() -> Result<T, Report>,
) -> T {
    loop {
        match attempt() {
            Ok(value) => {
                health.clear(&place);
                return value;
            }
            Err(report) => health.raise(place.clone(), Effect::NotReady, report),
        }
        tokio::time::sleep(RETRY).await;
    }
}

fn trust(config: &NodeConfig, name: &NodeName) -> Result<TrustReloader, Report> {
    let files = TrustFiles {
        tls_directory: config.trust.tls_directory.to_path_buf(),
        stem: name.as_str().to_owned(),
        identity: PeerIdentity::Node {
            cluster_id: config.node.cluster_id.clone(),
            name: name.clone(),
        },
        keyring_file: config.trust.keyring_file.to_path_buf(),
    };
    TrustReloader::load(files).map_err(|error| Report::new(error.cause(), error.to_string()))
}
