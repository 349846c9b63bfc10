//! Ships this cluster's owed rows to other clusters.
//!
//! One node per database is its *gateway*. Its [`router`] turns the rows that commits have marked into one
//! row per cluster, and wakes a [`worker`] for each. A worker exists only while its cluster is owed
//! something.

mod link;
mod router;
mod routes;
mod worker;

use super::Federation;
use crate::shared::driver::{Queue, age, resume_panic};
use parking_lot::Mutex;
use routes::Routes;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::backoff::Backoff;
use tim_core::duty::Duty;
use tim_core::id::{ConversationId, DatabaseName};
use tim_core::map::PartitionMap;
use tim_core::reachability::{Dependency, Kind};
use tim_core::view::View;
use tim_federation::{Address, ClusterId, OWED_FOR_NS};
use tim_node_network::HostChange;
use tim_node_runtime::clock;
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::periodic::Periodic;
use tim_store::owed::{Backlog, MAX_OWED_LISTED, OwedKind, OwedOrder, OwedPeer};
use tim_telemetry::{counter, names, observe_f64};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use worker::{Job, Worker};

/// How often a node checks for which databases it is the gateway.
const OWNERSHIP_INTERVAL: Duration = Duration::from_millis(200);
const BACKLOG_INTERVAL: Duration = Duration::from_millis(500);
/// Counting a large backlog takes at most this fraction of the time.
const COUNTING_SHARE: u32 = 50;
/// How often a gateway looks for rows that its router did not write. It looks more often after the partition
/// map or the view has changed, because another node may still be routing.
const DISCOVERY_INTERVAL: Backoff = Backoff {
    min: RETRY_PAUSE,
    max: Duration::from_mins(1),
};
/// How long a conversation is not sent to a cluster whose disk quota it exceeds. Resends use up the rate
/// quota of all users.
const OVER_QUOTA_PAUSE: Duration = Duration::from_secs(20);
const OVER_QUOTA_MAX: u64 = 10_000;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs until the process ends.
#[crate::boxed]
pub(super) async fn run(federation: Federation) {
    let moved = CoalescingQueue::default();
    tokio::join!(
        serve_databases(&federation),
        collect_moves(&federation, &moved),
        follow_moves(&federation, &moved),
    );
}

/// Starts and stops this node's gateways, and reports their backlog.
#[crate::boxed]
async fn serve_databases(federation: &Federation) {
    let total = Arc::new(Mutex::new((0_u64, Duration::ZERO)));
    let rows = Arc::clone(&total);
    let oldest = Arc::clone(&total);
    observe_f64(&names::FEDERATION_BACKLOG, move || {
        vec![(rows.lock().0 as f64, Vec::new())]
    });
    observe_f64(&names::FEDERATION_BACKLOG_AGE, move || {
        vec![(oldest.lock().1.as_secs_f64(), Vec::new())]
    });
    let runtime = &federation.runtime;
    let mut tasks = JoinSet::new();
    let mut running: HashMap<DatabaseName, (Arc<Gateway>, AbortHandle)> = HashMap::new();
    let assign = || {
        let mut owned = runtime.databases.migrated();
        owned.retain(|database| runtime.owns(Duty::FederationGateway(database)));
        for (_, (_, task)) in running.extract_if(|database, _| !owned.contains(database)) {
            task.abort();
        }
        for database in owned {
            running.entry(database).or_insert_with_key(|database| {
                let (gateway, started) = Gateway::new(federation, database);
                (Arc::clone(&gateway), tasks.spawn(gateway.run(started)))
            });
        }
        let backlogs: Vec<Backlog> = running
            .values()
            .map(|(gateway, _)| *gateway.backlog.lock())
            .collect();
        let owed = backlogs.iter().map(|backlog| backlog.rows).sum();
        let oldest = backlogs.iter().filter_map(|backlog| backlog.oldest_ns).min();
        let oldest = oldest.map(age).unwrap_or_default();
        *total.lock() = (owed, oldest);
        federation.network.report_backlog(owed, oldest);
        while let Some(result) = tasks.try_join_next() {
            resume_panic(result);
        }
    };
    Periodic::new(&runtime.health, "federation gateways", OWNERSHIP_INTERVAL)
        .run_sync(assign)
        .await;
}

