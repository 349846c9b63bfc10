//! Reconciles a TimCluster: observes, plans, executes the actions, writes the status and emits Events.

use super::backoff::Retries;
use super::status;
use crate::context::Context;
use crate::failure::Failure;
use crate::log::{self, Object};
use crate::observe::{self, ObservedCluster};
use crate::{carry_out, describe, operations};
use kube::runtime::controller::Action;
use kube::runtime::reflector::ObjectRef;
use kube::{Api, ResourceExt as _};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tim_crds::TimCluster;
use tim_crds::cluster::NodeState;
use tim_plan::{Plan, steps};
use tim_telemetry::{Kind, Span, attribute, in_trace, names, with_trace};

/// The shortest interval for a cluster that has no action to retry and no node to poll. Watches report its
/// changes.
const WAITING_INTERVAL: Duration = Duration::from_secs(10);

/// The result of executing a plan.
#[derive(Default)]
struct Progress {
    /// Actions that were attempted.
    attempted: usize,
    /// `error.type` of the first one that failed.
    error_type: Option<&'static str>,
}

/// Runs one reconciliation.
pub(crate) async fn reconcile(cluster: Arc<TimCluster>, context: Arc<Context>) -> Result<Action, Failure> {
    let started = Instant::now();
    super::requests::forward(&context, &cluster).await?;
    let mut span = Span::root_always(&names::RECONCILE, Kind::Internal);
    span.set(attribute(
        &names::K8S_NAMESPACE_NAME,
        cluster.namespace().unwrap_or_default(),
    ));
    span.set(attribute(&names::CLUSTER_NAME, cluster.name_any()));
    let result = in_trace(span.context(), step(&cluster, &context)).await;
    let error_type = match &result {
        Ok((progress, _)) => progress.error_type,
        Err(failure) => Some(failure.error_type()),
    };
    let outcome = match (error_type, &result) {
        (Some(error_type), _) => {
            span.fail(error_type);
            "failed"
        }
        (None, Ok((Progress { attempted: 0, .. }, _))) => "unchanged",
        (None, _) => "changed",
    };
    let outcome = attribute(&names::RECONCILE_OUTCOME, outcome);
    span.set(outcome.clone());
    if let Ok((progress, _)) = &result {
        span.set(attribute(
            &names::RECONCILE_ACTION_COUNT,
            i64::try_from(progress.attempted).unwrap_or(i64::MAX),
        ));
    }
    span.end();
    context
        .reconcile_duration
        .record(started.elapsed().as_secs_f64(), &[outcome]);
    result.map(|(_, next)| next)
}

#[tim_macros::boxed]
async fn step(cluster: &TimCluster, context: &Context) -> Result<(Progress, Action), Failure> {
    let uid = cluster.uid().unwrap_or_default();
    let key = ObjectRef::from_obj(cluster);
    let mut retries = context.retries.get(&uid, cluster.metadata.generation);
    let (mut seen, mut plan) = observe_and_plan(cluster, context, &retries).await?;
    // The cache only decides that there is nothing to do. Actions are always planned from a fresh read.
    let now = Instant::now();
    if (0..plan.actions.len()).any(|index| is_runnable(&seen, &plan, index, &retries, now)) {
        if seen.cached {
            context.cache.invalidate(&key);
            (seen, plan) = observe_and_plan(cluster, context, &retries).await?;
        }
        if was_deleted_meanwhile(cluster, context).await? {
            return Ok((Progress::default(), Action::requeue(plan.requeue)));
        }
    }
    let on_fallback = tim_plan::last_working::nodes_on_fallback(&seen.observed);
    context.fallback_nodes.set(&uid, on_fallback);
    let had_failures = !seen.observed.kubernetes.failed.is_empty();
    context.operations.follow_cluster(cluster, &plan.status);
    let progress = carry_out_plan(context, &mut seen, &plan, &mut retries, now).await;
    if progress.attempted > 0 {
        context.cache.invalidate(&key);
    }
    retries.retain_planned(&plan.actions);
    seen.observed.kubernetes.failed = retries.failed();
    context.retries.set(&uid, retries);
    if had_failures || progress.error_type.is_some() {
        plan.status = tim_plan::plan(&seen.observed).status;
    }
    status::write_cluster(context, cluster, &plan.status).await?;
    context.failures.lock().remove(&uid);
    if plan.actions.is_empty() && seen.addresses.is_empty() {
        plan.requeue = plan.requeue.max(WAITING_INTERVAL);
    }
    Ok((progress, Action::requeue(plan.requeue)))
}

