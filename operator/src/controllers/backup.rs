//! The controller of TimBackups. [`tim_plan::backup`] makes every decision.

use super::queue::Queue;
use super::{Scope, changed, on_failure};
use crate::carry_out::annotate;
use crate::context::Context;
use crate::failure::Failure;
use crate::log::{self, Object};
use crate::node_links::{NodeAddress, OperatorTrust};
use crate::secrets::ClusterSecrets;
use crate::{describe, observe, operations};
use futures::StreamExt as _;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{Api, DeleteParams, Patch, PatchParams, Preconditions};
use kube::runtime::Controller;
use kube::runtime::controller::Action;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource as _, ResourceExt as _};
use serde_json::json;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tim_crds::{API_VERSION, TimBackup, TimBackupStatus, TimCluster, labels};
use tim_plan::backup::{self as planner, Call, Observed, ReadyNode, Request, Response};
use tim_proto::control::v1::BackupRequest;
use tim_telemetry::in_trace;
use tokio_util::sync::CancellationToken;

/// A node retries an unreachable bucket for about 20 s before it replies with the cause.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Reconciles TimBackups until `stop`.
pub(super) fn run(
    context: Arc<Context>,
    scope: &Scope,
    concurrency: u16,
    stop: CancellationToken,
) -> impl Future<Output = ()> + use<> {
    let controller = Controller::new(scope.api::<TimBackup>(), super::watch_config());
    let (controller, queue) = Queue::attach(controller, concurrency, stop);
    controller
        .run(
            move |due, context| queue.run(&due, |latest| reconcile(latest, context)),
            on_failure,
            context,
        )
        .for_each(|_| futures::future::ready(()))
}

/// Reconciles a cluster when one of its TimBackups changes.
pub(super) fn watch(
    controller: Controller<TimCluster>,
    scope: &Scope,
    context: &Arc<Context>,
) -> Controller<TimCluster> {
    let context = Arc::clone(context);
    controller.watches(scope.api::<TimBackup>(), super::watch_config(), move |backup| {
        let cluster = ObjectRef::new(&backup.spec.cluster_ref.name).within(&backup.namespace()?);
        Some(changed(&context, cluster))
    })
}

/// The ready nodes of a cluster.
#[derive(Default)]
struct Nodes {
    trust: Option<OperatorTrust>,
    ready: Vec<(ReadyNode, NodeAddress)>,
    /// The cluster's public recovery key. It is read only to start a backup.
    recovery_key: String,
}

async fn reconcile(backup: Arc<TimBackup>, context: Arc<Context>) -> Result<Action, Failure> {
    in_trace(Some(operations::backup_trace(&backup)), step(backup, context)).await
}

#[tim_macros::boxed]
async fn step(backup: Arc<TimBackup>, context: Arc<Context>) -> Result<Action, Failure> {
    if let Some(name) = planner::missing_annotation(&backup) {
        annotate(&context, &*backup, labels::ANNOTATION_BACKUP_NAME, &name).await?;
        return Ok(Action::await_change());
    }
    if planner::is_settled(&backup) {
        return Ok(Action::await_change());
    }
    let namespace = backup.namespace().unwrap_or_default();
    let name = &backup.spec.cluster_ref.name;
    let clusters = Api::<TimCluster>::namespaced(context.client.clone(), &namespace);
    let cluster = clusters.get_opt(name).await;
    let cluster = cluster.map_err(Failure::api(format!("read TimCluster {name}")))?;
    let cluster = cluster.map(|cluster| tim_plan::short_forms::expand(&cluster, &context.platform));
    let mut nodes = match &cluster {
        Some(cluster) => nodes(&context, cluster).await?,
        None => Nodes::default(),
    };
    let observed = Observed {
        now: Timestamp::now(),
        backup: TimBackup::clone(&backup),
        cluster,
        nodes: nodes.ready.iter().map(|(node, _)| node.clone()).collect(),
    };
    let mut exchange = None;
    if let Some(request) = planner::request(&observed) {
        if request.call == Call::Start {
            nodes.recovery_key = recovery_key(&context, &namespace, name).await?;
        }
        let response = call(&context, &nodes, &backup, &request).await;
        exchange = Some((request, response));
    }
    let plan = planner::plan(&observed, exchange);
    let api = Api::<TimBackup>::namespaced(context.client.clone(), &namespace);
    write_status(&context, &api, &backup, &plan.status).await?;
    context.operations.follow_backup(&backup, &plan.status);
    match &plan.then {
        Some(planner::Action::Abort(request)) => {
            if let Err(reason) = call(&context, &nodes, &backup, request).await {
                let sentence = format!("cannot abort the failed backup: {reason}");
                log::info(&Object::backup(&backup), "AbortFailed", &sentence);
            }
        }
        Some(planner::Action::DeleteObject) => delete(&context, &api, &backup).await?,
        None => {}
    }
    context.failures.lock().remove(&backup.uid().unwrap_or_default());
    Ok(plan.requeue.map_or_else(Action::await_change, Action::requeue))
}

