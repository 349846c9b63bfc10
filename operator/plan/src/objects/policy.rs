//! The nodes' ServiceAccount, PodDisruptionBudget and NetworkPolicy.

use serde_json::{Value, json};
use tim_crds::{
    cluster::{ListenerName, NetworkPeer, PEER_PORT},
    labels,
};

use super::{
    Source,
    meta::{metadata, selector_labels, set_unless_empty},
};
use crate::names;

/// Nodes do not use the Kubernetes API, so no token is mounted.
pub(super) fn service_account(source: &Source<'_>) -> Value {
    let mut metadata = metadata(source, &names::node_objects(&source.intent.name));
    let annotations = &source.cluster.spec.pod.service_account_annotations;
    set_unless_empty(&mut metadata, "annotations", json!(annotations));
    json!({
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": metadata,
        "automountServiceAccountToken": false,
    })
}

/// An unready pod can always be evicted. Otherwise a broken node would block the drain of its machine.
pub(super) fn disruption_budget(source: &Source<'_>) -> Value {
    json!({
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": metadata(source, &names::node_objects(&source.intent.name)),
        "spec": {
            "maxUnavailable": source.cluster.spec.disruption.max_unavailable,
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
            "selector": {"matchLabels": selector_labels(source)},
        },
    })
}

/// Allows ingress from clients as the spec defines, from peers and the operator, and to the admin port from
/// any pod and `adminFrom`. Egress is unrestricted, because database addresses are only in Secrets.
pub(super) fn network_policy(source: &Source<'_>) -> Option<Value> {
    let policy = &source.cluster.spec.network_policy;
    if !policy.enabled {
        return None;
    }
    let port = |name| source.cluster.spec.listener(name).port;
    let mut clients = json!({"ports": [{"port": port(ListenerName::Client), "protocol": "TCP"}]});
    if !policy.client_from.is_empty() {
        clients["from"] = policy.client_from.iter().map(peer).collect();
    }
    let nodes = json!({"podSelector": {"matchLabels": selector_labels(source)}});
    let operator = json!({
        "namespaceSelector": {},
        "podSelector": {"matchLabels": {labels::LABEL_NAME: labels::MANAGER}},
    });
    let mut admins = vec![json!({"namespaceSelector": {}})];
    admins.extend(policy.admin_from.iter().map(peer));
    let mut ingress = vec![
        clients,
        json!({"from": [nodes], "ports": [{"port": PEER_PORT, "protocol": "TCP"}, {"port": PEER_PORT, "protocol": "UDP"}]}),
        json!({"from": [operator], "ports": [{"port": PEER_PORT, "protocol": "TCP"}]}),
        json!({"from": admins, "ports": [{"port": port(ListenerName::Admin), "protocol": "TCP"}]}),
    ];
    for name in ListenerName::BETWEEN_CLUSTERS {
        if source.cluster.spec.has_listener(name) {
            // The source addresses of other sites are unknown. Mutual TLS authenticates them.
            ingress.push(json!({"ports": [{"port": port(name), "protocol": "TCP"}]}));
        }
    }
    if let Some(federation) = &source.cluster.spec.federation {
        ingress.extend(
            federation
                .relay_ports()
                .map(|port| json!({"ports": [{"port": port, "protocol": "TCP"}]})),
        );
    }
    Some(json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": metadata(source, &names::node_objects(&source.intent.name)),
        "spec": {
            "podSelector": {"matchLabels": selector_labels(source)},
            "policyTypes": ["Ingress"],
            "ingress": ingress,
        },
    }))
}

fn peer(peer: &NetworkPeer) -> Value {
    serde_json::to_value(peer).unwrap_or_default()
}
