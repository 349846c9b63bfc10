//! A node's handle to the control group.

use super::contact::Contact;
use super::disk::{Change, Disk, Stored, new_raft_id};
use super::error::{ControlError, ProposeError, RecoverError, RemoveError};
use super::founder::Founder;
use super::leader::{self, Answer, Successors};
use super::log::{Log, Memory};
use super::machine::{ControlView, Machine};
use super::network::Network;
use super::quorum::Quorum;
use super::service::RaftService;
use super::status::ControlStatus;
use super::types::Raft;
use super::{maintainer, monitor, recovery};
use crate::links::{Links, MESSAGE_BYTES_MAX};
use crate::membership::Members;
use crate::metrics::ControlMetrics;
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::{Mutex, RwLock};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tim_core::backoff::Backoff;
use tim_core::control::{Command, Response};
use tim_core::id::NodeName;
use tim_proto::peer::v1::raft_server::RaftServer;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The total timeout of a command or a membership change.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before a retry when there is no leader, or the target was not the leader.
const BACKOFF: Backoff = Backoff::from_millis(200, 1_600);
/// The timeout of a leadership transfer.
pub(super) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a member may take to receive and store a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

/// The group's intervals and limits.
#[derive(Debug, Clone)]
pub struct ControlSettings {
    /// The interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// The lower bound of the election timeout.
    pub election_min: Duration,
    /// The upper bound of the election timeout.
    pub election_max: Duration,
    /// A leader that no quorum has acknowledged for this long is no longer reported as the leader.
    pub quorum_timeout: Duration,
    /// The number of log entries between snapshots.
    pub snapshot_every: u64,
    /// The interval at which a node checks whether the group's membership needs a change.
    pub step: Duration,
    /// If no node has had any state for this long, the group is recreated from the fences.
    pub lost_after: Duration,
    /// A member without a leader for this long checks whether it is still a member.
    pub leaderless_max: Duration,
}

impl Default for ControlSettings {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(300),
            election_min: Duration::from_millis(1_200),
            election_max: Duration::from_millis(2_400),
            quorum_timeout: Duration::from_secs(5),
            snapshot_every: 500,
            step: Duration::from_millis(500),
            lost_after: Duration::from_secs(300),
            leaderless_max: Duration::from_secs(15),
        }
    }
}

/// A node's handle to the control group. Clones share it.
#[derive(Clone)]
pub struct ControlGroup {
    pub(super) shared: Arc<Shared>,
}

pub(super) struct Shared {
    pub(super) node: NodeName,
    pub(super) links: Links,
    pub(super) members: watch::Receiver<Arc<Members>>,
    pub(super) settings: ControlSettings,
    pub(super) disk: Disk,
    /// Serialises membership changes, because the engine accepts one at a time.
    pub(super) changes: tokio::sync::Mutex<()>,
    /// Held while this node's Raft id or group changes.
    pub(super) identity_changes: tokio::sync::Mutex<()>,
    founder: OnceLock<Arc<dyn Founder>>,
    contact: Arc<Contact>,
    /// The monitor's last finding since there was a leader.
    diagnosis: Mutex<Option<Quorum>>,
    leaving: AtomicBool,
    running: RwLock<Running>,
    view: watch::Sender<Arc<ControlView>>,
    status: watch::Sender<Arc<ControlStatus>>,
    cancelled: CancellationToken,
}

#[derive(Clone)]
struct Running {
    raft: Raft,
    group: u64,
}

impl ControlGroup {
    /// Opens the node's state in its data directory and starts the engine. It neither founds nor joins a
    /// group until [`run`](Self::run), and other members cannot reach it until its [`service`](Self::service)
    /// is served.
    ///
    /// # Errors
    /// The file cannot be used (`TIM-N116`).
    pub async fn open(
        directory: &Path,
        node: NodeName,
        links: Links,
        members: watch::Receiver<Arc<Members>>,
        settings: ControlSettings,
    ) -> Result<Self, ControlError> {
        let directory = directory.to_owned();
        let opened = tokio::task::spawn_blocking(move || Disk::open(&directory)).await;
        let (disk, stored) = opened.map_err(|error| ControlError::Engine(error.to_string()))??;
        let view = watch::Sender::new(Arc::new(ControlView::default()));
        let group = stored.group;
        let contact = Arc::new(Contact::default());
        let raft = start(&settings, &links, &contact, &disk, &view, stored).await?;
        let status = ControlStatus::of(&raft.metrics().borrow_watched(), group, false);
        let shared = Arc::new(Shared {
            node,
            links,
            members,
            settings,
            disk,
            changes: tokio::sync::Mutex::new(()),
            identity_changes: tokio::sync::Mutex::new(()),
            founder: OnceLock::new(),
            contact,
            diagnosis: Mutex::new(None),
            leaving: AtomicBool::new(false),
            running: RwLock::new(Running { raft, group }),
            view,
            status: watch::Sender::new(Arc::new(status)),
            cancelled: CancellationToken::new(),
        });
        let group = Self { shared };
        group.shared.clone().follow_metrics();
        Ok(group)
    }

