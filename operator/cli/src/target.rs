//! The target of a subcommand: the clusters of a local directory, or those of a Kubernetes namespace.
//!
//! An unknown name, directory or context is an error that lists the known ones. It never falls back to a
//! default.

pub mod forward;
mod kubernetes;
mod local;
mod pods;
mod request;
mod this_machine;

pub use kubernetes::{ForwardedListener, KubernetesTarget};
pub use local::{LocalTarget, parent_directory, shown_path};
pub use request::{Destination, Request};
pub use this_machine::refuse_kubernetes;

use crate::arguments::{Global, StartOptions};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::status::Observation;
use async_trait::async_trait;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use serde_json::Value;
use std::time::Duration;
use tim_catalogue::command_line;
use tim_crds::cluster::StorageKeyStatus;
use tim_crds::{TimCluster, TimRepartition};
use tim_plan::observed::RepartitionSummary;
use tim_proto::control::v1::Cause;

/// The nodes' estimate for a repartition. Empty if their control API is unreachable.
#[derive(Debug, Clone, Default)]
pub struct Estimate {
    /// Rows to copy.
    pub rows: Option<u64>,
    /// Duration of the copy.
    pub seconds: Option<u64>,
    /// Why the nodes would not start it now.
    pub obstacle: Option<Cause>,
    /// Whether the target may have standbys whose position the nodes cannot see.
    pub standbys_unknown: bool,
}

/// A cluster and its keys.
pub struct ClusterKeys {
    pub cluster: TimCluster,
    /// The text of its storage key, if that exists.
    pub storage_key: Option<Vec<u8>>,
    /// The Secret of `spec.dataCenter`, if that exists.
    pub shared: Option<Secret>,
}

/// A set of clusters: a local directory or a Kubernetes namespace.
#[async_trait]
pub trait Target: Send + Sync {
    /// Describes the cluster and its location, so that users see what a command acts on.
    fn describe(&self, cluster: &str) -> String;
    /// Returns the names of all clusters.
    async fn clusters(&self) -> Outcome<Vec<String>>;
    /// Takes a snapshot of the cluster.
    async fn observe(&self, cluster: &str) -> Outcome<Observation>;
    /// Reads the TimCluster.
    async fn object(&self, cluster: &str) -> Outcome<TimCluster>;
    /// Sets `spec.partitioning.balance.approvedPlan`.
    async fn approve_plan(&self, cluster: &str, plan: &str) -> Outcome<()>;
    /// Reads the cluster's keys.
    async fn keys(&self, cluster: &str) -> Outcome<ClusterKeys>;
    /// Reads `status.storageKey`.
    async fn storage_key(&self, cluster: &str) -> Outcome<Option<StorageKeyStatus>>;
    /// Sets or removes the annotation that requests a generation of the storage key.
    async fn request_storage_key(&self, cluster: &str, generation: Option<u32>) -> Outcome<()>;
    /// Reads the cluster's federation key file.
    async fn cluster_key(&self, cluster: &str) -> Outcome<Option<Vec<u8>>>;
    /// Replaces that file if its content is still `old`. Returns whether it did.
    async fn replace_cluster_key(&self, cluster: &str, old: &[u8], new: &[u8]) -> Outcome<bool>;
    /// Fails if a local cluster has no supervisor to apply a change.
    async fn check_changeable(&self, cluster: &str) -> Outcome<()>;
    /// Returns the patch that [`Target::scale`] would send, for a dry run, or `None` if it sends none.
    fn scale_patch(&self, _cluster: &str, _replicas: i32) -> Option<String> {
        None
    }
    /// Sets the number of nodes.
    async fn scale(&self, cluster: &str, replicas: i32) -> Outcome<()>;
    /// Sets `spec.managedDatabases.count`.
    async fn scale_databases(&self, cluster: &str, count: u32) -> Outcome<()>;
    /// Whether the clusters run on this machine.
    fn is_local(&self) -> bool;
    /// Returns a name for a new target database, or `None` if this target cannot create one.
    fn new_database(&self, observed: &Observation) -> Option<String>;
    /// Asks the nodes for an estimate, without changing anything.
    async fn estimate(&self, _cluster: &str, _request: &Request, _options: &StartOptions) -> Estimate {
        Estimate::default()
    }
    /// Returns the object that [`Target::start`] would create.
    async fn manifest(
        &self,
        cluster: &str,
        request: &Request,
        options: &StartOptions,
    ) -> Outcome<TimRepartition>;
    /// Creates the TimRepartition, and its target database if that is new.
    async fn start(
        &self,
        cluster: &str,
        request: &Request,
        options: &StartOptions,
    ) -> Outcome<TimRepartition>;
    /// Returns all TimRepartitions of the cluster, including finished ones.
    async fn repartitions(&self, cluster: &str) -> Outcome<Vec<TimRepartition>>;
    /// Returns the named TimRepartition.
    async fn repartition(&self, name: &str) -> Outcome<TimRepartition>;
    /// Applies a JSON merge patch to a TimRepartition.
    async fn patch_repartition(&self, name: &str, patch: &Value) -> Outcome<TimRepartition>;
    /// Deletes a finished TimRepartition.
    async fn delete_repartition(&self, name: &str) -> Outcome<()>;
    /// Sets `spec.acknowledgedRewind`.
    async fn acknowledge_rewind(&self, cluster: &str, epoch: u64) -> Outcome<()>;
    /// Announces a switchover through a serving node. Returns the cause if it refused.
    async fn announce_switchover(
        &self,
        cluster: &str,
        database: &str,
        seconds: u32,
        limit: Duration,
    ) -> Outcome<Option<Cause>>;
    /// Makes the cluster replace its original. Returns the cause if that failed.
    async fn take_over(&self, cluster: &str, limit: Duration) -> Outcome<Option<Cause>>;
    /// Requests one run of session rebalancing. Returns the cause if it did not start.
    async fn rebalance(&self, cluster: &str, limit: Duration) -> Outcome<Option<Cause>>;
    /// Asks a serving node to recover the control group. Returns the cause if it refused or failed.
    async fn recover(&self, cluster: &str, force: bool, limit: Duration) -> Outcome<Option<Cause>>;
}

