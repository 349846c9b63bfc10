//! Keeps the pod template and the mounted Secrets that last worked, for the pods that start while a change is wrong.
//!
//! Both are in the Secret `NAME-last-working`. Only Kubernetes has it, because only there do others create nodes.

mod mounts;
mod proof;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tim_catalogue::{Report, kubernetes_rollout::SECRET_UNUSABLE};
use tim_crds::{TimCluster, labels};

use crate::{
    action::ObjectId,
    backup::unfinished_restore,
    cluster, fields,
    intent::{Intent, hash},
    names,
    objects::{self, Desired, SecretData},
    observed::{Fallback, Observed, SecretFault},
};
use mounts::Mount;
use proof::{COPY_MARK, Candidate, Verdict};

/// Key of the [`Record`]. All other keys are copies.
const RECORD_KEY: &str = "record.json";
/// Limit for all copies together; half of what a Secret holds.
const COPIED_BYTES_MAX: usize = 512 << 10;
/// Kubernetes' limit for a key of a Secret.
const KEY_LENGTH_MAX: usize = 253;

/// The Secrets that [`apply`] reads. Not `Debug`, because they hold keys and passwords.
#[derive(Clone, Default)]
pub struct Sources {
    /// The Secret `NAME-last-working` as it is now.
    pub current: SecretData,
    /// Those of [`secret_names`] that exist.
    pub mounted: BTreeMap<String, SecretData>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Record {
    cluster_uid: Option<String>,
    /// As [`Fallback::revision`].
    revision: Option<String>,
    template: Value,
    /// As [`fields::of_pods`].
    spec: Value,
    /// The [origin](Mount::origin) of each copy, by the ID of its mount.
    origins: BTreeMap<String, String>,
    candidates: BTreeMap<String, Candidate>,
}

impl Record {
    fn read(current: &SecretData) -> Option<Self> {
        let record: Self = serde_json::from_slice(current.get(RECORD_KEY)?).ok()?;
        record.template["metadata"]["labels"]
            .is_object()
            .then_some(record)
    }

    /// Returns the stored record, with the spec's template once that is rolled out.
    fn next(observed: &Observed, desired: &Desired, current: &SecretData) -> Option<Self> {
        let (stored, cluster) = (Self::read(current), &observed.cluster);
        let written = observed
            .workload
            .as_ref()
            .and_then(|workload| workload.hash.as_ref());
        if written == Some(&observed.desired_workload)
            && unfinished_restore(cluster).is_none()
            && cluster::is_rolled_out(observed)
        {
            return Some(Self {
                cluster_uid: cluster.metadata.uid.clone(),
                revision: Some(Intent::of(observed).revision),
                template: desired.template().clone(),
                spec: fields::of_pods(observed),
                ..stored.unwrap_or_default()
            });
        }
        let mut record = stored?;
        if cluster.spec.replicas == 0 && observed.nodes.is_empty()
            || record.cluster_uid != cluster.metadata.uid
        {
            record.revision = None;
        }
        Some(record)
    }

    fn copy(&self, mount: &Mount, current: &SecretData) -> SecretData {
        if self
            .origins
            .get(&mount.id)
            .is_some_and(|origin| *origin != mount.origin())
        {
            return SecretData::new();
        }
        let prefix = mount.copy_key("");
        current
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?.to_owned(), value.clone())))
            .collect()
    }

    /// Returns the content of the Secret.
    fn write(mut self, verdicts: &[(Mount, Verdict)]) -> SecretData {
        let mut data = SecretData::new();
        self.origins.clear();
        self.candidates.clear();
        for (mount, verdict) in verdicts {
            data.extend(
                verdict
                    .copy
                    .iter()
                    .map(|(key, value)| (mount.copy_key(key), value.clone())),
            );
            self.origins.insert(mount.id.clone(), mount.origin());
            self.candidates.extend(
                verdict
                    .candidate
                    .clone()
                    .map(|candidate| (mount.id.clone(), candidate)),
            );
        }
        data.insert(
            RECORD_KEY.to_owned(),
            serde_json::to_vec(&self).unwrap_or_default(),
        );
        data
    }
}

/// Returns the names of the Secrets for [`Sources::mounted`].
pub fn secret_names(cluster: &TimCluster, current: &SecretData) -> BTreeSet<String> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let desired = objects::desired(cluster, "", &BTreeMap::new());
    let record = Record::read(current).unwrap_or_default();
    let templates = [desired.template(), &record.template].into_iter();
    let all = templates.flat_map(|template| mounts::guarded(template, name, &[]));
    all.map(|mount| mount.secret).collect()
}

