//! The names of a cluster's objects, all derived from the cluster's name.

use crate::action::SecretKind;

/// The one database of a cluster that declares none: a SQLite file on the node's volume.
pub const ONLY_DATABASE: &str = "sqlite";

/// Returns `CLUSTER-ORDINAL`.
pub fn node(cluster: &str, ordinal: u32) -> String {
    format!("{cluster}-{ordinal}")
}

/// Parses the ordinal from the name of one of this cluster's nodes.
pub fn ordinal(cluster: &str, node: &str) -> Option<u32> {
    let digits = node.strip_prefix(cluster)?.strip_prefix('-')?;
    let ordinal = digits.parse().ok()?;
    (self::node(cluster, ordinal) == node).then_some(ordinal)
}

/// The StatefulSet.
pub fn workload(cluster: &str) -> String {
    cluster.to_owned()
}

/// The headless Service through which nodes find each other.
pub fn nodes_service(cluster: &str) -> String {
    format!("{cluster}-nodes")
}

/// The Service for clients.
pub fn client_service(cluster: &str) -> String {
    cluster.to_owned()
}

/// The Ingress and the HTTPRoute for clients.
pub fn route(cluster: &str) -> String {
    cluster.to_owned()
}

/// The Service for the admin API.
pub fn admin_service(cluster: &str) -> String {
    format!("{cluster}-admin")
}

/// The Service for other data centres or federated clusters.
pub fn border_service(cluster: &str) -> String {
    format!("{cluster}-border")
}

/// The Service for the federation directory.
pub fn directory_service(cluster: &str) -> String {
    format!("{cluster}-directory")
}

/// The Secret from which nodes reload their federation settings.
pub fn federation_settings_secret(cluster: &str) -> String {
    format!("{cluster}-federation-settings")
}

/// The immutable Secret that holds the configuration with this hash.
pub fn config_secret(cluster: &str, hash: &str) -> String {
    format!("{cluster}-config-{hash}")
}

/// Returns whether `name` has the form of [`config_secret`].
pub fn is_config_secret(cluster: &str, name: &str) -> bool {
    name.strip_prefix(&config_secret(cluster, ""))
        .is_some_and(|hash| {
            hash.len() == crate::intent::HASH_DIGITS && hash.bytes().all(|digit| digit.is_ascii_hexdigit())
        })
}

/// The Secret from which nodes read the list of databases and their DSNs.
pub fn databases_secret(cluster: &str) -> String {
    format!("{cluster}-node-databases")
}

/// The Secret with the pod template and the mounted Secrets that last worked.
pub fn last_working_secret(cluster: &str) -> String {
    format!("{cluster}-last-working")
}

/// ServiceAccount, PodDisruptionBudget and NetworkPolicy of the nodes.
pub fn node_objects(cluster: &str) -> String {
    format!("{cluster}-node")
}

/// A Secret that the operator generates.
pub fn secret(cluster: &str, kind: SecretKind) -> String {
    let suffix = match kind {
        SecretKind::Cluster => "cluster",
        SecretKind::Storage => "storage",
        SecretKind::Authority => "ca",
        SecretKind::NodeTls => "node-tls",
        SecretKind::Administrator => "administrator",
        SecretKind::Federation => "federation",
    };
    format!("{cluster}-{suffix}")
}

/// The Secret with the public recovery key. The administrator creates it, and the operator only reads it.
pub fn recovery_secret(cluster: &str) -> String {
    format!("{cluster}-recovery")
}

/// The Certificate of `spec.host`, and its Secret.
pub fn host_certificate(cluster: &str) -> String {
    format!("{cluster}-host-tls")
}

/// The Secret with the ID of the cluster's prefixes in `spec.objectStorage`. It outlives the TimCluster. Its
/// name avoids those that administrators give to the bucket's credentials.
pub fn object_storage_secret(cluster: &str) -> String {
    format!("{cluster}-prefix-id")
}

/// A node's volume claim, as the StatefulSet names it.
pub fn volume_claim(node: &str) -> String {
    format!("data-{node}")
}

/// The node that a claim belongs to.
pub fn node_of_claim(claim: &str) -> Option<&str> {
    claim.strip_prefix("data-")
}

/// Returns a node's DNS names on Kubernetes, which its certificate lists.
pub fn node_dns_names(cluster: &str, namespace: &str, node: &str) -> Vec<String> {
    let service = nodes_service(cluster);
    let client = client_service(cluster);
    vec![
        node.to_owned(),
        format!("{node}.{service}.{namespace}.svc"),
        format!("{client}.{namespace}.svc"),
        "localhost".to_owned(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinal_round_trips_through_node_name() {
        assert_eq!(ordinal("chat", &node("chat", 12)), Some(12));
        for stranger in [
            "chat",
            "chat-",
            "chat-01",
            "chat-x",
            "chat-1-2",
            "chatter-1",
            "other-1",
        ] {
            assert_eq!(ordinal("chat", stranger), None, "{stranger}");
        }
    }

    #[test]
    fn every_name_of_the_longest_cluster_fits() {
        let cluster = "a".repeat(tim_crds::NAME_LENGTH_MAX);
        let claim = volume_claim(&node(&cluster, 999));
        for name in [
            claim,
            nodes_service(&cluster),
            databases_secret(&cluster),
            federation_settings_secret(&cluster),
            config_secret(&cluster, &crate::intent::hash(&0)),
            secret(&cluster, SecretKind::Administrator),
        ] {
            assert!(name.len() <= 63, "{name}");
        }
    }
}
