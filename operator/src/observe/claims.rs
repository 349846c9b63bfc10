//! Converts the volume claims of nodes and of evaluation databases to the planner's volumes.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use std::collections::BTreeMap;
use tim_plan::observed::{UnboundClaim, Volume, Warning};

/// Converts a claim of `set`. `warnings` has the latest warning of each waiting object, by UID.
pub(super) fn volume(
    claim: &PersistentVolumeClaim,
    set: Option<&StatefulSet>,
    warnings: &BTreeMap<String, Warning>,
) -> Option<Volume> {
    let status = claim.status.as_ref();
    let conditions = status.and_then(|status| status.conditions.as_ref());
    let error = conditions.into_iter().flatten().find(|condition| {
        matches!(
            condition.type_.as_str(),
            "ControllerResizeError" | "NodeResizeError"
        ) && condition.status == "True"
    });
    Some(Volume {
        uid: claim.uid()?,
        unbound: set.and_then(|set| unbound(claim, set, warnings)),
        deleting: claim.metadata.deletion_timestamp.is_some(),
        retained: claim.owner_references().is_empty(),
        requested_size: requested_size(claim)?.to_owned(),
        capacity: status.and_then(|status| Some(status.capacity.as_ref()?.get("storage")?.0.clone())),
        expansion_error: error.map(|error| error.message.clone().unwrap_or_else(|| error.type_.clone())),
    })
}

pub(super) fn requested_size(claim: &PersistentVolumeClaim) -> Option<&str> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    Some(requests.get("storage")?.0.as_str())
}

/// Returns whether a claim names a volume or a source of data.
pub(super) fn may_have_data(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.as_ref().is_none_or(|spec| {
        spec.volume_name.is_some()
            || spec.selector.is_some()
            || spec.data_source.is_some()
            || spec.data_source_ref.is_some()
    })
}

fn unbound(
    claim: &PersistentVolumeClaim,
    set: &StatefulSet,
    warnings: &BTreeMap<String, Warning>,
) -> Option<UnboundClaim> {
    let spec = claim.spec.as_ref()?;
    let workload_created = set.creation_timestamp()?.0;
    let warning = warnings.get(&claim.uid()?);
    (!may_have_data(claim)).then(|| UnboundClaim {
        class: spec.storage_class_name.clone(),
        predates_workload: claim
            .creation_timestamp()
            .is_some_and(|time| time.0 <= workload_created),
        warning: warning.map(|warning| warning.message.clone()),
    })
}
