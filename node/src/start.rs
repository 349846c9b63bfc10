//! Starts and stops a node.
//!
//! The order is: sockets (a port in use fails the start), keys and certificates, components that need no
//! database, the databases, the partition map, the other nodes, and finally clients. An unreachable database
//! or a missing file is not fatal: the node stays up, reports what it waits for, and continues when that is
//! available.

mod build;
mod ready;
mod restored_volume;
mod secrets;
mod sockets;
mod tasks;

use crate::admin_port::{self, Probes};
use crate::capacity::SystemLimits;
use crate::drain::DrainRequest;
use crate::layers::Layers;
use crate::overview::Collector;
use crate::reload::{self, ConfigSource};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tim_catalogue::command_line::UNEXPECTED;
use tim_catalogue::{Report, node as causes};
use tim_config::{ListenerName, NodeConfig};
use tim_environment::clock::{self, Clock};
use tim_environment::transport::{self, Transport};
use tim_node_admin::{Access, AdminState, server_api};
use tim_node_runtime::datacenters::Phase;
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
use tim_node_runtime::listener;
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::supervisor::Supervisor;
use tim_node_service::Service;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

/// How long the tasks may take to end once the node has left.
const END_LIMIT: Duration = Duration::from_secs(3);
/// Time limit for the handover at shutdown. A longer drain must be requested beforehand.
const LEAVE_LIMIT: Duration = Duration::from_secs(8);
/// A start that takes longer logs repeated warnings until it finishes.
const START_EXPECTED: Duration = Duration::from_secs(30);
/// How often the drain request is renewed during shutdown.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// The facilities that the hosting process provides to a node.
pub struct Environment {
    /// Replaces the system's wall clock. Needs a single-threaded runtime.
    pub clock: Option<Arc<dyn Clock>>,
    /// Replaces the direct route to peers. Needs a single-threaded runtime.
    pub transport: Option<Arc<dyn Transport>>,
    /// Renders `/metrics`.
    pub metrics: Arc<dyn Fn() -> String + Send + Sync>,
    /// Where to look for changes of the configuration.
    pub source: ConfigSource,
    pub system: SystemLimits,
}

/// A running node. Its tasks belong to the runtime that started it, so dropping that runtime acts as a crash.
#[derive(Debug)]
pub struct Node {
    shutdown: mpsc::Sender<()>,
    serving: watch::Receiver<Option<Arc<Service>>>,
    task: JoinHandle<anyhow::Result<()>>,
}

impl Node {
    /// Binds the node's ports and starts it in the background.
    ///
    /// # Errors
    /// A port cannot be bound, or the environment has replacements and the runtime has several threads.
    pub async fn start(config: NodeConfig, environment: Environment) -> anyhow::Result<Self> {
        anyhow::ensure!(
            (environment.clock.is_none() && environment.transport.is_none())
                || Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread,
            "a replaced clock or transport applies to one thread; start the node on a single-threaded runtime"
        );
        if let Some(clock) = &environment.clock {
            clock::install(Arc::clone(clock));
        }
        if let Some(transport) = &environment.transport {
            transport::install(Arc::clone(transport));
        }
        // Fails only if a provider is installed already.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let sockets = sockets::bind(&config).await?;
        sockets.tell();
        let (shutdown, requests) = mpsc::channel(2);
        let (ready, serving) = watch::channel(None);
        let task = tokio::spawn(Box::pin(serve(config, environment, sockets, requests, ready)));
        Ok(Self {
            shutdown,
            serving,
            task,
        })
    }

    /// Waits until the node accepts clients, and returns its service layer. Returns `None` if the node ends
    /// first.
    pub async fn ready(&mut self) -> Option<Arc<Service>> {
        self.serving.wait_for(Option::is_some).await.ok()?.clone()
    }

    /// Makes the node hand over its sessions and end. A second call, or dropping the node, skips the
    /// handover.
    pub fn drain(&self) {
        let _ = self.shutdown.try_send(());
    }

