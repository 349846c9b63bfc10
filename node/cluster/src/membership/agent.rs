//! Runs the membership protocol in a task, with a UDP socket and a clock.

use super::older_nodes::OlderNodes;
use super::seeds::{Resolver, addresses};
use super::tick::TickWatch;
use super::{Core, Effect, Event, MemberIdentity, MemberState, Members, Outside, Settings, next_generation};
use crate::keyring::KeyRing;
use crate::metrics::GossipMetrics;
use crate::seal::{DATAGRAM_BYTES_MAX, Opener, Rejection, Sealer};
use arc_swap::ArcSwap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tim_core::feature::FeatureGate;
use tim_core::id::{Generation, NodeName};
use tim_core::time::Moment;
use tim_environment::transport;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

/// The interval of the tick that detects stalls.
const TICK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which seeds are contacted even if other nodes are known, so that two halves of a cluster
/// that started apart find each other.
const SEEDS_INTERVAL: Duration = Duration::from_secs(15);
/// Timeout of the TCP connection to a suspected member.
const PORT_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The capacity of the command and event queues.
const QUEUE_MAX: usize = 64;
/// The maximum number of datagrams that are read before timers get to run.
const DATAGRAMS_PER_TURN: usize = 64;
/// Rejected datagrams are logged at most this often.
const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The configuration and resources of a gossip member.
pub struct Gossip {
    /// The cluster's ID, which every datagram authenticates.
    pub cluster_id: String,
    pub name: NodeName,
    /// Its failure zone; may be empty.
    pub zone: String,
    /// The address at which other nodes reach this one.
    pub advertise: SocketAddr,
    /// A bound socket.
    pub socket: UdpSocket,
    /// The key ring in use; replaced when its file changes.
    pub keys: Arc<ArcSwap<KeyRing>>,
    /// The `host:port` of each seed. Names are resolved again for every announcement.
    pub seeds: Vec<String>,
    pub resolver: Arc<dyn Resolver>,
    pub settings: Settings,
    /// Nodes that do not support the active level are ignored.
    pub features: FeatureGate,
}

/// An event that the node must react to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipEvent {
    /// The others have marked this node as failed. Give up homes and shards, and then call
    /// [`Membership::rejoin`].
    DeclaredDead,
    /// A datagram was encrypted with a key that is not in the ring, so one side has a different cluster
    /// secret. The event repeats periodically while this lasts.
    UnknownKey,
    /// The node stalled for this long beyond a tick. Give up homes and shards, and then call
    /// [`Membership::rejoin`].
    LateTick(Duration),
}

/// The membership task has stopped permanently. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the membership service stopped")]
pub struct MembershipError;

enum Command {
    State(MemberState),
    Rejoin(oneshot::Sender<Generation>),
    Leave(oneshot::Sender<()>),
}

/// A handle to a running member. Clones share it.
#[derive(Clone)]
pub struct Membership {
    members: watch::Receiver<Arc<Members>>,
    older_nodes: OlderNodes,
    commands: mpsc::Sender<Command>,
}

impl Membership {
    /// Returns a watch on the live nodes.
    pub fn members(&self) -> watch::Receiver<Arc<Members>> {
        self.members.clone()
    }

    /// Returns the record of nodes that are ignored for their version.
    pub fn older_nodes(&self) -> OlderNodes {
        self.older_nodes.clone()
    }

    /// Changes this node's advertised state. Serving adds it to the view, and draining removes it.
    ///
    /// # Errors
    /// Membership has stopped.
    pub async fn set_state(&self, state: MemberState) -> Result<(), MembershipError> {
        self.commands
            .send(Command::State(state))
            .await
            .map_err(|_| MembershipError)
    }

    /// Rejoins with a new generation in the joining state. It has no effect unless a [`MembershipEvent`] has
    /// put the node out.
    ///
    /// # Errors
    /// Membership has stopped.
    pub async fn rejoin(&self) -> Result<Generation, MembershipError> {
        self.ask(Command::Rejoin).await
    }

    /// Notifies the others that this node is leaving, and stops the member.
    ///
    /// # Errors
    /// Membership had already stopped.
    pub async fn leave(&self) -> Result<(), MembershipError> {
        self.ask(Command::Leave).await
    }

    async fn ask<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
    ) -> Result<T, MembershipError> {
        let (sender, receiver) = oneshot::channel();
        self.commands
            .send(command(sender))
            .await
            .map_err(|_| MembershipError)?;
        receiver.await.map_err(|_| MembershipError)
    }
}

