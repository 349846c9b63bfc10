//! Raises the cluster's feature level while this node leads the control group. [`Upgrade`] makes the
//! decisions.

use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_cluster::control::ControlStatus;
use tim_cluster::links::{CALL_TIMEOUT, Links};
use tim_cluster::membership::Members;
use tim_config::NodeConfig;
use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::{Support, Upgrade};
use tim_core::id::NodeName;
use tim_node_runtime::clock;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::datacenters::DataCenters;
use tim_node_runtime::health::HealthRegistry;
use tim_node_runtime::periodic::Periodic;
use tim_store::{StoreError, level};
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

const _: () = assert!(tim_config::Upgrade::HOLD_MIN == FeatureLevel::FLOOR.0 as u32);

/// Returns the levels that this node agrees to.
pub(crate) fn support(config: &NodeConfig) -> Support {
    Support::reported(FeatureLevel::SUPPORTED, config.upgrade.hold_feature_level)
}

/// The task's dependencies.
pub(crate) struct LevelCoordinator {
    pub(crate) name: NodeName,
    pub(crate) support: Support,
    pub(crate) databases: Arc<Databases>,
    pub(crate) data_centers: Option<Arc<DataCenters>>,
    pub(crate) links: Links,
    pub(crate) members: watch::Receiver<Arc<Members>>,
    pub(crate) control: watch::Receiver<Arc<ControlStatus>>,
}

struct State {
    upgrade: Upgrade,
    /// The obstacles that were logged last.
    logged: String,
    /// The configured hold, until a warning has said that it is too low.
    hold: Option<FeatureLevel>,
}

impl LevelCoordinator {
    /// Runs until the process ends.
    pub(crate) async fn run(self, health: Arc<HealthRegistry>) {
        let state = State {
            upgrade: Upgrade::default(),
            logged: String::new(),
            hold: self.support.hold,
        };
        Periodic::new(&health, "feature level", POLL_INTERVAL)
            .delayed()
            .run_with(state, |state, _| self.step(state))
            .await;
    }

    #[tim_macros::boxed]
    async fn step(&self, state: &mut State) -> Result<(), Report> {
        let active = self.databases.store().features().level();
        if state.hold.take_if(|hold| *hold < active).is_some() {
            tracing::warn!(
                "upgrade.hold_feature_level is below the active level {active}, which cannot be lowered"
            );
        }
        if !self.control.borrow().is_leader {
            state.upgrade = Upgrade::default();
            return Ok(());
        }
        let nodes = self.poll(active).await;
        let peers = self.peers();
        let lagging = peers
            .iter()
            .filter(|(_, peer)| peer.is_none_or(|peer| peer.limit() <= active));
        let lagging =
            lagging.map(|(name, _)| format!("data centre {name} is unreachable, older or holds it"));
        let obstacles = obstacles(&nodes, active)
            .chain(lagging)
            .collect::<Vec<_>>()
            .join(", ");
        if active < FeatureLevel::SUPPORTED && !obstacles.is_empty() && obstacles != state.logged {
            tracing::info!("feature level stays at {active}: {obstacles}");
        }
        state.logged = obstacles;
        let nodes = nodes.into_iter().map(|(_, support)| support);
        let nodes: Vec<_> = nodes
            .chain(peers.into_iter().map(|(_, support)| support))
            .collect();
        let applied = self.apply(&mut state.upgrade, active, &nodes).await;
        applied.map_err(|error| error.report())
    }

    /// Returns what the other data centres agree to. They must read the events that this one writes.
    fn peers(&self) -> Vec<(String, Option<Support>)> {
        let Some(all) = &self.data_centers else {
            return Vec::new();
        };
        let support = |number| all.feature_level(number).map(|level| Support::reported(level, 0));
        let peers = all.peers().into_iter();
        peers.map(|peer| (peer.name, support(peer.number))).collect()
    }

    /// Queries every gossip member and every member of the control group, unless this node alone rules out a
    /// raise.
    async fn poll(&self, active: FeatureLevel) -> Vec<(NodeName, Option<Support>)> {
        if self.support.limit() <= active {
            return vec![(self.name.clone(), Some(self.support))];
        }
        let members = self.members.borrow().clone();
        let control = self.control.borrow().clone();
        let names = members
            .nodes()
            .keys()
            .chain(&control.voters)
            .chain(&control.learners);
        let queries = names.collect::<BTreeSet<_>>().into_iter().map(|name| async {
            let support = if *name == self.name {
                // A node that has dropped out of gossip would miss a starting one.
                members.get(name).map(|_| self.support)
            } else {
                let query = async { self.links.link(name).await.ok()?.feature_support().await };
                tokio::time::timeout(CALL_TIMEOUT, query).await.ok().flatten()
            };
            (name.clone(), support)
        });
        join_all(queries).await
    }

    #[tim_macros::boxed]
    async fn apply(
        &self,
        upgrade: &mut Upgrade,
        active: FeatureLevel,
        nodes: &[Option<Support>],
    ) -> Result<(), StoreError> {
        let store = self.databases.store();
        // One that is still being opened may be below the floor, and in use by older nodes.
        let open = |name| store.database(name).ok().filter(|_| self.databases.is_open(name));
        let declared = self.databases.declared();
        let databases: Vec<_> = declared.iter().map(open).collect();
        let stored: Vec<_> = databases
            .iter()
            .map(|database| level::stored(database.as_ref()?))
            .collect();
        let wanted = upgrade.decide(clock::now(), active, nodes, &stored);
        for (database, stored) in databases.iter().zip(stored) {
            let (Some(database), Some(stored)) = (database, stored.filter(|stored| *stored != wanted)) else {
                continue;
            };
            if !level::replace(database, stored, wanted).await? {
                // Another leader has written since, so the decision is outdated.
                break;
            }
            let active = wanted.active.0;
            let required = wanted.required.0;
            tracing::info!(database = %database.name(), active, required, "feature level recorded");
        }
        Ok(())
    }
}

/// Describes the nodes that keep the level at `active`.
fn obstacles(nodes: &[(NodeName, Option<Support>)], active: FeatureLevel) -> impl Iterator<Item = String> {
    nodes.iter().filter_map(move |(name, support)| match support {
        None => Some(format!("{name} is unreachable")),
        Some(support) if support.supported <= active => Some(format!("{name} runs an older version")),
        Some(support) if support.limit() <= active => Some(format!("{name} holds it")),
        Some(_) => None,
    })
}
