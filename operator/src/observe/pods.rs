//! Converts pods to the planner's nodes.

use crate::node_links::NodeAddress;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod, PodSpec};
use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use tim_catalogue::kubernetes;
use tim_crds::cluster::PEER_PORT;
use tim_crds::labels;
use tim_plan::action::ObjectId;
use tim_plan::names;
use tim_plan::objects::{CONTAINER, RESTORE_CONTAINER};
use tim_plan::observed::{Node, NodePhase, NodeReport, StartFailure, Termination, Warning};
use tim_plan::snapshot::is_ready;

/// Waiting reasons of a container whose image is unusable.
const IMAGE_TROUBLE: [&str; 5] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "ErrImageNeverPull",
    "ImageInspectError",
];
/// Reasons of a waiting container that the runtime cannot create. The message has the cause.
const CREATION_TROUBLE: [&str; 3] = [
    "CreateContainerConfigError",
    "CreateContainerError",
    "RunContainerError",
];
/// Annotation that `kubectl rollout restart` puts on the pod template.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// Prefix of the variables that Reloader's default strategy puts on the pod template.
const RELOADER_VARIABLE: &str = "STAKATER_";
/// Annotation that its other strategy puts there.
const RELOADED_FROM: &str = "reloader.stakater.com/last-reloaded-from";
/// Waiting reason of a container in a crash loop.
const CRASHING: &str = "CrashLoopBackOff";

/// Converts a pod and its report to a node. Returns `None` if the pod is not one of this cluster's nodes.
pub(crate) fn node(
    cluster: &str,
    pod: &Pod,
    report: Option<NodeReport>,
    silent_since: Option<Timestamp>,
) -> Option<Node> {
    let name = pod.name_any();
    let ordinal = names::ordinal(cluster, &name)?;
    Some(Node {
        ordinal,
        uid: pod.uid().unwrap_or_default(),
        revision: pod
            .labels()
            .get(labels::LABEL_REVISION)
            .cloned()
            .unwrap_or_default(),
        phase: phase(pod),
        ready: is_ready(pod),
        created: pod
            .creation_timestamp()
            .map_or(Timestamp::UNIX_EPOCH, |time| time.0),
        start_failure: start_failure(pod),
        report,
        silent_since,
        name,
    })
}

/// Returns the address of a pod's control API, or `None` until the pod has an IP address.
pub(crate) fn address(pod: &Pod) -> Option<NodeAddress> {
    let ip = pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?;
    Some(NodeAddress {
        name: pod.name_any(),
        uid: pod.uid()?,
        address: SocketAddr::new(ip, PEER_PORT),
        is_ready: is_ready(pod),
        is_terminating: pod.metadata.deletion_timestamp.is_some(),
    })
}

fn phase(pod: &Pod) -> NodePhase {
    if pod.metadata.deletion_timestamp.is_some() {
        return NodePhase::Terminating;
    }
    let crashing = containers(pod)
        .iter()
        .any(|container| waiting_reason(container) == Some(CRASHING));
    match pod.status.as_ref().and_then(|status| status.phase.as_deref()) {
        Some("Running") if crashing => NodePhase::Failed,
        Some("Running") => NodePhase::Running,
        Some("Failed" | "Succeeded") => NodePhase::Failed,
        _ => NodePhase::Pending,
    }
}

/// Returns the deadline and the machine of a pod that is being deleted.
pub(super) fn termination(pod: &Pod) -> Option<Termination> {
    let machine = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref());
    Some(Termination {
        deadline: pod.metadata.deletion_timestamp.as_ref()?.0,
        machine: machine.unwrap_or("no machine").to_owned(),
    })
}

/// Returns whether the pod's containers have yet to start.
pub(super) fn is_pending(pod: &Pod) -> bool {
    phase(pod) == NodePhase::Pending
}

/// Explains a pending pod by its latest warning, or else by the container that it waits for.
pub(super) fn pending_reason(pod: &Pod, warning: Option<&Warning>) -> String {
    if let Some(warning) = warning {
        return warning.message.clone();
    }
    let running = |container: &&ContainerStatus| container.state.iter().any(|state| state.running.is_some());
    match init_containers(pod).iter().rfind(running) {
        Some(container) => format!("init container {} is still running", container.name),
        None => containers(pod)
            .iter()
            .find_map(waiting_reason)
            .unwrap_or("Pending")
            .to_owned(),
    }
}

