//! Keeps all nodes on one server for each database, and shares that server's connections.
//!
//! A node adopts another server or copy only when no peer works with the current one. After a change of DSN,
//! each node is first *leaving* and keeps its pool. It releases the pool once all peers are leaving too. A
//! peer that does not respond has no say.

use super::Databases;
use super::volume::Volume;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tim_catalogue::storage::CONNECTION_LIMIT;
use tim_cluster::links::Links;
use tim_cluster::membership::Members;
use tim_core::feature::FeatureLevel;
use tim_core::id::{DatabaseName, NodeName};
use tim_core::rewind::continuity::{Claim, Claims, StoppedWriters};
use tim_core::rewind::{HighWaterMark, Ledger};
use tim_proto::peer::v1::{CommitClaim, DatabaseUseReply, DatabaseUseRequest};
use tim_store::connection::within;
use tim_store::{Database, StoreError, probe, rewind};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The limit for a peer's query of its database, and for its response.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that a starting node has to find its peers.
const JOIN_TIME: Duration = Duration::from_secs(2);
/// The time that a stopping node has, after it has left the cluster, to hand over its receipts.
const HANDOVER_TIME: Duration = Duration::from_secs(6);
/// The time that other nodes have to return with their receipts, after one that stopped during an outage has
/// started.
const RETURN_TIME: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct Agreement {
    peers: OnceLock<Peers>,
    pub(super) dsn_files: Mutex<BTreeMap<DatabaseName, PathBuf>>,
    pub(super) volume: OnceLock<Volume>,
    pub(super) proven_changes: AtomicU64,
    pub(super) assumed_changes: AtomicU64,
    leaving: Mutex<BTreeSet<DatabaseName>>,
    /// When each node left the cluster, within [`HANDOVER_TIME`].
    departures: Mutex<BTreeMap<String, Instant>>,
    /// Whether this node found receipts on its volume.
    pub(super) stopped_in_outage: AtomicBool,
}

struct Peers {
    own: NodeName,
    links: Links,
    members: watch::Receiver<Arc<Members>>,
    started: Instant,
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Peers").finish_non_exhaustive()
    }
}

/// A peer that works with a database.
#[derive(Debug)]
pub(super) struct User {
    node: NodeName,
    host: String,
    pub(super) is_leaving: bool,
}

impl User {
    /// Returns the error for a database that is below the floor although the peer works with it.
    pub(super) fn keeps_level(&self, database: &Database, level: FeatureLevel) -> StoreError {
        if self.host != database.host() {
            return self.conflict(database);
        }
        let node = &self.node;
        StoreError::OlderNodeRuns {
            database: database.name().clone(),
            reason: format!("node {node} still uses it at level {level}"),
        }
    }

    /// Returns the error for a handle that leads elsewhere.
    pub(super) fn conflict(&self, database: &Database) -> StoreError {
        let node = &self.node;
        let theirs = &self.host;
        let ours = database.host();
        StoreError::ServersDiffer {
            database: database.name().clone(),
            reason: format!(
                "nodes reach different servers: {node} uses {theirs}, and this node's DSN leads to another copy at {ours}"
            ),
        }
    }
}

impl Peers {
    async fn ask_all(&self, request: DatabaseUseRequest) -> Vec<(NodeName, Option<DatabaseUseReply>)> {
        let mut members = self.members.clone();
        let joined = members.wait_for(|members| members.nodes().keys().any(|name| *name != self.own));
        let _ = timeout_at(self.started + JOIN_TIME, joined).await;
        self.ask_members(request).await
    }

    async fn ask_members(&self, request: DatabaseUseRequest) -> Vec<(NodeName, Option<DatabaseUseReply>)> {
        let mut names: Vec<NodeName> = self.members.borrow().nodes().keys().cloned().collect();
        names.retain(|name| *name != self.own);
        let asked = names
            .clone()
            .into_iter()
            .map(|name| within(PEER_TIMEOUT, self.ask(name, request.clone())));
        let replies = join_all(asked).await;
        names
            .into_iter()
            .zip(replies.into_iter().map(Option::flatten))
            .collect()
    }