/// Starts a member in the joining state. It stops at [`Membership::leave`], or when all handles are dropped.
pub fn start(gossip: Gossip) -> (Membership, mpsc::Receiver<MembershipEvent>) {
    let generation = next_generation(unix_ms(), None, 0, rand::random());
    let identity = MemberIdentity::new(&gossip.name, generation, gossip.advertise, &gossip.zone);
    let core = Core::new(identity, &gossip.settings, rand::random());
    let (members_sender, members) = watch::channel(Arc::new(core.members().clone()));
    let (commands, command_receiver) = mpsc::channel(QUEUE_MAX);
    let (events, event_receiver) = mpsc::channel(QUEUE_MAX);
    let older_nodes = OlderNodes::default();
    let agent = Agent {
        core,
        began: Instant::now(),
        // Use a random boot number, not the generation: a clock that goes back must not cause nonces to be
        // reused.
        sealer: Sealer::new(&gossip.cluster_id, rand::random()),
        opener: Opener::new(&gossip.cluster_id).with_features(gossip.features.clone()),
        gossip,
        members: members_sender,
        older_nodes: older_nodes.clone(),
        events,
        metrics: GossipMetrics::default(),
        last_rejection_log: None,
        n_attempts: 0,
        late: Duration::ZERO,
        port_checks: JoinSet::new(),
    };
    tokio::spawn(agent.run(command_receiver));
    let membership = Membership {
        members,
        older_nodes,
        commands,
    };
    (membership, event_receiver)
}

struct Agent {
    core: Core,
    began: Instant,
    sealer: Sealer,
    opener: Opener,
    gossip: Gossip,
    members: watch::Sender<Arc<Members>>,
    older_nodes: OlderNodes,
    events: mpsc::Sender<MembershipEvent>,
    metrics: GossipMetrics,
    last_rejection_log: Option<Instant>,
    n_attempts: u32,
    late: Duration,
    /// At most one starts per probe interval, and each has a timeout.
    port_checks: JoinSet<Option<Event>>,
}

