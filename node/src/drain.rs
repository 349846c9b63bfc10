//! Runs the drain state machine, which takes the node out of the cluster without losing messages.
//!
//! The operator, `tim-node drain` in a pre-stop hook, or a termination signal requests a drain. It continues
//! only while the request is renewed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_cluster::control::ControlGroup;
use tim_cluster::membership::{MemberState, Membership};
use tim_core::drain::{Config, Drain, Effect, Event, Phase};
use tim_core::id::SessionId;
use tim_node_runtime::engine::Input;
use tim_node_runtime::health::{Component, Effect as HealthEffect};
use tim_node_runtime::session::{CloseReason, Input as SessionInput, SessionTable};
use tim_node_runtime::{Runtime, clock};
use tim_node_service::Service;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

/// Capacity of the input queue. Inputs are small, and a node closes at most a few thousand sessions per
/// second.
const INPUTS_MAX: usize = 4_096;
/// How often to check whether a closed session has ended.
const CLOSED_INTERVAL: Duration = Duration::from_millis(10);
/// How long to try leaving the control group before the drain continues anyway.
const LEAVE_LIMIT: Duration = Duration::from_secs(20);
/// How long a session may take to close before it counts as closed.
const CLOSED_LIMIT: Duration = Duration::from_secs(5);
/// Wait between two attempts to leave the control group.
const LEAVE_RETRY: Duration = Duration::from_millis(500);

/// A drain's progress, for the status and the operator.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) drain_id: String,
    pub(crate) phase: Option<Phase>,
    pub(crate) sessions_remaining: usize,
    pub(crate) homes_remaining: u64,
    pub(crate) leadership_handed_over: bool,
    pub(crate) membership_left: bool,
    pub(crate) deadline_ms: i64,
}

impl Progress {
    /// Returns whether the node is draining or drained.
    pub(crate) fn is_active(&self) -> bool {
        self.phase.is_some_and(|phase| phase != Phase::Serving)
    }

    /// Returns whether the drain has finished.
    pub(crate) fn is_done(&self) -> bool {
        self.phase == Some(Phase::Drained)
    }
}

/// A drain request.
#[derive(Debug, Clone)]
pub(crate) struct DrainRequest {
    /// Valid for one run of the node. A different ID starts a new drain.
    pub(crate) drain_id: String,
    /// Overall timeout; `None` for the configured one.
    pub(crate) limit: Option<Duration>,
    /// The node will not return, so it also leaves the control group.
    pub(crate) leave_control_group: bool,
    /// Skips the wait for load balancers, because the process is ending anyway.
    pub(crate) at_once: bool,
    /// Requested locally before the process ends. The operator cannot cancel such a drain, although it did
    /// not start it. The drain ends when the request is not renewed.
    pub(crate) of_this_machine: bool,
}

enum DrainInput {
    Ask(DrainRequest, oneshot::Sender<()>),
    Undrain(oneshot::Sender<()>),
    Event(Event),
    LeadershipHandedOver,
    MembershipLeft,
}

/// A handle that requests a drain and reads its progress.
#[derive(Clone)]
pub(crate) struct DrainControl {
    inputs: mpsc::Sender<DrainInput>,
    progress: watch::Receiver<Progress>,
}

/// The receiving end, until the task is started.
pub(crate) struct DrainInputs {
    inputs: mpsc::Receiver<DrainInput>,
    sender: mpsc::Sender<DrainInput>,
    progress: watch::Sender<Progress>,
}

/// Creates the handle before the node exists, so that the node can hold it.
pub(crate) fn channel() -> (DrainControl, DrainInputs) {
    let (sender, inputs) = mpsc::channel(INPUTS_MAX);
    let (progress, shown) = watch::channel(Progress::default());
    let control = DrainControl {
        inputs: sender.clone(),
        progress: shown,
    };
    (
        control,
        DrainInputs {
            inputs,
            sender,
            progress,
        },
    )
}

impl DrainControl {
    pub(crate) fn progress(&self) -> Progress {
        self.progress.borrow().clone()
    }

    /// Starts or renews a drain.
    pub(crate) async fn ask(&self, asked: DrainRequest) -> Progress {
        let (done, taken) = oneshot::channel();
        if self.inputs.send(DrainInput::Ask(asked, done)).await.is_ok() {
            let _ = taken.await;
        }
        self.progress()
    }

    /// Cancels the drain, so that the node serves again.
    pub(crate) async fn undrain(&self) {
        let (done, taken) = oneshot::channel();
        if self.inputs.send(DrainInput::Undrain(done)).await.is_ok() {
            let _ = taken.await;
        }
    }

    /// Waits until the drain has finished.
    pub(crate) async fn drained(&self) {
        let mut progress = self.progress.clone();
        let _ = progress.wait_for(Progress::is_done).await;
    }
}

