//! Keeps the size that `tim scale` has set, until the manifest changes that field.

use crate::changes::{FieldChange, between_clusters};
use crate::objects::last_applied;
use tim_crds::{TimCluster, TimClusterSpec};

/// Gives `wanted` the present value of each such field that the manifest has not changed since its last
/// apply. Returns the differences from the manifest.
pub(super) fn keep(present: &TimCluster, wanted: &mut TimCluster, forces_replicas: bool) -> Vec<FieldChange> {
    let applied = last_applied(present).and_then(|spec| serde_json::from_value::<TimClusterSpec>(spec).ok());
    let Some(applied) = applied else {
        return Vec::new();
    };
    let manifest = wanted.clone();
    let present = &present.spec;
    let spec = &mut wanted.spec;
    if spec.replicas == applied.replicas && !forces_replicas {
        spec.replicas = present.replicas;
    }
    if let Some(managed) = &mut spec.managed_databases
        && let (Some(applied), Some(present)) = (&applied.managed_databases, &present.managed_databases)
        && managed.count == applied.count
    {
        managed.count = present.count.min(managed.max_count.unwrap_or(u32::MAX));
    }
    keep_listed_databases(&applied, present, spec);
    between_clusters(&manifest, wanted)
}

/// Scaling listed databases also switches to Balanced mode, and removes those beyond the count.
fn keep_listed_databases(applied: &TimClusterSpec, present: &TimClusterSpec, spec: &mut TimClusterSpec) {
    let partitioning = &mut spec.partitioning;
    if partitioning.mode != applied.partitioning.mode || partitioning.layout != applied.partitioning.layout {
        return;
    }
    partitioning.mode = present.partitioning.mode;
    partitioning.layout.clone_from(&present.partitioning.layout);
    if names(spec) == names(applied) {
        let remaining = names(present);
        spec.databases
            .retain(|database| remaining.contains(&database.name.as_str()));
    }
}

fn names(spec: &TimClusterSpec) -> Vec<&str> {
    spec.databases
        .iter()
        .map(|database| database.name.as_str())
        .collect()
}