    #[crate::boxed]
    async fn ask(&self, peer: NodeName, request: DatabaseUseRequest) -> Option<DatabaseUseReply> {
        let mut client = self.links.link(&peer).await.ok()?.overview();
        Some(client.database_use(request).await.ok()?.into_inner())
    }
}

impl Databases {
    /// Names the peers to consult. Call it before the databases are declared.
    pub fn consult(&self, own: NodeName, links: Links, members: watch::Receiver<Arc<Members>>) {
        rewind::write_as(&self.store, &own);
        let started = Instant::now();
        let _ = self.agreement.peers.set(Peers {
            own,
            links,
            members,
            started,
        });
    }

    /// Returns whether a node is this one or a live peer.
    pub(super) fn is_live_node(&self, node: &str) -> bool {
        self.agreement.peers.get().is_none_or(|peers| {
            peers.own.as_str() == node
                || peers
                    .members
                    .borrow()
                    .nodes()
                    .keys()
                    .any(|name| name.as_str() == node)
        })
    }

    /// Records when nodes leave the cluster. Never returns.
    #[crate::boxed]
    pub(super) async fn follow_departures(&self) {
        if let Some(peers) = self.agreement.peers.get() {
            let mut members = peers.members.clone();
            let mut before = Arc::clone(&members.borrow_and_update());
            while members.changed().await.is_ok() {
                let after = Arc::clone(&members.borrow_and_update());
                let gone = before.nodes().keys().filter(|name| after.get(name).is_none());
                let mut departures = self.agreement.departures.lock();
                departures.retain(|_, at| at.elapsed() < HANDOVER_TIME);
                departures.extend(gone.map(|name| (name.to_string(), Instant::now())));
                before = after;
            }
        }
        std::future::pending::<()>().await;
    }

    /// Returns whether an absent node may be about to deliver its receipts, because it is stopping or
    /// starting.
    pub(super) fn awaits_receipts_of(&self, node: &str) -> bool {
        let agreement = &self.agreement;
        let is_returning =
            |peers: &Peers| peers.own.as_str() != node && peers.started.elapsed() < RETURN_TIME;
        let left = agreement.departures.lock().get(node).copied();
        left.is_some_and(|at| at.elapsed() < HANDOVER_TIME)
            || (agreement.stopped_in_outage.load(Ordering::Relaxed)
                && agreement.peers.get().is_some_and(is_returning))
    }

    /// Leaves a stopping node's high-water mark, and the receipts that it holds, with its peers.
    #[crate::boxed]
    pub(super) async fn hand_over(&self, name: &DatabaseName, stopped: &StoppedWriters) {
        if let Some(peers) = self.agreement.peers.get() {
            let request = DatabaseUseRequest {
                database: name.to_string(),
                mark: self.store.high_water_mark_of(name).0,
                needs_connections: false,
                stopped_writers: Some(stopped.to_string()),
            };
            peers.ask_members(request).await;
        }
    }

    pub(super) fn set_leaving(&self, name: &DatabaseName, is_leaving: bool) {
        let mut leaving = self.agreement.leaving.lock();
        if is_leaving {
            leaving.insert(name.clone());
        } else {
            leaving.remove(name);
        };
    }

    /// Returns a peer that works with a database, if possible one that is not leaving. Adopts all peers'
    /// high-water marks and records.
    pub(super) async fn other_user(&self, name: &DatabaseName) -> Option<User> {
        self.survey_users(name).await.0
    }

