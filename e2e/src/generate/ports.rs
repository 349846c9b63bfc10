//! `docs/reference/ports.md` from the configuration's defaults.

use super::page_head;
use std::fmt::Write as _;
use tim_config::NodeConfig;

pub(super) fn render() -> String {
    let listeners = NodeConfig::default().listeners;
    let mut page = page_head(
        "Ports",
        "A node listens only on the ports below. It connects to its peers, its databases and DNS and, if \
         configured, to other data centres or federated clusters, the attachment bucket, the OTLP endpoint, webhook endpoints, push providers, login callback, JWKS URL and external user database. \
         The operator connects to the Kubernetes API server and to each node's peer port.",
    );
    page.push_str("| port | protocol | used by | encryption |\n|---|---|---|---|\n");
    let rows = [
        (
            listeners.client.address.port(),
            "TCP: WebSocket `/tim` and `/`, HTTP `/tim2`, `/attachments/` and the page `/chat`",
            "tim clients",
            "TLS when `listeners.client.tls` is set",
        ),
        (
            listeners.admin.address.port(),
            "TCP: HTTP (health, readiness, status, metrics, admin API)",
            "kubelet, Prometheus, administrators",
            "TLS when `listeners.admin.tls` is set; otherwise plaintext, so keep it private",
        ),
        (
            listeners.server_api.address.port(),
            "TCP: Thrift (tim 2.1 server API), only when `listeners.server_api.enabled` is set",
            "backend services",
            "TLS when `listeners.server_api.tls` is set; otherwise plaintext, so keep it private",
        ),
        (
            listeners.peer.port(),
            "TCP: gRPC",
            "other nodes, operator",
            "always mutual TLS, bound to cluster and node",
        ),
        (
            listeners.peer.port(),
            "UDP: gossip",
            "other nodes",
            "always encrypted with the cluster key",
        ),
        (
            listeners.border.port(),
            "TCP: gRPC, only when `data_center.name` is set",
            "nodes of other data centres",
            "always mutual TLS, derived from the link key",
        ),
        (
            listeners.border.port(),
            "TCP: gRPC, only when `federation.network` is set",
            "nodes of federated clusters",
            "always mutual TLS with the clusters' federation keys",
        ),
        (
            listeners.directory.port(),
            "TCP: libp2p Kademlia, only on the node that runs the directory, when `federation.network` is set",
            "directories of federated clusters",
            "always mutual TLS with the clusters' federation keys",
        ),
    ];
    for (port, protocol, who, encryption) in rows {
        let _ = writeln!(page, "| {port} | {protocol} | {who} | {encryption} |");
    }
    page
}
