//! A service on one SQLite file, without sockets or processes.

use crate::accounts::Accounts;
use crate::webhooks::Webhooks;
use crate::{Service, comings};
use arc_swap::ArcSwap;
use std::sync::Arc;
use tempfile::TempDir;
use tim_cluster::keyring::KeyRing;
use tim_cluster::links::{Handshaker, Links};
use tim_config::NodeConfig;
use tim_core::cursor_sets::CursorSets;
use tim_core::id::{DatabaseName, Generation, NodeName};
use tim_core::map::{HomePlacement, PartitionMap};
use tim_core::view::{NodeInfo, View};
use tim_node_runtime::databases::Databases;
use tim_node_runtime::peers::Peers;
use tim_node_runtime::session::LocalAccounts;
use tim_node_runtime::{Addresses, Handles, Runtime, engine, engine_task, streams};
use tim_store::{Announce, StorageKeys, Store, StoreConfig};
use tim_trust::tls::authority::Authority;
use tim_wire::IdScheme;

const KEY_RING: &str =
    "primary = 'k'\n[[key]]\nid = 'k'\nsecret = 'AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA='";

/// Starts a service in which account IDs are names. Its data lasts as long as the directory.
pub(super) async fn start(mut config: NodeConfig) -> (Arc<Service>, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let dsn = format!("sqlite:{}", directory.path().join("d0.db").display());
    std::fs::write(directory.path().join("d0"), dsn).unwrap();
    config.storage.databases = vec!["d0".to_owned()];
    config.storage.dsn_directory = directory.path().to_owned();
    let keys = StorageKeys::single([7; 32].into()).unwrap();
    let password_tags = keys.password_tags().clone();
    let (runtime, inputs) = runtime(config, keys);
    let (databases, name) = (&runtime.databases, DatabaseName::new("d0").unwrap());
    databases.declare(&runtime.config.storage);
    databases
        .opened()
        .wait_for(|open| open.contains(&name))
        .await
        .unwrap();
    let database = databases.store().database(&name).unwrap();
    database.create_fences(&databases.map()).await.unwrap();

    let accounts = Accounts::new(&runtime, password_tags).unwrap();
    let push = crate::push::Push::new(Arc::clone(&runtime)).unwrap();
    let service = Arc::new(Service::new(Arc::clone(&runtime), accounts, push, None));
    let parts = engine_task::Parts {
        name: runtime.name.clone(),
        view: runtime.view.load_full(),
        map: databases.map(),
        sessions: Arc::clone(&runtime.sessions),
        databases: Arc::clone(databases),
        peers: Arc::clone(&runtime.peers),
        comings: comings::channel(&service, &Arc::new(Webhooks::new(&runtime.config.webhooks))).0,
        metrics: Arc::clone(&runtime.metrics),
        limits: runtime.config.limits.clone(),
        devices: crate::accounts::device_limits(&runtime.config.sessions),
        cursor_sets: runtime.session_cursors,
        need_map: Arc::clone(&databases.need_map),
        redis: None,
    };
    tokio::spawn(engine_task::run(runtime.engine.clone(), parts, inputs));
    (service, directory)
}

fn runtime(config: NodeConfig, keys: StorageKeys) -> (Arc<Runtime>, engine::Inputs) {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let (name, ids) = (
        NodeName::new("n0").unwrap(),
        IdScheme::default().with_names_as_ids(),
    );
    let announce = Announce {
        messages: true,
        ..Announce::default()
    };
    let cluster = "chat".to_owned();
    let store = Store::with_accounts(StoreConfig { cluster, keys }, announce, &ids.rule());
    let map = PartitionMap::even(&[(DatabaseName::new("d0").unwrap(), HomePlacement::PerConversation)]);
    let ring = Arc::new(ArcSwap::from_pointee(KeyRing::parse(KEY_RING).unwrap()));
    let members = tokio::sync::watch::channel(Arc::default()).1;
    let trust = Authority::new().trust("tim://chat/node/n0");
    let links = Links::new(
        trust,
        Handshaker::new("chat", name.clone(), ring),
        members.clone(),
    );
    let (engine, inputs) = engine::channel(1);
    let (board, unused) = (Arc::default(), ([127, 0, 0, 1], 0).into());
    let own = NodeInfo {
        name: name.clone(),
        zone: String::new(),
        boot_generation: Generation(1),
    };
    let handles = Handles {
        addresses: Addresses {
            client: unused,
            admin: unused,
            peer: unused,
        },
        session_cursors: CursorSets::one_for_all(),
        metrics: Arc::default(),
        local_accounts: LocalAccounts::default(),
        foreign_sessions: Default::default(),
        sessions: Arc::default(),
        databases: Arc::new(Databases::new(store, Arc::new(map.unwrap()), Arc::clone(&board))),
        streams: streams::channel(links.clone(), &config.limits).0,
        peers: Arc::new(Peers::new(links, engine.clone(), &config.limits)),
        view: ArcSwap::from_pointee(View::new(vec![own])),
        takes_logins: true.into(),
        data_centers: None,
        config,
        name,
        ids,
        board,
        engine,
        members,
    };
    (Arc::new(handles.into()), inputs)
}
