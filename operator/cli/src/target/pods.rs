//! Selects a cluster's pods and reads their state.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use std::time::Duration;
use tim_crds::labels;

pub(super) fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Selects a cluster's objects. The instance label alone also matches those of a Helm release with the same
/// name.
pub(super) fn selector(cluster: &str) -> ListParams {
    let labels = format!(
        "{}={},{}={cluster}",
        labels::LABEL_NAME,
        labels::NAME,
        labels::LABEL_INSTANCE
    );
    ListParams::default().labels(&labels)
}

/// Returns the uptime of a pod's container.
pub(super) fn runs_for(pod: &Pod) -> Option<Duration> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    let running = statuses.first()?.state.as_ref()?.running.as_ref()?;
    let started = running.started_at.as_ref()?.0;
    Duration::try_from(Timestamp::now().duration_since(started)).ok()
}
