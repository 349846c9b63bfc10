//! The one limit on waits for Kubernetes: they continue while pods, TimClusters, TimRepartitions or
//! namespaces reach new states.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::api::ListParams;
use kube::{Api, Client, Resource, ResourceExt as _};
use serde_json::Value;
use tim_crds::{TimCluster, TimRepartition};
use tim_test_support::Progress;

use super::wait::Watched;

/// Interval between snapshots. Most waits end before the first.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(5);
/// An API server that takes longer than this shows no progress.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// Disables the timeout of `kubectl`, `helm` or `tim`, which counts total time. [`super::command::run`]
/// limits them instead.
pub const NO_TIMEOUT: &str = "--timeout=86400s";

/// Awaits `work` for as long as the cluster makes progress.
///
/// # Errors
/// The cluster has stalled; see [`Progress::observe`].
pub fn while_progressing<T>(work: impl Future<Output = T>) -> impl Future<Output = anyhow::Result<T>> {
    // Boxed, because every wait and command of a scenario would otherwise add both to the size of its future.
    let work = Box::pin(work);
    let stalled = Box::pin(until_stalled());
    async move {
        tokio::select! {
            done = work => Ok(done),
            stall = stalled => Err(stall),
        }
    }
}

async fn until_stalled() -> anyhow::Error {
    let mut progress = Progress::start();
    loop {
        tokio::time::sleep(SNAPSHOT_INTERVAL).await;
        let state = tokio::time::timeout(SNAPSHOT_TIMEOUT, snapshot()).await;
        if let Err(stall) = progress.observe(state.unwrap_or_default()) {
            return stall;
        }
    }
}

async fn snapshot() -> Vec<String> {
    // Another caller may have installed it already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let Ok(client) = Client::try_default().await else {
        return Vec::new();
    };
    let mut states = statuses::<Pod>(&client).await;
    states.extend(statuses::<TimCluster>(&client).await);
    states.extend(statuses::<TimRepartition>(&client).await);
    states.extend(statuses::<Namespace>(&client).await);
    states
}

/// Returns the name and status of every object of a kind, or nothing if the kind is not installed.
async fn statuses<K: Watched + Resource<DynamicType = ()>>(client: &Client) -> Vec<String> {
    let list = Api::<K>::all(client.clone()).list(&ListParams::default()).await;
    let describe = |object: K| {
        let mut value = serde_json::to_value(&object).unwrap_or_default();
        remove_timestamps(&mut value);
        format!("{} {}", object.name_any(), value["status"])
    };
    list.into_iter().flatten().map(describe).collect()
}

/// A condition that flaps would otherwise look new each time.
fn remove_timestamps(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !name.ends_with("Time") && !name.ends_with("At"));
            fields.values_mut().for_each(remove_timestamps);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_timestamps),
        _ => {}
    }
}
