//! Compares live objects with desired ones.

use crate::context::Context;
use crate::drift::covers;
use crate::failure::Failure;
use crate::kinds;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{DynamicObject, ListParams};
use kube::{Resource, ResourceExt as _};
use serde_json::Value;
use std::collections::BTreeMap;
use tim_crds::{TimCluster, labels};
use tim_plan::action::ObjectId;
use tim_plan::objects::{CONFIG_COMPONENT, Desired};
use tim_plan::observed::{Present, Workload};
use tim_plan::ownership::Ownership;
use tim_plan::{names, short_forms};

/// Reads the objects whose names the operator uses. Other objects are ignored, whatever their labels or
/// owners.
pub(super) async fn read(
    context: &Context,
    cluster: &TimCluster,
) -> Result<BTreeMap<ObjectId, DynamicObject>, Failure> {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    let mut found = BTreeMap::new();
    for id in [
        ObjectId::new("ServiceAccount", names::node_objects(&name)),
        ObjectId::new("PodDisruptionBudget", names::node_objects(&name)),
        ObjectId::new("NetworkPolicy", names::node_objects(&name)),
        ObjectId::new("Service", names::nodes_service(&name)),
        ObjectId::new("Service", names::client_service(&name)),
        ObjectId::new("Service", names::admin_service(&name)),
        ObjectId::new("Service", names::border_service(&name)),
        ObjectId::new("Service", names::directory_service(&name)),
        ObjectId::new("Secret", names::databases_secret(&name)),
        ObjectId::new("Secret", names::federation_settings_secret(&name)),
        ObjectId::new("Secret", names::last_working_secret(&name)),
    ] {
        if let Some(object) = live_object(context, &namespace, &id).await? {
            found.insert(id, object);
        }
    }
    let spec = &cluster.spec;
    let mut optional = vec![
        ("Ingress", names::route(&name), spec.ingress.is_some()),
        ("HTTPRoute", names::route(&name), spec.http_route.is_some()),
    ];
    // Without an issuer, the chart grants no access to Certificates.
    if context.platform.issuer.is_some() {
        optional.push(("Certificate", names::host_certificate(&name), spec.host.is_some()));
    }
    // An object that is found but not desired is deleted, and this one must stay.
    if short_forms::id_to_record(cluster).is_some() {
        optional.push(("Secret", names::object_storage_secret(&name), true));
    }
    for (kind, object_name, is_wanted) in optional {
        let id = ObjectId::new(kind, object_name);
        match live_object(context, &namespace, &id).await {
            Ok(object) => found.extend(object.map(|object| (id, object))),
            // A handwritten Role need not cover kinds that the spec does not use.
            Err(failure)
                if !is_wanted && failure.error_type() == tim_catalogue::kubernetes::FORBIDDEN.name => {}
            Err(failure) => return Err(failure),
        }
    }
    if let Some(secrets) = kinds::api(&context.client, &namespace, "Secret") {
        let selector = format!(
            "{}={name},{}={CONFIG_COMPONENT}",
            labels::LABEL_INSTANCE,
            labels::LABEL_COMPONENT
        );
        let listed = secrets
            .list(&ListParams::default().labels(&selector))
            .await
            .map_err(Failure::api("list configuration Secrets"))?;
        let own = listed
            .into_iter()
            .filter(|secret| names::is_config_secret(&name, &secret.name_any()));
        found.extend(own.map(|secret| (ObjectId::new("Secret", secret.name_any()), secret)));
    }
    Ok(found)
}

/// Compares the live objects with the desired ones.
pub(super) fn objects(
    context: &Context,
    cluster: &TimCluster,
    live: &BTreeMap<ObjectId, DynamicObject>,
    desired: &Desired,
) -> Result<BTreeMap<ObjectId, Present>, Failure> {
    live.iter()
        .map(|(id, object)| {
            let owned = is_ours(object, cluster);
            let hash = object.annotations().get(labels::ANNOTATION_DESIRED).cloned();
            let drifted = match desired.get(id) {
                Some(wanted) => is_drifted(context, object, &serde_json::to_value(object)?, wanted),
                None => false,
            };
            Ok((id.clone(), Present { hash, owned, drifted }))
        })
        .collect()
}

/// Reads one live object.
pub(crate) async fn live_object(
    context: &Context,
    namespace: &str,
    id: &ObjectId,
) -> Result<Option<DynamicObject>, Failure> {
    let Some(api) = kinds::api(&context.client, namespace, &id.kind) else {
        return Ok(None);
    };
    match api.get(&id.name).await {
        Ok(object) => Ok(Some(object)),
        // An API that is not installed responds in plain text, which `get_opt` treats as an error.
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(error) => Err(Failure::api(format!("read {id}"))(error)),
    }
}

/// Converts the StatefulSet to the planner's workload.
pub(crate) fn workload(
    context: &Context,
    cluster: &TimCluster,
    set: &StatefulSet,
    desired: &Desired,
    claim_template_differs: bool,
) -> Workload {
    let replicas = replicas(set);
    let live = serde_json::to_value(set).unwrap_or_default();
    let wanted = desired.workload(replicas);
    Workload {
        uid: set.uid().unwrap_or_default(),
        resource_version: set.resource_version().unwrap_or_default(),
        replicas,
        hash: set.annotations().get(labels::ANNOTATION_DESIRED).cloned(),
        owned: is_ours(set, cluster),
        drifted: is_drifted(context, set, &live, &wanted),
        default_image: set.annotations().get(labels::ANNOTATION_DEFAULT_IMAGE).cloned(),
        volume_size: volume_size(set).map(str::to_owned),
        claim_template_differs,
        deleting: set.metadata.deletion_timestamp.is_some(),
    }
}

pub(super) fn replicas(set: &StatefulSet) -> u32 {
    let replicas = set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(0);
    u32::try_from(replicas).unwrap_or(0)
}

pub(super) fn claim_template(set: &StatefulSet) -> Option<&PersistentVolumeClaim> {
    set.spec.as_ref()?.volume_claim_templates.as_ref()?.first()
}

/// Returns the size in the claim template.
fn volume_size(set: &StatefulSet) -> Option<&str> {
    super::claims::requested_size(claim_template(set)?)
}

/// Returns whether the cluster controls the object, or the operator wrote it and can adopt it by applying it
/// again.
fn is_ours(object: &impl Resource, cluster: &TimCluster) -> bool {
    match Ownership::of(object.meta(), cluster) {
        Ownership::Orphaned => object.annotations().contains_key(labels::ANNOTATION_DESIRED),
        ownership => ownership.is_ours(),
    }
}

/// Returns whether a live object has lost a desired value since it was applied.
fn is_drifted(context: &Context, object: &impl Resource, live: &Value, wanted: &Value) -> bool {
    if covers(live, wanted) {
        return false;
    }
    let meta = object.meta();
    let version = version(meta.generation, meta.resource_version.as_deref());
    let applied = context.applied_versions.lock();
    applied.get(meta.uid.as_deref().unwrap_or_default()) != Some(&version)
}

/// Returns a version that changes only when the object is edited. Prefers the generation, because the
/// resource version also changes with every status update.
pub(crate) fn version(generation: Option<i64>, resource_version: Option<&str>) -> String {
    match generation {
        Some(generation) => format!("generation {generation}"),
        None => resource_version.unwrap_or_default().to_owned(),
    }
}
