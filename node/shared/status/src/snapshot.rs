//! The inputs of the verdict.
//!
//! `tim status` gathers them itself. The operator or supervisor sends its part with each status request, and
//! the node that serves the console adds the replies of its peers.

mod replies;

pub use replies::{map_recency, recency};

use serde::{Deserialize, Serialize};
use std::time::Duration;
use tim_proto::control::v1::{NodeState, StatusReply, StatusRequest};

/// A node that has received no snapshot for this long no longer relies on its findings. The operator sends
/// one every 10 s.
const AGE_MAX: Duration = Duration::from_secs(60);

/// A cluster's wanted and actual state.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    pub cluster: String,
    pub replicas: u32,
    /// Whether the annotation `timcluster.io/pause` stops changes.
    pub paused: bool,
    /// The managed databases that are being provisioned.
    pub awaited_databases: Vec<String>,
    /// The wanted nodes and any others that still exist, by ordinal.
    pub nodes: Vec<NodeObservation>,
    /// Conditions of the object.
    pub conditions: Vec<ConditionObservation>,
    /// The current step, while the phase is Updating.
    pub update: Option<String>,
    /// The state of the operator or supervisor.
    pub controller: Controller,
}

/// The state of the operator or supervisor that reconciles the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Controller {
    /// It has observed the current generation.
    #[default]
    Current,
    /// It has not observed the latest change yet.
    Behind,
    /// No supervisor is running.
    Absent,
    /// No operator has written a status, although the object is no longer new.
    Missing,
}

/// A node. The fields that describe the observer's own way to it are not sent.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeObservation {
    pub name: String,
    /// Whether its ordinal is below the desired replica count.
    pub wanted: bool,
    /// Set only in a local cluster.
    pub pid: Option<u32>,
    /// Whether its process or pod exists.
    pub present: bool,
    /// Whether it was joining when the operator or supervisor last polled it.
    pub joining: bool,
    /// Whether Kubernetes counts its pod as ready.
    #[serde(skip)]
    pub pod_ready: bool,
    /// The process's uptime, if known.
    pub runs_for: Option<Duration>,
    /// Error code and message of a start failure.
    pub start_failure: Option<(String, String)>,
    #[serde(skip)]
    pub client_url: Option<String>,
    #[serde(skip)]
    pub admin_url: Option<String>,
    /// `None` if it did not respond.
    #[serde(skip)]
    pub reply: Option<StatusReply>,
    /// Seconds since its last response, if it is unresponsive.
    #[serde(skip)]
    pub silent_seconds: Option<u64>,
}

/// A condition of the object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConditionObservation {
    pub kind: String,
    /// True, False or Unknown.
    pub status: String,
    pub reason: String,
    pub message: String,
}

/// The nodes that one node knows by gossip or from the control group, with their replies.
pub type KnownNodes = Vec<(String, Option<StatusReply>)>;

impl Snapshot {
    /// Returns a status request that carries the snapshot, without its replies.
    pub fn to_request(&self) -> StatusRequest {
        StatusRequest {
            snapshot_json: serde_json::to_string(self).unwrap_or_default(),
        }
    }

    /// Returns `None` if the request has no snapshot that this version can read.
    pub fn from_request(request: &StatusRequest) -> Option<Self> {
        serde_json::from_str(&request.snapshot_json).ok()
    }

    /// Returns the snapshot of a node that has never received one. Every node that it knows is wanted.
    pub fn unmanaged(cluster: String, known: KnownNodes) -> Self {
        let replicas = u32::try_from(known.len()).unwrap_or(u32::MAX);
        let nodes = known.into_iter().map(|(name, reply)| NodeObservation {
            name,
            wanted: true,
            present: true,
            reply,
            ..NodeObservation::default()
        });
        Self {
            cluster,
            replicas,
            nodes: nodes.collect(),
            ..Self::default()
        }
    }

    /// Adds the nodes' replies to a snapshot that arrived `age` ago.
    pub fn completed(mut self, age: Duration, known: KnownNodes) -> Self {
        for node in &mut self.nodes {
            node.runs_for = node.runs_for.map(|uptime| uptime.saturating_add(age));
        }
        if age > AGE_MAX {
            self.drop_findings();
        }
        // A node replies to the CLI before it has joined gossip, which is the only way to it from here.
        for node in self.nodes.iter_mut().filter(|node| node.joining && node.present) {
            node.reply = Some(StatusReply {
                state: NodeState::Joining.into(),
                uptime_seconds: node.runs_for.unwrap_or_default().as_secs(),
                ..StatusReply::default()
            });
        }
        for (name, reply) in known {
            // The control group may still list a node that was removed on purpose.
            if reply.is_none() {
                continue;
            }
            if let Some(node) = self.nodes.iter_mut().find(|node| node.name == name) {
                node.present = true;
                node.reply = reply;
            } else {
                self.nodes.push(NodeObservation {
                    name,
                    present: true,
                    reply,
                    ..NodeObservation::default()
                });
            }
        }
        self
    }

    /// Keeps only the wanted state. A wanted node that does not reply then counts as failed, not as starting.
    fn drop_findings(&mut self) {
        let is_local = self.nodes.iter().any(|node| node.pid.is_some());
        // As in `tim status`, a stopped operator is no fault, because Kubernetes still restarts the nodes.
        self.controller = if is_local {
            Controller::Absent
        } else {
            Controller::Current
        };
        self.conditions.clear();
        self.update = None;
        self.nodes.retain(|node| node.wanted);
        for node in &mut self.nodes {
            node.present = true;
            node.joining = false;
            node.start_failure = None;
        }
    }
}