/// Returns the Secrets in the volumes of a pod.
pub(super) fn mounted(spec: &PodSpec) -> Vec<ObjectId> {
    let mut mounted = Vec::new();
    for volume in spec.volumes.iter().flatten() {
        let projected = || {
            volume
                .projected
                .iter()
                .flat_map(|all| all.sources.iter().flatten())
        };
        let secrets = volume
            .secret
            .iter()
            .filter_map(|secret| secret.secret_name.as_ref());
        let secrets = secrets.chain(projected().filter_map(|source| Some(&source.secret.as_ref()?.name)));
        mounted.extend(secrets.map(|name| ObjectId::new("Secret", name)));
    }
    mounted
}

/// Returns whether the pod is scheduled and lacks the zone annotation that its node reads at startup.
pub(super) fn waits_for_zone(pod: &Pod) -> bool {
    pod.spec.iter().any(|spec| spec.node_name.is_some())
        && pod.metadata.deletion_timestamp.is_none()
        && !pod.annotations().contains_key(labels::ANNOTATION_ZONE)
}

/// Returns whether `kubectl rollout restart` was run after the pod was created.
pub(super) fn restart_is_requested(pod: &Pod, set: &StatefulSet) -> bool {
    let template = set.spec.as_ref().and_then(|spec| spec.template.metadata.as_ref());
    let Some(request) = template.and_then(|template| template.annotations.as_ref()?.get(RESTARTED_AT)) else {
        return false;
    };
    pod.annotations().get(RESTARTED_AT) != Some(request)
}

/// Returns whether Reloader has changed the template since the pod was created.
pub(super) fn reload_is_requested(pod: &Pod, set: &StatefulSet) -> bool {
    let Some(template) = set.spec.as_ref().map(|spec| &spec.template) else {
        return false;
    };
    let requested = reloader_marks(template.metadata.as_ref(), template.spec.as_ref());
    !requested.is_subset(&reloader_marks(Some(&pod.metadata), pod.spec.as_ref()))
}

/// Returns the names and values that Reloader has set.
fn reloader_marks<'a>(
    metadata: Option<&'a ObjectMeta>,
    spec: Option<&'a PodSpec>,
) -> BTreeSet<(&'a String, &'a String)> {
    let annotation =
        metadata.and_then(|metadata| metadata.annotations.as_ref()?.get_key_value(RELOADED_FROM));
    spec.into_iter()
        .flat_map(|spec| &spec.containers)
        .flat_map(|container| container.env.iter().flatten())
        .filter(|variable| variable.name.starts_with(RELOADER_VARIABLE))
        .filter_map(|variable| Some((&variable.name, variable.value.as_ref()?)))
        .chain(annotation)
        .collect()
}

pub(super) fn start_failure(pod: &Pod) -> Option<StartFailure> {
    let mut all = init_containers(pod).iter().chain(containers(pod));
    all.find_map(container_start_failure).or_else(|| {
        unschedulable(pod).map(|message| StartFailure {
            cause: &kubernetes::UNSCHEDULABLE,
            observed: format!("cannot be scheduled: {message}"),
        })
    })
}

fn container_start_failure(container: &ContainerStatus) -> Option<StartFailure> {
    let name = &container.name;
    let waiting = container.state.as_ref().and_then(|state| state.waiting.as_ref());
    let reason = waiting_reason(container).unwrap_or_default();
    if IMAGE_TROUBLE.contains(&reason) {
        return Some(StartFailure {
            cause: &kubernetes::IMAGE_UNAVAILABLE,
            // The reason is left out because it alternates between attempts.
            observed: format!("image {} of container {name} cannot be pulled", container.image),
        });
    }
    if CREATION_TROUBLE.contains(&reason) {
        let message = waiting.and_then(|waiting| waiting.message.as_deref());
        return Some(StartFailure {
            cause: &kubernetes::CONTAINER_FAILING,
            observed: format!("container {name}: {}", message.unwrap_or(reason)),
        });
    }
    let exit = repeated_exit(container)?;
    let own_error = exit
        .message
        .as_deref()
        .filter(|_| name == CONTAINER || name == RESTORE_CONTAINER)
        .and_then(node_error);
    Some(own_error.unwrap_or_else(|| StartFailure {
        cause: &kubernetes::CONTAINER_FAILING,
        observed: format!(
            "container {name} exits repeatedly ({}, exit code {})",
            exit.reason.as_deref().unwrap_or("Error"),
            exit.exit_code
        ),
    }))
}

