//! Explains why a pod does not start. The rules are the same for nodes and for evaluation databases.

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{Report, kubernetes, kubernetes_rollout};

use crate::{
    names,
    observed::{PodStart, Volume, Warning},
};

/// Time allowed for creating a pod, and again for starting its containers. TIM-K112 quotes it.
pub(super) const PROGRESS_DEADLINE: SignedDuration = SignedDuration::from_secs(60);
/// How long before the operator notices a missing pod the StatefulSet may have reported the refusal.
const EVENT_LEAD: SignedDuration = SignedDuration::from_secs(30);

/// Reports a StatefulSet's warning about a pod that is due `since` then, unless the warning is older.
pub(super) fn refusal(warning: Option<&Warning>, since: Timestamp) -> Option<Report> {
    let warning = warning.filter(|warning| since.duration_since(warning.at) <= EVENT_LEAD)?;
    Some(Report::new(&kubernetes::POD_REFUSED, warning.message.clone()))
}

/// Reports why the pod `name` waits. `size_field` is the field that sets the size of its `volume`.
pub(super) fn obstacle(
    name: &str,
    pod: &PodStart,
    volume: Option<&Volume>,
    size_field: &str,
    now: Timestamp,
) -> Option<Report> {
    // First, because the scheduler's message names neither the claim nor its class.
    if let Some(reason) = unprovisioned(pod, volume) {
        let detail = format!(
            "claim {}: {reason}; check spec.storage.storageClassName and {size_field}",
            names::volume_claim(name)
        );
        return Some(Report::new(&kubernetes_rollout::VOLUME_NOT_PROVISIONED, detail));
    }
    if let Some(failure) = &pod.failure {
        return Some(Report::new(
            failure.cause,
            format!("{name}: {}", failure.observed),
        ));
    }
    let reason = pod.pending.as_ref()?;
    (now.duration_since(pod.created) >= PROGRESS_DEADLINE).then(|| {
        Report::new(
            &kubernetes::PROGRESS_DEADLINE,
            format!("{name} has not started: {reason}"),
        )
    })
}

fn unprovisioned<'a>(pod: &PodStart, volume: Option<&'a Volume>) -> Option<&'a str> {
    let claim = volume?.unbound.as_ref()?;
    // Kubernetes has no warning for a claim without a class, which might still match an existing volume.
    let mut failures = pod.failure.iter();
    let is_unschedulable = failures.any(|failure| failure.cause.code == kubernetes::UNSCHEDULABLE.code);
    let lacks_class = claim.class.is_none() && is_unschedulable;
    let reason = lacks_class.then_some("it names no StorageClass, and there is no default one");
    claim.warning.as_deref().or(reason)
}
