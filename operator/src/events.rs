//! Publishes Events. Only identical ones are merged into a series.

use crate::log::{self, Object};
use k8s_openapi::api::core::v1::ObjectReference;
use kube::core::Status;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use kube::{Client, Resource};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tim_crds::Condition;

/// How long a series is kept after its latest Event. The recorder continues none that is older.
const SERIES_AGE_MAX: Duration = Duration::from_secs(6 * 60);
/// Maximum number of series, of about 6 kB each. The oldest are evicted first.
const SERIES_MAX: usize = 512;

/// Returns the reference for an Event about `object`. Its version tells a new occurrence from a repeated
/// reconciliation.
pub(crate) fn reference(object: &impl Resource<DynamicType = ()>) -> ObjectReference {
    ObjectReference {
        resource_version: object.meta().resource_version.clone(),
        ..object.object_ref(&())
    }
}

/// Publishes Events.
pub(crate) struct Events {
    client: Client,
    reporter: Reporter,
    /// By the object's UID, and the reason and note.
    series: Mutex<HashMap<(String, String), Series>>,
}

/// The occurrences of one Event.
struct Series {
    /// Not shared, because a recorder merges Events whose notes differ.
    recorder: Recorder,
    /// The object's resource version at the latest occurrence.
    version: Option<String>,
    latest: Instant,
}

impl Events {
    pub(crate) fn new(client: Client, instance: &str) -> Self {
        let reporter = Reporter {
            controller: String::from("tim-operator"),
            instance: Some(instance.to_owned()),
        };
        Self {
            client,
            reporter,
            series: Mutex::default(),
        }
    }

    /// Emits an Event for each condition that has changed.
    pub(crate) async fn conditions_changed(
        &self,
        object: &ObjectReference,
        before: &[Condition],
        after: &[Condition],
    ) {
        self.publish(object, tim_plan::events::of_conditions(before, after))
            .await;
    }

    /// Publishes the planner's Events.
    pub(crate) async fn publish(&self, object: &ObjectReference, events: Vec<tim_plan::events::Event>) {
        for event in events {
            let type_ = if event.is_warning {
                EventType::Warning
            } else {
                EventType::Normal
            };
            self.say(object, type_, &event.reason, &event.action, &event.note)
                .await;
        }
    }

    /// Publishes an Event once per version of the object, which may be reconciled again. A failure is only
    /// logged.
    pub(crate) async fn say(
        &self,
        object: &ObjectReference,
        type_: EventType,
        reason: &str,
        action: &str,
        note: &str,
    ) {
        let key = (object.uid.clone().unwrap_or_default(), format!("{reason} {note}"));
        let Some(recorder) = self.recorder(key, object.resource_version.clone()) else {
            return;
        };
        log_event(object, reason, action, note);
        let event = Event {
            type_,
            reason: reason.to_owned(),
            note: Some(note.to_owned()),
            action: action.to_owned(),
            secondary: None,
        };
        // A series spans versions.
        let object = ObjectReference {
            resource_version: None,
            ..object.clone()
        };
        let error = match recorder.publish(&event, &object).await {
            Ok(()) => return,
            Err(kube::Error::Api(answer)) if is_terminating(&answer) => return,
            Err(kube::Error::Api(answer)) => answer.message.clone(),
            Err(error) => tim_catalogue::chain(&error),
        };
        let sentence = format!("failed to publish the Event {reason}: {error}");
        log::info(&Object::referenced(&object), "EventFailed", &sentence);
    }

    /// Returns the recorder of a series, or `None` if it already has an occurrence at this version.
    fn recorder(&self, key: (String, String), version: Option<String>) -> Option<Recorder> {
        let latest = Instant::now();
        let mut all = self.series.lock();
        all.retain(|_, series| latest.duration_since(series.latest) < SERIES_AGE_MAX);
        if all.len() >= SERIES_MAX
            && let Some(oldest) = all
                .iter()
                .min_by_key(|(_, series)| series.latest)
                .map(|(key, _)| key.clone())
        {
            all.remove(&oldest);
        }
        let recorder = match all.get(&key) {
            Some(series) if series.version == version => return None,
            Some(series) => series.recorder.clone(),
            None => Recorder::new(self.client.clone(), self.reporter.clone()),
        };
        all.insert(
            key,
            Series {
                recorder: recorder.clone(),
                version,
                latest,
            },
        );
        Some(recorder)
    }
}

/// Returns whether the request was refused because the namespace is being deleted.
fn is_terminating(answer: &Status) -> bool {
    let causes = answer.details.iter().flat_map(|details| &details.causes);
    causes
        .into_iter()
        .any(|cause| cause.reason == "NamespaceTerminating")
}

/// Logs a problem Event under its error code, and the Events of a balanced plan.
fn log_event(object: &ObjectReference, reason: &str, action: &str, note: &str) {
    let object = Object::referenced(object);
    if log::code_of(note).is_some() {
        log::warn(&object, reason, note, log::error_type(note));
    } else if action == tim_plan::events::BALANCE_ACTION {
        log::info(&object, reason, note);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_event_recurs_only_for_another_version_of_its_object() {
        // Another test may have installed it already. The client sends no request.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let client = Client::try_from(kube::Config::new("http://localhost".parse().unwrap())).unwrap();
        let events = Events::new(client, "operator");
        let mut cluster = tim_crds::TimCluster::default();
        let published =
            [("1", "ready"), ("1", "ready"), ("1", "other"), ("2", "ready")].map(|(version, note)| {
                cluster.metadata.resource_version = Some(version.to_owned());
                let key = (String::new(), note.to_owned());
                events
                    .recorder(key, reference(&cluster).resource_version)
                    .is_some()
            });
        assert_eq!(published, [true, false, true, true]);
    }
}
