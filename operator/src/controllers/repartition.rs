//! Reconciles a TimRepartition: starts the operation on the nodes, which do the work, and reports their
//! progress.

use super::status;
use crate::carry_out::{annotate, write_finalizer};
use crate::context::Context;
use crate::failure::Failure;
use crate::log::{self, OTHER_ERROR, Object, error_type};
use crate::node_links::{NodeAddress, OperatorTrust};
use crate::secrets::ClusterSecrets;
use crate::{describe, observe};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::Api;
use kube::runtime::controller::Action;
use std::sync::Arc;
use tim_control::{Call, Response};
use tim_crds::{TimCluster, TimRepartition, labels};
use tim_plan::control_api;
use tim_plan::observed::{NodeReport, RepartitionSummary};
use tim_plan::repartition::{self as planner, Observed, OperationLookup};
use tim_telemetry::{OperationTrace, in_trace};

/// The connection details of a cluster's nodes.
pub(super) struct Nodes {
    pub(super) trust: OperatorTrust,
    /// The responding nodes. The control group's leader is first, because it runs the operation.
    pub(super) answering: Vec<NodeAddress>,
    pub(super) reports: Vec<NodeReport>,
}

/// Runs one reconciliation.
pub(crate) async fn reconcile(
    repartition: Arc<TimRepartition>,
    context: Arc<Context>,
) -> Result<Action, Failure> {
    let trace = OperationTrace::of(&planner::operation_id(&repartition));
    in_trace(Some(trace.context()), step(repartition, context)).await
}

#[tim_macros::boxed]
async fn step(repartition: Arc<TimRepartition>, context: Arc<Context>) -> Result<Action, Failure> {
    if let Some(record) = planner::missing_annotation(&repartition) {
        annotate(&context, &*repartition, labels::ANNOTATION_OPERATION, &record).await?;
        return Ok(Action::await_change());
    }
    let cluster = cluster_of(&context, &repartition).await?;
    if let Some(cluster) = &cluster
        && tim_plan::layout::step_number(&repartition).is_some()
        && let Some(status) = repartition
            .status
            .as_ref()
            .filter(|status| !status.phase.is_final())
        && let Some(id) = &status.operation_id
    {
        let trace = OperationTrace::of(id).context();
        context.operations.link_step(cluster, trace);
    }
    let nodes = match &cluster {
        Some(cluster) => nodes(&context, cluster).await?,
        None => None,
    };
    let mut observed = observe(&context, &repartition, cluster, nodes.as_ref()).await?;
    let mut plan = planner::plan(&observed);
    if let Some(refusal) = carry_out(&context, &repartition, nodes.as_ref(), &plan.actions).await? {
        observed.refusal = Some(refusal);
        plan = planner::plan(&observed);
    }
    // Once the object is gone, its name may already belong to a new step of the layout.
    if !plan.actions.contains(&planner::Action::RemoveFinalizer) {
        status::write_repartition(&context, &repartition, &plan.status).await?;
    }
    context.repartition_traces.finish(&repartition, &plan.status);
    context
        .failures
        .lock()
        .remove(repartition.metadata.uid.as_deref().unwrap_or_default());
    Ok(Action::requeue(plan.requeue))
}

async fn cluster_of(context: &Context, repartition: &TimRepartition) -> Result<Option<TimCluster>, Failure> {
    let name = &repartition.spec.cluster_ref.name;
    Api::<TimCluster>::namespaced(
        context.client.clone(),
        &repartition.namespace().unwrap_or_default(),
    )
    .get_opt(name)
    .await
    .map(|found| found.map(|cluster| tim_plan::short_forms::expand(&cluster, &context.platform)))
    .map_err(Failure::api(format!("read TimCluster {name}")))
}

/// Queries the status of every node; `None` before the operator has its certificate.
pub(super) async fn nodes(context: &Context, cluster: &TimCluster) -> Result<Option<Nodes>, Failure> {
    let Some(trust) = ClusterSecrets::read(context, cluster).await?.operator_trust() else {
        return Ok(None);
    };
    let pods = Api::<Pod>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default())
        .list(&observe::selector(&cluster.name_any()))
        .await
        .map_err(Failure::api("list pods"))?;
    let addresses: Vec<NodeAddress> = pods.items.iter().filter_map(observe::address).collect();
    let request = tim_proto::control::v1::StatusRequest::default();
    let mut replies = context.links.statuses(&trust, &addresses, &request).await;
    let mut answering: Vec<(NodeAddress, NodeReport)> = addresses
        .into_iter()
        .filter_map(|address| {
            let reply = replies.remove(&address.uid)?;
            Some((address, control_api::node_report(reply)))
        })
        .collect();
    answering.sort_by_key(|(_, report)| !report.leader);
    let (answering, reports) = answering.into_iter().unzip();
    Ok(Some(Nodes {
        trust,
        answering,
        reports,
    }))
}