/// Queues the addresses whose hosts have changed, each once. The sweep repairs what is missed here.
#[crate::boxed]
async fn collect_moves(federation: &Federation, moved: &CoalescingQueue<Address, ()>) {
    let mut changes = federation.network.changes();
    loop {
        let is_handled = match changes.recv().await {
            Ok(HostChange { previous, record }) => {
                previous.is_some_and(|previous| previous.hosts == record.hosts)
                    || moved.push(record.address, |()| ()).is_some()
            }
            Err(RecvError::Lagged(_)) => false,
            Err(RecvError::Closed) => return std::future::pending().await,
        };
        if !is_handled {
            tracing::debug!("too many host records have changed; the sweep will find their conversations");
        }
    }
}

/// Offers the conversations of moved addresses to their new hosts.
#[crate::boxed]
async fn follow_moves(federation: &Federation, moved: &CoalescingQueue<Address, ()>) {
    loop {
        let mut failure = None;
        for address in moved.take().await.into_keys() {
            if let Err(report) = federation.runtime.databases.reroute(&address.account()).await {
                moved.push(address, |()| ());
                failure = Some(report);
            }
        }
        if let Some(report) = failure {
            pause_after(&report).await;
        }
    }
}

fn dependency(cluster: ClusterId) -> Dependency {
    Dependency::new(Kind::FederatedCluster, cluster.to_string())
}

/// Logs an error that `Databases` has reported already, and waits before a retry.
async fn pause_after(report: &Report) {
    tracing::debug!(code = report.cause().code, "{report}");
    tokio::time::sleep(RETRY_PAUSE).await;
}

/// A gateway's last search for rows that its router did not write.
struct Discovery {
    map: Arc<PartitionMap>,
    view: Arc<View>,
    /// The earlier searches with this map and view.
    rounds: u32,
    next: Instant,
}

/// The gateway of one database.
pub(super) struct Gateway {
    pub(super) federation: Federation,
    pub(super) database: DatabaseName,
    pub(super) routes: Routes,
    workers: Mutex<HashMap<(ClusterId, Job), Arc<Worker>>>,
    /// Workers that wait for their task. `workers` bounds the queue.
    started: mpsc::UnboundedSender<Arc<Worker>>,
    backlog: Mutex<Backlog>,
    over_quota: ExpiringCache<(ClusterId, ConversationId), ()>,
}

impl Gateway {
    fn new(
        federation: &Federation,
        database: &DatabaseName,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<Arc<Worker>>) {
        let (started, receiver) = mpsc::unbounded_channel();
        let gateway = Self {
            federation: federation.clone(),
            database: database.clone(),
            routes: Routes::new(federation),
            workers: Mutex::default(),
            started,
            backlog: Mutex::default(),
            over_quota: ExpiringCache::new(OVER_QUOTA_MAX, OVER_QUOTA_PAUSE),
        };
        (Arc::new(gateway), receiver)
    }

    async fn run(self: Arc<Self>, started: mpsc::UnboundedReceiver<Arc<Worker>>) {
        tokio::join!(
            router::route_events(&self),
            router::route_states(&self),
            self.run_workers(started),
            self.discover(),
            self.count_backlog(),
        );
    }

    pub(super) fn queue(&self, peer: OwedPeer) -> Queue {
        Queue {
            databases: Arc::clone(&self.federation.runtime.databases),
            database: self.database.clone(),
            peer,
        }
    }

    /// Wakes or starts a worker. Its rows must be committed.
    fn wake(&self, cluster: ClusterId, job: Job) {
        let mut workers = self.workers.lock();
        let worker = workers.entry((cluster, job)).or_insert_with(|| {
            let worker = Arc::new(Worker::new(cluster, job));
            drop(self.started.send(Arc::clone(&worker)));
            worker
        });
        worker.wake();
    }

    /// Removes a worker that has found no rows. Returns `false` if it was woken since it looked.
    fn retire(&self, worker: &Worker) -> bool {
        let mut workers = self.workers.lock();
        !worker.was_woken() && workers.remove(&(worker.cluster, worker.job)).is_some()
    }

