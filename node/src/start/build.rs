//! Builds and connects a node's components.

use super::restored_volume::discard_earlier_state;
use super::secrets::{federation_identity, secrets};
use super::tasks::{Running, run_tasks};
use crate::capacity::SystemLimits;
use crate::derived::{account_rules, config_hash, cursor_sets, engine_shards, guessed_map, id_schemes};
use crate::drain;
use crate::layers::Layers;
use crate::repartition;
use crate::storage_key::Rotation;
use crate::withdrawal_log::Log;
use anyhow::Context;
use arc_swap::ArcSwap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;
use tim_catalogue::Report;
use tim_cluster::control::{ControlGroup, ControlSettings};
use tim_cluster::keyring::KeyRing;
use tim_cluster::links::{Handshaker, Links};
use tim_cluster::membership::{self, Gossip, Members, SystemResolver};
use tim_cluster::tls::Trust;
use tim_config::NodeConfig;
use tim_core::id::NodeName;
use tim_core::view::View;
use tim_node_border::Border;
use tim_node_border::federation::Federation;
use tim_node_border::link::BorderLink;
use tim_node_edge::Edge;
use tim_node_network::{Listening, Network};
use tim_node_runtime::capacity::{Cgroups, DescriptorBudget};
use tim_node_runtime::databases::Databases;
use tim_node_runtime::datacenters::{DataCenters, Phase};
use tim_node_runtime::health::HealthRegistry;
use tim_node_runtime::journal::Journal;
use tim_node_runtime::listener::ListenersTls;
use tim_node_runtime::metrics::Metrics;
use tim_node_runtime::peers::Peers;
use tim_node_runtime::session::{LocalAccounts, SessionTable};
use tim_node_runtime::supervisor::Supervisor;
use tim_node_runtime::{Addresses, ClusterIds, Handles, Runtime, engine, redis_presence, streams};
use tim_node_service::accounts::Accounts;
use tim_node_service::push::Push;
use tim_node_service::webhooks::Webhooks;
use tim_node_service::{Service, presence_notifier, push};
use tim_store::{Announce, StorageKeys, Store, StoreConfig, migration};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use tokio::time::Instant;

/// Wait before retrying a prerequisite that is missing at startup.
pub(super) const RETRY: Duration = Duration::from_secs(1);

/// The configuration within the system's limits, and what the admin port shares with the node before that is
/// built.
pub(super) struct Basis {
    pub(super) config: NodeConfig,
    /// Of the configuration as it was loaded, so that it does not depend on the machine.
    config_hash: String,
    pub(super) descriptors: DescriptorBudget,
    cgroups: Option<Cgroups>,
    pub(super) metrics: Arc<Metrics>,
}

impl Basis {
    pub(super) fn new(mut config: NodeConfig, system: SystemLimits) -> Self {
        let config_hash = config_hash(&config);
        let descriptors = system.fit(&mut config);
        Self {
            config,
            config_hash,
            descriptors,
            cgroups: system.cgroups,
            metrics: Arc::default(),
        }
    }
}

/// The bound sockets that the components need.
pub(super) struct Sockets {
    pub(super) client: SocketAddr,
    pub(super) admin: SocketAddr,
    pub(super) peer: TcpListener,
    pub(super) peer_address: SocketAddr,
    pub(super) gossip: UdpSocket,
    pub(super) border: Option<TcpListener>,
    pub(super) listening: Option<Listening>,
}

impl Sockets {
    fn addresses(&self, peer: SocketAddr) -> Addresses {
        Addresses {
            client: self.client,
            admin: self.admin,
            peer,
        }
    }
}

/// Loads the certificates and keys, and starts reloading their files.
async fn begin_trust(
    config: &NodeConfig,
    name: &NodeName,
    health: &Arc<HealthRegistry>,
    (tls, supervisor): (&ListenersTls, &mut Supervisor),
) -> (Trust, Arc<ArcSwap<KeyRing>>, StorageKeys) {
    let (reloader, keys) = secrets(config, name, health).await;
    let trust = reloader.trust();
    let ring = reloader.keys();
    let reload_interval = Duration::from_millis(config.trust.reload_interval_millis);
    tls.begin(&trust, reload_interval, health, supervisor);
    supervisor.run(
        "trust files",
        super::secrets::follow(reloader, reload_interval, Arc::clone(health)),
    );
    (trust, ring, keys)
}