    /// Returns the gRPC service that other members call.
    pub fn service(&self) -> RaftServer<impl tim_proto::peer::v1::raft_server::Raft + use<>> {
        RaftServer::new(RaftService {
            shared: self.shared.clone(),
        })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Starts the background tasks, which found or join the group and, while this node leads, maintain the
    /// map and the voters.
    pub fn run(&self, founder: Arc<dyn Founder>) {
        let cancelled = self.shared.cancelled.clone();
        let founder = self.shared.founder.get_or_init(|| founder);
        let work = Box::pin(futures::future::join(
            maintainer::run(self.shared.clone(), founder.clone()),
            monitor::run(self.shared.clone(), founder.clone()),
        ));
        tokio::spawn(async move { cancelled.run_until_cancelled(work).await });
    }

    /// Replaces a group that has lost its quorum. This node becomes the first voter, and the others join it.
    /// With `force`, unreachable voters count as lost.
    ///
    /// # Errors
    /// The group has a quorum or may regain it, or a database failed.
    pub async fn recover(&self, force: bool) -> Result<(), RecoverError> {
        let shared = self.shared.clone();
        let founder = shared.founder.get().ok_or(RecoverError::NotFounded)?.clone();
        // A task of its own, so that a caller's timeout cannot interrupt it halfway.
        let task = tokio::spawn(async move { recovery::recover(&shared, founder.as_ref(), force).await });
        task.await
            .map_err(|error| ControlError::Engine(error.to_string()))?
    }

    /// Returns a watch on the last known map, repartitions and settings.
    pub fn view(&self) -> watch::Receiver<Arc<ControlView>> {
        self.shared.view.subscribe()
    }

    /// Returns a watch on the group's status.
    pub fn status(&self) -> watch::Receiver<Arc<ControlStatus>> {
        self.shared.status.subscribe()
    }

    /// Proposes a command, forwarding it to the leader if necessary.
    ///
    /// # Errors
    /// The state machine refused it, or no leader responded within ten seconds.
    pub async fn propose(&self, command: Command) -> Result<(), ProposeError> {
        let bytes = super::codec::encode(&command);
        let bytes = bytes.map_err(|error| ProposeError::NoLeader {
            reason: error.to_string(),
        })?;
        let answer = self.shared.at_leader(
            || async { leader::propose(&self.shared.raft(), command.clone()).await }.boxed(),
            |link| {
                let bytes = bytes.clone();
                async move { leader::propose_at(&link, bytes).await }.boxed()
            },
        );
        match answer.await {
            Ok(Response::Done) => Ok(()),
            Ok(Response::Refused(refused)) => Err(ProposeError::Refused(refused)),
            Err(reason) => Err(ProposeError::NoLeader { reason }),
        }
    }

    /// Removes a node from the group, under every Raft ID that it has had. This is idempotent.
    ///
    /// # Errors
    /// It is the last voter, or no leader responded within ten seconds. Retry the call.
    pub async fn remove(&self, node: &NodeName) -> Result<(), RemoveError> {
        let answer = self.shared.at_leader(
            || leader::remove(&self.shared, node).boxed(),
            |link| async move { leader::remove_at(&link, node).await }.boxed(),
        );
        match answer.await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(reason)) => Err(RemoveError::Refused(reason)),
            Err(reason) => Err(RemoveError::NoLeader { reason }),
        }
    }

    /// Hands over the leadership and removes this node from the group. It does not rejoin until
    /// [`stay`](Self::stay).
    ///
    /// # Errors
    /// As for [`remove`](Self::remove).
    pub async fn leave(&self) -> Result<(), RemoveError> {
        self.shared.leaving.store(true, Ordering::Relaxed);
        self.remove(&self.shared.node).await
    }

    /// Lets this node rejoin after [`leave`](Self::leave).
    pub fn stay(&self) {
        self.shared.leaving.store(false, Ordering::Relaxed);
    }

    /// Transfers the leadership to another serving voter, if this node leads and there is one. Call it before
    /// a node stops or drains.
    pub async fn hand_over(&self) {
        leader::hand_over(&self.shared, TRANSFER_TIMEOUT, Successors::Serving).await;
    }

    /// Tries once to transfer the leadership to one of these other nodes, if this node leads.
    pub async fn hand_over_to(&self, nodes: &[NodeName]) {
        leader::hand_over_to(&self.shared, nodes).await;
    }

    /// Hands over the leadership and stops the engine.
    pub async fn stop(&self) {
        self.hand_over().await;
        self.shared.cancelled.cancel();
        if let Err(error) = self.shared.raft().shutdown().await {
            tracing::warn!(%error, "the control group's Raft engine did not shut down cleanly");
        }
    }
}

