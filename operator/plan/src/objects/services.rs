//! A cluster's Services.

use serde_json::{Value, json};
use tim_crds::cluster::{ListenerName, PEER_PORT, ServiceType};

use super::{
    Source,
    meta::{metadata, selector_labels, set_unless_empty},
};
use crate::names;

/// Label that the StatefulSet controller sets on each pod.
const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";

/// Headless. Includes unready pods, because nodes must find each other to become ready.
pub(super) fn nodes(source: &Source<'_>) -> Value {
    service(
        source,
        &names::nodes_service(&source.intent.name),
        json!({
            "clusterIP": "None",
            "publishNotReadyAddresses": true,
            "ports": [
                {"name": "peer", "port": PEER_PORT, "targetPort": "peer", "protocol": "TCP"},
                {"name": "gossip", "port": PEER_PORT, "targetPort": "gossip", "protocol": "UDP"},
            ],
        }),
    )
}

/// Routes clients to ready nodes only.
pub(super) fn client(source: &Source<'_>) -> Value {
    let protocol = if source.cluster.spec.listener(ListenerName::Client).tls {
        "kubernetes.io/wss"
    } else {
        "kubernetes.io/ws"
    };
    of_listener(
        source,
        &names::client_service(&source.intent.name),
        ListenerName::Client,
        "client",
        protocol,
    )
}

/// For the admin API and metrics.
pub(super) fn admin(source: &Source<'_>) -> Value {
    let protocol = if source.cluster.spec.listener(ListenerName::Admin).tls {
        "https"
    } else {
        "http"
    };
    of_listener(
        source,
        &names::admin_service(&source.intent.name),
        ListenerName::Admin,
        "admin",
        protocol,
    )
}

/// For other data centres or federated clusters.
pub(super) fn border(source: &Source<'_>) -> Option<Value> {
    let name = names::border_service(&source.intent.name);
    let mut service = between_clusters(source, &name, ListenerName::Border)?;
    if source.cluster.spec.data_center.is_some() {
        // A data centre becomes ready only after it has exchanged data with its peers.
        service["spec"]["publishNotReadyAddresses"] = true.into();
    }
    Some(service)
}

/// For the directory and the relays, on the first node until [`select_pod`] changes that. It includes the
/// unready pod, because a peer dials back as soon as the node connects to it.
pub(super) fn directory(source: &Source<'_>) -> Option<Value> {
    let name = names::directory_service(&source.intent.name);
    let mut service = between_clusters(source, &name, ListenerName::Directory)?;
    let relays = source
        .cluster
        .spec
        .federation
        .iter()
        .flat_map(tim_crds::cluster::Federation::relay_ports);
    service["spec"]["ports"].as_array_mut()?.extend(relays.map(|port| {
        json!({"name": format!("relay-{port}"), "port": port, "targetPort": port, "protocol": "TCP", "appProtocol": "tcp"})
    }));
    select_pod(&mut service, names::node(&source.intent.name, 0));
    service["spec"]["publishNotReadyAddresses"] = true.into();
    Some(service)
}

pub(super) fn select_pod(service: &mut Value, pod: String) {
    service["spec"]["selector"][POD_NAME_LABEL] = pod.into();
}

fn between_clusters(source: &Source<'_>, name: &str, listener: ListenerName) -> Option<Value> {
    let spec = &source.cluster.spec;
    if !spec.has_listener(listener) {
        return None;
    }
    // "tls" tells service meshes and load balancers to pass the connection through. libp2p negotiates before
    // TLS starts.
    let protocol = if listener == ListenerName::Border {
        "tls"
    } else {
        "tcp"
    };
    let mut service = of_listener(source, name, listener, listener.as_str(), protocol);
    let wanted = spec.listener(listener).service;
    if spec.federation.is_some()
        && wanted.type_ != ServiceType::ClusterIP
        && wanted.external_traffic_policy.is_none()
    {
        // Preserves source addresses, which the quotas per subnet need.
        service["spec"]["externalTrafficPolicy"] = "Local".into();
    }
    Some(service)
}

fn of_listener(
    source: &Source<'_>,
    name: &str,
    listener: ListenerName,
    port_name: &str,
    protocol: &str,
) -> Value {
    let listener = source.cluster.spec.listener(listener);
    let wanted = &listener.service;
    let mut port = json!({"name": port_name, "port": listener.port, "targetPort": port_name, "protocol": "TCP", "appProtocol": protocol});
    set_unless_empty(&mut port, "nodePort", json!(wanted.node_port));
    let mut spec = json!({"type": wanted.type_.as_str(), "ports": [port]});
    for (field, value) in [
        ("externalTrafficPolicy", json!(wanted.external_traffic_policy)),
        ("loadBalancerClass", json!(wanted.load_balancer_class)),
        (
            "loadBalancerSourceRanges",
            json!(wanted.load_balancer_source_ranges),
        ),
        ("ipFamilyPolicy", json!(wanted.ip_family_policy)),
    ] {
        set_unless_empty(&mut spec, field, value);
    }
    let mut service = service(source, name, spec);
    set_unless_empty(&mut service["metadata"], "annotations", json!(wanted.annotations));
    for (key, value) in &wanted.labels {
        service["metadata"]["labels"][key] = value.as_str().into();
    }
    service
}

fn service(source: &Source<'_>, name: &str, mut spec: Value) -> Value {
    spec["selector"] = json!(selector_labels(source));
    json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata(source, name), "spec": spec})
}
