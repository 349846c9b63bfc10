//! Forwards a request of `tim recover` from the TimCluster's annotation to a node, and writes back the result.
//!
//! The node makes every decision. The request is removed whatever the result, so it cannot take effect in a later outage.

use super::repartition::{Nodes, nodes};
use crate::context::Context;
use crate::failure::Failure;
use kube::ResourceExt as _;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;
use tim_catalogue::{Report, command_line, node};
use tim_crds::{TimCluster, labels};
use tim_plan::observed::ReportedState;
use tim_proto::control::v1::RecoverControlGroupRequest;

/// Handles the cluster's recovery request, if it has one.
pub(super) async fn forward(context: &Context, cluster: &TimCluster) -> Result<(), Failure> {
    if !cluster.annotations().contains_key(labels::ANNOTATION_RECOVER) {
        return Ok(());
    }
    let name = cluster.name_any();
    let api = Api::<TimCluster>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    // The cached object may still show a request that was already handled.
    let current = api
        .get(&name)
        .await
        .map_err(Failure::api("read the recovery request"))?;
    let result = match current
        .annotations()
        .get(labels::ANNOTATION_RECOVER)
        .map(String::as_str)
    {
        None => return Ok(()),
        Some(value @ (labels::RECOVER | labels::RECOVER_FORCE)) => {
            let nodes = nodes(context, cluster).await?;
            request(context, nodes.as_ref(), value == labels::RECOVER_FORCE).await
        }
        Some(_) => {
            let detail = format!("{} must be \"true\" or \"force\"", labels::ANNOTATION_RECOVER);
            Report::new(&command_line::USAGE, detail).condition_message()
        }
    };
    tracing::info!(cluster = name, result, "handled a control group recovery request");
    let patch = json!({"metadata": {"annotations": {
        labels::ANNOTATION_RECOVER: null,
        labels::ANNOTATION_RECOVER_RESULT: result,
    }}});
    context.api_writes.add(1, &[]);
    let written = api
        .patch(&name, &PatchParams::default(), &Patch::Merge(patch))
        .await;
    written
        .map(drop)
        .map_err(Failure::api("write the recovery result"))
}

/// Returns the value for the result annotation.
async fn request(context: &Context, nodes: Option<&Nodes>, force: bool) -> String {
    let unreachable = |detail: String| Report::new(&node::NODE_UNREACHABLE, detail).condition_message();
    let serving = nodes.and_then(|nodes| {
        let mut answering = nodes.answering.iter().zip(&nodes.reports);
        let (address, _) = answering.find(|(_, report)| report.state == ReportedState::Serving)?;
        Some((&nodes.trust, address))
    });
    let Some((trust, address)) = serving else {
        return unreachable("no node is serving".to_owned());
    };
    let request = RecoverControlGroupRequest { force };
    let call = context.links.call(
        trust,
        address,
        "recover the control group at",
        |mut control| async move { control.recover_control_group(request).await },
    );
    match call.await.map(|reply| reply.cause) {
        Ok(None) => labels::RECOVERED.to_owned(),
        Ok(Some(cause)) => format!("{} {}", cause.code, cause.detail),
        Err(failure) => unreachable(failure.to_string()),
    }
}
