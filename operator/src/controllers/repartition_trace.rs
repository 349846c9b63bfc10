//! The operator's spans in the trace of a repartition. The coordinator adds its steps to the same trace.

use crate::log::error_type;
use kube::ResourceExt as _;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, SystemTime};
use tim_crds::repartition::RepartitionPhase;
use tim_crds::{TimRepartition, TimRepartitionStatus};
use tim_plan::repartition::{Action, operation_id};
use tim_telemetry::{Kind, OperationTrace, RepeatSampler, Span, attribute, names};

/// Maximum number of operations whose calls are counted. Above it, all counts start again.
const OPERATIONS_MAX: usize = 4_096;
/// The status truncates times to whole seconds, and the root span must not end before its children.
const TIME_RESOLUTION: Duration = Duration::from_secs(1);

/// Counts the calls of each operation, because a refused one is repeated in every reconciliation.
#[derive(Default)]
pub(crate) struct RepartitionTraces(Mutex<HashMap<String, RepeatSampler<&'static str>>>);

impl RepartitionTraces {
    /// Starts the span of an action. It records nothing unless the action calls a node.
    pub(super) fn call(&self, repartition: &TimRepartition, action: &Action) -> Span {
        let call = match action {
            Action::Start(_) => "start",
            Action::Update { .. } => "update",
            Action::Cancel { .. } => "cancel",
            Action::AddFinalizer | Action::RemoveFinalizer => return Span::none(),
        };
        let id = operation_id(repartition);
        let mut all = self.0.lock();
        if all.len() >= OPERATIONS_MAX {
            all.clear();
        }
        let is_sampled = all.entry(id.clone()).or_default().sample(call);
        let parent = is_sampled.then(|| OperationTrace::of(&id).context());
        let mut span = Span::child(&names::OPERATOR_REPARTITION_CALL, Kind::Client, parent);
        span.set(attribute(&names::REPARTITION_CALL, call));
        span.set(attribute(&names::REPARTITION_ID, id));
        span
    }

    /// Emits the root span if `status` ends the repartition.
    pub(super) fn finish(&self, repartition: &TimRepartition, status: &TimRepartitionStatus) {
        let Some((start, end)) = period(repartition, status) else {
            return;
        };
        let id = operation_id(repartition);
        self.0.lock().remove(&id);
        let mut span = OperationTrace::of(&id).root(&names::OPERATOR_REPARTITION, start);
        for (name, value) in [
            (
                &names::K8S_NAMESPACE_NAME,
                repartition.namespace().unwrap_or_default(),
            ),
            (&names::CLUSTER_NAME, repartition.spec.cluster_ref.name.clone()),
            (&names::REPARTITION_NAME, repartition.name_any()),
            (&names::REPARTITION_ID, id),
            (&names::REPARTITION_OUTCOME, status.phase.as_str().to_owned()),
        ] {
            span.set(attribute(name, value));
        }
        if status.phase == RepartitionPhase::Failed {
            span.fail(error_type(status.phase_reason.as_deref().unwrap_or_default()));
        }
        span.end_at(end);
    }
}

/// Returns the start and end of a repartition that `status` ends. An object that was recreated with its
/// result has none, and neither has one that never reached the nodes.
fn period(repartition: &TimRepartition, status: &TimRepartitionStatus) -> Option<(SystemTime, SystemTime)> {
    let before = repartition.status.as_ref()?;
    if before.phase.is_final() || !status.phase.is_final() || status.operation_id.is_none() {
        return None;
    }
    let created = repartition.metadata.creation_timestamp.as_ref();
    let start = status.start_time.as_ref().or(created)?.0;
    let end = status.completion_time.as_ref()?.0.max(start);
    Some((start.into(), SystemTime::from(end) + TIME_RESOLUTION))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_crds::{TimRepartitionSpec, Time};

    #[test]
    fn only_the_first_final_status_has_a_root_span() {
        let time = |second| Some(Time(jiff::Timestamp::from_second(second).unwrap()));
        let status = |phase| TimRepartitionStatus {
            phase,
            operation_id: Some("id".to_owned()),
            start_time: time(100),
            completion_time: time(200),
            ..TimRepartitionStatus::default()
        };
        let spec = serde_json::json!({"clusterRef": {"name": "chat"}, "operation": {"merge": {"from": 5}}});
        let spec: TimRepartitionSpec = serde_json::from_value(spec).unwrap();
        let mut repartition = TimRepartition::new("merge", spec);
        let completed = status(RepartitionPhase::Completed);
        assert_eq!(period(&repartition, &completed), None);

        repartition.status = Some(status(RepartitionPhase::Copying));
        assert_eq!(period(&repartition, &status(RepartitionPhase::Cleaning)), None);
        let at = |second| SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        assert_eq!(period(&repartition, &completed), Some((at(100), at(201))));

        repartition.status = Some(completed.clone());
        assert_eq!(period(&repartition, &completed), None);
    }
}