/// Builds all components that do not depend on a reachable database or peer.
#[tim_macros::boxed]
pub(super) async fn build(
    basis: Basis,
    sockets: Sockets,
    health: Arc<HealthRegistry>,
    (tls, supervisor): (&ListenersTls, &mut Supervisor),
) -> anyhow::Result<Arc<Layers>> {
    let config = basis.config;
    let name = NodeName::new(&config.node.name).context("node.name")?;
    let (trust, ring, keys) = begin_trust(&config, &name, &health, (tls, supervisor)).await;
    discard_earlier_state(&config.storage.dsn_directory, &config.node.data_directory)
        .context("discard the state from before the restore in node.data_directory")?;
    let advertise = advertised(&config, sockets.peer_address).await;
    let tags = keys.password_tags().clone();
    let presence_keys = redis_presence::Keys::new(&config.node.cluster_id, keys.presence())?;
    let settings_agreed = Arc::<AtomicBool>::default();
    let rotation = Arc::<Rotation>::default();
    let databases = databases(&config, keys, &health, Arc::clone(&settings_agreed))?;
    let addresses = sockets.addresses(advertise);
    let gossip = gossip(&config, &name, advertise, sockets.gossip, ring, databases.store());
    let data_centers = DataCenters::new(&config.data_center).map(Arc::new);
    let handshaker = handshaker(&config, &gossip, data_centers.clone(), Arc::clone(&rotation));
    let (membership, events) = membership::start(gossip);
    let members = own_generation(&handshaker, membership.members(), &name);
    let links = Links::new(trust.clone(), handshaker.clone(), members.clone());
    let control = open_control(&config, &name, &links, &membership).await?;
    let withdrawals = Log::open(&config, databases.store())
        .await
        .context("open the withdrawal log")?;
    let (runtime, inputs, stream_inputs) = runtime(
        (config, name, addresses),
        (health, basis.metrics, basis.descriptors),
        databases,
        data_centers,
        (&links, members),
    );
    let service = service(&runtime, Accounts::new(&runtime, tags)?, sockets.listening).await?;
    let webhooks = Arc::new(Webhooks::new(&runtime.config));
    let (presence_notifier, presence_inputs) = presence_notifier::channel(&service, &webhooks);
    let (drain, drain_inputs) = drain::channel();
    let edge = Arc::new(Edge::new(Arc::clone(&service), Arc::clone(&presence_notifier))?);
    let node = Arc::new(Layers {
        balancing: Arc::default(),
        snapshot: parking_lot::Mutex::default(),
        rebalancing: crate::rebalance::Rebalancing::new(&runtime, &edge.admission),
        edge,
        border: Border::new(&service).map(|border| BorderLink::new(border, control.status())),
        federation: Federation::new(&service),
        config_hash: basis.config_hash,
        settings_agreed,
        started: Instant::now(),
        repartitions: repartition::Recorders::default(),
        backups: backups(&runtime, &service),
        retention_scans: Arc::default(),
        packing: Arc::default(),
        foreign_key_at_ms: AtomicU64::new(0),
        tls: tls.clone(),
        runtime,
        service,
        presence_notifier,
        webhooks,
        membership,
        trust,
        control,
        drain,
        rotation,
        withdrawals,
    });
    let running = Running {
        inputs,
        stream_inputs,
        presence_inputs,
        drain_inputs,
        map: node.databases.map(),
        handshaker,
        links,
        events,
        peer: sockets.peer,
        border: sockets.border,
        presence_keys: Arc::new(presence_keys),
        cgroups: basis.cgroups,
    };
    run_tasks(&node, running, supervisor);
    Ok(node)
}

