//! What a TimCluster inherits from objects that are older than itself, after a namespace restore or an orphan
//! deletion.

use std::{borrow::Cow, collections::BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;
use tim_catalogue::{Report, kubernetes::OTHER_CLUSTER_ID};
use tim_crds::{TimCluster, labels};

use crate::{
    backup::unfinished_restore, names, objects::NODE_TOML, observed::Observed, ownership::Ownership,
};

/// How the existing workload relates to the TimCluster.
#[derive(Debug, Clone, Default)]
pub struct Adoption {
    /// Whether the workload exists and has no controller.
    pub workload_is_orphaned: bool,
    /// The cluster IDs in the configurations that the pods and their template mount.
    pub cluster_ids: BTreeSet<String>,
}

/// The parts of a configuration that can change without a new revision, because they come from the object's
/// identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    pub cluster_id: String,
    /// Whether nodes with this configuration look for their peers in another namespace.
    pub is_of_other_namespace: bool,
}

impl Origin {
    /// Reads a configuration Secret. Returns `None` for any other object.
    pub fn of(secret: &Value, cluster: &TimCluster) -> Option<Self> {
        let bytes = STANDARD.decode(secret["data"][NODE_TOML].as_str()?).ok()?;
        let config: Value = toml::from_str(str::from_utf8(&bytes).ok()?).ok()?;
        let service = names::nodes_service(cluster.metadata.name.as_deref()?);
        // A new pod would have the same seeds if the spec sets them.
        let inline = serde_json::to_string(&cluster.spec.config.inline).ok()?;
        let namespace = config["membership"]["seeds"][0]
            .as_str()
            .filter(|seed| !inline.contains(seed))
            .and_then(|seed| seed.strip_prefix(&format!("{service}."))?.split('.').next());
        Some(Self {
            cluster_id: config["node"]["cluster_id"].as_str()?.to_owned(),
            is_of_other_namespace: namespace.is_some() && namespace != cluster.metadata.namespace.as_deref(),
        })
    }
}

/// Reports pods of another cluster ID. Nothing may be written meanwhile: new certificates would disconnect
/// them, and an owner reference would delete them with a TimCluster that has to be recreated.
pub(crate) fn other_cluster_id(observed: &Observed) -> Option<Report> {
    let own = observed.cluster.cluster_id();
    let mut found = observed.kubernetes.adoption.cluster_ids.iter();
    let other = found.find(|id| **id != own)?;
    let message = format!(
        "the existing pods have another cluster ID than {own}; to keep their data, delete this TimCluster with --cascade=orphan and create it with spec.clusterId: {other}"
    );
    Some(Report::new(&OTHER_CLUSTER_ID, message))
}

/// Returns the cluster with `status.restoredFrom`, if its workload shows that `spec.restore` has already been
/// carried out.
pub fn with_finished_restore<'a>(
    cluster: &'a TimCluster,
    workload: Option<&ObjectMeta>,
) -> Cow<'a, TimCluster> {
    let recorded = workload
        .filter(|workload| {
            Ownership::of(workload, cluster).is_ours() && workload.deletion_timestamp.is_none()
        })
        .and_then(|workload| {
            workload
                .annotations
                .as_ref()?
                .get(labels::ANNOTATION_RESTORED_FROM)
        });
    if unfinished_restore(cluster)
        .is_none_or(|restore| Some(restore.shown_name()) != recorded.map(String::as_str))
    {
        return Cow::Borrowed(cluster);
    }
    let mut restored = cluster.clone();
    restored.status.get_or_insert_default().restored_from = recorded.cloned();
    Cow::Owned(restored)
}
