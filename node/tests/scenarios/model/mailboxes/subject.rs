//! The real nodes of one mailbox history, and their faults.

use super::action::{Site, Topology};
use super::model::{BYTES_MAX, DAY, ENTRIES_MAX, ENTRY_DAYS, IDLE_DAYS, PERIOD_DAYS, TOKENS_PER_DAY};
use crate::model::checker::{Checked, POLL_INTERVAL, Violation, check};
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::repartition;
use crate::support::virtual_time::WallClock;
use crate::support::{TestCluster, Wait, operator};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};
use tim_core::id::{DataCenterNumber, Epoch};
use tim_core::mailbox::{Context, Limits, Operation};
use tim_environment::clock::Clock as _;
use tim_proto::control::v1::{
    RepartitionOperation, RepartitionPhase, StartRepartitionRequest, UpdateRepartitionRequest,
};
use tim_store::owed::{self, OwedKind, OwedOrder, OwedQuery};
use tim_store::{Database, mailbox, replication};
use tokio::time::sleep;

pub(super) const ACCOUNT: &str = "alice";
/// A node's first expiry scan has ended this long after its start.
const FIRST_SCAN: Duration = Duration::from_secs(92);

/// How the limits on age are applied after days have passed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expiry {
    /// The test, with the store's calls that a node's scan makes.
    Direct,
    /// The nodes' first scan after a restart, which takes seconds of real time.
    Scan,
}

enum Nodes {
    Cluster(Box<TestCluster>),
    DataCenters(Deployment),
}

pub(super) struct Subject {
    topology: Topology,
    nodes: Nodes,
    /// By cluster: the database that serves all slots but the first.
    serving: Vec<(Database, Epoch)>,
    n_moves: [usize; 2],
    /// The model's day 0, in days from the Unix epoch.
    pub(super) first_day: u32,
    /// The clock offset that sets the clocks to noon of that day.
    first_step: i64,
}

fn prepare(nodes: usize, clock_step: i64) -> TestCluster {
    let mut cluster = TestCluster::prepare(nodes, &["d0", "d1"]);
    cluster.extra = format!(
        "[partitioning]\nlayout = [{{ from = 0, database = \"d0\" }}]\n[mailboxes]\ntokens_per_day = {TOKENS_PER_DAY}\n\
         entries_max = {ENTRIES_MAX}\nbytes_max = {BYTES_MAX}\nentry_days = {ENTRY_DAYS}\nidle_days = {IDLE_DAYS}\n\
         [storage.retention]\nclock_grace_seconds = 0\n"
    );
    (cluster.nodes.iter()).for_each(|node| node.clock_step.store(clock_step, Ordering::Relaxed));
    cluster
}

fn number(cluster: usize) -> DataCenterNumber {
    DataCenterNumber(cluster as u8 + 1)
}

impl Subject {
    pub(super) async fn start(topology: Topology) -> Self {
        let now = WallClock(Duration::ZERO, Arc::default()).now();
        let now = now.duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
        let first_day = ((now / DAY) as u32 + 1).next_multiple_of(PERIOD_DAYS);
        let first_step = i64::from(first_day) * DAY + DAY / 2 - now;
        let nodes = if topology == Topology::Cluster {
            let mut cluster = prepare(2, first_step);
            cluster.run_all().await;
            Nodes::Cluster(Box::new(cluster))
        } else {
            let mut deployment = Deployment::default();
            topology
                .clusters()
                .for_each(|_| _ = deployment.adopt(prepare(1, first_step)));
            deployment.run_all().await;
            Nodes::DataCenters(deployment)
        };
        let mut subject = Self {
            topology,
            nodes,
            serving: Vec::new(),
            n_moves: [0; 2],
            first_day,
            first_step,
        };
        for site in [0, 1] {
            subject.await_ready(site).await;
        }
        for cluster in topology.clusters() {
            let serving = subject.open(cluster).await;
            subject.serving.push(serving);
        }
        subject.cluster(0).register(0, ACCOUNT).await;
        if topology == Topology::DataCenters {
            subject.await_shipped(OwedKind::Account).await.unwrap();
        }
        subject
    }

    pub(super) fn cluster(&self, site: Site) -> &TestCluster {
        match &self.nodes {
            Nodes::Cluster(cluster) => cluster,
            Nodes::DataCenters(deployment) => &deployment[site],
        }
    }

    fn cluster_mut(&mut self, site: Site) -> &mut TestCluster {
        match &mut self.nodes {
            Nodes::Cluster(cluster) => cluster,
            Nodes::DataCenters(deployment) => &mut deployment[site],
        }
    }

    /// Returns a site's index in its cluster.
    fn node(&self, site: Site) -> usize {
        site - self.topology.cluster(site)
    }

    pub(super) fn client_port(&self, site: Site) -> u16 {
        self.cluster(site).nodes[self.node(site)].client_port
    }

    async fn open(&self, cluster: usize) -> (Database, Epoch) {
        let topology = (self.topology == Topology::DataCenters).then(|| replication::Topology {
            own: number(cluster),
            peers: vec![number(1 - cluster)],
            is_active: true,
        });
        Databases::with_topology(self.cluster(cluster), topology)
            .await
            .at(b"any")
    }