/// Creates the runtime's handles, and the receiving ends of the engine's and the streams' queues.
fn runtime(
    (config, name, addresses): (NodeConfig, NodeName, Addresses),
    (health, metrics, descriptors): (Arc<HealthRegistry>, Arc<Metrics>, DescriptorBudget),
    databases: Arc<Databases>,
    data_centers: Option<Arc<DataCenters>>,
    (links, members): (&Links, watch::Receiver<Arc<Members>>),
) -> (Arc<Runtime>, engine::Inputs, streams::Inputs) {
    let submitted_bytes_max = config.limits.submitted_bytes_per_node_max as usize;
    let (engine, inputs) = engine::channel(engine_shards(&config), submitted_bytes_max);
    let (streams, stream_inputs) = streams::channel(links.clone(), &config.limits);
    let peers = Peers::new(
        links.clone(),
        engine.clone(),
        Arc::clone(&metrics),
        Arc::clone(&databases.pacer),
        &config.limits,
    );
    let schemes = id_schemes(&config, migration::login_names_key(databases.store()));
    let runtime = Arc::new(Runtime::from(Handles {
        addresses,
        ids: ClusterIds::new(schemes, databases.store().clone()),
        session_cursors: cursor_sets(&config.sessions),
        journal: Journal::new(&databases, &metrics),
        metrics,
        descriptors,
        local_accounts: LocalAccounts::default(),
        foreign_sessions: Default::default(),
        jobs: Default::default(),
        shared_lookups: Default::default(),
        room_relays: tim_node_runtime::RoomRelays::new(&config.limits),
        sessions: Arc::new(SessionTable::default()),
        suspicions: Default::default(),
        cutoff_reports: watch::Sender::default(),
        cutoffs: watch::Sender::default(),
        view: ArcSwap::from_pointee(View::new(Vec::new())),
        takes_logins: AtomicBool::new(false),
        peers: Arc::new(peers),
        data_centers,
        databases,
        name,
        config,
        health,
        engine,
        streams,
        members,
    }));
    (runtime, inputs, stream_inputs)
}

/// Fails if the statements for an external user database, or a push provider's credentials, are invalid.
async fn service(
    runtime: &Arc<Runtime>,
    accounts: Accounts,
    listening: Option<Listening>,
) -> anyhow::Result<Arc<Service>> {
    accounts.users.check().await?;
    let push = Push::new(Arc::clone(runtime))?;
    let network = network(runtime, listening).await?;
    Ok(Arc::new(Service::new(
        Arc::clone(runtime),
        accounts,
        push,
        network,
    )))
}

/// Waits for the cluster's key, and gives it to the store, which signs events.
#[tim_macros::boxed]
async fn network(
    runtime: &Arc<Runtime>,
    listening: Option<Listening>,
) -> Result<Option<Arc<Network>>, Report> {
    let identity = federation_identity(&runtime.config, &runtime.health).await;
    let Some((identity, listening)) = identity.zip(listening) else {
        return Ok(None);
    };
    let network = Network::new(Arc::clone(runtime), identity, listening)?;
    let key = Arc::clone(network.key());
    runtime
        .databases
        .store()
        .set_federation(tim_federation::Identity {
            network: network.name().to_owned(),
            key,
        });
    Ok(Some(network))
}

fn backups(runtime: &Runtime, service: &Service) -> tim_backup::Jobs {
    let federation_id = service.network.as_ref().map(|network| network.id().to_string());
    let cluster = crate::backup::cluster(&runtime.config, federation_id);
    tim_backup::Jobs::new(
        cluster,
        runtime.databases.store().clone(),
        runtime.config.backup.clone(),
    )
}

/// Gives the handshaker this node's boot generation, which distinguishes this run from earlier ones. Returns
/// the members.
fn own_generation(
    handshaker: &Handshaker,
    members: watch::Receiver<Arc<Members>>,
    name: &NodeName,
) -> watch::Receiver<Arc<Members>> {
    let own = members.borrow().get(name).map(|own| own.generation);
    handshaker.set_generation(own.unwrap_or_default());
    members
}