/// Returns whether the options or the binary's name select Kubernetes.
pub(crate) fn means_kubernetes(global: &Global, kubectl_plugin: bool) -> bool {
    kubectl_plugin || global.context.is_some() || global.namespace.is_some()
}

/// Opens the target that the options select.
///
/// # Errors
/// It does not exist.
pub async fn choose(global: &Global, kubectl_plugin: bool) -> Outcome<Box<dyn Target>> {
    if means_kubernetes(global, kubectl_plugin) {
        return Ok(Box::new(KubernetesTarget::open(global).await?));
    }
    Ok(Box::new(LocalTarget::open(global)?))
}

/// Opens the target of a subcommand that has no local counterpart.
///
/// # Errors
/// The options do not select Kubernetes, or the target does not exist.
pub async fn only_kubernetes(global: &Global, kubectl_plugin: bool, verb: &str) -> Outcome<KubernetesTarget> {
    if !means_kubernetes(global, kubectl_plugin) {
        let failure = Failure::usage(format!("tim {verb} works only on Kubernetes"));
        return Err(failure.remedy(format!("run kubectl tim {verb}, or add --context or --namespace")));
    }
    KubernetesTarget::open(global).await
}

/// Returns the named cluster, or else the only one.
///
/// # Errors
/// There is none of that name, or there are several and none was named.
pub async fn find_cluster(target: &dyn Target, name: Option<&str>) -> Outcome<String> {
    let known = target.clusters().await?;
    pick_cluster(&known, name)
}

/// Returns the named cluster, or else the one that the node's name implies.
///
/// # Errors
/// There is no such cluster, or `node` is not the name of one of its nodes.
pub async fn find_cluster_of_node(target: &dyn Target, node: &str, named: Option<&str>) -> Outcome<String> {
    let prefix = node.rsplit_once('-').map_or(node, |(prefix, _)| prefix);
    let cluster = named.unwrap_or(prefix);
    if tim_plan::names::ordinal(cluster, node).is_none() {
        let failure = Failure::usage(format!("\"{node}\" is not a node name"));
        return Err(failure.remedy(format!("name a node, such as {cluster}-0")));
    }
    find_cluster(target, Some(cluster)).await
}

fn pick_cluster(known: &[String], name: Option<&str>) -> Outcome<String> {
    let list = if known.is_empty() {
        "none".to_owned()
    } else {
        known.join(", ")
    };
    let unknown =
        |observed: String| Err(Failure::new(&command_line::UNKNOWN_CLUSTER, observed).exit(Exit::Usage));
    match (name, known) {
        (Some(name), _) if known.iter().any(|other| other == name) => Ok(name.to_owned()),
        (Some(name), _) => unknown(format!("cluster \"{name}\" not found. Known: {list}")),
        (None, [only]) => Ok(only.clone()),
        (None, []) => unknown("no clusters found".into()),
        (None, _) => Err(
            Failure::usage(format!("multiple clusters found; specify one of: {list}"))
                .remedy("add --cluster NAME"),
        ),
    }
}

/// Sorts repartitions: the active one, the queued ones in turn, the blocked ones, then finished ones, newest
/// first.
pub fn order_by_turn(repartitions: &mut [TimRepartition]) {
    repartitions.sort_by_cached_key(|object| {
        let created = object
            .creation_timestamp()
            .map_or(0, |time| time.0.as_nanosecond());
        let (rank, age) = match RepartitionSummary::of(object) {
            Some(summary) if summary.blocked => (2, created),
            Some(summary) if summary.started => (0, created),
            Some(_) => (1, created),
            None => (3, -created),
        };
        (rank, age, object.name_any())
    });
}

#[cfg(test)]
mod tests;
