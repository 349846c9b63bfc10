//! Writes a status if it has changed, and emits Events for the changes.

use crate::context::Context;
use crate::failure::Failure;
use kube::api::{Api, Patch, PatchParams};
use kube::runtime::events::EventType;
use kube::{Resource, ResourceExt as _};
use serde::Serialize;
use serde_json::{Value, json};
use tim_catalogue::Report;
use tim_crds::{API_VERSION, TimCluster, TimClusterStatus, TimRepartition, TimRepartitionStatus, labels};
use tim_plan::condition::{self, ConditionUpdate};

/// Condition that shows whether the last plan could be executed.
const RECONCILED: &str = "Reconciled";

/// Returns the current status with `Reconciled` set to the reason why the cluster cannot be observed.
pub(crate) fn unobservable(cluster: &TimCluster, report: &Report) -> TimClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let judgement = vec![ConditionUpdate::because(RECONCILED, "False", report)];
    let generation = cluster.metadata.generation;
    for failed in condition::merge(&status.conditions, judgement, generation, jiff::Timestamp::now()) {
        match status.conditions.iter_mut().find(|old| old.type_ == RECONCILED) {
            Some(old) => *old = failed,
            None => status.conditions.push(failed),
        }
    }
    status
}

/// Writes the status of a cluster.
pub(crate) async fn write_cluster(
    context: &Context,
    cluster: &TimCluster,
    status: &TimClusterStatus,
) -> Result<(), Failure> {
    let before = cluster.status.as_ref();
    if before == Some(status) {
        return Ok(());
    }
    let api = Api::<TimCluster>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    write(context, &api, cluster, status).await?;
    let conditions = before
        .map(|status| status.conditions.as_slice())
        .unwrap_or_default();
    let events = &context.events;
    let object = crate::events::reference(cluster);
    let changes = tim_plan::events::of_cluster(before.unwrap_or(&TimClusterStatus::default()), status);
    events.publish(&object, changes).await;
    if let Some(rewind) = tim_plan::cluster::further_rewind(conditions, &status.conditions) {
        events
            .say(
                &object,
                EventType::Warning,
                &rewind.reason,
                &rewind.type_,
                &rewind.message,
            )
            .await;
    }
    Ok(())
}

/// Writes the status of a repartition.
pub(crate) async fn write_repartition(
    context: &Context,
    repartition: &TimRepartition,
    status: &TimRepartitionStatus,
) -> Result<(), Failure> {
    let before = repartition.status.as_ref();
    if before == Some(status) {
        return Ok(());
    }
    let api = Api::<TimRepartition>::namespaced(
        context.client.clone(),
        &repartition.namespace().unwrap_or_default(),
    );
    write(context, &api, repartition, status).await?;
    let conditions = before
        .map(|status| status.conditions.as_slice())
        .unwrap_or_default();
    context
        .events
        .conditions_changed(
            &crate::events::reference(repartition),
            conditions,
            &status.conditions,
        )
        .await;
    Ok(())
}

async fn write<K>(context: &Context, api: &Api<K>, object: &K, status: &impl Serialize) -> Result<(), Failure>
where
    K: Resource<DynamicType = ()> + Clone + serde::de::DeserializeOwned + std::fmt::Debug,
{
    let kind = K::kind(&());
    let name = object.name_any();
    // The UID keeps the status from reaching a new object of the same name.
    let patch: Value = json!({
        "apiVersion": API_VERSION,
        "kind": kind,
        "metadata": {"name": name, "uid": object.uid()},
        "status": serde_json::to_value(status)?,
    });
    context.api_writes.add(1, &[]);
    match api
        .patch_status(
            &name,
            &PatchParams::apply(labels::STATUS_MANAGER).force(),
            &Patch::Apply(&patch),
        )
        .await
    {
        Ok(_) => Ok(()),
        // The object has been deleted.
        Err(kube::Error::Api(answer)) if answer.is_not_found() => Ok(()),
        Err(error) => Err(Failure::api(format!("write the status of {kind} {name}"))(error)),
    }
}
