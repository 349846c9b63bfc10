//! Storage key rotation. The operator only appends keys to the ring; the nodes activate them and re-encrypt.

use tim_catalogue::{Report, kubernetes};
use tim_crds::cluster::{StorageKeyPhase, StorageKeyStatus};
use tim_crds::labels::ANNOTATION_STORAGE_KEY;
use tim_proto::control::v1::StorageKeyStatus as Reported;

use crate::{
    action::Action,
    observed::{KeyRing, Observed},
    provided_key,
    trust::STORAGE_KEYS_MAX,
};

/// Length limit of `status.storageKey.message`.
const MESSAGE_CHARACTERS_MAX: usize = 512;

/// The decision on the rotation annotation.
enum Request {
    Met,
    Append(u32),
    /// No node has reported yet.
    Wait,
    Refuse(String),
}

fn reports(observed: &Observed) -> impl Iterator<Item = &Reported> {
    let reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    reports.filter_map(|report| report.storage_key.as_ref())
}

fn request(observed: &Observed) -> Request {
    let annotations = observed.cluster.metadata.annotations.as_ref();
    let value = annotations.and_then(|annotations| annotations.get(ANNOTATION_STORAGE_KEY));
    let (Some(value), Some(ring)) = (value, observed.secrets.storage_keys) else {
        return Request::Met;
    };
    match value.parse() {
        Ok(generation @ 1..=STORAGE_KEYS_MAX) if generation <= ring.keys => Request::Met,
        Ok(generation @ 1..=STORAGE_KEYS_MAX) => check(observed, ring, generation),
        _ => Request::Refuse(format!(
            "annotation {ANNOTATION_STORAGE_KEY} must be a number from 1 to {STORAGE_KEYS_MAX}"
        )),
    }
}

fn check(observed: &Observed, ring: KeyRing, generation: u32) -> Request {
    let secret = provided_key::location(&observed.cluster).name;
    // An external secret manager would revert the Secret, destroying the only copy of the new key.
    if !ring.managed || observed.cluster.spec.storage_key_secret_ref.is_some() {
        return Request::Refuse(format!(
            "Secret {secret} is not managed by the operator; append the new key at the Secret's source"
        ));
    }
    // A different key in the place of a lost one would only hide the loss.
    if reports(observed).any(|report| report.loaded > ring.keys) {
        return Request::Refuse(format!(
            "Secret {secret} has lost a key that nodes use; restore it"
        ));
    }
    if reports(observed).any(|report| report.active > 0) {
        Request::Append(generation)
    } else {
        Request::Wait
    }
}

pub(super) fn plan(observed: &Observed, actions: &mut Vec<Action>) {
    if let Request::Append(generation) = request(observed) {
        actions.push(Action::AppendStorageKeys { generation });
    }
}

pub(super) fn refusal(observed: &Observed) -> Option<Report> {
    match request(observed) {
        Request::Refuse(reason) => Some(Report::new(&kubernetes::ROTATION_REFUSED, reason)),
        _ => None,
    }
}

pub(super) fn status(observed: &Observed, before: Option<StorageKeyStatus>) -> Option<StorageKeyStatus> {
    let ring = observed.secrets.storage_keys?;
    // A node reports 0 until it has reached every database.
    let lowest = |field: fn(&Reported) -> u32| reports(observed).map(field).filter(|known| *known > 0).min();
    let known = |field: fn(StorageKeyStatus) -> u32| before.clone().map(field);
    let active = lowest(|report| report.active).or(known(|before| before.active_generation));
    let completed = lowest(|report| report.completed).or(known(|before| before.completed_generation));
    let active = active.unwrap_or(0);
    let completed = completed.unwrap_or(0);
    let mut activities = reports(observed).map(|report| report.activity.clone());
    let activity = activities.find(|activity| !activity.is_empty());
    let (phase, message) = match request(observed) {
        Request::Refuse(reason) => (StorageKeyPhase::Refused, Some(reason)),
        Request::Wait => (
            StorageKeyPhase::Activating,
            Some("waiting for a node that reaches every database".to_owned()),
        ),
        Request::Append(_) => (StorageKeyPhase::Activating, None),
        Request::Met if completed == 0 => return None,
        Request::Met if active < ring.keys => (StorageKeyPhase::Activating, activity),
        Request::Met if completed < ring.keys => (StorageKeyPhase::Reencrypting, activity),
        Request::Met => (StorageKeyPhase::Complete, None),
    };
    Some(StorageKeyStatus {
        phase,
        generation: ring.keys,
        active_generation: active,
        completed_generation: completed,
        message: message.map(|message| message.chars().take(MESSAGE_CHARACTERS_MAX).collect()),
    })
}

pub(super) fn is_rotating(status: &StorageKeyStatus) -> bool {
    matches!(
        status.phase,
        StorageKeyPhase::Activating | StorageKeyPhase::Reencrypting
    )
}