    /// Returns `false` for a cluster whose events wait for a connection.
    fn is_reachable(&self, cluster: ClusterId) -> bool {
        let workers = self.workers.lock();
        !workers
            .get(&(cluster, Job::Events))
            .is_some_and(|worker| worker.is_down())
    }

    #[crate::boxed]
    async fn run_workers(self: &Arc<Self>, mut started: mpsc::UnboundedReceiver<Arc<Worker>>) {
        let mut tasks = JoinSet::new();
        loop {
            tokio::select! {
                Some(worker) = started.recv() => drop(tasks.spawn(worker.run(Arc::clone(self)))),
                Some(result) = tasks.join_next() => resume_panic(result).unwrap_or_default(),
            }
        }
    }

    /// Takes over the rows of an earlier gateway and of ranges that have moved here, and drops expired rows.
    #[crate::boxed]
    async fn discover(&self) {
        Periodic::new(
            &self.federation.runtime.health,
            "federation discovery",
            RETRY_PAUSE,
        )
        .subject(&self.database)
        .run_with(None, |last, _| self.discover_if_due(last))
        .await;
    }

    #[crate::boxed]
    async fn discover_if_due(&self, last: &mut Option<Discovery>) -> Result<(), Report> {
        let map = self.federation.runtime.databases.map();
        let view = self.federation.runtime.view.load_full();
        last.take_if(|last| !Arc::ptr_eq(&last.map, &map) || last.view.hash() != view.hash());
        let rounds = match last {
            Some(last) if Instant::now() < last.next => return Ok(()),
            Some(last) => last.rounds.saturating_add(1),
            None => 0,
        };
        self.discover_once().await?;
        let next = Instant::now() + DISCOVERY_INTERVAL.delay(rounds);
        *last = Some(Discovery {
            map,
            view,
            rounds,
            next,
        });
        Ok(())
    }

    #[crate::boxed]
    async fn discover_once(&self) -> Result<(), Report> {
        let databases = &self.federation.runtime.databases;
        databases.purge_owed(&self.database, OwedPeer::Router).await?;
        for cluster in databases.owed_clusters(&self.database).await? {
            let queue = self.queue(OwedPeer::Cluster(cluster));
            databases.purge_owed(&self.database, queue.peer).await?;
            for job in [Job::Events, Job::States] {
                for kind in job.kinds() {
                    let is_running = self.workers.lock().contains_key(&(cluster, job));
                    if expire(&queue, *kind).await? && !is_running {
                        self.wake(cluster, job);
                    }
                }
            }
        }
        Ok(())
    }

    #[crate::boxed]
    async fn count_backlog(&self) {
        let runtime = &self.federation.runtime;
        let count = || async {
            let backlog = runtime.databases.total_backlog(&self.database).await?;
            *self.backlog.lock() = backlog;
            Ok(())
        };
        Periodic::new(&runtime.health, "federation backlog", BACKLOG_INTERVAL)
            .subject(&self.database)
            .pause_factor(COUNTING_SHARE)
            .pause_max(BACKLOG_INTERVAL * 10)
            .run(count)
            .await;
    }
}

/// Drops a page of the rows that have been owed for 30 days; the sweep repairs a cluster that returns later.
/// Returns whether other rows may remain.
async fn expire(queue: &Queue, kind: OwedKind) -> Result<bool, Report> {
    let before_ns = clock::wall_ns() - OWED_FOR_NS;
    let oldest = queue.list(kind, OwedOrder::Oldest(None), 1).await?;
    if oldest.iter().all(|row| row.since_ns >= before_ns) {
        return Ok(!oldest.is_empty());
    }
    let mut rows = queue
        .list(kind, OwedOrder::Oldest(None), MAX_OWED_LISTED as usize)
        .await?;
    let listed = rows.len();
    rows.retain(|row| row.since_ns < before_ns);
    queue.databases.clear_owed(&queue.database, &rows).await?;
    counter(&names::FEDERATION_EXPIRED).add(rows.len() as u64, &[]);
    tracing::info!(
        rows = rows.len(),
        "dropped changes that a cluster has not acknowledged for 30 days"
    );
    Ok(rows.len() < listed || listed >= MAX_OWED_LISTED as usize)
}
