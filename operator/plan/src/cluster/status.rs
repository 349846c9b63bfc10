//! Builds a cluster's status: counts, nodes, conditions, and the human-readable phase.

mod conditions;
mod data_centers;
mod nodes;
mod phase;
mod production;
mod unused;

use tim_crds::{
    TimClusterStatus, Time,
    cluster::{Certificates, PartitionRange, Partitions},
};

use super::{Work, certificates, facts, federation, problems::Problem, rollout, storage_key, volumes};
use crate::{
    action::Action,
    condition::{is_true, whole_seconds},
    intent::{Intent, pinned_image, selector},
    observed::Observed,
    trust,
};

/// Maximum number of ranges listed. Above it, only the count is shown.
const RANGES_SHOWN_MAX: usize = tim_crds::cluster::LAYOUT_RANGES_MAX;
/// Maximum number of queued repartitions listed.
const QUEUED_SHOWN_MAX: usize = 100;

/// The inputs shared by all parts of the status.
struct StatusInputs<'a> {
    observed: &'a Observed,
    intent: &'a Intent,
    problems: &'a [Problem],
    work: &'a Work,
    /// The planned actions, without those that have failed or are held back.
    actions: &'a [Action],
    /// Number of healthy nodes with a desired ordinal.
    healthy: usize,
    /// Whether all nodes match the spec.
    settled: bool,
    /// Why the pods that the spec asks for are not added yet.
    deferred_pods: Option<String>,
}

pub(super) fn build(
    observed: &Observed,
    intent: &Intent,
    problems: &[Problem],
    work: &Work,
    actions: &[Action],
) -> TimClusterStatus {
    let before = observed.cluster.status.clone().unwrap_or_default();
    let healthy = observed
        .nodes
        .iter()
        .filter(|node| facts::is_healthy(node) && facts::is_wanted(intent, node))
        .count();
    let wanted = usize::try_from(intent.replicas).unwrap_or(usize::MAX);
    let current = observed
        .nodes
        .iter()
        .filter(|node| node.revision == intent.revision)
        .count();
    let settled = healthy == wanted && observed.nodes.len() == wanted && current == wanted;
    let picture = StatusInputs {
        observed,
        intent,
        problems,
        work,
        actions,
        healthy,
        settled,
        deferred_pods: super::sqlite::wait(observed, &work.layout),
    };
    let (phase, phase_reason) = phase::of(&picture);
    let is_focus = |uid: &str| work.focus.as_ref().is_some_and(|focus| focus.uid == uid);
    let ready = observed.nodes.iter().filter(|node| facts::is_healthy(node));
    TimClusterStatus {
        observed_generation: observed.cluster.metadata.generation,
        phase: Some(phase),
        phase_reason: Some(phase_reason),
        replicas: count(observed.nodes.len()),
        ready_replicas: count(ready.clone().count()),
        updated_replicas: count(current),
        available_replicas: count(ready.filter(|node| !is_focus(&node.uid)).count()),
        selector: Some(
            selector(&observed.cluster)
                .iter()
                .map(|(key, value)| format!("{key}={value}"))
                .collect::<Vec<_>>()
                .join(","),
        ),
        version: version(&picture).or(before.version),
        target_image: Some(intent.image.clone()).filter(|image| !image.is_empty()),
        default_image: default_image(observed),
        storage_size: volumes::smallest(observed),
        current_revision: if settled && wanted > 0 {
            Some(intent.revision.clone())
        } else {
            before.current_revision
        },
        update_revision: Some(intent.revision.clone()),
        rollout: work.rollout.status.clone(),
        waits: Vec::new(),
        conditions: conditions::of(&picture, &before.conditions),
        nodes: nodes::of(&picture),
        databases: work.managed.status.clone(),
        partitions: partitions(observed, before.partitions),
        layout_plan: work.layout.status.clone(),
        balance: work.layout.balance.clone(),
        certificates: certificates_of(observed, intent),
        storage_key: storage_key::status(observed, before.storage_key),
        backup: work.backup.summary.clone(),
        restored_from: super::backup::restored_from(observed),
        url: crate::short_forms::url(&observed.cluster),
        object_storage_id: crate::short_forms::object_storage_id(&observed.cluster),
        expansion: observed.kubernetes.expansion.clone(),
        data_centers: data_centers::of(observed, &before.data_centers),
        federation: federation::status(observed),
    }
}

/// Returns whether the status shows a change in progress.
pub(super) fn is_busy(status: &TimClusterStatus) -> bool {
    let mut reasons = status.conditions.iter().map(|condition| &condition.reason);
    is_true(&status.conditions, "Progressing") && !reasons.any(|reason| reason == rollout::OUTSIDE_WINDOW)
        || is_true(&status.conditions, "Degraded")
        || status.storage_key.as_ref().is_some_and(storage_key::is_rotating)
}

fn default_image(observed: &Observed) -> Option<String> {
    let on_workload = observed
        .workload
        .as_ref()
        .and_then(|workload| workload.default_image.as_deref());
    pinned_image(&observed.cluster, on_workload).map(str::to_owned)
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

/// Returns the version once all nodes run the same one.
fn version(picture: &StatusInputs<'_>) -> Option<String> {
    if !picture.settled {
        return None;
    }
    let mut versions = picture
        .observed
        .nodes
        .iter()
        .filter_map(|node| node.report.as_ref())
        .map(|report| &report.version);
    let first = versions.next()?;
    (!first.is_empty() && versions.all(|version| version == first)).then(|| first.clone())
}

/// Returns the partition map that the nodes report, or `before` while none responds.
fn partitions(observed: &Observed, before: Option<Partitions>) -> Option<Partitions> {
    let known = facts::best_map_report(observed).map(|report| {
        let map: Vec<PartitionRange> = report
            .ranges
            .iter()
            .map(|range| PartitionRange {
                from: range.from,
                database: range.database.clone(),
                epoch: i64::try_from(range.epoch).unwrap_or(i64::MAX),
            })
            .collect();
        Partitions {
            epoch: map.iter().map(|range| range.epoch).max().unwrap_or(0),
            ranges: count(map.len()),
            map: if map.len() > RANGES_SHOWN_MAX {
                Vec::new()
            } else {
                map
            },
            ..Partitions::default()
        }
    });
    let mut partitions = known.or(before)?;
    let mut waiting: Vec<_> = observed.repartitions.iter().collect();
    waiting.sort_by(|left, right| {
        (!left.started, left.created, &left.name).cmp(&(!right.started, right.created, &right.name))
    });
    let mut waiting = waiting.into_iter();
    partitions.active_repartition = waiting.next().map(|first| first.name.clone());
    let names = |is_running: bool| {
        let others = waiting
            .clone()
            .filter(|other| other.pending.is_none() == is_running);
        others
            .take(QUEUED_SHOWN_MAX)
            .map(|other| other.name.clone())
            .collect()
    };
    partitions.concurrent_repartitions = names(true);
    partitions.queued_repartitions = names(false);
    Some(partitions)
}

fn certificates_of(observed: &Observed, intent: &Intent) -> Option<Certificates> {
    let all = certificates::holders(observed, intent);
    let known = all
        .iter()
        .filter_map(|name| observed.secrets.certificates.get(name));
    let first = known.min_by_key(|certificate| certificate.not_after)?;
    Some(Certificates {
        not_after: Time(whole_seconds(first.not_after)),
        renew_at: Time(whole_seconds(trust::renew_at(*first))),
    })
}
