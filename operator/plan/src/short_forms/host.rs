//! `spec.host`: a public client listener with a certificate.

use tim_crds::{
    TimCluster,
    cluster::{CLIENT_PORT, CertificateSecret, ListenerName, ServiceType, TrafficPolicy},
};

use crate::names;

const HTTPS_PORT: u16 = 443;

/// The API server fills in a listener's defaults, so a field with its default value counts as omitted.
pub(super) fn expand(cluster: &mut TimCluster) {
    if cluster.spec.host.is_none() {
        return;
    }
    let mut client = cluster.spec.listener(ListenerName::Client);
    if client.port == CLIENT_PORT {
        client.port = HTTPS_PORT;
    }
    if client.service.type_ == ServiceType::ClusterIP {
        client.service.type_ = ServiceType::LoadBalancer;
    }
    // The rate limits need the clients' addresses.
    let policy = &mut client.service.external_traffic_policy;
    policy.get_or_insert(TrafficPolicy::Local);
    // A load balancer that terminates TLS has its own certificate.
    client.tls |= client.service.tls_proxy.is_empty();
    if client.tls && client.certificate_secret_ref.is_none() {
        let name = certificate_name(cluster);
        client.certificate_secret_ref = Some(CertificateSecret { name });
    }
    let listeners = &mut cluster.spec.listeners;
    // In place, because `restrictions` compares the list with the applied manifest by index.
    match listeners
        .iter()
        .position(|listener| listener.name == ListenerName::Client)
    {
        Some(index) => listeners[index] = client,
        None => listeners.push(client),
    }
}

fn certificate_name(cluster: &TimCluster) -> String {
    names::host_certificate(cluster.metadata.name.as_deref().unwrap_or_default())
}

/// Returns the host of an expanded cluster, unless its listener has another certificate or needs none.
pub fn certificate_host(cluster: &TimCluster) -> Option<&str> {
    let host = cluster.spec.host.as_deref()?;
    let secret = cluster
        .spec
        .listener(ListenerName::Client)
        .certificate_secret_ref?;
    (secret.name == certificate_name(cluster)).then_some(host)
}

/// Returns the host and port at which clients reach an expanded cluster.
pub(crate) fn address(cluster: &TimCluster) -> Option<(&str, u16)> {
    let host = cluster.spec.host.as_deref()?;
    let client = cluster.spec.listener(ListenerName::Client);
    let port = match client.service.type_ {
        ServiceType::NodePort => client.service.node_port?,
        _ => client.port,
    };
    Some((host, port))
}

/// Returns `status.url` of an expanded cluster.
pub fn url(cluster: &TimCluster) -> Option<String> {
    let (host, port) = address(cluster)?;
    Some(match port {
        HTTPS_PORT => format!("https://{host}"),
        port => format!("https://{host}:{port}"),
    })
}