/// Completes an observation and its desired objects: adds the Secret, and gives the workload the last working template if
/// new pods need it.
pub fn apply(observed: &mut Observed, desired: &mut Desired, sources: &Sources) {
    let store = names::last_working_secret(observed.cluster.metadata.name.as_deref().unwrap_or_default());
    // Even without a readable record, it may hold the only copy of a key.
    observed
        .kubernetes
        .mounted
        .insert(ObjectId::new("Secret", &store));
    let Some(record) = Record::next(observed, desired, &sources.current) else {
        return;
    };
    let needed = mounts::all(&record.template).into_iter();
    observed
        .kubernetes
        .mounted
        .extend(needed.map(|mount| ObjectId::new("Secret", mount.secret)));
    let verdicts = verdicts(observed, desired, sources, &record);
    let (template, pod_revision) = with_copies(&record, &store, &verdicts);
    let changed = fields::changed("spec", &record.spec, &fields::of_pods(observed));
    let mut faults = faults(observed, desired, sources, &verdicts, &changed);
    faults.retain(|fault| fault.is_storage_key || record.revision.is_some());
    let mut fallback = Fallback {
        revision: record.revision.clone(),
        has_storage_key: verdicts
            .iter()
            .any(|(mount, verdict)| mount.is_storage_key() && !verdict.copy.is_empty()),
        pod_revision,
        changed,
        faults,
        active: false,
    };
    desired.add_secret(&observed.cluster, &store, &record.write(&verdicts));
    observed.desired = desired.hashes();
    fallback.active = cluster::needs_fallback(observed, &fallback);
    if fallback.active {
        desired.set_template(template);
        observed.desired_workload = desired.workload_hash();
    }
    observed.kubernetes.fallback = Some(fallback);
}

fn guarded(observed: &Observed, template: &Value) -> Vec<Mount> {
    let name = observed.cluster.metadata.name.as_deref().unwrap_or_default();
    mounts::guarded(template, name, &Vec::from_iter(observed.databases.keys()))
}

fn verdicts(
    observed: &Observed,
    desired: &Desired,
    sources: &Sources,
    record: &Record,
) -> Vec<(Mount, Verdict)> {
    let (mut verdicts, mut room) = (Vec::new(), COPIED_BYTES_MAX);
    for mount in guarded(observed, &record.template) {
        let generated = desired.secret_data(&mount.secret);
        let value = mount.value(generated.as_ref().or_else(|| sources.mounted.get(&mount.secret)));
        let copy = record.copy(&mount, &sources.current);
        let verdict = proof::assess(observed, &mount, value, copy, record.candidates.get(&mount.id));
        let bytes: usize = verdict.copy.values().map(Vec::len).sum();
        if bytes <= room
            && verdict
                .copy
                .keys()
                .all(|key| mount.copy_key(key).len() <= KEY_LENGTH_MAX)
        {
            room -= bytes;
            verdicts.push((mount, verdict));
        }
    }
    verdicts
}

/// Returns the recorded template with copies in the place of faulty Secrets, and the revision of its pods.
fn with_copies(record: &Record, store: &str, verdicts: &[(Mount, Verdict)]) -> (Value, String) {
    let (mut template, mut copied) = (record.template.clone(), Vec::new());
    for (mount, verdict) in verdicts.iter().filter(|(_, verdict)| verdict.fault.is_some()) {
        mount.redirect(&mut template, store, &verdict.copy);
        copied.push(&mount.id);
    }
    let mut revision = record.revision.clone().unwrap_or_default();
    if !copied.is_empty() {
        revision = format!("{revision}{COPY_MARK}{}", hash(&copied));
        template["metadata"]["labels"][labels::LABEL_REVISION] = revision.as_str().into();
    }
    (template, revision)
}

/// Returns the faults of the Secrets that the spec's template mounts.
fn faults(
    observed: &Observed,
    desired: &Desired,
    sources: &Sources,
    verdicts: &[(Mount, Verdict)],
    changed: &[String],
) -> Vec<SecretFault> {
    let has_changed = |field: &str| changed.iter().any(|path| path.starts_with(field));
    let fault = |mount: Mount| {
        let known = verdicts.iter().find(|(old, _)| old.id == mount.id);
        let is_of_overlay = mount.field() == fields::OVERLAY;
        let reason = match known {
            Some((old, verdict)) if old.origin() == mount.origin() => {
                // Outdated nodes refuse the credentials for a server that only the new revision names.
                let may_fit = has_changed(mount.field()) || is_of_overlay && has_changed("spec.config");
                verdict
                    .fault
                    .clone()
                    .filter(|_| !may_fit || verdict.candidate.is_none())?
            }
            // The other mandatory Secrets have checks of their own, and a new optional one may appear later.
            _ if is_of_overlay || mount.optional && known.is_some_and(|(_, old)| !old.copy.is_empty()) => {
                mount.value(sources.mounted.get(&mount.secret)).err()?
            }
            _ => return None,
        };
        let mut databases = observed.cluster.spec.databases.iter();
        let database = databases.find(|database| Some(&database.name) == mount.database.as_ref());
        let secret = database.map_or(&mount.secret, |database| &database.dsn_secret_ref.name);
        Some(SecretFault {
            report: Report::new(
                &SECRET_UNUSABLE,
                format!("{}: Secret {secret} {reason}", mount.field()),
            ),
            is_storage_key: mount.is_storage_key(),
        })
    };
    guarded(observed, desired.template())
        .into_iter()
        .filter_map(fault)
        .collect()
}
