//! Keeps the pod template and the outbound secrets that last worked, for the pods that start while a change
//! is wrong.
//!
//! Both are in the Secret `NAME-last-working`, which every pod mounts beside the present values. Nodes choose
//! between the two for each setting. Only Kubernetes has it, because only there do others create nodes.

mod copies;
mod grants;
mod inputs;
mod mounts;
mod proof;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tim_crds::{TimCluster, labels};

use crate::{
    access::{self, Delivery, Ledger},
    action::{ObjectId, SecretKind},
    backup::unfinished_restore,
    cluster, fields,
    intent::{Intent, hash},
    names,
    objects::{self, Desired, SecretData},
    observed::{Fallback, Node, Observed},
};
use copies::Copies;
pub(crate) use inputs::Inputs;
use proof::Candidate;

/// Key of the [`Record`]. The other keys are copies and lists of revocations.
const RECORD_KEY: &str = "record.json";
/// Marks a ConfigMap among the [`secret_names`].
pub const CONFIG_MAP_PREFIX: &str = "configmap/";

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
    /// By the key of the copy.
    candidates: BTreeMap<String, Candidate>,
    access: Ledger,
    returns: cluster::Returns,
}

impl Record {
    /// Returns the stored record, which has no template before the first revision has served.
    fn parse(current: &SecretData) -> Option<Self> {
        serde_json::from_slice(current.get(RECORD_KEY)?).ok()
    }

    fn read(current: &SecretData) -> Option<Self> {
        let record = Self::parse(current)?;
        record.template["metadata"]["labels"]
            .is_object()
            .then_some(record)
    }

    /// Returns the stored record, with the spec's template once that is rolled out.
    fn next(observed: &Observed, desired: &Desired, current: &SecretData) -> Option<Self> {
        let cluster = &observed.cluster;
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
                ..Self::parse(current).unwrap_or_default()
            });
        }
        let mut record = Self::read(current)?;
        // A cluster may be stopped for a change that must not run beside the previous revision.
        if is_stopped(observed) && record.revision != Some(Intent::of(observed).revision)
            || record.cluster_uid != cluster.metadata.uid
        {
            record.revision = None;
        }
        Some(record)
    }

    fn inputs<'a>(&self, cluster: &str, desired: &'a Desired, sources: &Sources) -> Cow<'a, Inputs> {
        if self.template == *desired.template() {
            return Cow::Borrowed(desired.inputs());
        }
        let files = self
            .config_secret(cluster)
            .and_then(|name| sources.mounted.get(&name));
        Cow::Owned(Inputs::of(
            &self.template,
            &files.map(objects::config_texts).unwrap_or_default(),
        ))
    }

    fn config_secret(&self, cluster: &str) -> Option<String> {
        let mut secrets = mounts::all(&self.template).into_iter().map(|mount| mount.secret);
        secrets.find(|secret| names::is_config_secret(cluster, secret))
    }

    /// Returns the template with which pods can start now, and their revision.
    ///
    /// A Secret is optional only while it is missing, and those pods are replaced afterwards. Otherwise
    /// deleting the storage key and its copy would also erase it from all running pods.
    fn startable(&self, copies: &Copies<'_>) -> (Value, String) {
        let mut template = self.template.clone();
        let mut revision = self.revision.clone().unwrap_or_default();
        let missing = copies.missing_mounts(&template);
        for mount in &missing {
            mount.make_optional(&mut template);
        }
        if !missing.is_empty() {
            revision = format!(
                "{revision}-without-{}",
                hash(&Vec::from_iter(missing.iter().map(|mount| &mount.id)))
            );
            template["metadata"]["labels"][labels::LABEL_REVISION] = revision.as_str().into();
        }
        (template, revision)
    }
}

fn is_stopped(observed: &Observed) -> bool {
    observed.nodes.is_empty()
        && (observed.cluster.spec.replicas == 0
            || observed.workload.iter().any(|workload| workload.replicas == 0))
}

/// Returns whether users provide or may edit a mounted Secret. The operator rewrites the others.
fn is_provided(cluster: &TimCluster, secret: &String) -> bool {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let generated = [
        names::secret(name, SecretKind::NodeTls),
        names::secret(name, SecretKind::Administrator),
        names::federation_settings_secret(name),
        names::databases_secret(name),
        names::last_working_secret(name),
    ];
    !generated.contains(secret) && !names::is_config_secret(name, secret)
}

/// Returns the names of the Secrets for [`Sources::mounted`].
pub fn secret_names(cluster: &TimCluster, current: &SecretData) -> BTreeSet<String> {
    let desired = objects::desired(cluster, "", &BTreeMap::new());
    let record = Record::read(current).unwrap_or_default();
    let all = mounts::all(&record.template)
        .into_iter()
        .chain(desired.inputs().mounts.clone());
    all.map(|mount| mount.secret)
        .filter(|secret| is_provided(cluster, secret))
        .chain(grants::variable_sources(&record.template))
        .chain(grants::variable_sources(&desired.inputs().template))
        .chain(record.config_secret(cluster.metadata.name.as_deref().unwrap_or_default()))
        .collect()
}

