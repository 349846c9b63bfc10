//! Starts each crate's list of tasks, and the tasks that take ownership of a socket or a queue.

use crate::drain;
use crate::feature_level::{self, LevelCoordinator};
use crate::layers::Layers;
use crate::peer_services::{self, Services};
use crate::repartition::{self, Driver};
use crate::{capacity, gauges, node_control, storage_key, watchers};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::command_line::UNEXPECTED;
use tim_cluster::links::{Handshaker, Links, PeerServer};
use tim_cluster::membership;
use tim_core::map::PartitionMap;
use tim_node_border::federation;
use tim_node_runtime::capacity::Cgroups;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::redis_presence::{self, RedisPresence};
use tim_node_runtime::supervisor::Supervisor;
use tim_node_runtime::{engine, engine_task, streams};
use tim_node_service::accounts::device_limits;
use tim_node_service::presence_notifier;
use tokio::net::TcpListener;

/// Grace period for peers' calls at shutdown.
const PEER_GRACE: Duration = Duration::from_millis(500);

/// The queues and resources that the tasks take ownership of.
pub(super) struct Running {
    pub(super) inputs: engine::Inputs,
    pub(super) stream_inputs: streams::Inputs,
    pub(super) presence_inputs: presence_notifier::Inputs,
    pub(super) drain_inputs: drain::DrainInputs,
    pub(super) map: Arc<PartitionMap>,
    pub(super) handshaker: Handshaker,
    pub(super) links: Links,
    pub(super) events: tokio::sync::mpsc::Receiver<membership::MembershipEvent>,
    pub(super) peer: TcpListener,
    pub(super) border: Option<TcpListener>,
    pub(super) presence_keys: Arc<redis_presence::Keys>,
    pub(super) cgroups: Option<Cgroups>,
}

pub(super) fn run_tasks(node: &Arc<Layers>, running: Running, supervisor: &mut Supervisor) {
    let parts = engine_task::Parts {
        name: node.name.clone(),
        view: node.view.load_full(),
        map: running.map,
        sessions: Arc::clone(&node.sessions),
        databases: Arc::clone(&node.databases),
        peers: Arc::clone(&node.peers),
        streams: node.streams.clone(),
        departures: node.presence_notifier.clone(),
        metrics: Arc::clone(&node.metrics),
        limits: node.config.limits.clone(),
        devices: device_limits(&node.config.sessions),
        cursor_sets: node.session_cursors,
        need_map: Arc::clone(&node.databases.need_map),
        redis: run_redis_presence(node, running.presence_keys, supervisor),
    };
    supervisor.run(
        "engine",
        engine_task::run(node.engine.clone(), parts, running.inputs),
    );
    let stream_parts = streams::Parts {
        name: node.name.clone(),
        view: node.view.load_full(),
        sessions: Arc::clone(&node.sessions),
        databases: Arc::clone(&node.databases),
        metrics: Arc::clone(&node.metrics),
        config: streams::config(&node.config),
    };
    supervisor.run(
        "streams",
        streams::run(node.streams.clone(), stream_parts, running.stream_inputs),
    );
    supervisor.run("drain", drain::run(drain_parts(node), running.drain_inputs));
    let notifier = presence_notifier::run(Arc::clone(&node.presence_notifier), running.presence_inputs);
    supervisor.run("presence events", notifier);
    if let Some(cgroups) = running.cgroups {
        let admission = Arc::clone(&node.edge.admission);
        let memory = capacity::watch_memory(Arc::clone(&node.runtime), cgroups, admission);
        supervisor.run("memory", memory);
    }
    watchers::journals(node);
    supervisor.start(tim_node_runtime::tasks::list(), &node.runtime);
    supervisor.start(tim_node_service::tasks::list(), &node.service);
    supervisor.start(tim_node_edge::tasks::list(), &node.edge);
    supervisor.start(crate::tasks::list(), node);
    run_leader_tasks(node, running.links, supervisor);
    let events = watchers::membership_events(Arc::clone(node), running.handshaker.clone(), running.events);
    supervisor.run("rejoin", events);
    let server = PeerServer {
        listener: running.peer,
        trust: node.trust.clone(),
        handshaker: running.handshaker,
        grace: PEER_GRACE,
    };
    serve_peers(node, server, supervisor);
    run_border_tasks(node, running.border, supervisor);
    gauges::register(node);
    crate::saturation::register(node);
}