    /// Waits until the node has ended. Cancel safe; do not call it again after it has returned.
    ///
    /// # Errors
    /// Why the node ended without [`Self::drain`]: an unusable configuration or data directory, or a failed
    /// task.
    pub async fn ended(&mut self) -> anyhow::Result<()> {
        (&mut self.task).await?
    }
}

async fn serve(
    config: NodeConfig,
    environment: Environment,
    sockets: sockets::Sockets,
    mut shutdown: mpsc::Receiver<()>,
    ready: watch::Sender<Option<Arc<Service>>>,
) -> anyhow::Result<()> {
    let basis = build::Basis::new(config, environment.system);
    let mut supervisor = Supervisor::new(crate::tasks::declared().into_iter().flat_map(|(_, list)| list));
    let health = starting();
    supervisor.run("slow start", warn_of_a_long_start(Arc::clone(&health)));
    let shown: Arc<OnceLock<Arc<Layers>>> = Arc::default();
    let access = administrators(&basis.config, &health, &mut supervisor);
    let tls = listener::ListenersTls::new(&basis.config.listeners);
    let admin_door = admin_options(&basis, &tls);
    let apis = AdminState {
        service: Arc::default(),
        overview: Arc::default(),
        access,
    };
    let probes = Probes {
        health: Arc::clone(&health),
        node: Arc::clone(&shown),
        metrics: environment.metrics,
    };
    let admin = admin_port::router(probes, apis.clone());
    supervisor.run(
        "admin listener",
        listener::serve(sockets.admin, admin, admin_door, supervisor.stop()),
    );
    let parts = build::Sockets {
        client: sockets.client.address,
        admin: sockets.admin_address,
        peer: sockets.peer,
        peer_address: sockets.peer_address,
        gossip: sockets.gossip,
        border: sockets.border,
        listening: sockets.listening,
    };
    let node = tokio::select! {
        built = build::build(basis, parts, Arc::clone(&health), (&tls, &mut supervisor)) => built?,
        _ = shutdown.recv() => return Ok(()),
    };
    let _ = apis.overview.set(Box::new(Collector::new(Arc::clone(&node))));
    let _ = apis.service.set(Arc::clone(&node.service));
    let _ = shown.set(Arc::clone(&node));
    if let Some(bound) = sockets.server_api {
        let door = server_api::ApiContext {
            access: apis.access,
            service: Arc::clone(&node.service),
            tls: shown_by(&tls.server_api),
        };
        let serve = server_api::serve(bound, door);
        let node = Arc::clone(&node);
        supervisor.run("server API", async move {
            node.until_serving_or(|phase| phase == Phase::Active).await;
            serve.await;
        });
    }
    supervisor.run(
        "configuration",
        reload::follow(Arc::clone(&node), environment.source),
    );
    let outcome = tokio::select! {
        outcome = go(&node, sockets.client, &mut supervisor, &ready) => outcome,
        _ = shutdown.recv() => Ok(()),
    };
    leave(&node, &mut shutdown).await;
    supervisor.end(END_LIMIT).await;
    node.databases.close_writers().await;
    crate::withdrawals::close(&node).await;
    node.databases.store().close().await;
    tracing::info!("ended");
    outcome
}

fn admin_options(basis: &build::Basis, tls: &listener::ListenersTls) -> listener::ListenerOptions {
    listener::ListenerOptions {
        proxies: listener::Proxies::of(&basis.config.listeners, ListenerName::Admin),
        tls: shown_by(&tls.admin),
        name: ListenerName::Admin,
        admission: Arc::new(listener::Admission::new(basis.descriptors.admin)),
        metrics: Arc::clone(&basis.metrics),
    }
}