fn databases(
    config: &NodeConfig,
    keys: StorageKeys,
    health: &Arc<HealthRegistry>,
    settings_agreed: Arc<AtomicBool>,
) -> anyhow::Result<Arc<Databases>> {
    let databases = Databases::new(store(config, keys), guessed_map(config)?, Arc::clone(health));
    let rule = crate::recorded_settings::deferred(crate::derived::protections(config), settings_agreed);
    migration::protect(databases.store(), rule);
    let grace_seconds = config.storage.retention.clock_grace_seconds;
    let databases = databases.with_clock_grace(grace_seconds, &config.node.data_directory);
    Ok(Arc::new(databases.with_tenants(config.tenants.enabled)))
}

fn store(config: &NodeConfig, keys: StorageKeys) -> Store {
    let cluster = config.node.cluster_id.clone();
    let rules = account_rules(config, &keys);
    Store::with_accounts(
        StoreConfig { cluster, keys },
        Announce {
            push_room_members_max: push::is_configured(config).then_some(config.push.room_members_max),
            ..Webhooks::new(config).announce()
        },
        &rules,
    )
}

fn handshaker(
    config: &NodeConfig,
    gossip: &Gossip,
    data_centers: Option<Arc<DataCenters>>,
    rotation: Arc<Rotation>,
) -> Handshaker {
    Handshaker::new(&gossip.cluster_id, gossip.name.clone(), Arc::clone(&gossip.keys))
        .with_features(gossip.features.clone(), config.upgrade.hold_feature_level)
        .with_description(move |reply| {
            reply.storage_key = rotation.newest_key().0;
            let Some(topology) = data_centers.as_deref().map(DataCenters::topology) else {
                return;
            };
            reply.data_center = topology.own.number.0.into();
            reply.electorate = topology.electorates.generation().into();
            if topology.phase != Phase::Inactive {
                reply.replicates_to = topology.peers.iter().map(|peer| peer.number.0.into()).collect();
            }
        })
}

fn gossip(
    config: &NodeConfig,
    name: &NodeName,
    advertise: SocketAddr,
    socket: UdpSocket,
    keys: Arc<ArcSwap<KeyRing>>,
    store: &Store,
) -> Gossip {
    Gossip {
        cluster_id: config.node.cluster_id.clone(),
        name: name.clone(),
        zone: config.node.zone.clone(),
        advertise,
        socket,
        keys,
        seeds: config.membership.seeds.clone(),
        resolver: Arc::new(SystemResolver),
        settings: membership::Settings::from_config(&config.membership),
        features: store.features().clone(),
    }
}

/// Returns the address at which peers reach this node. Retries until a host name resolves.
async fn advertised(config: &NodeConfig, bound: SocketAddr) -> SocketAddr {
    let listeners = &config.listeners;
    let port = if listeners.advertise_port == 0 {
        bound.port()
    } else {
        listeners.advertise_port
    };
    if listeners.advertise_host.is_empty() {
        return SocketAddr::new(bound.ip(), port);
    }
    loop {
        match tokio::net::lookup_host((listeners.advertise_host.as_str(), port)).await {
            Ok(mut found) => {
                if let Some(address) = found.next() {
                    return address;
                }
            }
            Err(error) => {
                tracing::warn!(host = listeners.advertise_host, %error, "cannot resolve the advertised host yet")
            }
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn open_control(
    config: &NodeConfig,
    name: &NodeName,
    links: &Links,
    membership: &membership::Membership,
) -> anyhow::Result<ControlGroup> {
    let directory = &config.node.data_directory;
    std::fs::create_dir_all(directory)
        .with_context(|| format!("create the data directory {}", directory.display()))?;
    let opened = ControlGroup::open(
        directory,
        name.clone(),
        links.clone(),
        membership.members(),
        ControlSettings::default(),
    )
    .await;
    opened.map_err(|error| Report::new(error.cause(), error.to_string()).into())
}