impl Agent {
    async fn run(mut self, mut commands: mpsc::Receiver<Command>) {
        let mut watch = TickWatch::new(TICK_INTERVAL, self.gossip.settings.late_tick, self.now());
        let mut tick = tokio::time::interval(TICK_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (found_sender, mut found) = mpsc::channel(1);
        let mut seeds = tokio::time::interval(self.gossip.settings.announce_interval);
        seeds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_announced: Option<Instant> = None;
        loop {
            let deadline = self.until_deadline();
            tokio::select! {
                biased;
                // This comes first, so that a node detects a stall before it acts on its outdated timers.
                _ = tick.tick() => {
                    if let Some(late) = watch.tick(self.now()) {
                        self.late = late;
                        self.handle(Event::Stopped).await;
                    }
                }
                command = commands.recv() => {
                    let Some(command) = command else { break };
                    if self.command(command).await { break }
                }
                Some(addresses) = found.recv() => self.handle(Event::Announce(addresses)).await,
                Some(checked) = self.port_checks.join_next() => {
                    if let Ok(Some(event)) = checked {
                        self.handle(event).await;
                    }
                }
                _ = seeds.tick() => {
                    let due = last_announced.is_none_or(|last| last.elapsed() >= SEEDS_INTERVAL);
                    if due || self.core.is_alone() {
                        last_announced = Some(Instant::now());
                        self.look_for_seeds(found_sender.clone());
                    }
                }
                () = tokio::time::sleep(deadline) => self.handle(Event::Timer).await,
                readable = self.gossip.socket.readable() => match readable {
                    Ok(()) => self.receive(&mut watch).await,
                    Err(error) => {
                        tracing::warn!(%error, "gossip socket is not readable");
                        tokio::time::sleep(TICK_INTERVAL).await;
                    }
                },
            }
        }
    }

    fn now(&self) -> Moment {
        Moment(u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    fn until_deadline(&self) -> Duration {
        self.core.deadline().map_or(TICK_INTERVAL, |deadline| {
            Duration::from_millis(deadline.since_ms(self.now()))
        })
    }

    fn look_for_seeds(&self, found: mpsc::Sender<Vec<SocketAddr>>) {
        let resolver = self.gossip.resolver.clone();
        let seeds = self.gossip.seeds.clone();
        // Resolve in a separate task, so that a slow name server does not block the protocol. One result can
        // be queued, and further ones are dropped.
        tokio::spawn(async move {
            let _ = found.try_send(addresses(resolver.as_ref(), &seeds).await);
        });
    }

    /// Handles a command. Returns whether the member must stop.
    async fn command(&mut self, command: Command) -> bool {
        match command {
            Command::State(state) => self.handle(Event::State(state)).await,
            Command::Rejoin(answer) => {
                let previous = self.core.identity().generation();
                let next = next_generation(unix_ms(), Some(previous), self.n_attempts, rand::random());
                self.n_attempts += 1;
                self.handle(Event::Rejoin(next)).await;
                let _ = answer.send(self.core.identity().generation());
            }
            Command::Leave(answer) => {
                self.handle(Event::Leave).await;
                let _ = answer.send(());
                return true;
            }
        }
        false
    }

    async fn receive(&mut self, watch: &mut TickWatch) {
        let mut buffer = [0; DATAGRAM_BYTES_MAX + 1];
        for _ in 0..DATAGRAMS_PER_TURN {
            let Ok((length, from)) = self.gossip.socket.try_recv_from(&mut buffer) else {
                return;
            };
            if let Some(late) = watch.tick(self.now()) {
                self.late = late;
                self.handle(Event::Stopped).await;
            }
            match self.opener.open(&self.gossip.keys.load(), &buffer[..length]) {
                Ok(payload) => self.handle(Event::Payload(payload)).await,
                Err(rejection) => self.reject(rejection, from),
            }
        }
    }

    fn reject(&mut self, rejection: Rejection, from: SocketAddr) {
        self.metrics.rejected(rejection);
        if rejection == Rejection::FeatureLevel {
            self.older_nodes.record(from);
        }
        let quiet = self
            .last_rejection_log
            .is_some_and(|last| last.elapsed() < REJECTION_LOG_INTERVAL);
        if quiet {
            return;
        }
        self.last_rejection_log = Some(Instant::now());
        if rejection == Rejection::UnknownKey {
            // If the queue is full, a later rejection reports it again.
            let _ = self.events.try_send(MembershipEvent::UnknownKey);
            let code = tim_catalogue::node::WRONG_CLUSTER_SECRET.code;
            tracing::warn!(code, %from, "{code}: gossip encrypted with an unknown key; check for a node from another cluster or with a different key ring");
        } else if rejection == Rejection::FeatureLevel {
            let code = tim_catalogue::node::UNSUPPORTED_VERSION.code;
            let level = self.gossip.features.level();
            tracing::warn!(code, %from, "{code}: ignoring a node that does not support feature level {level}; upgrade it");
        } else {
            tracing::info!(%from, error.type = rejection.error_type(), "gossip refused");
        }
    }

    async fn handle(&mut self, event: Event) {
        let mut effects = Vec::new();
        self.core.handle(self.now(), event, &mut effects);
        for effect in effects {
            self.carry_out(effect).await;
        }
    }

    async fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Send { to, payload } => match self.sealer.seal(&self.gossip.keys.load(), &payload) {
                Ok(datagram) => {
                    // The protocol tolerates loss, so send errors are ignored.
                    if let Err(error) = transport::send_to(&self.gossip.socket, &datagram, to).await {
                        tracing::trace!(%error, %to, "gossip not sent");
                    }
                }
                Err(error) => tracing::warn!(%error, "failed to encrypt gossip"),
            },
            Effect::CheckPort(member) => {
                self.port_checks.spawn(check_port(member));
            }
            Effect::MembersChanged => {
                let members = Arc::new(self.core.members().clone());
                if !self.core.is_alone() {
                    self.n_attempts = 0;
                }
                self.metrics.members(&members);
                tracing::info!(
                    tim.view.hash = members.view().hash().0,
                    serving = members.view().nodes().len(),
                    alive = members.nodes().len(),
                    "members changed"
                );
                self.members.send_replace(members);
            }
            Effect::Out(Outside::Left) => {}
            Effect::Out(Outside::DeclaredDead) => self.out(MembershipEvent::DeclaredDead).await,
            Effect::Out(Outside::Stopped) => self.out(MembershipEvent::LateTick(self.late)).await,
            Effect::Malformed => self.metrics.rejected(Rejection::Malformed),
        }
    }

    async fn out(&mut self, event: MembershipEvent) {
        tracing::warn!(?event, "removed from the cluster; releasing state and rejoining");
        let _ = self.events.send(event).await;
    }
}

/// Checks whether a member's TCP port refuses connections. Gossip (UDP) and peer connections (TCP) share one
/// port number.
async fn check_port(member: MemberIdentity) -> Option<Event> {
    let connecting = tokio::time::timeout(PORT_CHECK_TIMEOUT, transport::connect(member.address()));
    let error = connecting.await.ok()?.err()?;
    (error.kind() == std::io::ErrorKind::ConnectionRefused).then_some(Event::PortClosed(member))
}

fn unix_ms() -> u64 {
    u64::try_from(tim_environment::clock::unix_time().as_millis()).unwrap_or(0)
}

#[cfg(test)]
mod tests;
