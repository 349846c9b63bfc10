//! Keeps node processes running, as the kubelet and the StatefulSet controller do on Kubernetes.
//!
//! Ordinals below the workload's replica count run, and others are stopped. A process that exits is
//! restarted: at once the first time, then with backoff. Stopping sends SIGTERM, and SIGKILL after the grace
//! period.

mod ending;
mod ports;
mod restart;

pub use ending::Ending;

use crate::directory::ClusterDirectory;
use crate::event::Event;
use crate::file::FileError;
use crate::launch::{LaunchError, Launcher};
use crate::node_record::{NodeRecord, ProcessInstance};
use crate::port::Claims;
use crate::reservations::Placement;
use nix::sys::signal::Signal;
use restart::Restarts;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Child;
use std::time::{Duration, Instant};
use tim_catalogue::{Report, command_line};
use tim_crds::TimCluster;
use tim_crds::cluster::ListenerName;
use tim_plan::names;

/// After this many consecutive exits, a node counts as crash-looping.
pub const ENDS_IN_A_ROW_MAX: u32 = 3;

/// A node that the runner manages.
#[derive(Debug)]
pub struct Managed {
    pub name: String,
    pub ordinal: u32,
    pub record: NodeRecord,
    child: Option<Child>,
    restarts: Restarts,
    /// Whether it has served under this supervisor or was adopted, which pins its ports.
    has_served: bool,
    kill_at: Option<Instant>,
    /// Why the supervisor is ending the process.
    stop_cause: Option<String>,
    start_failure: Option<Report>,
}

impl Managed {
    /// Returns the current process instance.
    pub fn life(&self) -> Option<&ProcessInstance> {
        self.record.life.as_ref()
    }

    /// Returns whether the node is being stopped.
    pub fn is_terminating(&self) -> bool {
        self.kill_at.is_some()
    }

    /// Returns why the node is not running, if it is crash-looping or cannot be started.
    pub fn start_failure(&self) -> Option<&Report> {
        self.start_failure.as_ref()
    }

    /// Returns whether the node is crash-looping.
    pub fn is_failing(&self) -> bool {
        self.restarts.ends_in_a_row() >= ENDS_IN_A_ROW_MAX
    }
}

/// Keeps the processes of one cluster running.
#[derive(Debug)]
pub struct Runner {
    cluster: String,
    directory: ClusterDirectory,
    launcher: Launcher,
    claims: Claims,
    nodes: BTreeMap<u32, Managed>,
}

impl Runner {
    /// Creates a runner that adopts the nodes that an earlier supervisor left running.
    ///
    /// # Errors
    /// The records cannot be read.
    pub fn adopt(cluster: &str, directory: ClusterDirectory, launcher: Launcher) -> Result<Self, FileError> {
        let mut nodes = BTreeMap::new();
        let mut claims = Claims::default();
        for name in known_nodes(&directory)? {
            let record = NodeRecord::load(&directory.node(&name))?;
            if let (Some(ordinal), Some(mut record)) = (names::ordinal(cluster, &name), record) {
                record.life = record.living().cloned();
                for port in record.ports.all().filter(|_| record.life.is_some()) {
                    claims.claim(port);
                }
                nodes.insert(ordinal, managed(name, ordinal, record));
            }
        }
        Ok(Self {
            cluster: cluster.to_owned(),
            directory,
            launcher,
            claims,
            nodes,
        })
    }

    /// Returns all known nodes by ordinal, including stopped ones.
    pub fn nodes(&self) -> impl Iterator<Item = &Managed> {
        self.nodes.values()
    }

    pub fn node(&self, name: &str) -> Option<&Managed> {
        self.nodes.get(&names::ordinal(&self.cluster, name)?)
    }

    /// Reaps exited processes, starts missing ones and stops surplus ones. New processes get `revision`.
    pub fn tick(
        &mut self,
        cluster: &TimCluster,
        replicas: u32,
        revision: &str,
        grace: Duration,
    ) -> Vec<Event> {
        let mut events = self.collect_ended(replicas);
        for ordinal in 0..replicas {
            if let Err(error) = self.start_if_due(cluster, ordinal, replicas, revision, &mut events) {
                self.note_launch_failure(ordinal, error);
            }
        }
        self.release_unused_ports();
        let surplus: Vec<u32> = self
            .nodes
            .range(replicas..)
            .map(|(ordinal, _)| *ordinal)
            .collect();
        for ordinal in surplus {
            self.terminate_ordinal(ordinal, grace);
        }
        self.kill_overdue();
        events
    }

    /// Stops the node if `uid` is its current process, and returns whether it is. `cause` is logged at the
    /// restart.
    pub fn terminate(&mut self, node: &str, uid: &str, grace: Duration, cause: &str) -> bool {
        let current = self.node_mut(node);
        let Some(node) = current.filter(|node| node.life().is_some_and(|life| life.uid() == uid)) else {
            return false;
        };
        node.stop_cause.get_or_insert_with(|| cause.to_owned());
        let ordinal = node.ordinal;
        self.terminate_ordinal(ordinal, grace)
    }