    async fn await_ready(&self, site: Site) {
        let cluster = self.cluster(site);
        let node = self.node(site);
        cluster.ready(node).await;
        cluster.see_each_other(cluster.nodes.len()).await;
    }

    pub(super) fn kill(&mut self, site: Site) {
        let node = self.node(site);
        self.cluster_mut(site).kill(node);
    }

    pub(super) async fn restart(&mut self, site: Site) {
        let node = self.node(site);
        self.cluster_mut(site).spawn(node);
        self.await_ready(site).await;
    }

    pub(super) async fn set_cut(&self, is_cut: bool) {
        let Nodes::DataCenters(deployment) = &self.nodes else {
            panic!("a cluster has no link")
        };
        if is_cut {
            deployment.cut(EAST, WEST);
        } else {
            deployment.heal(EAST, WEST);
        }
        // The proxies run on this runtime.
        sleep(POLL_INTERVAL).await;
    }

    /// Waits until each data centre has had its changes acknowledged by the other.
    pub(super) async fn await_shipped(&self, kind: OwedKind) -> Checked {
        let mut wait = Wait::start();
        for (cluster, (database, _)) in self.serving.iter().enumerate() {
            let query = || OwedQuery {
                peer: number(1 - cluster),
                kind,
                order: OwedOrder::Oldest(None),
                limit: 1,
            };
            while !owed::list(database, query()).await.unwrap().is_empty() {
                check!(
                    wait.continues(),
                    "convergence",
                    "data centre {cluster} does not ship"
                );
                sleep(3 * POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Sets all clocks to a day of the model, and applies the limits on age.
    pub(super) async fn skip_to(&mut self, day: u32, expiry: Expiry) {
        for site in [0, 1] {
            let clock = &self.cluster(site).nodes[self.node(site)].clock_step;
            clock.store(self.first_step + i64::from(day) * DAY, Ordering::Relaxed);
        }
        if expiry == Expiry::Scan {
            for site in [0, 1] {
                self.kill(site);
                self.restart(site).await;
            }
            return self.cluster(0).advance(FIRST_SCAN).await;
        }
        let context = Context {
            origin: 0,
            today: self.first_day + day,
            started_seconds: 0,
            limits: Limits {
                bytes: BYTES_MAX as u64,
                entries: ENTRIES_MAX as u32,
                entry_days: ENTRY_DAYS,
                idle_days: IDLE_DAYS,
            },
        };
        for (database, epoch) in &self.serving {
            let all = mailbox::scan(database, None).await.unwrap().mailboxes;
            for (id, _) in all.iter().filter(|(_, mailbox)| mailbox.needs_expiry(&context)) {
                let changes = [((*id, Operation::Expire), *epoch)];
                mailbox::change(database, &changes, &context, None).await.unwrap();
            }
        }
    }

    fn operation_id(&self, site: Site) -> String {
        format!("move-{}", self.n_moves[self.topology.cluster(site)])
    }

    /// Moves all slots but the first to `d1`, or back, and stops before the cutover.
    pub(super) async fn start_move(&self, site: Site) {
        let mut request = StartRepartitionRequest {
            operation_id: self.operation_id(site),
            operation: RepartitionOperation::Merge.into(),
            from: 1,
            manual_cutover: true,
            write_pause_max_ms: 60_000,
            ..Default::default()
        };
        if self.n_moves[self.topology.cluster(site)].is_multiple_of(2) {
            request.operation = RepartitionOperation::Split.into();
            request.from = 0;
            request.at = 1;
            request.target_database = "d1".to_owned();
        }

        let mut control = operator::connect(self.cluster(site), 0).await;
        let mut wait = Wait::start();
        // The control group may be electing a leader.
        while let Some(code) = repartition::start(&mut control, request.clone()).await {
            assert!(wait.continues(), "{code}");
            sleep(5 * POLL_INTERVAL).await;
        }
        repartition::until(&mut control, &request.operation_id, |found| {
            found.phase() == RepartitionPhase::ReadyToCutOver
        })
        .await;
    }

    pub(super) async fn finish_move(&mut self, site: Site) {
        let request = UpdateRepartitionRequest {
            operation_id: self.operation_id(site),
            approved: true,
            ..Default::default()
        };
        let mut control = operator::connect(self.cluster(site), 0).await;
        let mut wait = Wait::start();
        while let Some(cause) = control
            .update_repartition(request.clone())
            .await
            .unwrap()
            .into_inner()
            .cause
        {
            assert!(wait.continues(), "{cause:?}");
            sleep(5 * POLL_INTERVAL).await;
        }
        repartition::until(&mut control, &request.operation_id, |found| {
            found.phase() == RepartitionPhase::Succeeded
        })
        .await;
        let cluster = self.topology.cluster(site);
        self.n_moves[cluster] += 1;
        self.serving[cluster] = self.open(cluster).await;
    }

    /// Counts a cluster's mailbox rows, entry rows and entry bytes, without the store's code.
    pub(super) fn count_rows(&self, cluster: usize) -> [usize; 3] {
        let data = self.cluster(cluster).directory.path().join("data");
        [
            "SELECT COUNT(*) FROM tim_mailbox",
            "SELECT COUNT(*) FROM tim_mailbox_entry",
            "SELECT COALESCE(SUM(size), 0) FROM tim_mailbox_entry",
        ]
        .map(|sql| crate::support::sqlite::sum(&data, sql))
    }
}