/// Records the name in the bucket. The UID keeps it off a new object of the same name.
#[tim_macros::boxed]
async fn nodes(context: &Context, cluster: &TimCluster) -> Result<Nodes, Failure> {
    let name = cluster.name_any();
    let api = Api::<Pod>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    let pods = api.list(&observe::selector(&name)).await;
    let pods = pods.map_err(Failure::api("list pods"))?;
    let ready = pods.iter().filter_map(|pod| {
        let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
        let is_ready = conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True");
        tim_plan::names::ordinal(&name, &pod.name_any())?;
        let node = ReadyNode {
            name: pod.name_any(),
            revision: pod.labels().get(labels::LABEL_REVISION)?.clone(),
        };
        (is_ready && pod.metadata.deletion_timestamp.is_none()).then_some((node, observe::address(pod)?))
    });
    let ready = ready.collect();
    let trust = ClusterSecrets::read(context, cluster).await?.operator_trust();
    Ok(Nodes {
        trust,
        ready,
        ..Nodes::default()
    })
}

/// Returns an empty text if the cluster has no recovery key.
#[tim_macros::boxed]
async fn recovery_key(context: &Context, namespace: &str, cluster: &str) -> Result<String, Failure> {
    let name = tim_plan::names::recovery_secret(cluster);
    let api = Api::<Secret>::namespaced(context.client.clone(), namespace);
    let secret = api.get_opt(&name).await;
    let secret = secret.map_err(Failure::api(format!("read Secret {name}")))?;
    let key = secret.and_then(|secret| secret.data?.remove(tim_plan::trust::RECOVERY_KEY_FILE));
    Ok(String::from_utf8_lossy(&key.unwrap_or_default().0).into_owned())
}

/// Sends a request. One that changes something gets a log line, and a start also gets a span.
async fn call(context: &Context, nodes: &Nodes, backup: &TimBackup, request: &Request) -> Response {
    let description = describe::backup_request(request);
    if !matches!(request.call, Call::Status | Call::Verify) {
        log::info(&Object::backup(backup), description.reason, &description.sentence);
    }
    let start = SystemTime::now();
    let response = send(context, nodes, backup, request).await;
    // A start that is not accepted is repeated, and appears as one wait with its cause.
    if request.call == Call::Start && response.as_ref().is_ok_and(|reply| reply.cause.is_none()) {
        operations::action_ended(description, start, None);
    }
    response
}

#[tim_macros::boxed]
async fn send(context: &Context, nodes: &Nodes, backup: &TimBackup, request: &Request) -> Response {
    let node = nodes.ready.iter().find(|(node, _)| node.name == request.node);
    let (Some(trust), Some((_, address))) = (&nodes.trust, node) else {
        return Err("the operator has no certificate yet".to_owned());
    };
    let method = request.call;
    let name = request.backup_name.clone();
    let verification_id = planner::verification_id(backup).unwrap_or_default();
    let recovery_key = nodes.recovery_key.clone();
    let links = &context.links;
    let reply = links.call_within(CALL_TIMEOUT, trust, address, "call", |mut control| async move {
        let request = BackupRequest {
            name,
            keep_progress: method == Call::Abort,
            verification_id,
            recovery_key,
        };
        let reply = match method {
            Call::Start => control.start_backup(request).await,
            Call::Status | Call::Verify => control.backup_status(request).await,
            Call::Delete | Call::Abort => control.delete_backup(request).await,
        };
        reply.map_err(|status| match status.code() {
            tonic::Code::Unimplemented => tonic::Status::unimplemented("its version cannot take backups"),
            _ => status,
        })
    });
    reply.await.map_err(|failure| match failure {
        Failure::Node { reason, .. } => reason,
        other => other.to_string(),
    })
}

/// The resource version rejects a status that was planned from an outdated copy, which could fail a completed
/// backup.
async fn write_status(
    context: &Context,
    api: &Api<TimBackup>,
    backup: &TimBackup,
    status: &TimBackupStatus,
) -> Result<(), Failure> {
    let before = backup.status.as_ref();
    if before == Some(status) {
        return Ok(());
    }
    let name = backup.name_any();
    let patch = Patch::Apply(json!({
        "apiVersion": API_VERSION,
        "kind": TimBackup::kind(&()),
        "metadata": {"name": name, "resourceVersion": backup.resource_version()},
        "status": status,
    }));
    context.api_writes.add(1, &[]);
    let parameters = PatchParams::apply(labels::STATUS_MANAGER).force();
    let written = api.patch_status(&name, &parameters, &patch).await.map(drop);
    written.map_err(Failure::api(format!("write the status of TimBackup {name}")))?;
    let conditions = before
        .map(|status| status.conditions.as_slice())
        .unwrap_or_default();
    let reference = crate::events::reference(backup);
    context
        .events
        .conditions_changed(&reference, conditions, &status.conditions)
        .await;
    Ok(())
}

async fn delete(context: &Context, api: &Api<TimBackup>, backup: &TimBackup) -> Result<(), Failure> {
    let parameters = DeleteParams {
        preconditions: Some(Preconditions {
            uid: backup.uid(),
            resource_version: None,
        }),
        ..DeleteParams::default()
    };
    let name = backup.name_any();
    context.api_writes.add(1, &[]);
    match api.delete(&name, &parameters).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        Err(error) => Err(Failure::api(format!("delete TimBackup {name}"))(error)),
    }
}
