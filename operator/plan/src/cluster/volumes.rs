//! Volume expansion: the claims grow first, and the StatefulSet's claim template follows once all of them
//! have.
//!
//! Until then new nodes get the old size, so that a refused expansion can be withdrawn.

use tim_catalogue::{Report, kubernetes};

use crate::{
    action::{Action, DeleteReason},
    names,
    observed::{Dsn, NodePhase, Observed, Volume, Workload},
    quantity,
    replace_request::ReplaceRequest,
};

/// Returns the size that a bound volume has or is being expanded to.
fn size(volume: &Volume) -> Option<&str> {
    let capacity = volume.capacity.as_deref()?;
    Some(match volume.expansion_error {
        Some(_) => capacity,
        None => volume.requested_size.as_str(),
    })
}

fn is_too_small(volume: &Volume, wanted: &str) -> bool {
    size(volume).is_some_and(|size| quantity::less(size, wanted))
}

/// Returns whether a volume is bound and too small, and its expansion has not been requested.
pub(super) fn must_grow(volume: &Volume, wanted: &str) -> bool {
    is_too_small(volume, wanted) && !quantity::equal(&volume.requested_size, wanted)
}

/// Returns whether a claim never had a volume, and differs from the spec. Its StatefulSet must be up to date.
pub(super) fn must_be_replaced(volume: &Volume, class: Option<&str>, size: &str) -> bool {
    // A newer claim that differs was changed on admission, and so would its replacement be.
    let Some(claim) = volume.unbound.as_ref().filter(|claim| claim.predates_workload) else {
        return false;
    };
    let has_other_class = match class {
        Some(_) => claim.class.as_deref() != class,
        // The operator cannot read which class is the default.
        None => claim.warning.is_some(),
    };
    has_other_class || !quantity::equal(&volume.requested_size, size)
}

/// Reports an expansion of a pod's volume that the API server accepted and the storage provider failed.
pub(super) fn expansion_failure(pod: &str, volume: &Volume, wanted: &str) -> Option<Report> {
    let error = volume.expansion_error.as_ref()?;
    let observed = format!("expand {}: {error}", names::volume_claim(pod));
    is_too_small(volume, wanted).then(|| Report::new(&kubernetes::VOLUME_NOT_EXPANDED, observed))
}

fn too_small(observed: &Observed) -> impl Iterator<Item = (&String, &Volume)> {
    let wanted = &observed.cluster.spec.storage.size;
    let volumes = observed.volumes.iter();
    volumes.filter(move |(_, volume)| is_too_small(volume, wanted))
}

/// Plans the expansion of every bound volume that is too small.
pub(super) fn grow(observed: &Observed, actions: &mut Vec<Action>) {
    let wanted = &observed.cluster.spec.storage.size;
    if observed.workload.as_ref().is_none_or(|workload| !workload.owned) {
        return;
    }
    let unrequested = observed
        .volumes
        .iter()
        .filter(|(_, volume)| must_grow(volume, wanted));
    actions.extend(unrequested.map(|(node, _)| Action::GrowVolume {
        node: node.clone(),
        size: wanted.clone(),
    }));
}

/// Plans the deletion of the claims that never had a volume and differ from the spec, and of their pods.
pub(super) fn replace_unbound(observed: &Observed, actions: &mut Vec<Action>) {
    let is_current = |workload: &Workload| {
        workload.owned && !workload.deleting && !template_is_outdated(observed, workload)
    };
    if !observed.workload.as_ref().is_some_and(is_current) {
        return;
    }
    let wanted = &observed.cluster.spec.storage;
    for (name, volume) in &observed.volumes {
        if !must_be_replaced(volume, wanted.storage_class_name.as_deref(), &wanted.size) {
            continue;
        }
        if !volume.deleting {
            actions.push(Action::DeleteVolume {
                node: name.clone(),
                uid: volume.uid.clone(),
            });
        }
        let mut pods = observed.nodes.iter();
        let pod = pods.find(|node| node.name == *name && node.phase == NodePhase::Pending);
        actions.extend(pod.map(|node| Action::DeleteNode {
            node: name.clone(),
            uid: node.uid.clone(),
            reason: DeleteReason::NewVolume,
        }));
    }
}

/// Returns whether the workload must be recreated, because its claim template cannot be changed in place.
pub(super) fn template_is_outdated(observed: &Observed, workload: &Workload) -> bool {
    let wanted = &observed.cluster.spec.storage.size;
    let differs = workload
        .volume_size
        .as_ref()
        .is_some_and(|size| !quantity::equal(size, wanted));
    // A replacement gets the wanted size even if the other volumes cannot grow.
    let is_replacing = ReplaceRequest::of(&observed.cluster)
        .and_then(Result::ok)
        .is_some_and(|request| {
            let volume = observed.volumes.get(&request.node);
            volume.is_some_and(|volume| volume.uid == request.claim_uid)
        });
    workload.claim_template_differs || differs && (is_replacing || too_small(observed).next().is_none())
}

/// Returns whether the volumes may hold a database besides the control group's state.
pub(super) fn hold_data(observed: &Observed) -> bool {
    let is_sqlite = |dsn: &Dsn| matches!(dsn, Dsn::Found { scheme } if scheme == "sqlite");
    observed.cluster.spec.databases.is_empty() || observed.databases.values().any(is_sqlite)
}

/// Returns `status.storageSize`.
pub(super) fn smallest(observed: &Observed) -> Option<String> {
    let sizes = observed.volumes.values().filter_map(size);
    let has_template = observed
        .workload
        .iter()
        .any(|workload| workload.volume_size.is_some());
    let smallest = sizes.min_by_key(|size| quantity::nanos(size));
    smallest.or(has_template.then_some("0")).map(str::to_owned)
}

/// Returns the first expansion that the API server accepted and the storage provider failed.
pub(super) fn failed_expansion(observed: &Observed) -> Option<Report> {
    let wanted = &observed.cluster.spec.storage.size;
    let mut volumes = observed.volumes.iter();
    volumes.find_map(|(node, volume)| expansion_failure(node, volume, wanted))
}
