//! Forwards a request of `tim recover`, `rebalance`, `switchover` or `takeover` from the TimCluster's
//! annotation to a node, and writes back the result.
//!
//! The node makes every decision. The request is removed whatever the result, so it cannot take effect in a
//! later outage.

use super::repartition::{Nodes, nodes};
use crate::context::Context;
use crate::failure::Failure;
use crate::log::{self, Object};
use kube::ResourceExt as _;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;
use tim_catalogue::{Report, command_line, node};
use tim_control::Call;
use tim_crds::TimCluster;
use tim_crds::labels::{
    self, NodeRequest, REBALANCE_REQUEST, RECOVER_REQUEST, SWITCHOVER_REQUEST, TAKEOVER_REQUEST,
};
use tim_plan::observed::ReportedState;

/// Parses an annotation's value. The error is the form that it must have.
fn parse(kind: NodeRequest, value: &str, uid: &str) -> Result<Call, &'static str> {
    if kind == SWITCHOVER_REQUEST {
        let form = "DATABASE/SECONDS, such as d0/600";
        let (database, seconds) = value.split_once('/').ok_or(form)?;
        let database = database.to_owned();
        let seconds = seconds.parse().map_err(|_| form)?;
        Ok(Call::AnnounceSwitchover { database, seconds })
    } else if kind == TAKEOVER_REQUEST {
        (value == uid)
            .then_some(Call::TakeOver)
            .ok_or("the TimCluster's metadata.uid")
    } else if kind == RECOVER_REQUEST {
        let force = value == labels::RECOVER_FORCE;
        let call = Call::Recover { force };
        (force || value == "true")
            .then_some(call)
            .ok_or("\"true\" or \"force\"")
    } else {
        (value == "true").then_some(Call::Rebalance).ok_or("\"true\"")
    }
}

/// Handles the cluster's requests, if it has any.
pub(super) async fn forward(context: &Context, cluster: &TimCluster) -> Result<(), Failure> {
    for kind in [
        RECOVER_REQUEST,
        REBALANCE_REQUEST,
        SWITCHOVER_REQUEST,
        TAKEOVER_REQUEST,
    ] {
        if cluster.annotations().contains_key(kind.annotation) {
            forward_one(context, cluster, kind).await?;
        }
    }
    Ok(())
}

#[tim_macros::boxed]
async fn forward_one(context: &Context, cluster: &TimCluster, kind: NodeRequest) -> Result<(), Failure> {
    let name = cluster.name_any();
    let api = Api::<TimCluster>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    // The cached object may still show a request that was already handled.
    let current = api
        .get(&name)
        .await
        .map_err(Failure::api("read the cluster's request"))?;
    let Some(value) = current.annotations().get(kind.annotation) else {
        return Ok(());
    };
    let result = match parse(kind, value, &current.uid().unwrap_or_default()) {
        Ok(call) => {
            let nodes = nodes(context, cluster).await?;
            request(context, nodes.as_ref(), kind, call).await
        }
        Err(form) => {
            let detail = format!("{} must be {form}", kind.annotation);
            Report::new(&command_line::USAGE, detail).condition_message()
        }
    };
    let sentence = format!("handled the request {}: {result}", kind.annotation);
    log::info(&Object::cluster(cluster), "HandleRequest", &sentence);
    let patch = json!({"metadata": {"annotations": {kind.annotation: null, kind.result: result}}});
    context.api_writes.add(1, &[]);
    let written = api
        .patch(&name, &PatchParams::default(), &Patch::Merge(patch))
        .await;
    written
        .map(drop)
        .map_err(Failure::api("write the request's result"))
}

/// Returns the value for the result annotation.
async fn request(context: &Context, nodes: Option<&Nodes>, kind: NodeRequest, call: Call) -> String {
    let unreachable = |detail: String| Report::new(&node::NODE_UNREACHABLE, detail).condition_message();
    let serving = nodes.and_then(|nodes| {
        let mut answering = nodes.answering.iter().zip(&nodes.reports);
        let (address, _) = answering.find(|(_, report)| report.state == ReportedState::Serving)?;
        Some((&nodes.trust, address))
    });
    let Some((trust, address)) = serving else {
        return unreachable("no node is serving".to_owned());
    };
    match context.links.send(trust, address, call).await {
        Ok(response) => response.refusal_text().unwrap_or_else(|| kind.success.to_owned()),
        Err(failure) => unreachable(failure.to_string()),
    }
}
