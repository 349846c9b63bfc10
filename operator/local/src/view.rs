//! Observes a local cluster from any process, with or without a supervisor.

use crate::control::Controls;
use crate::databases::{self, DatabaseLocation};
use crate::directory::{ClusterDirectory, LocalDirectory};
use crate::file::FileError;
use crate::lock::{Holder, SupervisorLock};
use crate::node_record::NodeRecord;
use crate::objects::{ObjectError, ObjectStore};
use crate::runner::known_nodes;
use jiff::Timestamp;
use std::time::Duration;
use tim_crds::{TimCluster, TimRepartition};
use tim_plan::names;
use tim_proto::control::v1::{StatusReply, StatusRequest};
use tim_status::snapshot::NodeObservation;

/// A snapshot of a cluster.
#[derive(Debug, Clone)]
pub struct ClusterView {
    /// The object, with the supervisor's last status.
    pub cluster: TimCluster,
    /// `None` if no supervisor is running.
    pub supervisor: Option<Holder>,
    /// The nodes, wanted or running, by ordinal.
    pub nodes: Vec<NodeView>,
    pub places: Vec<DatabaseLocation>,
    /// Its repartitions, by name.
    pub repartitions: Vec<TimRepartition>,
}

/// A snapshot of a node.
#[derive(Debug, Clone)]
pub struct NodeView {
    pub name: String,
    /// Whether its ordinal is below the desired replica count.
    pub wanted: bool,
    /// `None` before its first start.
    pub record: Option<NodeRecord>,
    pub running: bool,
    /// `None` if it did not respond in time.
    pub reply: Option<StatusReply>,
}

impl NodeView {
    /// Returns the node as an input of the verdict.
    pub fn observation(&self) -> NodeObservation {
        let record = self.record.as_ref();
        NodeObservation {
            name: self.name.clone(),
            wanted: self.wanted,
            pid: self.pid(),
            present: self.running,
            runs_for: self.runs_for(),
            start_failure: record.and_then(|record| record.start_failure.clone()),
            client_url: record.map(|record| record.client_url()),
            admin_url: record.map(|record| record.admin_url()),
            reply: self.reply.clone(),
            ..NodeObservation::default()
        }
    }

    /// Returns the process ID while the node is running.
    pub fn pid(&self) -> Option<u32> {
        let record = self.record.as_ref().filter(|_| self.running)?;
        record.life.as_ref().map(|life| life.process.pid)
    }

    /// Returns the process's uptime.
    pub fn runs_for(&self) -> Option<Duration> {
        let record = self.record.as_ref().filter(|_| self.running)?;
        let life = record.life.as_ref()?;
        Duration::try_from(Timestamp::now().duration_since(life.started)).ok()
    }
}

/// Observes the cluster. All nodes are queried concurrently, with the timeout `answer_max`.
///
/// # Errors
/// The objects cannot be read, or there is no such cluster.
pub async fn observe(
    directory: &LocalDirectory,
    name: &str,
    answer_max: Duration,
) -> Result<ClusterView, ObjectError> {
    let store = ObjectStore::new(directory.objects());
    let cluster: TimCluster = store.get(name)?.ok_or_else(|| ObjectError::Missing {
        kind: "TimCluster".into(),
        name: name.into(),
    })?;
    let folder = directory.cluster(name);
    let cluster = tim_plan::managed::effective(&cluster).into_owned();
    let places = databases::places(&store, &folder, &cluster)?;
    let mut repartitions: Vec<TimRepartition> = store.list()?;
    repartitions.retain(|repartition| repartition.spec.cluster_ref.name == name);
    // Nodes cannot be queried until the supervisor has issued its client certificate.
    let controls = Controls::load(&folder.tls(), &cluster.cluster_id()).ok();
    let nodes = list_nodes(&folder, &cluster)?
        .into_iter()
        .map(|node| query(controls.as_ref(), node, answer_max));
    Ok(ClusterView {
        nodes: futures::future::join_all(nodes).await,
        supervisor: SupervisorLock::holder(&folder.lock())?,
        cluster,
        places,
        repartitions,
    })
}