/// The drain's dependencies.
pub(crate) struct Parts {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) service: Arc<Service>,
    pub(crate) membership: Membership,
    pub(crate) control: ControlGroup,
}

impl Parts {
    /// The connections that a drain closes: sessions, then mailbox connections.
    fn tables(&self) -> [&SessionTable; 2] {
        [&self.runtime.sessions, self.service.mailboxes.connections()]
    }

    /// Posts to a session or mailbox connection. Returns the input if it has ended.
    fn post(&self, session: SessionId, input: SessionInput) -> Result<(), SessionInput> {
        let [sessions, mailboxes] = self.tables();
        (sessions.post(session, input)).or_else(|input| mailboxes.post(session, input))
    }
}

struct Shell {
    parts: Arc<Parts>,
    machine: Drain,
    sender: mpsc::Sender<DrainInput>,
    /// The announcement of this node's state that is in progress. The next one waits for it.
    telling: Option<JoinHandle<()>>,
    asked: DrainRequest,
    progress: Progress,
}

/// Runs until the process ends.
pub(crate) async fn run(parts: Arc<Parts>, mut inputs: DrainInputs) {
    let asked = DrainRequest {
        drain_id: String::new(),
        limit: None,
        leave_control_group: false,
        at_once: false,
        of_this_machine: false,
    };
    let mut shell = Shell {
        machine: Drain::new(config(&parts, &asked)),
        parts,
        sender: inputs.sender.clone(),
        telling: None,
        asked,
        progress: Progress::default(),
    };
    loop {
        let now = clock::now();
        let wait = shell
            .machine
            .deadline()
            .map_or(Duration::from_secs(1), |deadline| {
                Duration::from_millis(deadline.since_ms(now))
            });
        tokio::select! {
            input = inputs.inputs.recv() => match input {
                Some(input) => shell.input(input),
                None => return,
            },
            () = tokio::time::sleep(wait) => shell.event(Event::Timer),
        }
        shell.show(&inputs.progress);
    }
}

fn config(parts: &Parts, asked: &DrainRequest) -> Config {
    let settings = &parts.runtime.config.drain;
    let limit = asked
        .limit
        .unwrap_or(Duration::from_secs(settings.timeout_seconds));
    let settle_ms = settings.settle_seconds * 1_000;
    Config {
        // The wait for load balancers is part of the first step.
        step_timeout_ms: settle_ms + 10_000,
        settle_timeout_ms: settings.confirmation_wait_millis,
        // At 100 ms per session, this concurrency gives the configured rate.
        parallel_sessions: (settings.connections_per_second as usize / 10).max(1),
        deadline_ms: u64::try_from(limit.as_millis()).unwrap_or(u64::MAX),
        ..Config::default()
    }
}

impl Shell {
    fn input(&mut self, input: DrainInput) {
        match input {
            DrainInput::Ask(asked, done) => {
                if self.machine.phase() == Phase::Serving || asked.drain_id != self.asked.drain_id {
                    self.begin(&asked);
                }
                self.asked = asked;
                self.event(Event::Asked);
                let _ = done.send(());
            }
            DrainInput::Undrain(done) => {
                if !self.asked.of_this_machine {
                    self.event(Event::Undrain);
                }
                let _ = done.send(());
            }
            DrainInput::Event(event) => self.event(event),
            DrainInput::LeadershipHandedOver => self.progress.leadership_handed_over = true,
            DrainInput::MembershipLeft => self.progress.membership_left = true,
        }
    }

    fn begin(&mut self, asked: &DrainRequest) {
        let config = config(&self.parts, asked);
        if self.machine.phase() == Phase::Serving {
            self.machine = Drain::new(config);
        }
        self.progress.deadline_ms =
            clock::wall_ms().saturating_add(i64::try_from(config.deadline_ms).unwrap_or(i64::MAX));
        self.progress.leadership_handed_over = false;
        self.progress.membership_left = false;
        tracing::info!(tim.drain.id = asked.drain_id, "drain requested");
    }

    fn show(&mut self, shown: &watch::Sender<Progress>) {
        self.progress.drain_id.clone_from(&self.asked.drain_id);
        self.progress.phase = Some(self.machine.phase());
        self.progress.sessions_remaining = if self.machine.phase() == Phase::ClosingSessions {
            self.machine.sessions_left()
        } else {
            self.parts.tables().into_iter().map(SessionTable::count).sum()
        };
        self.progress.homes_remaining = self.parts.runtime.engine.figures.homes.load(Ordering::Relaxed);
        shown.send_if_modified(|present| {
            let changed = *present != self.progress;
            if changed {
                present.clone_from(&self.progress);
            }
            changed
        });
    }

    fn event(&mut self, event: Event) {
        let mut effects = Vec::new();
        self.machine.handle(clock::now(), event, &mut effects);
        for effect in effects {
            self.effect(effect);
        }
    }

