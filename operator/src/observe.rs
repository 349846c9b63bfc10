//! Observes a TimCluster: its Kubernetes objects, from the cache or the API server, and the nodes themselves.

mod cache;
mod claims;
mod class_volumes;
mod companions;
mod databases;
mod origins;
mod packed;
mod pods;
mod present;
mod references;
mod short_forms;
mod snapshot;

pub(crate) use cache::Cache;
pub(crate) use databases::ManagedDatabases;
pub(crate) use pods::address;
pub(crate) use present::{live_object, version};
pub(crate) use references::repartitions;

use crate::context::Context;
use crate::failure::Failure;
use crate::node_links::{NodeAddress, OperatorTrust};
use jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::ListParams;
use snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use tim_crds::{TimCluster, labels};
use tim_plan::action::ObjectId;
use tim_plan::databases::Usage;
use tim_plan::layout::step_number;
use tim_plan::objects::Desired;
use tim_plan::observed::{Kubernetes, Node, NodeReport, Observed, RESTART_SUFFIX, RepartitionSummary};
use tim_plan::ownership::{Ownership, missing_prune_protection};
use tim_plan::{control_api, intent, last_working, names, objects};

/// An observation of a cluster, with the data needed to execute its plan.
pub(crate) struct ObservedCluster {
    /// The planner's input.
    pub(crate) observed: Observed,
    pub(crate) desired: Desired,
    /// The objects that were read.
    pub(crate) snapshot: Arc<Snapshot>,
    /// Whether the snapshot came from the cache.
    pub(crate) cached: bool,
    /// Node addresses by name.
    pub(crate) addresses: BTreeMap<String, NodeAddress>,
}

/// Observes a cluster.
pub(crate) async fn cluster(context: &Context, cluster: &TimCluster) -> Result<ObservedCluster, Failure> {
    let (snapshot, cached) = read(context, cluster).await?;
    let set = snapshot.stateful_set.as_ref();
    let expanded = short_forms::expanded(context, cluster, set, snapshot.recorded_id.as_deref());
    let expansion = tim_plan::short_forms::changes(&cluster.spec, &expanded.spec);
    let cluster = &*snapshot.managed.inventory.merge(&expanded);
    let on_workload = set.and_then(|set| set.annotations().get(labels::ANNOTATION_DEFAULT_IMAGE));
    let default_image = intent::pinned_image(cluster, on_workload.map(String::as_str))
        .unwrap_or(&context.default_image)
        .to_owned();
    let mut desired = objects::desired(cluster, &default_image, &snapshot.config_secrets);
    desired.add_short_forms(cluster, &context.platform);
    let claim = set.and_then(present::claim_template);
    let claim_differs = claim.is_some_and(|claim| desired.keep_claim_template(cluster, claim));
    let (nodes, addresses) = nodes(context, cluster, &snapshot).await;
    let volumes = snapshot.claims.iter();
    let repartitions = snapshot.repartitions.iter();
    let unfinished: Vec<_> = repartitions.clone().filter_map(RepartitionSummary::of).collect();
    let usage = Usage {
        cluster,
        nodes: &nodes,
        repartitions: &unfinished,
    };
    let databases = desired.add_databases(&usage, &snapshot.databases);
    let federation = desired.add_federation(cluster, &snapshot.load_balancers(), &snapshot.neighbours);
    desired.follow_directory(cluster, &nodes);
    let mut observed = Observed {
        now: Timestamp::now(),
        default_image,
        secrets: snapshot.secrets.observed(&certificate_names(cluster, &nodes)),
        shared_disk: false,
        config_problem: desired.problem().cloned(),
        databases,
        managed: snapshot.managed.inventory.clone(),
        listener_certificates: snapshot.listener_certificates.clone(),
        config_secrets: intent::config_hashes(&snapshot.config_secrets),
        desired: desired.hashes(),
        desired_workload: desired.workload_hash(),
        present: present::objects(context, cluster, &snapshot.objects, &desired)?,
        workload: set.map(|set| present::workload(context, cluster, set, &desired, claim_differs)),
        volumes: volumes
            .filter_map(|(node, claim)| Some((node.clone(), claims::volume(claim, set, &snapshot.warnings)?)))
            .collect(),
        nodes,
        repartitions: unfinished,
        layout_steps: repartitions
            .filter(|object| step_number(object).is_some())
            .cloned()
            .collect(),
        federation,
        access: Default::default(),
        kubernetes: kubernetes(cluster, &snapshot, &desired, expansion),
        cluster: cluster.clone(),
    };
    last_working::apply(&mut observed, &mut desired, &snapshot.mounted);
    // That has changed what the live objects are compared with.
    observed.present = present::objects(context, cluster, &snapshot.objects, &desired)?;
    observed.workload = set.map(|set| present::workload(context, cluster, set, &desired, claim_differs));
    Ok(ObservedCluster {
        observed,
        desired,
        snapshot,
        cached,
        addresses,
    })
}

/// Returns the cluster's objects, and whether they come from the cache.
async fn read(context: &Context, cluster: &TimCluster) -> Result<(Arc<Snapshot>, bool), Failure> {
    if let Some(snapshot) = context.cache.get(cluster) {
        return Ok((snapshot, true));
    }
    let slot = context.cache.reserve(cluster);
    let snapshot = Arc::new(Snapshot::read(context, cluster).await?);
    if let Some(packed) = packed::Packed::new(&snapshot) {
        slot.get_or_init(|| packed);
    }
    Ok((snapshot, false))
}

