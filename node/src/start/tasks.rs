//! Starts a node's tasks under its supervisor.

use crate::drain;
use crate::feature_level::{self, LevelCoordinator};
use crate::layers::Layers;
use crate::peer_services::{self, Services};
use crate::repartition::{self, Driver};
use crate::{capacity, gauges, journal_trim, migrations, node_control, rewind, storage_key, watchers};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::command_line::UNEXPECTED;
use tim_cluster::links::{Handshaker, Links, PeerServer};
use tim_cluster::membership;
use tim_core::map::PartitionMap;
use tim_node_border::link;
use tim_node_runtime::capacity::{Cgroups, MemoryGate};
use tim_node_runtime::datacenters::Phase;
use tim_node_runtime::redis_presence::{self, RedisPresence};
use tim_node_runtime::supervisor::Supervisor;
use tim_node_runtime::{databases, engine, engine_task, streams};
use tim_node_service::accounts::{
    blocks, deletion, device_limits, password_cache, revocation, stale_cursors, token_sessions,
};
use tim_node_service::{
    attachments, outbox, presence, presence_notifier, push, retention, tenants, webhooks,
};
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
        metrics: Arc::clone(&node.metrics),
        config: streams::config(&node.config),
    };
    supervisor.run(
        "streams",
        streams::run(node.streams.clone(), stream_parts, running.stream_inputs),
    );
    supervisor.run("timers", Arc::clone(&node.edge).run_timers());
    supervisor.run("drain", drain::run(drain_parts(node), running.drain_inputs));
    supervisor.run("rebalance", Arc::clone(&node.rebalancing).run());
    watchers::journals(node);
    supervisor.run("repair", Arc::clone(&node.sessions).repair());
    supervisor.run("reachability", crate::reachability::run(Arc::clone(node)));
    supervisor.run("members", watchers::members(Arc::clone(node)));
    supervisor.run(
        "map",
        databases::follow(Arc::clone(&node.databases), node.engine.clone()),
    );
    supervisor.run("journals", Arc::clone(&node.journal).run());
    supervisor.run("control", watchers::control(Arc::clone(node)));
    supervisor.run("marks", rewind::exchange_high_water_marks(Arc::clone(node)));
    supervisor.run("rewind grace", rewind::confirm_after_grace(Arc::clone(node)));
    supervisor.run("rewinds", rewind::follow(Arc::clone(node)));
    supervisor.run("environment", watchers::environment(Arc::clone(node)));
    if let Some(cgroups) = running.cgroups {
        let (gate, admission) = (MemoryGate::new(&node.config), Arc::clone(&node.edge.admission));
        supervisor.run("memory", capacity::watch_memory(cgroups, gate, admission));
    }
    supervisor.run("journal trimming", journal_trim::run(Arc::clone(node)));
    supervisor.run("tokens", watchers::sweep(Arc::clone(node)));
    run_service_tasks(node, running.presence_inputs, supervisor);
    supervisor.run("migrations", migrations::run(Arc::clone(&node.runtime)));
    let key_file = storage_key::follow(Arc::clone(&node.runtime), Arc::clone(&node.rotation));
    supervisor.run("storage key file", key_file);
    run_leader_tasks(node, running.links, supervisor);
    let events = watchers::membership_events(Arc::clone(node), running.handshaker.clone(), running.events);
    supervisor.run("membership", events);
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
    .add_service(node.control.service());
    if let Some(link) = &node.border {
        routes = link.border().add_peer_service(routes);
    }
    if let Some(federation) = &node.federation {
        routes = federation.add_peer_service(routes);
    }
    let stop = supervisor.stop().token();
    supervisor.run_to_its_end("peers", async move {
        if let Err(error) = server.serve(routes, stop).await {
            tracing::error!(code = UNEXPECTED.code, %error, "the peer listener has failed");
        }
    });
}

fn run_border_tasks(node: &Layers, mut listener: Option<TcpListener>, supervisor: &mut Supervisor) {
    if let Some(federation) = &node.federation
        && let Some(listener) = listener.take()
    {
        supervisor.run("border listener", federation.clone().serve(listener));
        supervisor.run(
            "federation start",
            Arc::clone(&federation.network).report_inactivity(),
        );
        for (name, task) in federation.tasks() {
            supervisor.run(name, task);
        }
    }
    let Some((border_link, listener)) = node.border.as_ref().zip(listener) else {
        let check = link::watch_unconfigured(Arc::clone(&node.runtime));
        return supervisor.run("data centre check", check);
    };
    supervisor.run("border listener", Arc::clone(border_link).serve(listener));
    supervisor.run("border link", Arc::clone(border_link).run());
    for (name, task) in border_link.border().tasks() {
        supervisor.run(name, task);
    }
}

