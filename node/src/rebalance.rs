//! Runs the rebalancer on one node of the view, the *coordinator*, which surveys the others and has them shed
//! sessions.

mod progress;
mod shedder;

pub(crate) use progress::Progress;

use futures::future::join_all;
use parking_lot::Mutex;
use shedder::Shedder;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::REBALANCE_WAITS;
use tim_cluster::membership::MemberState;
use tim_core::duty::Duty;
use tim_core::id::NodeName;
use tim_core::rebalance::{Config, Load, Obstacle, ROUND_MS, Rebalancer, State};
use tim_node_runtime::listener::Admission;
use tim_node_runtime::{Runtime, clock};
use tim_proto::control::v1::{RebalanceRequest, RebalanceStatus};
use tim_proto::peer::v1::overview_client::OverviewClient;
use tim_proto::peer::v1::{SessionLoadReply, SessionLoadRequest, ShedRequest};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::transport::Channel;
use tonic::{Response, Status};

const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time between surveys while there is nothing to do.
const IDLE_INTERVAL: Duration = Duration::from_secs(15);
/// Time for the last clients of a round to log in again.
const RECONNECT_WAIT: Duration = Duration::from_secs(1);

pub(crate) struct Rebalancing {
    runtime: Arc<Runtime>,
    pub(crate) shedder: Shedder,
    machine: Mutex<Rebalancer>,
    requested: Notify,
}

fn new_machine(runtime: &Runtime) -> Rebalancer {
    Rebalancer::new(Config {
        automatic: runtime.config.rebalance.enabled,
        percent_per_minute: runtime.config.rebalance.percent_per_minute.into(),
    })
}

impl Rebalancing {
    pub(crate) fn new(runtime: &Arc<Runtime>, admission: &Arc<Admission>) -> Arc<Self> {
        Arc::new(Self {
            runtime: Arc::clone(runtime),
            shedder: Shedder::new(Arc::clone(runtime), Arc::clone(admission)),
            machine: Mutex::new(new_machine(runtime)),
            requested: Notify::new(),
        })
    }

    /// Returns `None` unless this node is the coordinator.
    pub(crate) fn progress(&self) -> Option<Progress> {
        let is_coordinator = self.runtime.owns(Duty::Rebalancing);
        is_coordinator.then(|| Progress::of(&self.machine.lock(), clock::now()))
    }

    /// Handles a request if this node is the coordinator.
    pub(crate) fn handle(&self, request: RebalanceRequest) -> Option<RebalanceStatus> {
        if request.start && self.runtime.owns(Duty::Rebalancing) {
            tracing::info!("rebalancing requested");
            self.machine.lock().request(clock::now());
            self.requested.notify_one();
        }
        self.progress()
            .map(|progress| tim_status::Rebalance::from(progress).into())
    }

    /// Passes a request to the coordinator.
    pub(crate) async fn forward(&self, request: RebalanceRequest) -> Result<RebalanceStatus, Report> {
        if let Some(status) = self.handle(request) {
            return Ok(status);
        }
        let view = self.runtime.view.load_full();
        let Some(name) = Duty::Rebalancing.owner(&view) else {
            return Err(Report::new(&REBALANCE_WAITS, "no node is serving"));
        };
        let reply = self.call(name, PEER_TIMEOUT, |mut peer| async move {
            peer.rebalance(request).await
        });
        Box::pin(reply)
            .await
            .map_err(|obstacle| progress::waiting(name, obstacle))
    }

    /// Runs until the process ends.
    #[tim_macros::boxed]
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            let began = Instant::now();
            if !self.runtime.owns(Duty::Rebalancing) {
                *self.machine.lock() = new_machine(&self.runtime);
            } else if self.machine.lock().needs_survey(clock::now()) {
                self.round().await;
            }
            let is_active = matches!(
                self.machine.lock().state(),
                State::Checking | State::Moving | State::Waiting(..)
            );
            if is_active {
                sleep_until(began + Duration::from_millis(ROUND_MS)).await;
            } else {
                let _ = timeout(IDLE_INTERVAL, self.requested.notified()).await;
            }
        }
    }

    #[tim_macros::boxed]
    async fn round(&self) {
        let members = self.runtime.members.borrow().clone();
        let mut queries = Vec::new();
        for (name, member) in members.nodes() {
            queries.push(self.load_of(name, member.state));
        }
        let loads = join_all(queries).await;
        let mut sheds = Vec::new();
        let plan = self.plan(&loads);
        if plan.is_empty() {
            return;
        }
        for (load, count) in loads.iter().zip(plan).filter(|(_, count)| *count > 0) {
            sheds.push(self.shed_on(&load.node, count));
        }
        let closed = join_all(sheds).await.into_iter().sum();
        self.machine.lock().closed(closed);
        sleep(RECONNECT_WAIT).await;
    }

    /// Also logs the start and the end of a run.
    fn plan(&self, loads: &[Load]) -> Vec<u64> {
        let mut machine = self.machine.lock();
        let now = clock::now();
        let was_moving = *machine.state() == State::Moving;
        let plan = machine.plan(now, loads);
        if was_moving != (*machine.state() == State::Moving) {
            let Progress { state, moved, cause } = Progress::of(&machine, now);
            match cause {
                Some(report) => tracing::warn!(code = report.cause().code, "{report}"),
                None => tracing::info!(state, moved, "rebalancing sessions"),
            }
        }
        plan
    }

    async fn load_of(&self, name: &NodeName, state: MemberState) -> Load {
        let reply = if state != MemberState::Serving {
            Err(Obstacle::NotServing)
        } else if *name == self.runtime.name {
            Ok(self.shedder.load())
        } else {
            let request = SessionLoadRequest {};
            self.call(name, PEER_TIMEOUT, |mut peer| async move {
                peer.session_load(request).await
            })
            .await
        };
        Load {
            node: name.clone(),
            sessions: reply.map_or(0, |reply| reply.n_sessions),
            obstacle: reply.map_or_else(Some, obstacle),
        }
    }

    /// Returns the sessions that the node has closed. Without a response, all count against the run's limit.
    async fn shed_on(&self, name: &NodeName, n_sessions: u64) -> u64 {
        if *name == self.runtime.name {
            return self.shedder.shed(n_sessions).await;
        }
        let request = ShedRequest { n_sessions };
        let limit = self.shedder.duration_max() + PEER_TIMEOUT;
        let reply = self.call(name, limit, |mut peer| async move { peer.shed(request).await });
        reply.await.map_or(n_sessions, |reply| reply.n_closed)
    }

    async fn call<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        peer: &NodeName,
        limit: Duration,
        send: impl FnOnce(OverviewClient<Channel>) -> F,
    ) -> Result<T, Obstacle> {
        let call = async {
            let link = self.runtime.peers.links().link(peer).await;
            let client = link.map_err(|_| Obstacle::Unreachable)?.overview();
            let response = send(client).await.map_err(|_| Obstacle::Unreachable)?;
            Ok(response.into_inner())
        };
        timeout(limit, Box::pin(call))
            .await
            .unwrap_or(Err(Obstacle::Unreachable))
    }
}

fn obstacle(load: SessionLoadReply) -> Option<Obstacle> {
    if !load.serving {
        Some(Obstacle::NotServing)
    } else if load.refuses_logins {
        Some(Obstacle::RefusesLogins)
    } else {
        load.full.then_some(Obstacle::Full)
    }
}