/// Adds the status of a running node.
async fn query(controls: Option<&Controls>, mut node: NodeView, answer_max: Duration) -> NodeView {
    let (Some(controls), Some(record), true) = (controls, &node.record, node.running) else {
        return node;
    };
    let mut reply = controls
        .status(
            &node.name,
            record.peer_address(),
            StatusRequest::default(),
            answer_max,
        )
        .await
        .ok();
    // A node measures its own memory only on Linux.
    if let Some(reply) = reply.as_mut().filter(|reply| reply.resident_bytes == 0) {
        let resident = record
            .life
            .as_ref()
            .and_then(|life| life.process.resident_bytes());
        reply.resident_bytes = resident.unwrap_or(0);
    }
    node.reply = reply;
    node
}

/// Returns the wanted nodes and any others that are still running, by ordinal and without their status.
fn list_nodes(folder: &ClusterDirectory, cluster: &TimCluster) -> Result<Vec<NodeView>, FileError> {
    let name = cluster.metadata.name.clone().unwrap_or_default();
    let replicas = u32::try_from(cluster.spec.replicas).unwrap_or(0);
    let mut ordinals: Vec<u32> = known_nodes(folder)?
        .iter()
        .filter_map(|node| names::ordinal(&name, node))
        .collect();
    ordinals.extend(0..replicas);
    ordinals.sort_unstable();
    ordinals.dedup();
    let mut nodes = Vec::new();
    for ordinal in ordinals {
        let node = names::node(&name, ordinal);
        let record = NodeRecord::load(&folder.node(&node))?;
        let wanted = ordinal < replicas;
        // Sampled only once, or a node that exits meanwhile would be listed as neither wanted nor running.
        let running = record.as_ref().is_some_and(|record| record.living().is_some());
        if wanted || running {
            nodes.push(NodeView {
                name: node,
                wanted,
                record,
                running,
                reply: None,
            });
        }
    }
    Ok(nodes)
}

/// Returns the names of the directory's clusters.
///
/// # Errors
/// The objects cannot be read.
pub fn cluster_names(directory: &LocalDirectory) -> Result<Vec<String>, ObjectError> {
    ObjectStore::new(directory.objects()).names::<TimCluster>()
}

/// Stops the nodes of a cluster without a supervisor, and kills those that outlast `grace`. Returns how many
/// were running.
///
/// # Errors
/// The records cannot be read.
pub async fn stop_unsupervised(folder: &ClusterDirectory, grace: Duration) -> Result<usize, FileError> {
    use nix::sys::signal::Signal;
    const LOOK: Duration = Duration::from_millis(50);
    let mut lives = Vec::new();
    for node in known_nodes(folder)? {
        let record = NodeRecord::load(&folder.node(&node))?;
        lives.extend(record.and_then(|record| record.living().map(|life| life.process)));
    }
    for life in &lives {
        life.signal(Signal::SIGTERM);
    }
    let deadline = tokio::time::Instant::now() + grace;
    while lives.iter().any(|life| life.is_alive()) {
        if tokio::time::Instant::now() >= deadline {
            for life in &lives {
                life.signal(Signal::SIGKILL);
            }
        }
        tokio::time::sleep(LOOK).await;
    }
    Ok(lives.len())
}

/// Deletes a cluster's data, keys, logs and objects. None of its processes may be running.
///
/// # Errors
/// A file cannot be removed. Calling it again removes the rest.
pub fn discard(directory: &LocalDirectory, name: &str) -> Result<(), ObjectError> {
    let store = ObjectStore::new(directory.objects());
    let repartitions: Vec<TimRepartition> = store.list()?;
    for repartition in repartitions {
        if let (true, Some(object)) = (
            repartition.spec.cluster_ref.name == name,
            &repartition.metadata.name,
        ) {
            store.delete::<TimRepartition>(object)?;
        }
    }
    store.delete::<TimCluster>(name)?;
    Ok(crate::file::remove_folder(directory.cluster(name).root())?)
}
