//! Ships one database's rows to one cluster until none is left.

use super::link::ClusterLink;
use super::{Gateway, dependency, pause_after};
use crate::federation::{states, sweep};
use crate::shared::driver::{self, age};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::border::shipping::{Config, Shipper, Window};
use tim_core::id::ConversationId;
use tim_core::mutation::Mutations;
use tim_federation::ClusterId;
use tim_node_runtime::clock;
use tim_store::owed::{MAX_OWED_LISTED, OwedKind, OwedOrder, OwedPeer, Subject};
use tokio::sync::Notify;

/// Rows that remain are retried after a tenth of the newest one's age, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// The limits of each stream. They are lower than between data centres, because a gateway has many peers.
const WINDOW: Window = Window {
    conversations: 256,
    events: 256,
    bytes: 1 << 20,
};

/// The kind of rows that a worker ships.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Job {
    Events,
    /// Cursors and member states.
    States,
}

impl Job {
    pub(super) fn kinds(self) -> &'static [OwedKind] {
        match self {
            Self::Events => &[OwedKind::Conversation],
            Self::States => &[OwedKind::Cursor, OwedKind::MemberState],
        }
    }
}

#[derive(Debug)]
pub(super) struct Worker {
    pub(super) cluster: ClusterId,
    pub(super) job: Job,
    pub(super) wakes: Notify,
    /// Set by each wake, and reset before the worker looks for remaining rows.
    was_woken: AtomicBool,
    /// The last attempt to connect has failed.
    is_down: AtomicBool,
}

impl Worker {
    pub(super) fn new(cluster: ClusterId, job: Job) -> Self {
        Self {
            cluster,
            job,
            wakes: Notify::new(),
            was_woken: AtomicBool::new(false),
            is_down: AtomicBool::new(false),
        }
    }

    pub(super) fn wake(&self) {
        self.was_woken.store(true, Ordering::SeqCst);
        self.wakes.notify_one();
    }

    pub(super) fn was_woken(&self) -> bool {
        self.was_woken.load(Ordering::SeqCst)
    }

    pub(super) fn is_down(&self) -> bool {
        self.is_down.load(Ordering::Relaxed)
    }

    #[crate::boxed]
    pub(super) async fn run(self: Arc<Self>, gateway: Arc<Gateway>) {
        loop {
            if let Err(report) = self.ship(&gateway).await {
                pause_after(&report).await;
            }
            self.was_woken.store(false, Ordering::SeqCst);
            match self.newest_row_ns(&gateway).await {
                Ok(None) if gateway.retire(&self) => return,
                Ok(None) => {}
                Ok(Some(since_ns)) => {
                    let pause = (age(since_ns) / 10).clamp(PAUSE_MIN, PAUSE_MAX);
                    if self.is_down() {
                        tokio::time::sleep(PAUSE_MIN).await;
                    }
                    let _ = tokio::time::timeout(pause, self.wakes.notified()).await;
                }
                Err(report) => pause_after(&report).await,
            }
        }
    }

    #[crate::boxed]
    async fn ship(self: &Arc<Self>, gateway: &Arc<Gateway>) -> Result<(), Report> {
        let network = &gateway.federation.network;
        let cluster = self.cluster;
        let suspicions = &gateway.federation.runtime.suspicions;
        if let Err(error) = suspicions
            .watch(&dependency(cluster), network.channel(cluster), Result::is_err)
            .await
        {
            tracing::debug!(%cluster, %error, "changes stay owed to a cluster");
            let was_down = self.is_down.swap(true, Ordering::Relaxed);
            return match self.job {
                Job::Events => self.avoid(gateway, was_down).await,
                Job::States => Ok(()),
            };
        }
        self.is_down.store(false, Ordering::Relaxed);
        if self.job == Job::States {
            return states::send(gateway, cluster).await;
        }
        let config = Config {
            live: WINDOW,
            backlog: WINDOW,
            // A request stays within a message's limits even if each shipment has the maximum number of
            // heads.
            read_events: 100,
            polls: false,
            relays_rooms: true,
            // A peer slows a sender that exceeds its quota.
            timeout_ms: 30_000,
            ..Config::default()
        };
        // Numbers are not unique. If a third cluster has the peer's, its events are sent only after the peer
        // misses them.
        let own = network.id().number();
        let peer = cluster.number();
        let shipper = Shipper::new(config, own, peer, Mutations::default(), clock::now());
        let queue = gateway.queue(OwedPeer::Cluster(cluster));
        Box::pin(driver::run(shipper, queue, ClusterLink::new(gateway, self))).await;
        Ok(())
    }

    /// Checks whether the users of an unreachable cluster have moved. After its first failure, routes its
    /// rooms around it.
    #[crate::boxed]
    async fn avoid(&self, gateway: &Gateway, was_down: bool) -> Result<(), Report> {
        let queue = gateway.queue(OwedPeer::Cluster(self.cluster));
        let order = OwedOrder::Newest;
        let rows = queue
            .list(OwedKind::Conversation, order, MAX_OWED_LISTED as usize)
            .await?;
        let conversations = rows.into_iter().filter_map(|row| match row.subject {
            Subject::Conversation(conversation) => Some(conversation),
            _ => None,
        });
        let mut rooms: Vec<ConversationId> = Vec::new();
        let routes = gateway
            .routes
            .cached(conversations.collect(), self.cluster)
            .await?;
        for (conversation, route) in routes {
            sweep::refresh_records(&gateway.federation, &route.holders, self.cluster);
            if !was_down && route.state.room.is_some() {
                rooms.push(conversation);
            }
        }
        queue.databases.offer(&rooms, None).await
    }

    /// Returns since when the newest row is owed.
    #[crate::boxed]
    async fn newest_row_ns(&self, gateway: &Gateway) -> Result<Option<i64>, Report> {
        let queue = gateway.queue(OwedPeer::Cluster(self.cluster));
        let mut newest = None;
        for kind in self.job.kinds() {
            let rows = queue.list(*kind, OwedOrder::Newest, 1).await?;
            newest = newest.max(rows.first().map(|row| row.since_ns));
        }
        Ok(newest)
    }
}