    /// Kills the node's process. `cause` is logged at the restart.
    pub fn kill(&mut self, node: &str, cause: String) {
        if let Some(node) = self.node_mut(node)
            && node
                .life()
                .is_some_and(|life| life.process.signal(Signal::SIGKILL))
        {
            node.stop_cause.get_or_insert(cause);
        }
    }

    fn node_mut(&mut self, name: &str) -> Option<&mut Managed> {
        self.nodes.get_mut(&names::ordinal(&self.cluster, name)?)
    }

    /// Sends SIGTERM to all nodes.
    pub fn terminate_all(&mut self, grace: Duration) -> usize {
        let ordinals: Vec<u32> = self.nodes.keys().copied().collect();
        ordinals
            .into_iter()
            .filter(|ordinal| self.terminate_ordinal(*ordinal, grace))
            .count()
    }

    /// Reaps exited processes during shutdown, and returns how many are still running.
    pub fn wind_down(&mut self) -> usize {
        self.collect_ended(0);
        self.kill_overdue();
        self.nodes
            .values()
            .filter(|node| node.record.life.is_some())
            .count()
    }

    /// Sends another SIGTERM to the nodes that are still running.
    pub fn ask_again(&self) {
        for life in self.nodes.values().filter_map(Managed::life) {
            life.process.signal(Signal::SIGTERM);
        }
    }

    /// Kills all nodes, and returns how many were running.
    pub fn kill_all(&mut self) -> usize {
        let lives = self.nodes.values().filter_map(Managed::life);
        lives.filter(|life| life.process.signal(Signal::SIGKILL)).count()
    }

    /// Sets the files that new processes read after node.toml.
    pub fn use_further_configuration(&mut self, files: Vec<PathBuf>) {
        self.launcher.use_further_configuration(files);
    }

    /// Sets the listener certificate directories for new processes.
    pub fn use_certificates(&mut self, folders: BTreeMap<ListenerName, PathBuf>) {
        self.launcher.use_certificates(folders);
    }

    /// Sets the reserved ports and the data centres' addresses for new processes.
    pub fn use_placement(&mut self, placement: Placement) {
        self.launcher.use_placement(placement);
    }

    /// Deletes a node's volume, unless the node is running.
    ///
    /// # Errors
    /// The directory cannot be removed.
    pub fn delete_volume(&mut self, node: &str) -> Result<(), FileError> {
        let runs = self.node(node).and_then(Managed::life).is_some();
        if !runs {
            crate::file::remove_folder(&self.directory.node(node).volume())?;
        }
        Ok(())
    }

    /// Returns the gossip seeds.
    fn seeds(&self) -> Vec<String> {
        self.nodes
            .values()
            .map(|node| node.record.peer_address().to_string())
            .collect()
    }

    fn start_if_due(
        &mut self,
        cluster: &TimCluster,
        ordinal: u32,
        replicas: u32,
        revision: &str,
        events: &mut Vec<Event>,
    ) -> Result<(), LaunchError> {
        // Assign all ports before the first node starts, so that each node has the others' addresses.
        for other in 0..replicas {
            self.ensure_record(cluster, other)?;
        }
        let is_due = |node: &Managed| node.life().is_none() && node.restarts.is_due(Instant::now());
        if !self.nodes.get(&ordinal).is_some_and(is_due) {
            return Ok(());
        }
        let assignment = self
            .assign_ports(cluster, ordinal)
            .map_err(LaunchError::Refused)?;
        self.acquire_fixed_ports(&assignment)
            .map_err(LaunchError::Refused)?;
        let seeds = self.seeds();
        let Some(node) = self.nodes.get_mut(&ordinal) else {
            return Ok(());
        };
        let name = node.name.clone();
        let ports = assignment.ports;
        events.extend(
            assignment
                .moved
                .iter()
                .map(|moved| ports::report_move(&name, moved)),
        );
        if ports != node.record.ports {
            node.record.port_notes.clear();
        }
        node.record.ports = ports;
        set_tls(&mut node.record, cluster);
        self.launcher.write_configuration(cluster, &name, ports, seeds)?;
        let (child, life) = self.launcher.start(&name, revision)?;
        node.record.life = Some(life);
        node.child = Some(child);
        node.kill_at = None;
        node.restarts.started(Instant::now());
        node.record.save(&self.directory.node(&name))?;
        tracing::info!(
            node = name,
            pid = node.record.life.as_ref().map(|life| life.process.pid),
            "node started"
        );
        Ok(())
    }

    fn ensure_record(&mut self, cluster: &TimCluster, ordinal: u32) -> Result<(), LaunchError> {
        if self.nodes.contains_key(&ordinal) {
            return Ok(());
        }
        let assignment = self
            .assign_ports(cluster, ordinal)
            .map_err(LaunchError::Refused)?;
        let name = names::node(&self.cluster, ordinal);
        let record = NodeRecord {
            ports: assignment.ports,
            client_tls: false,
            admin_tls: false,
            port_notes: ports::notes(&assignment.moved),
            start_failure: None,
            life: None,
        };
        record.save(&self.directory.node(&name))?;
        self.nodes.insert(ordinal, managed(name, ordinal, record));
        Ok(())
    }