    /// Runs announcements in order, so that a cancellation cannot overtake the state that it cancels.
    fn tell(&mut self, word: impl Future<Output = ()> + Send + 'static) {
        let before = self.telling.take();
        self.telling = Some(tokio::spawn(async move {
            if let Some(before) = before {
                let _ = before.await;
            }
            word.await;
        }));
    }

    fn leave_view(&mut self) {
        let parts = Arc::clone(&self.parts);
        let sender = self.sender.clone();
        let settle = if self.asked.at_once {
            Duration::ZERO
        } else {
            Duration::from_secs(parts.runtime.config.drain.settle_seconds)
        };
        parts.runtime.takes_logins.store(false, Ordering::Relaxed);
        self.tell(async move {
            parts.runtime.takes_logins.store(false, Ordering::Relaxed);
            let report = Report::new(&causes::DRAINING, "drain requested");
            parts
                .runtime
                .health
                .raise(Component::Drain, HealthEffect::NotReady, report);
            // The last node of a cluster can store them only while it is in the view.
            parts.service.streams.until_streams_have_ended().await;
            let _ = parts.membership.set_state(MemberState::Draining).await;
            tokio::spawn(async move {
                left_view(&parts, settle).await;
                let _ = sender.send(DrainInput::Event(Event::LeftView)).await;
            });
        });
    }

    fn effect(&mut self, effect: Effect) {
        let parts = Arc::clone(&self.parts);
        let sender = self.sender.clone();
        match effect {
            Effect::LeaveView => self.leave_view(),
            Effect::JoinView => self.tell(async move {
                parts.control.stay();
                let _ = parts.membership.set_state(MemberState::Serving).await;
                parts.runtime.takes_logins.store(true, Ordering::Relaxed);
                parts.runtime.health.clear(&Component::Drain);
            }),
            Effect::HandOver => {
                let leave = self.asked.leave_control_group;
                tokio::spawn(async move {
                    hand_over(&parts, leave, &sender).await;
                    let _ = sender.send(DrainInput::Event(Event::HandedOver)).await;
                });
            }
            Effect::ListSessions => {
                let sessions = parts.tables().into_iter().flat_map(SessionTable::ids);
                let sessions = Event::Sessions(sessions.collect());
                tokio::spawn(async move { sender.send(DrainInput::Event(sessions)).await });
            }
            Effect::SettleSession(session) => {
                // Posted synchronously, so that later inputs cannot overtake it.
                let (settled, done) = oneshot::channel();
                let posted = parts.post(session, SessionInput::Settle(settled));
                tokio::spawn(async move {
                    if posted.is_ok() {
                        // The sender is dropped when the session ends, which also counts as settled.
                        let _ = done.await;
                    }
                    let _ = sender.send(DrainInput::Event(Event::Settled(session))).await;
                });
            }
            Effect::ResumeSession(session) => {
                // The session may have ended.
                let _ = parts.post(session, SessionInput::Resume);
            }
            Effect::CloseSession(session) => {
                tokio::spawn(async move {
                    close(&parts, session).await;
                    let _ = sender.send(DrainInput::Event(Event::Closed(session))).await;
                });
            }
            Effect::Drained => tracing::info!("drained"),
        }
    }
}

/// Waits until this node has left its own view, and gossip has had time to spread that.
async fn left_view(parts: &Parts, settle: Duration) {
    let mut members = parts.runtime.members.clone();
    let _ = members
        .wait_for(|members| !members.view().contains(&parts.runtime.name))
        .await;
    // At least one gossip round.
    tokio::time::sleep(settle.max(Duration::from_millis(200))).await;
}

/// Waits until the homes are idle, transfers leadership and, if `leave` is set, leaves the control group.
async fn hand_over(parts: &Parts, leave: bool, sender: &mpsc::Sender<DrainInput>) {
    parts.runtime.engine.post(Input::GiveUp);
    parts.runtime.engine.quiet().await;
    parts.control.hand_over().await;
    let _ = sender.send(DrainInput::LeadershipHandedOver).await;
    if !leave {
        return;
    }
    let deadline = tokio::time::Instant::now() + LEAVE_LIMIT;
    while tokio::time::Instant::now() < deadline {
        match parts.control.leave().await {
            Ok(()) => {
                let _ = sender.send(DrainInput::MembershipLeft).await;
                return;
            }
            Err(error) => tracing::warn!(%error, "cannot leave the control group yet"),
        }
        tokio::time::sleep(LEAVE_RETRY).await;
    }
}

async fn close(parts: &Parts, session: SessionId) {
    if parts
        .post(session, SessionInput::Close(CloseReason::Restart))
        .is_err()
    {
        return;
    }
    let gone = async {
        while parts.tables().iter().any(|table| table.contains(session)) {
            tokio::time::sleep(CLOSED_INTERVAL).await;
        }
    };
    let _ = tokio::time::timeout(CLOSED_LIMIT, gone).await;
}