fn kubernetes(
    cluster: &TimCluster,
    snapshot: &Snapshot,
    desired: &Desired,
    expansion: Option<String>,
) -> Kubernetes {
    let set = snapshot.stateful_set.as_ref();
    let template = set.and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
    let specs = snapshot.pods.values().filter_map(|pod| pod.spec.as_ref());
    let mounted: BTreeSet<ObjectId> = specs.chain(template).flat_map(pods::mounted).collect();
    // Applying a desired object adopts it, which leaves the configurations of earlier revisions.
    let earlier = snapshot.objects.iter().filter(|(id, object)| {
        id.kind == "Secret"
            && desired.get(id).is_none()
            && mounted.contains(*id)
            && Ownership::of(&object.metadata, cluster) == Ownership::Orphaned
    });
    let unprotected_claims = snapshot
        .claims
        .values()
        .filter(|claim| !missing_prune_protection(&claim.metadata).is_empty())
        .map(|claim| ObjectId::new("PersistentVolumeClaim", claim.name_any()));
    let pods = || snapshot.pods.iter();
    let warning = |uid: Option<String>| snapshot.warnings.get(&uid?);
    Kubernetes {
        failed: Vec::new(),
        fallback: None,
        expansion,
        host: short_forms::host(cluster, snapshot),
        template_revision: set.and_then(|set| {
            let metadata = set.spec.as_ref()?.template.metadata.as_ref()?;
            metadata.labels.as_ref()?.get(labels::LABEL_REVISION).cloned()
        }),
        adoption: origins::adoption(cluster, snapshot),
        backups: snapshot.backups.clone(),
        restore_report: snapshot.pods.values().find_map(pods::restore_report),
        orphaned_secrets: earlier
            .map(|(id, _)| id.name.clone())
            .chain(snapshot.secrets.orphans(cluster))
            .collect(),
        unprotected: unprotected_claims
            .chain(snapshot.secrets.unprotected_keys(cluster))
            .collect(),
        outdated_metadata: snapshot.metadata_patches(cluster).into_keys().collect(),
        without_zone: pods()
            .filter(|(_, pod)| pods::waits_for_zone(pod))
            .map(|(name, _)| name.clone())
            .collect(),
        refusal: set.and_then(|set| warning(set.uid())).cloned(),
        pending: pods()
            .filter(|(_, pod)| pods::is_pending(pod))
            .map(|(name, pod)| (name.clone(), pods::pending_reason(pod, warning(pod.uid()))))
            .collect(),
        terminating: pods()
            .filter_map(|(name, pod)| Some((name.clone(), pods::termination(pod)?)))
            .collect(),
        mounted,
    }
}

/// Returns the selector for all of a cluster's objects.
pub(crate) fn selector(cluster: &str) -> ListParams {
    ListParams::default().labels(&format!(
        "{}={},{}={cluster}",
        labels::LABEL_NAME,
        labels::NAME,
        labels::LABEL_INSTANCE
    ))
}

async fn nodes(
    context: &Context,
    cluster: &TimCluster,
    snapshot: &Snapshot,
) -> (Vec<Node>, BTreeMap<String, NodeAddress>) {
    let addresses: Vec<NodeAddress> = snapshot.pods.values().filter_map(address).collect();
    let mut reports = match snapshot.secrets.operator_trust() {
        Some(trust) => poll(context, cluster, snapshot, &trust, &addresses).await,
        None => HashMap::new(),
    };
    let mut nodes: Vec<Node> = snapshot
        .pods
        .values()
        .filter_map(|pod| {
            let uid = pod.metadata.uid.as_deref().unwrap_or_default();
            let report = reports.remove(uid);
            let silent_since = context.links.silence(uid, report.is_some());
            let mut node = pods::node(&cluster.name_any(), pod, report, silent_since)?;
            let mut set = snapshot.stateful_set.iter();
            if set.any(|set| pods::restart_is_requested(pod, set) || pods::reload_is_requested(pod, set))
                || origins::is_of_other_namespace(cluster, snapshot, pod)
            {
                // The planner replaces every node whose revision differs from the desired one.
                node.revision.push_str(RESTART_SUFFIX);
            }
            Some(node)
        })
        .collect();
    nodes.sort_by_key(|node| node.ordinal);
    (
        nodes,
        addresses
            .into_iter()
            .map(|address| (address.name.clone(), address))
            .collect(),
    )
}

/// Returns the reports of the nodes that respond, by pod UID.
async fn poll(
    context: &Context,
    cluster: &TimCluster,
    snapshot: &Snapshot,
    trust: &OperatorTrust,
    addresses: &[NodeAddress],
) -> HashMap<String, NodeReport> {
    let nodes = tim_plan::snapshot::pod_nodes(cluster, &snapshot.pods, Timestamp::now());
    let request = tim_plan::snapshot::of(cluster, nodes).to_request();
    let statuses = context.links.statuses(trust, addresses, &request).await;
    let mut responsive = addresses.to_vec();
    responsive.retain(|node| statuses.contains_key(&node.uid));
    let mut balances = match control_api::balance_request(cluster) {
        Some(request) => context.links.exchange_balance(trust, &responsive, &request).await,
        None => HashMap::new(),
    };
    let mut reports = HashMap::new();
    for (uid, status) in statuses {
        let mut report = control_api::node_report(status);
        report.balance = balances.remove(&uid);
        reports.insert(uid, report);
    }
    reports
}

/// Returns the names of the existing and desired nodes, which need certificates.
fn certificate_names(cluster: &TimCluster, nodes: &[Node]) -> Vec<String> {
    let wanted = u32::try_from(cluster.spec.replicas).unwrap_or(0);
    let name = cluster.name_any();
    let mut all: Vec<String> = (0..wanted).map(|ordinal| names::node(&name, ordinal)).collect();
    all.extend(nodes.iter().map(|node| node.name.clone()));
    all.sort();
    all.dedup();
    all
}