/// Delays a task that changes accounts or conversations until the data centre takes clients or is in an `allowed` phase.
pub(super) fn in_phase<F: Future<Output = ()>>(
    node: &Layers,
    allowed: fn(Phase) -> bool,
    task: F,
) -> impl Future<Output = ()> + use<F> {
    let (data_centers, task) = (node.data_centers.clone(), Box::pin(task));
    async move {
        if let Some(data_centers) = data_centers {
            tokio::select! {
                () = data_centers.until_clients_are_admitted() => {}
                () = data_centers.until_phase(allowed) => {}
            }
        }
        task.await;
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
    supervisor.run(
        "sampling",
        crate::balance::run(Arc::clone(&node.balancing), Arc::clone(&node.runtime)),
    );
    let driver = Driver {
        control: node.control.clone(),
        databases: Arc::clone(&node.databases),
        recorder: node.repartition.clone(),
    };
    supervisor.run("repartition", repartition::drive(driver));
    let rotation = storage_key::Coordinator {
        runtime: Arc::clone(&node.runtime),
        rotation: Arc::clone(&node.rotation),
        links: links.clone(),
        control: node.control.status(),
    };
    supervisor.run("storage key rotation", Box::pin(rotation.run()));
    let coordinator = LevelCoordinator {
        name: node.name.clone(),
        support: feature_level::support(&node.config),
        databases: Arc::clone(&node.databases),
        data_centers: node.data_centers.clone(),
        links,
        members: node.members.clone(),
        control: node.control.status(),
    };
    supervisor.run("feature level", coordinator.run());
}

fn drain_parts(node: &Layers) -> Arc<drain::Parts> {
    Arc::new(drain::Parts {
        runtime: Arc::clone(&node.runtime),
        service: Arc::clone(&node.service),
        membership: node.membership.clone(),
        control: node.control.clone(),
    })
}

fn run_service_tasks(node: &Arc<Layers>, inputs: presence_notifier::Inputs, supervisor: &mut Supervisor) {
    supervisor.run(
        "presence events",
        presence_notifier::run(Arc::clone(&node.presence_notifier), inputs),
    );
    let events = tim_node_service::messenger::send_events(Arc::clone(&node.service));
    supervisor.run("client events", events);
    let profile_events = tim_node_service::profiles::events::run(Arc::clone(&node.service));
    supervisor.run("profile events", profile_events);
    supervisor.run(
        "recorded settings",
        crate::recorded_settings::run(Arc::clone(node)),
    );
    if node.config.tenants.enabled {
        let crossings = tenants::CrossingCount::default();
        gauges::register_crossings(&crossings);
        supervisor.run(
            "tenants",
            tenants::watch(Arc::clone(&node.service.tenants), crossings),
        );
    }
    let consumers = webhooks::consumers(&node.runtime, &node.webhooks);
    supervisor.run("outbox", outbox::run(Arc::clone(&node.runtime), consumers));
    supervisor.run("bot webhooks", webhooks::bots::run(Arc::clone(&node.runtime)));
    supervisor.run("push", push::run(Arc::clone(&node.service.push)));
    supervisor.run(
        "presence feed",
        presence::feed::follow(Arc::clone(&node.service.presence.feed)),
    );
    let retention = retention::run(Arc::clone(&node.runtime), Arc::clone(&node.retention_scans));
    supervisor.run("retention", in_phase(node, Phase::replicates, retention));
    let sweep = attachments::sweep::run(Arc::clone(&node.service.attachments));
    supervisor.run("attachments", sweep);
    supervisor.run("mailboxes", Arc::clone(&node.service.mailboxes).run());
    supervisor.run("ceilings", Arc::clone(&node.service).measure_ceilings());
    let accounts = || Arc::clone(&node.service.accounts);
    supervisor.run("blocks", blocks::follow(Arc::clone(&node.runtime)));
    supervisor.run(
        "sign-ons",
        tim_node_service::accounts::sign_on::follow(accounts()),
    );
    supervisor.run("revocations", revocation::follow(accounts()));
    supervisor.run("token leases", token_sessions::maintain_leases(accounts()));
    supervisor.run(
        "deletions",
        in_phase(node, Phase::replicates, deletion::run(accounts())),
    );
    let segments = deletion::segments::run(Arc::clone(&node.runtime));
    supervisor.run("segment index", in_phase(node, Phase::replicates, segments));
    supervisor.run("stale cursors", stale_cursors::run(accounts()));
    let repair = tim_node_service::accounts::rewind::run(accounts());
    supervisor.run("rewind repair", in_phase(node, Phase::replicates, repair));
    let rekeys = Arc::clone(&node.service.addresses).resume_rekeys();
    supervisor.run("key epochs", in_phase(node, Phase::replicates, rekeys));
    let index = Arc::clone(&node.service.account_index).run();
    supervisor.run("index", in_phase(node, Phase::replicates, index));
    let names = Arc::clone(&node.service.account_index).maintain_names();
    supervisor.run("name index", in_phase(node, Phase::replicates, names));
    supervisor.run("default rooms", Arc::clone(&node.service.default_rooms).run());
    supervisor.run("password cache", password_cache::run(accounts()));
}
