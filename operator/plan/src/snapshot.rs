//! The inputs of the verdict that do not come from the nodes. `tim status` and the console get them from
//! here.

use crate::names;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tim_crds::TimCluster;
use tim_crds::cluster::{ClusterPhase, DatabaseState, NodeState};
use tim_crds::labels::ANNOTATION_PAUSE;
use tim_status::snapshot::{ConditionObservation, Controller, NodeObservation, Snapshot};

/// Returns the snapshot of a cluster whose operator or supervisor runs.
pub fn of(cluster: &TimCluster, mut nodes: Vec<NodeObservation>) -> Snapshot {
    let status = cluster.status.clone().unwrap_or_default();
    for node in &mut nodes {
        let stored = status.nodes.iter().find(|stored| stored.name == node.name);
        node.joining = stored.is_some_and(|stored| stored.state == NodeState::Joining);
    }
    let annotations = cluster.metadata.annotations.as_ref();
    let pause = annotations.and_then(|annotations| annotations.get(ANNOTATION_PAUSE));
    let databases = status.databases.iter();
    let awaited = databases.filter(|database| database.state == DatabaseState::Provisioning);
    let is_updating = status.phase == Some(ClusterPhase::Updating);
    Snapshot {
        cluster: cluster.metadata.name.clone().unwrap_or_default(),
        replicas: u32::try_from(cluster.spec.replicas).unwrap_or(0),
        paused: pause.is_some_and(|value| value == "true"),
        awaited_databases: awaited.map(|database| database.name.clone()).collect(),
        nodes,
        conditions: status.conditions.iter().map(condition_observation).collect(),
        update: status.phase_reason.clone().filter(|_| is_updating),
        controller: if status.observed_generation == cluster.metadata.generation {
            Controller::Current
        } else {
            Controller::Behind
        },
    }
}

fn condition_observation(condition: &tim_crds::Condition) -> ConditionObservation {
    ConditionObservation {
        kind: condition.type_.clone(),
        status: condition.status.clone(),
        reason: condition.reason.clone(),
        message: condition.message.clone(),
    }
}

/// Returns the nodes of a cluster on Kubernetes, without their replies. `pods` is empty if they cannot be
/// listed.
pub fn pod_nodes(cluster: &TimCluster, pods: &BTreeMap<String, Pod>, now: Timestamp) -> Vec<NodeObservation> {
    let cluster_name = cluster.metadata.name.clone().unwrap_or_default();
    let replicas = u32::try_from(cluster.spec.replicas).unwrap_or(0);
    let stored_nodes = || cluster.status.iter().flat_map(|status| &status.nodes);
    let existing = pods.keys().chain(stored_nodes().map(|node| &node.name));
    let mut ordinals: BTreeSet<u32> = existing
        .filter_map(|node| names::ordinal(&cluster_name, node))
        .collect();
    ordinals.extend(0..replicas);
    let mut nodes = Vec::new();
    for ordinal in ordinals {
        let name = names::node(&cluster_name, ordinal);
        let pod = pods.get(&name);
        let stored = stored_nodes().find(|node| node.name == name);
        nodes.push(NodeObservation {
            name,
            wanted: ordinal < replicas,
            present: pod.is_some() || stored.is_some_and(|node| node.state != NodeState::Pending),
            pod_ready: pod.map_or(
                pods.is_empty() && stored.is_some_and(|node| node.serving),
                is_ready,
            ),
            runs_for: pod.and_then(|pod| runs_for(pod, now)),
            ..NodeObservation::default()
        });
    }
    nodes
}

/// Returns whether a pod passes its readiness probe.
pub fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Returns the uptime of a pod's container.
pub fn runs_for(pod: &Pod, now: Timestamp) -> Option<Duration> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    let running = statuses.first()?.state.as_ref()?.running.as_ref()?;
    let started = running.started_at.as_ref()?.0;
    Duration::try_from(now.duration_since(started)).ok()
}