/// The watched TimCluster can be older than the objects that were just read. Acting on it would adopt the
/// objects that an orphan deletion has released, and the garbage collector would then delete them.
async fn was_deleted_meanwhile(cluster: &TimCluster, context: &Context) -> Result<bool, Failure> {
    let name = cluster.name_any();
    let api = Api::<TimCluster>::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    let live = api.get_metadata_opt(&name).await;
    let live = live.map_err(Failure::api(format!("read TimCluster {name}")))?;
    Ok(live.is_none_or(|live| {
        live.metadata.uid != cluster.metadata.uid
            || live.metadata.deletion_timestamp != cluster.metadata.deletion_timestamp
    }))
}

async fn observe_and_plan(
    cluster: &TimCluster,
    context: &Context,
    retries: &Retries,
) -> Result<(ObservedCluster, Plan), Failure> {
    match observe::cluster(context, cluster).await {
        Ok(mut seen) => {
            seen.observed.kubernetes.failed = retries.failed();
            let plan = tim_plan::plan(&seen.observed);
            Ok((seen, plan))
        }
        Err(failure) => {
            let is_first = !context
                .failures
                .lock()
                .contains_key(&cluster.uid().unwrap_or_default());
            if is_first {
                log_failure(cluster, "ObservationFailed", &failure);
            } else if let Some(report) = failure.report(None) {
                status::write_cluster(context, cluster, &status::unobservable(cluster, &report)).await?;
            }
            Err(failure)
        }
    }
}

fn is_runnable(seen: &ObservedCluster, plan: &Plan, index: usize, retries: &Retries, now: Instant) -> bool {
    let observed = &seen.observed;
    retries.is_due(&plan.actions[index], now)
        && (observed.kubernetes.failed.is_empty() || !steps::is_held(observed, &plan.actions, index))
}

/// Attempts every action that is not in backoff and does not need one that has failed.
async fn carry_out_plan(
    context: &Context,
    seen: &mut ObservedCluster,
    plan: &Plan,
    retries: &mut Retries,
    now: Instant,
) -> Progress {
    let mut progress = Progress::default();
    for (index, action) in plan.actions.iter().enumerate() {
        if !is_runnable(seen, plan, index, retries, now) {
            continue;
        }
        progress.attempted += 1;
        let trace = context.operations.trace_of(&seen.observed.cluster, action);
        match in_trace(trace, attempt(context, seen, action)).await {
            Ok(()) => {
                retries.clear(action);
            }
            Err(failure) => {
                progress.error_type.get_or_insert(failure.error_type());
                if retries.fail(action, failure.report(Some(action)), Instant::now()) == 1 {
                    with_trace(trace, || {
                        log_failure(&seen.observed.cluster, "ActionFailed", &failure)
                    });
                }
            }
        }
        seen.observed.kubernetes.failed = retries.failed();
    }
    progress
}

/// Executes one action, with a log line and a span.
async fn attempt(
    context: &Context,
    seen: &ObservedCluster,
    action: &tim_plan::Action,
) -> Result<(), Failure> {
    let cluster = &seen.observed.cluster;
    let description = describe::cluster_action(&cluster.name_any(), action);
    let is_news = !renews_drain(cluster, action);
    if is_news {
        log::info(
            &Object::cluster(cluster),
            description.reason,
            &description.sentence,
        );
    }
    let start = SystemTime::now();
    let result = carry_out::action(context, seen, action).await;
    let error_type = result.as_ref().err().map(Failure::error_type);
    if (is_news || result.is_err())
        && context
            .operations
            .sample(cluster, action, description.reason, error_type)
    {
        operations::action_ended(description, start, error_type);
    }
    result
}

/// A node stops draining unless every reconciliation repeats the request.
fn renews_drain(cluster: &TimCluster, action: &tim_plan::Action) -> bool {
    let tim_plan::Action::Drain { uid, .. } = action else {
        return false;
    };
    let mut nodes = cluster.status.iter().flat_map(|status| &status.nodes);
    nodes.any(|node| {
        node.uid.as_ref() == Some(uid) && matches!(node.state, NodeState::Draining | NodeState::Left)
    })
}

fn log_failure(cluster: &TimCluster, reason: &str, failure: &Failure) {
    if !failure.is_conflict() {
        let sentence = format!("{failure}; retrying");
        log::warn(&Object::cluster(cluster), reason, &sentence, failure.error_type());
    }
}
