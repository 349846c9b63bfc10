//! What `spec.dataCenter` adds to a pod and its configuration.

use serde_json::{Value, json};
use tim_crds::{TimCluster, cluster::ListenerName};

use super::{Source, paths, pod::SECRET_MODE};
use crate::{
    data_centers::{Endpoints, with_endpoints},
    names,
    trust::LINK_KEY_FILE,
};

const VOLUME: &str = "tim-link";

/// Fills in the members' addresses with the Services of the TimClusters in the same namespace.
pub(super) fn with_service_addresses(cluster: &TimCluster) -> TimCluster {
    let namespace = cluster.metadata.namespace.as_deref().unwrap_or("default");
    let address = |service: String, listener| {
        format!(
            "{service}.{namespace}.svc:{}",
            cluster.spec.listener(listener).port
        )
    };
    with_endpoints(cluster, |name| Endpoints {
        border: address(names::border_service(name), ListenerName::Border),
        client: address(names::client_service(name), ListenerName::Client),
    })
}

pub(super) fn mount(source: &Source<'_>) -> Option<Value> {
    source.cluster.spec.data_center.as_ref()?;
    Some(json!({"name": VOLUME, "mountPath": paths::LINK, "readOnly": true}))
}

/// Only the link key. Nodes read the cluster's own copy of the storage key, which an edit of the shared
/// Secret cannot change.
pub(super) fn volume(source: &Source<'_>) -> Option<Value> {
    let data_center = source.cluster.spec.data_center.as_ref()?;
    Some(json!({"name": VOLUME, "secret": {
        "secretName": data_center.secret_ref.name,
        "defaultMode": SECRET_MODE,
        "items": [{"key": LINK_KEY_FILE, "path": LINK_KEY_FILE}],
    }}))
}
