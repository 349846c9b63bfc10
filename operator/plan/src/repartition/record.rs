//! Ties a TimRepartition to its operation, also after it has been recreated with a new UID and without its
//! status.
//!
//! The annotation holds the result too, because the nodes keep only their latest operations, and lose them
//! with their volumes.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tim_crds::{TimRepartition, TimRepartitionStatus, Time, labels};

use super::status;
use crate::{condition::is_true, intent::hash};

/// The value of [`labels::ANNOTATION_OPERATION`].
#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct Record {
    id: String,
    /// See [`subject`].
    subject: String,
    /// Creation time of the first object, which is its place in the queue.
    created: Option<Time>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    result: Option<Outcome>,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct Outcome {
    /// The final status, without its conditions.
    status: TimRepartitionStatus,
    /// The only condition that does not follow from the other fields.
    cut_over: bool,
}

impl Record {
    /// Ignores an annotation that was copied into another request.
    fn read(object: &TimRepartition) -> Option<Self> {
        let text = object
            .metadata
            .annotations
            .as_ref()?
            .get(labels::ANNOTATION_OPERATION)?;
        let record: Self = serde_json::from_str(text).ok()?;
        (record.subject == subject(object)).then_some(record)
    }
}

/// Returns a hash of the name and the request. It is stored, so it must be the same in every release.
fn subject(object: &TimRepartition) -> String {
    hash(&(
        &object.metadata.name,
        &object.spec.cluster_ref.name,
        &object.spec.operation,
    ))
}

/// Returns the ID of the object's operation on the nodes: the UID of the first object that made this request.
pub fn operation_id(object: &TimRepartition) -> String {
    let started = object
        .status
        .as_ref()
        .and_then(|status| status.operation_id.clone());
    started
        .or_else(|| Some(Record::read(object)?.id))
        .or_else(|| object.metadata.uid.clone())
        .unwrap_or_default()
}

/// Returns the creation time of the first object that made this request.
pub(crate) fn first_created(object: &TimRepartition) -> Option<Timestamp> {
    let recorded = Record::read(object).and_then(|record| record.created);
    Some(
        recorded
            .as_ref()
            .or(object.metadata.creation_timestamp.as_ref())?
            .0,
    )
}

/// Returns the object's status or, if that is lost, the one with which it finished.
pub(crate) fn last_status(object: &TimRepartition) -> Option<TimRepartitionStatus> {
    object.status.clone().or_else(|| {
        let outcome = Record::read(object)?.result?;
        Some(status::restored(
            outcome.status,
            outcome.cut_over,
            object.metadata.generation,
        ))
    })
}

/// Returns the value for [`labels::ANNOTATION_OPERATION`] if it is missing or outdated. It is written before
/// any other step.
pub fn missing_annotation(object: &TimRepartition) -> Option<String> {
    let finished = last_status(object).filter(|status| status.phase.is_final());
    let wanted = Record {
        id: operation_id(object),
        subject: subject(object),
        created: first_created(object).map(Time),
        result: finished.map(|status| Outcome {
            cut_over: is_true(&status.conditions, "CutOver"),
            status: TimRepartitionStatus {
                observed_generation: None,
                conditions: Vec::new(),
                ..status
            },
        }),
    };
    if object.metadata.deletion_timestamp.is_some() || Record::read(object).as_ref() == Some(&wanted) {
        return None;
    }
    serde_json::to_string(&wanted).ok()
}