    /// Returns [`Self::other_user`], and the claims of all live nodes.
    #[crate::boxed]
    pub(super) async fn survey_users(&self, name: &DatabaseName) -> (Option<User>, Claims) {
        let mut claims = Claims::new();
        let Some(peers) = self.agreement.peers.get() else {
            return (None, claims);
        };
        let request = DatabaseUseRequest {
            database: name.to_string(),
            mark: self.store.high_water_mark_of(name).0,
            needs_connections: false,
            stopped_writers: None,
        };
        let mut users = Vec::new();
        for (node, reply) in peers.ask_all(request).await {
            let reply = reply.unwrap_or_default();
            let claim = reply.claim.map(|claim| Claim {
                process: claim.process,
                tags: claim.tags,
                old_tags: claim.old_tags,
            });
            claims.push((node.to_string(), claim));
            self.store.adopt_ledger(&Ledger::parse(&reply.ledger));
            self.store.expect_high_water_mark(name, HighWaterMark(reply.mark));
            rewind::adopt_stopped_writers(&self.store, name, &StoppedWriters::parse(&reply.stopped_writers));
            if !reply.host.is_empty() {
                let host = reply.host;
                let is_leaving = reply.leaving;
                users.push(User {
                    node,
                    host,
                    is_leaving,
                });
            }
        }
        claims.push((peers.own.to_string(), rewind::claim(&self.store, name)));
        (users.into_iter().min_by_key(|user| user.is_leaving), claims)
    }

    /// Makes all nodes give up connections to the server of a database that has none left for this one.
    #[crate::boxed]
    pub(super) async fn request_connections(&self, name: &DatabaseName) {
        if self
            .error_at(name)
            .is_some_and(|report| *report.cause() == CONNECTION_LIMIT)
            && let Some(peers) = self.agreement.peers.get()
        {
            self.shrink_pools(name);
            let request = DatabaseUseRequest {
                database: name.to_string(),
                mark: 0,
                needs_connections: true,
                stopped_writers: None,
            };
            peers.ask_all(request).await;
        }
    }

    /// The databases of one server share its limit.
    fn shrink_pools(&self, name: &DatabaseName) {
        let Ok(crowded) = self.store.database(name) else {
            return;
        };
        let all = self
            .store
            .databases()
            .into_iter()
            .filter_map(|name| self.store.database(&name).ok());
        for database in all.filter(|database| database.place() == crowded.place()) {
            database.shrink_pool();
        }
    }

    /// Responds to a peer's query.
    #[crate::boxed]
    pub async fn database_use(&self, request: DatabaseUseRequest) -> DatabaseUseReply {
        let mut reply = DatabaseUseReply::default();
        let Some(name) = self
            .declared()
            .into_iter()
            .find(|name| name.as_str() == request.database)
        else {
            reply.claim = Some(CommitClaim::default());
            return reply;
        };
        if request.needs_connections {
            self.shrink_pools(&name);
            return reply;
        }
        self.store
            .expect_high_water_mark(&name, HighWaterMark(request.mark));
        if let Some(stopped) = &request.stopped_writers {
            rewind::adopt_stopped_writers(&self.store, &name, &StoppedWriters::parse(stopped));
            return reply;
        }
        if self.is_open(&name)
            && let Ok(database) = self.store.database(&name)
        {
            let before = self.health.answers(&name);
            let works = match within(QUERY_TIMEOUT, probe::run(&database)).await {
                Some(Ok(())) => true,
                // Its reads would be stale if the peer wrote elsewhere.
                Some(Err(error)) => error.is_read_only_mode(),
                // It is only busy if other requests succeed.
                None => self.health.answers(&name) != before,
            };
            if works {
                reply.host = database.host().to_owned();
            }
        }
        reply.leaving = self.agreement.leaving.lock().contains(&name);
        reply.claim = rewind::claim(&self.store, &name).map(|claim| CommitClaim {
            process: claim.process,
            tags: claim.tags,
            old_tags: claim.old_tags,
        });
        reply.stopped_writers = rewind::stopped_writers(&self.store, &name).to_string();
        reply.mark = self.store.high_water_mark_of(&name).0;
        reply.ledger = self.store.rewind_summary().ledger.to_string();
        reply
    }
}