/// Returns the last exit of a crash-looping container, in every state of the loop, so that the status stays
/// the same.
fn repeated_exit(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    let previous = container.last_state.as_ref()?.terminated.as_ref()?;
    if waiting_reason(container) == Some(CRASHING) {
        return Some(previous);
    }
    match container.state.as_ref()?.terminated.as_ref() {
        Some(exit) => (exit.exit_code != 0 && previous.exit_code != 0).then_some(exit),
        None => (container.restart_count > 1 && container.started != Some(true)).then_some(previous),
    }
}

/// Parses the last line of a node that exits with an error: `tim-node: CODE observation. try: remedy`.
fn node_error(log: &str) -> Option<StartFailure> {
    let line = log
        .lines()
        .rev()
        .find_map(|line| line.strip_prefix("tim-node: "))?;
    let (code, rest) = line.split_once(' ')?;
    let observed = rest.rsplit_once(" try: ").map_or(rest, |(observed, _)| observed);
    // A list of configuration files would leave no room in a condition for the error itself.
    let observed = match observed.split_once(".toml: ") {
        Some((files, error)) if files.starts_with(tim_plan::objects::paths::CONFIG) => error,
        _ => observed,
    };
    Some(StartFailure {
        cause: tim_catalogue::find(code)?,
        observed: observed.trim_end_matches('.').to_owned(),
    })
}

/// Returns the termination message of a restore that has succeeded.
pub(super) fn restore_report(pod: &Pod) -> Option<String> {
    let mut all = init_containers(pod).iter();
    let restore = all.find(|container| container.name == RESTORE_CONTAINER)?;
    let exit = restore.state.as_ref()?.terminated.as_ref()?;
    exit.message
        .clone()
        .filter(|message| exit.exit_code == 0 && !message.is_empty())
}

fn init_containers(pod: &Pod) -> &[ContainerStatus] {
    let status = pod.status.as_ref();
    status
        .and_then(|status| status.init_container_statuses.as_deref())
        .unwrap_or_default()
}

fn unschedulable(pod: &Pod) -> Option<String> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let scheduled = conditions
        .iter()
        .find(|condition| condition.type_ == "PodScheduled")?;
    (scheduled.status == "False").then(|| scheduled.message.clone().unwrap_or_default())
}

fn containers(pod: &Pod) -> &[ContainerStatus] {
    pod.status
        .as_ref()
        .and_then(|status| status.container_statuses.as_deref())
        .unwrap_or_default()
}

