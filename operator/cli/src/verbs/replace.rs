//! `tim replace`: requests a new pod and volume for one node, and waits for them. The operator runs the
//! safety checks.

use crate::arguments::ReplaceArguments;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::question::confirm;
use crate::target::{KubernetesTarget, Target as _, find_cluster_of_node};
use crate::terminal::Terminal;
use std::time::Duration;
use tim_catalogue::command_line;
use tim_catalogue::kubernetes::REPLACEMENT_REFUSED;
use tim_crds::TimClusterStatus;
use tim_plan::names;
use tim_plan::replace_request::ReplaceRequest;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Limit without `--timeout`: a default drain, a grace period and a start.
const WAIT_MAX: Duration = Duration::from_secs(15 * 60);

/// Replaces the node.
///
/// # Errors
/// The node has no volume claim, the user did not confirm, the operator refused, or the wait timed out.
pub async fn run(
    terminal: &Terminal,
    target: &KubernetesTarget,
    timeout: Option<Duration>,
    arguments: &ReplaceArguments,
) -> Outcome {
    let node = &arguments.node;
    let cluster = find_cluster_of_node(target, node, None).await?;
    terminal.message(target.describe(&cluster));
    let claim = names::volume_claim(node);
    let Some(claim_uid) = target.claim_uid(node).await? else {
        let failure = Failure::new(
            &command_line::UNKNOWN_CLUSTER,
            format!("the claim {claim} does not exist"),
        );
        return Err(failure
            .remedy("check the node's name with kubectl tim status")
            .exit(Exit::Usage));
    };
    let object = target.cluster(&cluster).await?;
    let earlier = ReplaceRequest::of(&object).and_then(Result::ok);
    if let Some(other) = earlier.filter(|earlier| earlier.node != *node)
        && target.claim_uid(&other.node).await?.as_ref() == Some(&other.claim_uid)
    {
        return Err(refused(format!("{} is still being replaced", other.node)));
    }
    let old_pod = serving_pod(&object.status.unwrap_or_default(), node);
    terminal.message(format!(
        "{node} and its volume {claim} will be deleted and created again."
    ));
    if arguments.force {
        terminal.message("If the node does not respond, its pod is deleted without waiting for its machine, which must be off.");
    }
    confirm(terminal, &cluster, arguments.yes)?;
    let request = ReplaceRequest {
        node: node.clone(),
        claim_uid,
        force: arguments.force,
    };
    target.request_replacement(&cluster, Some(&request)).await?;

    let deadline = Instant::now() + timeout.unwrap_or(WAIT_MAX);
    let mut shown = None;
    while Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
        let is_new = target
            .claim_uid(node)
            .await?
            .is_some_and(|uid| uid != request.claim_uid);
        let object = target.cluster(&cluster).await?;
        let is_current = ReplaceRequest::of(&object) == Some(Ok(request.clone()));
        let status = object.status.unwrap_or_default();
        let is_done = is_new && serving_pod(&status, node).is_some_and(|pod| Some(pod) != old_pod);
        let refusal = refusal(&status).filter(|_| is_current && !is_new);
        if is_current && (is_done || refusal.is_some()) {
            target.request_replacement(&cluster, None).await?;
        }
        if let Some(reason) = refusal {
            return Err(refused(reason));
        }
        if is_done {
            terminal.result(format!("{node} is serving with a new volume"));
            return Ok(Exit::Done);
        }
        if status.phase_reason != shown {
            shown = status.phase_reason;
            terminal.message(format!("waiting: {}", shown.as_deref().unwrap_or_default()));
        }
    }
    let failure = Failure::new(
        &command_line::WAIT_RAN_OUT,
        format!("{node} has not been replaced yet"),
    );
    Err(failure
        .remedy("the request stays in effect; see status.waits, check that the operator runs and is not older than tim, or remove the annotation timcluster.io/replace")
        .exit(Exit::TimedOut))
}

/// Returns the UID of the node's pod if that serves.
fn serving_pod(status: &TimClusterStatus, node: &str) -> Option<String> {
    let found = status
        .nodes
        .iter()
        .find(|found| found.name == node && found.serving)?;
    found.uid.clone()
}

fn refusal(status: &TimClusterStatus) -> Option<String> {
    let mut messages = status.conditions.iter().map(|condition| &condition.message);
    messages.find_map(|message| Some(message.strip_prefix(REPLACEMENT_REFUSED.code)?.trim().to_owned()))
}

fn refused(reason: String) -> Failure {
    Failure::new(&REPLACEMENT_REFUSED, reason).exit(Exit::Refused)
}