fn serve_peers(node: &Arc<Layers>, server: PeerServer, supervisor: &mut Supervisor) {
    let mut routes = peer_services::routes(&Services {
        engine: node.engine.clone(),
        peers: Arc::clone(&node.peers),
        sessions: Arc::clone(&node.sessions),
        service: Arc::clone(&node.service),
    })
    .add_service(streams::service(node.streams.clone(), Arc::clone(&node.metrics)))
    .add_service(node_control::service(Arc::clone(node)))
    .add_service(crate::overview::service(Arc::clone(node)))
    .add_service(tim_node_service::mailboxes::peer_service(&node.service.mailboxes))
    .add_service(node.service.ceilings_service())
    .add_service(crate::withdrawals::peers::service(Arc::clone(node)))
    .add_service(node.control.service());
    if let Some(link) = &node.border {
        routes = link.border().add_peer_service(routes);
    }
    if let Some(federation) = &node.federation {
        routes = federation.add_peer_service(routes);
    }
    let stop = supervisor.stop().token();
    supervisor.run_to_its_end("peer listener", async move {
        if let Err(error) = server.serve(routes, stop).await {
            tracing::error!(code = UNEXPECTED.code, %error, "the peer listener has failed");
        }
    });
}

fn run_border_tasks(node: &Layers, listener: Option<TcpListener>, supervisor: &mut Supervisor) {
    let Some(listener) = listener else { return };
    if let Some(federation) = &node.federation {
        supervisor.run("federation listener", federation.clone().serve(listener));
        supervisor.start(tim_node_network::tasks::list(), &federation.network);
        supervisor.start(federation::tasks::list(), &Arc::new(federation.clone()));
    } else if let Some(link) = &node.border {
        let serve = Arc::clone(link).serve(listener);
        supervisor.run("border listener", unless_copy(&node.databases, serve));
        supervisor.run(
            "border link",
            unless_copy(&node.databases, Arc::clone(link).run()),
        );
        supervisor.start(tim_node_border::tasks::list(), &Arc::new(link.border().clone()));
    }
}

/// Delays a task that reaches other clusters for as long as this one is a restored copy.
fn unless_copy<F: Future + Send + 'static>(
    databases: &Arc<Databases>,
    task: F,
) -> impl Future<Output = F::Output> + Send + use<F> {
    let databases = Arc::clone(databases);
    let task = Box::pin(task);
    async move {
        databases.until_delivers_outbound().await;
        task.await
    }
}

/// Starts the Redis presence store, if it is configured.
fn run_redis_presence(
    node: &Layers,
    keys: Arc<redis_presence::Keys>,
    supervisor: &mut Supervisor,
) -> Option<RedisPresence> {
    let config = &node.config.presence.redis;
    let (handle, inputs) = config.is_enabled().then(redis_presence::channel)?;
    let parts = redis_presence::Parts {
        name: node.name.clone(),
        config: config.clone(),
        keys,
        engine: node.engine.clone(),
        health: Arc::clone(&node.health),
    };
    supervisor.run("presence store", redis_presence::run(parts, inputs));
    Some(handle)
}

/// Starts the tasks that act only while this node leads the control group.
fn run_leader_tasks(node: &Layers, links: Links, supervisor: &mut Supervisor) {
    let driver = Driver {
        control: node.control.clone(),
        databases: Arc::clone(&node.databases),
        health: Arc::clone(&node.health),
        recorders: node.repartitions.clone(),
    };
    supervisor.run("repartition", repartition::drive(driver));
    let rotation = storage_key::Coordinator {
        runtime: Arc::clone(&node.runtime),
        rotation: Arc::clone(&node.rotation),
        links: links.clone(),
        control: node.control.status(),
    };
    supervisor.run("key rotation", Box::pin(rotation.run()));
    let coordinator = LevelCoordinator {
        name: node.name.clone(),
        support: feature_level::support(&node.config),
        databases: Arc::clone(&node.databases),
        data_centers: node.data_centers.clone(),
        links,
        members: node.members.clone(),
        control: node.control.status(),
    };
    supervisor.run("feature level", coordinator.run(Arc::clone(&node.health)));
}

fn drain_parts(node: &Layers) -> Arc<drain::Parts> {
    Arc::new(drain::Parts {
        runtime: Arc::clone(&node.runtime),
        service: Arc::clone(&node.service),
        membership: node.membership.clone(),
        control: node.control.clone(),
    })
}