/// Creates the admin credentials, and starts reloading their file.
fn administrators(
    config: &NodeConfig,
    health: &Arc<HealthRegistry>,
    supervisor: &mut Supervisor,
) -> Arc<Access> {
    let access = Arc::new(Access::new(&config.admin, config.tenants.enabled));
    let reload_interval = Duration::from_millis(config.trust.reload_interval_millis);
    let following = Arc::clone(&access).follow(reload_interval, Arc::clone(health));
    supervisor.run("admin credentials", following);
    access
}

/// Returns a listener's certificate source, if it uses TLS.
fn shown_by(tls: &Option<Arc<listener::ListenerTls>>) -> Option<Arc<dyn listener::TlsSource>> {
    let tls = tls.as_ref()?;
    Some(Arc::clone(tls) as Arc<dyn listener::TlsSource>)
}

/// Returns a health registry that reports the node as starting.
fn starting() -> Arc<HealthRegistry> {
    let health = HealthRegistry::default();
    let report = Report::new(&causes::STARTING, "just started");
    health.raise(Component::Start, Effect::NotReady, report);
    Arc::new(health)
}

async fn warn_of_a_long_start(health: Arc<HealthRegistry>) {
    Periodic::new(&health, "slow start", START_EXPECTED)
        .delayed()
        .run_sync(|| _ = health.remind(&Component::Start))
        .await;
}

/// Waits for certificate, databases, map and members, then serves clients until something fails.
#[tim_macros::boxed]
async fn go(
    node: &Arc<Layers>,
    client: listener::BoundListener,
    supervisor: &mut Supervisor,
    ready: &watch::Sender<Option<Arc<Service>>>,
) -> anyhow::Result<()> {
    // Wait before joining, so that peers do not rely on a node that no client can reach.
    if let Some(tls) = &node.tls.client {
        tls.is_usable().await;
    }
    ready::wait_until_ready(node).await?;
    node.takes_logins.store(true, Ordering::Relaxed);
    node.health.clear(&Component::Start);
    if let Some(data_centers) = &node.data_centers {
        tokio::select! {
            () = data_centers.until_clients_are_admitted() => {}
            fault = supervisor.watch() => anyhow::bail!("{fault}"),
        }
    }
    let door = listener::ListenerOptions {
        proxies: listener::Proxies::of(&node.config.listeners, ListenerName::Client),
        tls: shown_by(&node.tls.client),
        name: ListenerName::Client,
        admission: Arc::clone(&node.edge.admission),
        metrics: Arc::clone(&node.metrics),
    };
    let stop = supervisor.stop();
    let routes = tim_node_edge::router(Arc::clone(&node.edge));
    let routes = tim_node_edge::watch_sign_ons(routes, Arc::clone(&node.edge));
    supervisor.run("client listener", listener::serve(client, routes, door, stop));
    tracing::info!(node = %node.name, "serving");
    ready.send_replace(Some(Arc::clone(&node.service)));
    let fault = supervisor.watch().await;
    tracing::error!(
        code = UNEXPECTED.code,
        fault,
        "a critical task exited; shutting down"
    );
    anyhow::bail!("{fault}")
}

/// Drains the node within a time limit. A second shutdown request cuts the drain short.
async fn leave(node: &Arc<Layers>, shutdown: &mut mpsc::Receiver<()>) {
    tracing::info!("leaving");
    let drained = async {
        loop {
            let asked = DrainRequest {
                drain_id: "end of the process".to_owned(),
                limit: Some(LEAVE_LIMIT),
                leave_control_group: false,
                at_once: true,
                of_this_machine: true,
            };
            if node.drain.ask(asked).await.is_done() {
                return;
            }
            let _ = tokio::time::timeout(ASK_INTERVAL, node.drain.drained()).await;
        }
    };
    tokio::select! {
        _ = tokio::time::timeout(LEAVE_LIMIT, drained) => {}
        _ = shutdown.recv() => tracing::warn!("immediate shutdown requested"),
    }
    let _ = tokio::time::timeout(END_LIMIT, node.control.stop()).await;
    let _ = tokio::time::timeout(Duration::from_secs(1), node.membership.leave()).await;
}