impl Shared {
    pub(super) fn raft(&self) -> Raft {
        self.running.read().raft.clone()
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Relaxed)
    }

    /// Returns the ID of this node's group, or 0 for none.
    pub(super) fn group(&self) -> u64 {
        self.running.read().group
    }

    /// This node's Raft id and group.
    pub(super) fn identity(&self) -> (u64, u64) {
        let running = self.running.read();
        (*running.raft.node_id(), running.group)
    }

    /// Records a message from a leader that has a quorum.
    pub(super) fn record_leader(&self) {
        self.contact.record_leader();
        self.refresh_status();
    }

    pub(super) fn set_diagnosis(&self, quorum: Quorum) {
        *self.diagnosis.lock() = Some(quorum);
        self.refresh_status();
    }

    pub(super) async fn set_group(&self, group: u64) -> std::io::Result<()> {
        if self.group() == group {
            return Ok(());
        }
        self.disk.make(Change::Group(group)).await?;
        self.running.write().group = group;
        self.refresh_status();
        Ok(())
    }

    pub(super) fn status(&self) -> Arc<ControlStatus> {
        self.status.borrow().clone()
    }

    pub(super) fn view(&self) -> Arc<ControlView> {
        self.view.borrow().clone()
    }

    /// Adopts a peer's view if it is newer.
    pub(super) fn offer_view(&self, offered: ControlView) {
        self.view.send_if_modified(|present| {
            let newer = offered.is_newer_than(present);
            if newer {
                *present = Arc::new(offered);
            }
            newer
        });
    }

    /// Discards this node's Raft state and restarts the engine under a new Raft ID. The last known view is
    /// kept.
    pub(super) async fn reset_raft_state(&self) -> Result<(), ControlError> {
        let stored = Stored {
            raft_id: new_raft_id(),
            ..Stored::default()
        };
        self.restart(stored).await
    }

    /// Replaces this node's Raft state, on disk and in memory. The caller holds `identity_changes`.
    pub(super) async fn restart(&self, stored: Stored) -> Result<(), ControlError> {
        let engine = |error: &dyn std::fmt::Display| ControlError::Engine(error.to_string());
        let change = Change::replace(&stored).map_err(|error| engine(&error))?;
        self.raft().shutdown().await.map_err(|error| engine(&error))?;
        self.disk.make(change).await.map_err(|error| engine(&error))?;
        let group = stored.group;
        let raft = start(
            &self.settings,
            &self.links,
            &self.contact,
            &self.disk,
            &self.view,
            stored,
        )
        .await?;
        *self.running.write() = Running { raft, group };
        *self.diagnosis.lock() = None;
        self.refresh_status();
        Ok(())
    }

    fn refresh_status(&self) {
        // Computed under the channel's lock, so that a concurrent call cannot publish an older status later.
        self.status.send_if_modified(|present| {
            let running = self.running.read().clone();
            let metrics = running.raft.metrics().borrow_watched().clone();
            // A node that has left the group gets no heartbeats, which is no sign of an outage.
            let has_quorum = self.contact.check(&metrics, self.settings.quorum_timeout) || self.is_leaving();
            let mut status = ControlStatus::of(&metrics, running.group, has_quorum);
            let mut diagnosis = self.diagnosis.lock();
            if status.leader.is_some() {
                *diagnosis = None;
            }
            status.quorum = diagnosis.clone();
            let changed = **present != status;
            if changed {
                *present = Arc::new(status);
            }
            changed
        });
    }

    fn follow_metrics(self: Arc<Self>) {
        let measured = ControlMetrics::default();
        tokio::spawn(async move {
            loop {
                // Keep one receiver per engine: a fresh one would report the current state as a change every
                // time.
                let mut metrics = self.raft().metrics();
                loop {
                    self.refresh_status();
                    self.say_status(&measured);
                    let changed = tokio::select! {
                        biased;
                        () = self.cancelled.cancelled() => return,
                        changed = metrics.changed() => changed,
                        // Contact with a quorum expires without any event.
                        () = tokio::time::sleep(self.settings.step) => Ok(()),
                    };
                    if changed.is_err() {
                        // The engine has stopped, either permanently or to be replaced.
                        tokio::time::sleep(self.settings.step).await;
                        break;
                    }
                }
            }
        });
    }

    fn say_status(&self, measured: &ControlMetrics) {
        let status = self.status();
        measured.record(status.is_leader, status.term.0);
        // An engine that was stopped on purpose has not failed.
        let is_restarting = || self.identity_changes.try_lock().is_err();
        if status.failed.is_some() && !self.cancelled.is_cancelled() && !is_restarting() {
            let code = tim_catalogue::node::CONTROL_LOG.code;
            tracing::error!(
                code,
                reason = status.failed,
                "{code}: the control group has stopped on this node"
            );
        }
    }

    /// Runs a request at the leader, retrying until it responds or the timeout passes.
    async fn at_leader<'a, T>(
        &self,
        // Boxed, because both kinds of call are made from tasks, and rustc cannot prove that async closures
        // are `Send`.
        here: impl Fn() -> BoxFuture<'a, Answer<T>>,
        there: impl Fn(crate::links::Link) -> BoxFuture<'a, Answer<T>>,
    ) -> Result<T, String> {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let mut reason = "there is none".to_owned();
        let mut hint: Option<NodeName> = None;
        let mut retries = BACKOFF.retries();
        loop {
            let status = self.status();
            let known = hint
                .take()
                .or_else(|| status.leader.as_ref().map(|(_, node)| node.clone()));
            let attempt = async {
                match known {
                    Some(node) if node == self.node => here().await,
                    Some(node) => match self.links.link(&node).await {
                        Ok(link) => there(link).await,
                        Err(error) => Answer::Unknown(error.to_string()),
                    },
                    None => self.ask_anybody().await,
                }
            };
            match tokio::time::timeout_at(deadline, attempt).await {
                Ok(Answer::Done(done)) => return Ok(done),
                Ok(Answer::NotLeader(leader)) => hint = leader.filter(|leader| *leader != self.node),
                Ok(Answer::Unknown(said)) => reason = said,
                Err(_) => return Err(reason),
            }
            let delay = match hint {
                Some(_) => BACKOFF.min,
                None => retries.next_delay(),
            };
            let until = deadline.min(Instant::now() + delay);
            wait_for_new_leader(self.status.subscribe(), &status, until).await;
            if Instant::now() >= deadline {
                return Err(reason);
            }
        }
    }

    /// Queries the peers for the leader. A node that is not a member yet does not know it.
    async fn ask_anybody<T>(&self) -> Answer<T> {
        for link in self.peers().await {
            if let Some(leader) = leader::leader_known_to(&link).await {
                return Answer::NotLeader(Some(leader));
            }
        }
        Answer::NotLeader(None)
    }

    /// Returns links to all other live nodes that are reachable.
    pub(super) async fn peers(&self) -> Vec<crate::links::Link> {
        let names: Vec<NodeName> = {
            let members = self.members.borrow();
            members
                .nodes()
                .keys()
                .filter(|name| **name != self.node)
                .cloned()
                .collect()
        };
        let links = futures::future::join_all(names.iter().map(|name| self.links.link(name))).await;
        links.into_iter().filter_map(Result::ok).collect()
    }
}