fn waiting_reason(container: &ContainerStatus) -> Option<&str> {
    container.state.as_ref()?.waiting.as_ref()?.reason.as_deref()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(status: serde_json::Value) -> Pod {
        serde_json::from_value(json!({
            "metadata": {"name": "chat-1", "uid": "u", "labels": {"timcluster.io/revision": "r"}},
            "status": status,
        }))
        .unwrap()
    }

    #[test]
    fn image_pull_failure_names_the_image() {
        let pod = pod(json!({"phase": "Pending", "containerStatuses": [{
            "name": "node", "image": "nowhere/tim:1", "imageID": "", "ready": false, "restartCount": 0,
            "state": {"waiting": {"reason": "ImagePullBackOff"}}}]}));
        let node = node("chat", &pod, None, None).unwrap();
        assert_eq!(
            (node.ordinal, node.phase, node.ready),
            (1, NodePhase::Pending, false)
        );
        let start_failure = node.start_failure.unwrap();
        assert_eq!(start_failure.cause.code, "TIM-K105");
        assert!(start_failure.observed.contains("nowhere/tim:1"));
    }

    fn cause(list: &str, mut container: serde_json::Value) -> Option<String> {
        for (key, value) in [
            ("image", json!("i")),
            ("imageID", json!("")),
            ("ready", json!(false)),
        ] {
            container[key] = value;
        }
        let start_failure = start_failure(&pod(json!({list: [container]})))?;
        Some(format!("{} {}", start_failure.cause.code, start_failure.observed))
    }

    #[test]
    fn init_containers_and_creation_errors_are_reported() {
        let waiting = |reason: &str| json!({"name": "setup", "restartCount": 0, "state": {"waiting": {"reason": reason, "message": "secret \"s\" not found"}}});
        assert_eq!(
            cause("initContainerStatuses", waiting("ErrImagePull")).unwrap(),
            "TIM-K105 image i of container setup cannot be pulled"
        );
        assert_eq!(
            cause("containerStatuses", waiting("CreateContainerConfigError")).unwrap(),
            "TIM-K113 container setup: secret \"s\" not found"
        );
        assert_eq!(cause("containerStatuses", waiting("ContainerCreating")), None);
    }

    #[test]
    fn a_crash_loop_reports_the_nodes_own_error_in_every_state() {
        let log = "starting\ntim-node: TIM-C101 /etc/tim/config/node.toml, /etc/tim/extra/0.toml: a.b is not a key. try: fix it\n";
        let exit = json!({"terminated": {"exitCode": 2, "reason": "Error", "message": log}});
        let killed = json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}});
        let of = |state: &serde_json::Value, last: &serde_json::Value, started: bool| {
            let container = json!({"name": "node", "restartCount": 3, "started": started, "state": state, "lastState": last});
            cause("containerStatuses", container)
        };
        let backoff = json!({"waiting": {"reason": CRASHING}});
        let running = json!({"running": {}});
        for state in [&backoff, &running, &exit] {
            assert_eq!(of(state, &exit, false).unwrap(), "TIM-C101 a.b is not a key");
        }
        assert_eq!(
            of(&backoff, &killed, false).unwrap(),
            "TIM-K113 container node exits repeatedly (OOMKilled, exit code 137)"
        );
        assert_eq!(of(&running, &exit, true), None, "it has recovered");
    }

    #[test]
    fn a_restart_request_restarts_a_pod_once() {
        let request = "2026-12-01T10:00:00+01:00";
        let set = json!({"spec": {"selector": {}, "template": {"metadata": {"annotations": {RESTARTED_AT: request}}}}});
        let set = serde_json::from_value(set).unwrap();
        let mut pod = pod(json!({}));
        assert!(restart_is_requested(&pod, &set));
        pod.annotations_mut().insert(RESTARTED_AT.into(), request.into());
        assert!(!restart_is_requested(&pod, &set));
    }

    #[test]
    fn both_strategies_of_reloader_restart_a_pod_once() {
        let plain = json!({
            "metadata": {"annotations": {}},
            "spec": {"containers": [{"name": CONTAINER}]},
        });
        let variable = |name: &str, value: &str| {
            let mut template = plain.clone();
            template["spec"]["containers"][0]["env"] = json!([{"name": name, "value": value}]);
            template
        };
        let first = variable("STAKATER_OTLP_SECRET", "1");
        let mut annotated = plain.clone();
        annotated["metadata"]["annotations"][RELOADED_FROM] = "otlp".into();
        for (pod, template, restarts) in [
            (&plain, &first, true),
            (&first, &first, false),
            (&first, &variable("STAKATER_OTLP_SECRET", "2"), true),
            (&plain, &annotated, true),
            (&annotated, &annotated, false),
            // The StatefulSet was recreated for larger volumes.
            (&first, &plain, false),
            (&plain, &variable("ADDED_BY_A_NEW_OPERATOR", "1"), false),
        ] {
            let set =
                serde_json::from_value(json!({"spec": {"selector": {}, "template": template}})).unwrap();
            let requested = reload_is_requested(&serde_json::from_value(pod.clone()).unwrap(), &set);
            assert_eq!(requested, restarts, "{pod} {template}");
        }
    }

    #[test]
    fn a_crashing_pod_has_failed_although_it_counts_as_running() {
        let pod = pod(json!({"phase": "Running", "containerStatuses": [{
            "name": "node", "image": "i", "imageID": "", "ready": false, "restartCount": 3,
            "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]}));
        assert_eq!(node("chat", &pod, None, None).unwrap().phase, NodePhase::Failed);
        assert!(node("other", &pod, None, None).is_none());
    }
}