async fn observe(
    context: &Context,
    repartition: &TimRepartition,
    cluster: Option<TimCluster>,
    nodes: Option<&Nodes>,
) -> Result<Observed, Failure> {
    let others = match &cluster {
        Some(cluster) => observe::repartitions(context, cluster).await?,
        None => Vec::new(),
    };
    let name = repartition.name_any();
    let newest = nodes.and_then(|nodes| nodes.reports.iter().max_by_key(|report| report.map_recency()));
    let operation_id = planner::operation_id(repartition);
    Ok(Observed {
        now: Timestamp::now(),
        ranges: newest.map(|report| report.ranges.clone()).unwrap_or_default(),
        others: others
            .iter()
            .filter_map(RepartitionSummary::of)
            .filter(|other| other.name != name)
            .collect(),
        nodes: nodes.map_or_else(Vec::new, |nodes| {
            let names = nodes.answering.iter().map(|node| node.name.clone());
            names.zip(nodes.reports.iter().cloned()).collect()
        }),
        known: match nodes {
            Some(nodes) => known(context, nodes, &operation_id).await,
            None => OperationLookup::Silence,
        },
        refusal: None,
        repartition: repartition.clone(),
        cluster: cluster.map(|cluster| tim_plan::managed::effective(&cluster).into_owned()),
    })
}

/// Queries the nodes in turn, and returns the first report of the operation.
async fn known(context: &Context, nodes: &Nodes, operation_id: &str) -> OperationLookup {
    let mut known = OperationLookup::Silence;
    for node in &nodes.answering {
        let call = Call::RepartitionStatus {
            operation_id: operation_id.to_owned(),
        };
        match context
            .links
            .send(&nodes.trust, node, call)
            .await
            .map(Response::lookup)
        {
            Ok(report @ OperationLookup::Report(_)) => return report,
            Ok(nothing) => known = nothing,
            Err(failure) => tracing::debug!(%failure, "node request failed"),
        }
    }
    known
}

/// Executes the actions. Returns the error code and details if the nodes refuse one.
async fn carry_out(
    context: &Context,
    repartition: &TimRepartition,
    nodes: Option<&Nodes>,
    actions: &[planner::Action],
) -> Result<Option<(String, String)>, Failure> {
    for action in actions {
        let mut span = context.repartition_traces.call(repartition, action);
        // A refused call is repeated in every reconciliation, so its log line is sampled with its span.
        if span.is_recording() || Call::of_repartition(action).is_none() {
            let description = describe::repartition_action(action);
            log::info(
                &Object::repartition(repartition),
                description.reason,
                &description.sentence,
            );
        }
        let refused = apply(context, repartition, nodes, action)
            .await
            .inspect_err(|_| span.fail(OTHER_ERROR))?;
        if let Some((code, detail)) = refused {
            span.fail(error_type(&code));
            return Ok(Some((code, detail)));
        }
    }
    Ok(None)
}

/// Executes one action. Returns the error code and details if the nodes refuse it.
async fn apply(
    context: &Context,
    repartition: &TimRepartition,
    nodes: Option<&Nodes>,
    action: &planner::Action,
) -> Result<Option<(String, String)>, Failure> {
    let Some(call) = Call::of_repartition(action) else {
        let is_added = matches!(action, planner::Action::AddFinalizer);
        write_finalizer(context, repartition, is_added).await?;
        return Ok(None);
    };
    let (trust, node) = driver(nodes)?;
    let refused = context.links.send(trust, node, call).await?.refusal;
    Ok(refused.map(|cause| (cause.code, cause.detail)))
}

fn driver(nodes: Option<&Nodes>) -> Result<(&OperatorTrust, &NodeAddress), Failure> {
    let reached = nodes.and_then(|nodes| Some((&nodes.trust, nodes.answering.first()?)));
    reached.ok_or_else(|| Failure::Node {
        operation: String::from("reach a node for a repartition"),
        reason: String::from("no node is reachable"),
    })
}