/// Waits until there is another leader than in `before`, but no longer than `until`. A backoff thus adds
/// nothing to a failover.
pub(super) async fn wait_for_new_leader(
    mut status: watch::Receiver<Arc<ControlStatus>>,
    before: &ControlStatus,
    until: Instant,
) {
    let elected = status.wait_for(|status| status.leader.is_some() && status.leader != before.leader);
    drop(tokio::time::timeout_at(until, elected).await);
}

async fn start(
    settings: &ControlSettings,
    links: &Links,
    contact: &Arc<Contact>,
    disk: &Disk,
    view: &watch::Sender<Arc<ControlView>>,
    stored: Stored,
) -> Result<Raft, ControlError> {
    let engine = |error: &dyn std::fmt::Display| ControlError::Engine(error.to_string());
    let milliseconds = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = openraft::Config {
        cluster_name: "tim".to_owned(),
        heartbeat_interval: milliseconds(settings.heartbeat),
        election_timeout_min: milliseconds(settings.election_min),
        election_timeout_max: milliseconds(settings.election_max),
        snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(settings.snapshot_every),
        max_in_snapshot_log_to_keep: settings.snapshot_every / 2,
        install_snapshot_timeout: milliseconds(SNAPSHOT_TIMEOUT),
        enable_pre_vote: Some(true),
        // A restarted leader needs a new term: it may have replicated entries that it had not flushed, and
        // the term fences off the repartition steps of its previous process.
        enable_leader_restore: Some(false),
        ..openraft::Config::default()
    };
    let config = config.validate().map_err(|error| engine(&error))?;
    let machine =
        Machine::new(disk.clone(), stored.snapshot, view.clone()).map_err(|error| engine(&error))?;
    let memory = Memory {
        entries: stored.entries,
        purged: stored.purged,
        vote: stored.vote,
        committed: stored.committed,
    };
    let log = Log::new(disk.clone(), memory);
    let network = Network {
        links: links.clone(),
        contact: contact.clone(),
        lease: settings.election_max,
    };
    Raft::new(stored.raft_id, Arc::new(config), network, log, machine)
        .await
        .map_err(|error| engine(&error))
}