/// Completes an observation and its desired objects: adds the Secret, and gives the workload the last working
/// template if new pods need it.
pub fn apply(observed: &mut Observed, desired: &mut Desired, sources: &Sources) {
    let name = Intent::of(observed).name;
    let store = names::last_working_secret(&name);
    // Even without a readable record, it may hold the only copy of a key.
    observed
        .kubernetes
        .mounted
        .insert(ObjectId::new("Secret", &store));
    let Some(mut record) = Record::next(observed, desired, &sources.current) else {
        if observed.workload.is_some() || !observed.nodes.is_empty() {
            let mut record = Record::parse(&sources.current).unwrap_or_default();
            let mut data = sources.current.clone();
            data.retain(|key, _| !key.starts_with(access::FILE_PREFIX));
            data.extend(follow_access(observed, desired, sources, &mut record, None));
            let is_only_copy = observed.cluster.spec.storage_key_secret_ref.is_none()
                && !observed.secrets.present.contains(&SecretKind::Storage);
            write(observed, desired, &store, &record, data, is_only_copy);
        }
        return;
    };
    let inputs = record.inputs(&name, desired, sources);
    inputs.add_to_template(&mut record.template, &name);
    let needed = inputs
        .mounts
        .iter()
        .map(|mount| ObjectId::new("Secret", &mount.secret));
    observed.kubernetes.mounted.extend(needed);
    let mut sources = sources.clone();
    let databases = names::databases_secret(&name);
    sources
        .mounted
        .extend(desired.secret_data(&databases).map(|data| (databases, data)));

    let copies = Copies::assess(observed, &sources, &record, &inputs);
    let (template, pod_revision) = record.startable(&copies);
    let changed = fields::changed("spec", &record.spec, &fields::of_pods(observed));
    let mut faults = copies.faults(observed, desired.inputs(), &changed);
    faults.retain(|fault| fault.is_storage_key || record.revision.is_some());
    let mut fallback = Fallback {
        revision: record.revision.clone(),
        has_storage_key: copies.has_storage_key(),
        has_sqlite: copies.has_sqlite(),
        pod_revision,
        changed,
        faults,
        ..Fallback::default()
    };

    let is_readable = record
        .config_secret(&name)
        .is_some_and(|secret| sources.mounted.contains_key(&secret));
    let mut data = follow_access(
        observed,
        desired,
        &sources,
        &mut record,
        is_readable.then_some(&*inputs),
    );
    data.extend(copies.data());
    record.candidates = copies.candidates();
    let reason = cluster::fallback_reason(observed, &fallback);
    fallback.active = reason.is_some();
    fallback.is_for_fault = reason.is_some_and(cluster::FallbackReason::is_fault);
    record.returns.follow(observed, fallback.active);
    fallback.returns = record.returns.clone();
    let is_only_copy = fallback.has_storage_key && fallback.faults.iter().any(|fault| fault.is_storage_key);
    write(observed, desired, &store, &record, data, is_only_copy);
    if fallback.active {
        desired.set_template(template);
        observed.desired_workload = desired.workload_hash();
    }
    observed.kubernetes.fallback = Some(fallback);
}

/// While the Secret may hold the only copy of the storage key, it outlives the TimCluster, as that key would.
fn write(
    observed: &mut Observed,
    desired: &mut Desired,
    store: &str,
    record: &Record,
    mut data: SecretData,
    is_only_copy: bool,
) {
    data.insert(
        RECORD_KEY.to_owned(),
        serde_json::to_vec(record).unwrap_or_default(),
    );
    desired.add_secret(&observed.cluster, store, &data, is_only_copy);
    observed.desired = desired.hashes();
}

/// Updates the record's ledger, and returns its files. `working` are the inputs of the record's template.
fn follow_access(
    observed: &mut Observed,
    desired: &Desired,
    sources: &Sources,
    record: &mut Record,
    working: Option<&Inputs>,
) -> SecretData {
    let intent = Intent::of(observed);
    let nodes = &observed.nodes;
    let ledger = &mut record.access;
    let templates = record
        .revision
        .iter()
        .chain(&observed.kubernetes.template_revision);
    ledger.follow(nodes, &Vec::from_iter(templates.map(String::as_str)));
    if let Some((revision, inputs)) = record.revision.as_ref().zip(working)
        && *revision != intent.revision
    {
        ledger.record(nodes, revision, &grants::of(inputs, &sources.mounted));
    }
    let is_valid = desired.problem().is_none() && observed.config_secrets.values().all(Option::is_some);
    ledger.want(
        nodes,
        &intent.revision,
        grants::of(desired.inputs(), &sources.mounted),
        is_valid,
    );
    let files = ledger.files();
    let written = sources
        .current
        .iter()
        .filter(|(key, _)| key.starts_with(access::FILE_PREFIX));
    observed.access = Delivery {
        is_due: !written.eq(&files),
        pending: ledger.pending(nodes),
    };
    files
}

/// Counts the nodes that use the previous value of a setting, or that a fault keeps on an earlier revision.
pub fn nodes_on_fallback(observed: &Observed) -> usize {
    let revision = Intent::of(observed).revision;
    let has_fault = observed
        .kubernetes
        .fallback
        .iter()
        .any(|fallback| fallback.is_for_fault);
    let falls_back = |node: &&Node| {
        let mut inputs = node.report.iter().flat_map(|report| &report.inputs);
        inputs.any(|input| input.previous_in_use) || has_fault && !node.revision.starts_with(&revision)
    };
    observed.nodes.iter().filter(falls_back).count()
}
