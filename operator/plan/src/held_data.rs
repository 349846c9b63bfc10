//! The record that a cluster has held data: an annotation of the storage key's Secret, which outlives the
//! TimCluster and its volumes. Nodes get it as a file beside their DSNs, and then found no new cluster.
//!
//! Local nodes write their own record beside the key.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use tim_crds::{TimCluster, labels::ANNOTATION_HELD_DATA};

use crate::{
    action::{Action, SecretKind},
    observed::{Observed, ReportedState},
};

/// Returns the Secret that has the record. The operator never writes a provided storage key, and the CA stays
/// as long as a generated one would.
pub fn secret(cluster: &TimCluster) -> SecretKind {
    match cluster.spec.storage_key_secret_ref {
        Some(_) => SecretKind::Authority,
        None => SecretKind::Storage,
    }
}

/// Returns whether that Secret has the record. A copy of it says nothing about a cluster with another ID.
pub fn is_recorded(cluster: &TimCluster, secret: &ObjectMeta) -> bool {
    let recorded = secret
        .annotations
        .as_ref()
        .and_then(|all| all.get(ANNOTATION_HELD_DATA));
    recorded == Some(&cluster.cluster_id())
}

/// Writes the record while a node serves. So once an administrator has removed it from a cluster without
/// data, it returns only after the new start.
pub(crate) fn plan(observed: &Observed) -> Option<Action> {
    let mut reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    let is_serving = reports.any(|report| report.state == ReportedState::Serving);
    (is_serving && observed.secrets.has_held_data == Some(false)).then_some(Action::RecordHeldData)
}
