//! The desired state, derived from the spec.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::json;
use sha2::{Digest, Sha256};
use tim_crds::{
    TimCluster, TimClusterSpec,
    cluster::{Listener, ListenerName},
    labels,
};

use crate::observed::Observed;

/// Hexadecimal digits of a hash in names and labels; enough to distinguish all revisions of one cluster.
pub(crate) const HASH_DIGITS: usize = 12;

/// The desired state of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Intent {
    /// Name of the cluster.
    pub name: String,
    /// That of the spec, but 1 while the data has yet to leave a SQLite database.
    pub replicas: u32,
    pub image: String,
    /// Hash of the image and configuration. Nodes with another revision are replaced.
    pub revision: String,
    /// Whether reconciliation is paused.
    pub paused: bool,
    /// Whether the object is being deleted.
    pub deleting: bool,
}

impl Intent {
    /// Derives the intent from an observation.
    pub fn of(observed: &Observed) -> Self {
        let on_workload = observed
            .workload
            .as_ref()
            .and_then(|workload| workload.default_image.as_deref());
        let mut intent = Self::new(
            &observed.cluster,
            pinned_image(&observed.cluster, on_workload).unwrap_or(&observed.default_image),
            &observed.config_secrets,
        );
        if !crate::cluster::sqlite::being_left(observed).is_empty() {
            intent.replicas = 1;
        }
        intent
    }

    /// Derives the intent from a spec. `default_image` is the one recorded at cluster creation, or else the
    /// operator's. `config_secrets` is as in [`Observed::config_secrets`].
    pub fn new(
        cluster: &TimCluster,
        default_image: &str,
        config_secrets: &BTreeMap<String, Option<String>>,
    ) -> Self {
        let annotation = |name: &str| {
            cluster
                .metadata
                .annotations
                .as_ref()
                .and_then(|all| all.get(name))
                .cloned()
        };
        let image = cluster
            .spec
            .image
            .clone()
            .unwrap_or_else(|| default_image.to_owned());
        let restart = annotation(labels::ANNOTATION_RESTART);
        let settings = restarting_settings(cluster, config_secrets, &image, restart);
        Self {
            name: cluster.metadata.name.clone().unwrap_or_default(),
            replicas: u32::try_from(cluster.spec.replicas).unwrap_or(0),
            revision: hash(&settings),
            image,
            paused: annotation(labels::ANNOTATION_PAUSE).is_some_and(|value| value == "true"),
            deleting: cluster.metadata.deletion_timestamp.is_some(),
        }
    }
}

/// Returns the default image that the cluster was created with. It is recorded twice, because the workload is
/// deleted when volumes grow and the status is lost in a restore.
pub fn pinned_image<'a>(cluster: &'a TimCluster, on_workload: Option<&'a str>) -> Option<&'a str> {
    on_workload.or_else(|| cluster.status.as_ref()?.default_image.as_deref())
}

/// Replaces the content of each configuration Secret by its hash, as [`Observed::config_secrets`] holds it.
pub fn config_hashes(contents: &BTreeMap<String, Option<String>>) -> BTreeMap<String, Option<String>> {
    contents
        .iter()
        .map(|(reference, content)| (reference.clone(), content.as_ref().map(hash)))
        .collect()
}

