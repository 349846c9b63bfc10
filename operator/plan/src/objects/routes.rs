//! The Ingress and the HTTPRoute in front of the client Service.

use serde_json::{Value, json};
use tim_crds::cluster::ListenerName;

use super::{
    Source,
    meta::{metadata, set_unless_empty},
};
use crate::names;

pub(super) fn ingress(source: &Source<'_>) -> Option<Value> {
    let wanted = source.cluster.spec.ingress.as_ref()?;
    let name = &source.intent.name;
    let backend = json!({"service": {"name": names::client_service(name), "port": {"name": "client"}}});
    let path = json!({"path": "/", "pathType": "Prefix", "backend": backend});
    let mut spec = json!({"rules": [{"host": wanted.host, "http": {"paths": [path]}}]});
    set_unless_empty(&mut spec, "ingressClassName", json!(wanted.ingress_class_name));
    if let Some(secret) = &wanted.tls_secret_name {
        spec["tls"] = json!([{"hosts": [wanted.host], "secretName": secret}]);
    }
    let mut metadata = metadata(source, &names::route(name));
    set_unless_empty(&mut metadata, "annotations", json!(wanted.annotations));
    Some(json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}))
}

pub(super) fn http_route(source: &Source<'_>) -> Option<Value> {
    let wanted = source.cluster.spec.http_route.as_ref()?;
    let name = &source.intent.name;
    let port = source.cluster.spec.listener(ListenerName::Client).port;
    let backend = json!({"name": names::client_service(name), "port": port});
    let mut rule = json!({"backendRefs": [backend]});
    // No default: gateways need not support it.
    set_unless_empty(&mut rule, "timeouts", json!(wanted.timeouts));
    let mut spec = json!({"parentRefs": wanted.parent_refs, "rules": [rule]});
    set_unless_empty(&mut spec, "hostnames", json!(wanted.hostnames));
    let mut metadata = metadata(source, &names::route(name));
    set_unless_empty(&mut metadata, "annotations", json!(wanted.annotations));
    Some(
        json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": metadata, "spec": spec}),
    )
}
