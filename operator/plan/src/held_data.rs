//! The record that a cluster has held data: an annotation of the storage key's Secret, which outlives the
//! TimCluster and its volumes. Nodes get it as a file beside their DSNs, and then found no new cluster.
//!
//! Local nodes write their own record beside the key.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use tim_crds::{TimCluster, labels::ANNOTATION_HELD_DATA};

use crate::{
    action::Action,
    observed::{Observed, ReportedState},
};

/// Returns the annotation's key and value. Several clusters may share the Secret, and a copy of it in another
/// namespace says nothing about the cluster there.
pub fn annotation(cluster: &TimCluster) -> (String, String) {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    (format!("{ANNOTATION_HELD_DATA}{name}"), cluster.cluster_id())
}

/// Returns whether the storage key's Secret has the record.
pub fn is_recorded(cluster: &TimCluster, secret: &ObjectMeta) -> bool {
    let (key, value) = annotation(cluster);
    secret.annotations.as_ref().and_then(|all| all.get(&key)) == Some(&value)
}

/// Writes the record while a node serves. So once an administrator has removed it from a cluster without
/// data, it returns only after the new start.
pub(crate) fn plan(observed: &Observed) -> Option<Action> {
    let mut reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    let is_serving = reports.any(|report| report.state == ReportedState::Serving);
    (is_serving && observed.secrets.has_held_data == Some(false)).then_some(Action::RecordHeldData)
}
