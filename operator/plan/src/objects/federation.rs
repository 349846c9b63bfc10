//! What `spec.federation` adds to a pod, and the addresses that its Services provide.

use std::{collections::BTreeMap, net::Ipv6Addr};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tim_crds::{
    TimCluster,
    cluster::{Advertise, ListenerName, ServiceType},
};

use super::{Source, meta::cluster_metadata, paths, pod::SECRET_MODE};
use crate::{
    action::SecretKind,
    federation::{SETTINGS_FILE, client_url},
    names, short_forms,
    trust::FEDERATION_KEY_FILE,
};

const VOLUME: &str = "tim-federation";

/// Returns the default advertised addresses. `load_balancers` has the host of each Service's load balancer,
/// by the Service's name. An address is absent while its load balancer is pending.
pub(super) fn default_addresses(
    cluster: &TimCluster,
    load_balancers: &BTreeMap<String, String>,
) -> Advertise {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let namespace = cluster.metadata.namespace.as_deref().unwrap_or("default");
    let type_of = |listener| cluster.spec.listener(listener).service.type_;
    let address = |service: String, listener| {
        let port = cluster.spec.listener(listener).port;
        if type_of(listener) != ServiceType::LoadBalancer {
            return Some(format!("{service}.{namespace}.svc:{port}"));
        }
        let host = load_balancers.get(&service)?;
        Some(match host.parse::<Ipv6Addr>() {
            Ok(_) => format!("[{host}]:{port}"),
            Err(_) => format!("{host}:{port}"),
        })
    };
    let mut spec = cluster.spec.federation.iter();
    let is_exposed = type_of(ListenerName::Border) != ServiceType::ClusterIP
        || spec.any(|spec| spec.advertise.border.is_some());
    // Users at other sites cannot resolve a Service's name.
    let client = address(names::client_service(name), ListenerName::Client)
        .filter(|_| !is_exposed || type_of(ListenerName::Client) == ServiceType::LoadBalancer);
    // The listener's certificate has the host's name, and not the load balancer's.
    let of_host = short_forms::address(cluster).map(|(host, port)| format!("wss://{host}:{port}/tim"));
    Advertise {
        border: address(names::border_service(name), ListenerName::Border),
        directory: address(names::directory_service(name), ListenerName::Directory),
        client_url: of_host.or_else(|| client.map(|address| client_url(cluster, &address))),
    }
}

pub(super) fn settings_secret(cluster: &TimCluster, settings: &str) -> Value {
    let name = names::federation_settings_secret(cluster.metadata.name.as_deref().unwrap_or_default());
    let data = json!({SETTINGS_FILE: STANDARD.encode(settings)});
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": cluster_metadata(cluster, &name), "data": data})
}

pub(super) fn settings_file(source: &Source<'_>) -> Option<String> {
    source.cluster.spec.federation.as_ref()?;
    Some(format!("{}/{SETTINGS_FILE}", paths::FEDERATION))
}

pub(super) fn mount(source: &Source<'_>) -> Option<Value> {
    source.cluster.spec.federation.as_ref()?;
    Some(json!({"name": VOLUME, "mountPath": paths::FEDERATION, "readOnly": true}))
}

pub(super) fn volume(source: &Source<'_>) -> Option<Value> {
    source.cluster.spec.federation.as_ref()?;
    let name = &source.intent.name;
    let file = |secret: String, file: &str| json!({"secret": {"name": secret, "items": [{"key": file, "path": file}]}});
    Some(json!({"name": VOLUME, "projected": {
        "defaultMode": SECRET_MODE,
        "sources": [
            file(names::secret(name, SecretKind::Federation), FEDERATION_KEY_FILE),
            file(names::federation_settings_secret(name), SETTINGS_FILE),
        ],
    }}))
}