/// Returns the settings from which revisions are hashed. They include nothing that a release of the operator
/// adds, so an upgrade of the operator restarts no node. Layout, DSNs, certificates and keys are reloaded,
/// and are left out too.
fn restarting_settings(
    cluster: &TimCluster,
    config_secrets: &BTreeMap<String, Option<String>>,
    image: &str,
    restart: Option<String>,
) -> serde_json::Value {
    let spec = &cluster.spec;
    // Without `..`, so that a new field does not compile until it is classified.
    let TimClusterSpec {
        // A change of these restarts the nodes.
        attachments,
        backup,
        calls,
        config,
        data_center,
        drain,
        federation,
        image_pull_secrets,
        pod,
        presence,
        rebalance,
        storage_key_secret_ref,
        telemetry,
        // So does a change of these, which count below in part, with their defaults or their progress.
        image: _,
        http_route: _,
        ingress: _,
        listeners: _,
        restore: _,
        // These count through the fields that they expand into.
        host: _,
        object_storage: _,
        // These are immutable, or reach running nodes.
        acknowledged_rewind: _,
        cluster_id: _,
        databases: _,
        managed_databases: _,
        partitioning: _,
        tls: _,
        // These concern only the operator and other objects.
        common_metadata: _,
        disruption: _,
        network_policy: _,
        replicas: _,
        rollout: _,
        storage: _,
    } = spec;
    let listeners: Vec<_> = [ListenerName::Client, ListenerName::Admin]
        .map(|name| spec.listener(name))
        .map(|listener| listener_in_revision(&listener))
        .into();
    let mut settings = json!({
        "image": image,
        "config": config.inline,
        "configSecrets": config_secrets,
        "listeners": listeners,
        // The key is part of every running node's revision, so removing it would restart them all.
        "databases": null,
        "drain": drain,
        "pod": pod,
        "telemetry": telemetry,
        "restart": restart,
    });
    // Otherwise one upgrade of the chart would restart every cluster at once.
    if telemetry.is_inherited {
        settings["telemetry"] = json!({});
    }
    // Absent by default, so that existing clusters keep their revision.
    let proxies = crate::exposure::proxies(cluster);
    if !proxies.is_empty() {
        settings["tlsProxy"] = json!(proxies);
    }
    if !presence.is_empty() {
        settings["presence"] = json!(presence);
    }
    if !attachments.is_empty() {
        settings["attachments"] = json!(attachments);
    }
    if !calls.is_empty() {
        settings["calls"] = json!(calls);
    }
    if let Some(rebalance) = rebalance {
        settings["rebalance"] = json!(rebalance);
    }
    if !image_pull_secrets.is_empty() {
        settings["imagePullSecrets"] = json!(image_pull_secrets);
    }
    if let Some(reference) = storage_key_secret_ref {
        settings["storageKeySecretRef"] = json!(reference);
    }
    if let Some(backup) = backup {
        settings["backup"] = json!(backup.s3);
    }
    // Its completion replaces the pods, whose init container would otherwise run again after a reboot of
    // their machine.
    if let Some(restore) = crate::backup::unfinished_restore(cluster) {
        settings["restore"] = json!(restore);
        for (variable, value) in crate::restore::capacity_variables(spec) {
            settings[variable] = json!(value);
        }
    }
    if let Some(id) = crate::backup::restore_id(cluster) {
        settings["restoreId"] = json!(id);
    }
    if let Some(data_center) = data_center {
        settings["dataCenter"] = json!([data_center, spec.listener(ListenerName::Border).port]);
    }
    if let Some(federation) = federation {
        let ports = ListenerName::BETWEEN_CLUSTERS.map(|name| spec.listener(name).port);
        settings["federation"] = json!([federation.network, ports]);
    }
    settings
}

/// Returns a listener's part of the revision. An unset certificate is omitted, so that existing clusters keep
/// their revision.
fn listener_in_revision(listener: &Listener) -> serde_json::Value {
    let Listener { port, tls, .. } = listener;
    match &listener.certificate_secret_ref {
        None => json!([port, tls]),
        Some(secret) => json!([port, tls, secret.name]),
    }
}

/// Returns a short, deterministic hash of a value's JSON.
pub fn hash(value: &impl Serialize) -> String {
    let text = serde_json::to_vec(value).unwrap_or_default();
    hex::encode(&Sha256::digest(&text)[..HASH_DIGITS / 2])
}

/// Returns the labels that select a cluster's nodes.
pub fn selector(cluster: &TimCluster) -> Vec<(&'static str, String)> {
    vec![
        (labels::LABEL_NAME, labels::NAME.to_owned()),
        (
            labels::LABEL_INSTANCE,
            cluster.metadata.name.clone().unwrap_or_default(),
        ),
        (labels::LABEL_COMPONENT, "node".to_owned()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listener_without_certificate_keeps_its_revision() {
        let mut listener = Listener::default_of(ListenerName::Client);
        assert_eq!(listener_in_revision(&listener), json!([5080, false]));
        listener.certificate_secret_ref = Some(tim_crds::cluster::CertificateSecret { name: "a".into() });
        assert_eq!(listener_in_revision(&listener), json!([5080, false, "a"]));
    }
}