    fn note_launch_failure(&mut self, ordinal: u32, error: LaunchError) {
        let report = match error {
            LaunchError::Refused(report) => report,
            LaunchError::File(error) => {
                let name = names::node(&self.cluster, ordinal);
                let observed = match self.launcher.log_failure(&name, &error) {
                    Ok(log) => format!("{name} cannot start: {error}; see {}", log.display()),
                    Err(other) => format!("{name} cannot start: {error}; its log is unwritable: {other}"),
                };
                Report::new(&command_line::NODE_DOES_NOT_START, observed)
            }
        };
        if let Some(node) = self.nodes.get_mut(&ordinal) {
            node.restarts.ended(Instant::now());
            set_start_failure(&self.directory, node, Some(report));
        }
    }

    /// Reaps exited processes. Ordinals below `replicas` are scheduled for a restart.
    fn collect_ended(&mut self, replicas: u32) -> Vec<Event> {
        let mut events = Vec::new();
        for node in self.nodes.values_mut() {
            let Some(ending) = ending::of(node.child.as_mut(), node.record.life.as_ref()) else {
                continue;
            };
            let asked = node.kill_at.take().is_some();
            node.record.life = None;
            node.child = None;
            let cause = node.stop_cause.take().unwrap_or_else(|| {
                if asked {
                    "was stopped by a scale-down that has been reverted".to_owned()
                } else {
                    format!("exited unexpectedly ({ending})")
                }
            });
            if node.ordinal < replicas {
                tracing::warn!(node = node.name, cause, %ending, "restarting node");
                let node = node.name.clone();
                events.push(Event::Restarting { node, cause });
            }
            if asked {
                node.restarts.reset();
                set_start_failure(&self.directory, node, None);
                events.push(Event::Stopped {
                    node: node.name.clone(),
                    again: node.ordinal < replicas,
                });
                continue;
            }
            node.restarts.ended(Instant::now());
            if node.is_failing() {
                let log = self.directory.node_log(&node.name);
                let observed = format!("{} exits repeatedly ({ending}); see {}", node.name, log.display());
                let report = Report::new(&command_line::NODE_DOES_NOT_START, observed);
                set_start_failure(&self.directory, node, Some(report));
            } else {
                set_start_failure(&self.directory, node, None);
            }
            events.push(Event::Ended {
                node: node.name.clone(),
                how: ending.to_string(),
            });
        }
        events
    }

    /// Records that a node serves: pins its ports and clears its start failure.
    pub fn note_serving(&mut self, name: &str) {
        let ordinal = names::ordinal(&self.cluster, name);
        if let Some(node) = ordinal.and_then(|ordinal| self.nodes.get_mut(&ordinal)) {
            node.has_served = true;
            if node.start_failure.is_some() {
                set_start_failure(&self.directory, node, None);
            }
        }
    }

    fn terminate_ordinal(&mut self, ordinal: u32, grace: Duration) -> bool {
        let Some(node) = self.nodes.get_mut(&ordinal) else {
            return false;
        };
        let Some(life) = node.record.life.as_ref() else {
            return false;
        };
        if node.kill_at.is_none() {
            life.process.signal(Signal::SIGTERM);
            node.kill_at = Some(Instant::now() + grace);
        }
        true
    }

    fn kill_overdue(&mut self) {
        let now = Instant::now();
        for node in self.nodes.values() {
            if let (Some(kill_at), Some(life)) = (node.kill_at, node.record.life.as_ref())
                && now >= kill_at
            {
                life.process.signal(Signal::SIGKILL);
            }
        }
    }
}

fn managed(name: String, ordinal: u32, record: NodeRecord) -> Managed {
    Managed {
        name,
        ordinal,
        has_served: record.life.is_some(),
        record,
        child: None,
        restarts: Restarts::default(),
        kill_at: None,
        stop_cause: None,
        start_failure: None,
    }
}

/// Sets or clears a node's start failure, and persists it for `tim status`.
fn set_start_failure(directory: &ClusterDirectory, node: &mut Managed, start_failure: Option<Report>) {
    node.record.start_failure = start_failure
        .as_ref()
        .map(|report| (report.cause().code.to_owned(), report.observed().to_owned()));
    node.start_failure = start_failure;
    // A failed write is repeated at the next start. Readers detect an exited process without the record.
    if let Err(error) = node.record.save(&directory.node(&node.name)) {
        tracing::warn!(node = node.name, %error, "failed to write the node record");
    }
}

fn set_tls(record: &mut NodeRecord, cluster: &TimCluster) {
    record.client_tls = cluster.spec.listener(ListenerName::Client).tls;
    record.admin_tls = cluster.spec.listener(ListenerName::Admin).tls;
}

/// Returns the names of all nodes that have a directory.
///
/// # Errors
/// The directory cannot be read.
pub fn known_nodes(directory: &ClusterDirectory) -> Result<Vec<String>, FileError> {
    let folder = directory.nodes();
    match std::fs::read_dir(&folder) {
        Ok(entries) => Ok(entries
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok())
            .collect()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(FileError::at(&folder)(error)),
    }
}

#[cfg(test)]
mod tests;
