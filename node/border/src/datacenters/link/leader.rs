//! The jobs of the control group's leader: activation, the initial copy, catching up, handovers, and cleaning
//! up after retirements.

use super::BorderLink;
use super::activation::Activation;
use super::lifecycle::FAST_POLL_INTERVAL;
use super::nodes::Nodes;
use super::record::Record;
use crate::datacenters::{join, sweep};
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::backoff::Backoff;
use tim_core::id::DataCenterNumber;
use tim_node_runtime::datacenters::{Phase, Topology};
use tim_node_runtime::periodic::Periodic;
use tokio::time::sleep;

/// Nodes learn of a retirement at different times, so its owed rows are dropped repeatedly, at doubling
/// intervals.
const CLEANUP_INTERVAL: Backoff = Backoff::from_millis(2_000, 600_000);

impl BorderLink {
    /// Stores the first record. Call it only when every node is configured. Returns whether it succeeded.
    pub(super) async fn activate(&self, activation: Activation) -> bool {
        let own = self.data_centers().own();
        let first = match activation {
            Activation::Found => Record::founding(&own, rand::random(), self.config.load().resync),
            Activation::Join(deployment) => Record::joining(&own, deployment),
        };
        let _ = self.sync(|record| *record = record.take().or(Some(first))).await;
        self.data_centers().phase() != Phase::Inactive
    }

    /// Records the peers to which every node now marks changes as owed. A copy that began earlier could miss
    /// some.
    #[crate::boxed]
    pub(super) async fn open_for_joins(&self, topology: &Topology) {
        let control = self.control.borrow().clone();
        let mut peers: Vec<_> = topology.peers.iter().map(|peer| peer.number).collect();
        peers.retain(|peer| !topology.joinable.contains(peer));
        if peers.is_empty() || !control.is_leader {
            return;
        }
        let nodes = Nodes::poll(&self.border.runtime, &control).await;
        peers.retain(|peer| nodes.all_replicate_to(*peer));
        let change = |record: &mut Option<Record>| {
            for (number, member) in record.iter_mut().flat_map(|record| &mut record.members) {
                member.joinable |= peers.iter().any(|peer| peer.0 == *number);
            }
        };
        // The next poll repeats it after a failure.
        let _ = self.sync(change).await;
    }

    /// Runs the long jobs while this node leads. Never returns.
    #[crate::boxed]
    pub(super) async fn lead(&self) {
        let mut control = self.control.clone();
        while control.wait_for(|status| status.is_leader).await.is_ok() {
            tokio::select! {
                _ = async { control.wait_for(|status| !status.is_leader).await.is_ok() } => {}
                () = self.advance() => {}
                () = self.drop_retired() => {}
                () = self.hand_over() => {}
            }
            // The status stops changing when the control group shuts down.
            sleep(FAST_POLL_INTERVAL).await;
        }
        std::future::pending().await
    }

    #[crate::boxed]
    async fn advance(&self) {
        let runtime = &self.border.runtime;
        loop {
            self.data_centers()
                .until_phase(|phase| matches!(phase, Phase::Joining | Phase::Syncing))
                .await;
            let Some(record) = self.record.lock().await.clone() else {
                continue;
            };
            if !record.copied {
                join::run(Arc::clone(runtime)).await;
                self.persist(|record| record.copied = true).await;
                continue;
            }
            let mut changes = self.data_centers().watch();
            tokio::select! {
                // With all peers retired there is nothing to catch up with.
                _ = async { changes.wait_for(|topology| topology.peers.is_empty()).await.is_ok() } => {}
                () = sweep::until_clean(Arc::clone(runtime)) => {}
            }
            self.persist(|stored| {
                stored.synced = stored.synced.max(Some(record.resync));
                stored.caught_up = stored.caught_up.max(record.restored);
            })
            .await;
        }
    }

    pub(super) async fn persist(&self, change: impl Fn(&mut Record) + Sync) {
        let apply = |record: &mut Option<Record>| record.iter_mut().for_each(&change);
        while self.sync(apply).await.is_err() {
            sleep(FAST_POLL_INTERVAL).await;
        }
    }

    #[crate::boxed]
    async fn drop_retired(&self) {
        Periodic::new(
            &self.border.runtime.health,
            "retired backlog",
            CLEANUP_INTERVAL.min,
        )
        .woken_by(self.data_centers().watch())
        .run_with(0, |rounds, task| self.drop_owed(rounds, task))
        .await;
    }

    /// `rounds` counts the steps since the topology changed.
    #[crate::boxed]
    async fn drop_owed(&self, rounds: &mut u32, task: &mut Periodic<'_>) -> Result<(), Report> {
        if task.was_woken() {
            *rounds = 0;
        }
        task.set_interval(CLEANUP_INTERVAL.delay(*rounds));
        *rounds = rounds.saturating_add(1);
        let databases = &self.border.runtime.databases;
        let record = self.record.lock().await.clone();
        let mut members = record.map(|record| record.members).unwrap_or_default();
        members.retain(|_, member| member.retired);
        let mut result = Ok(());
        for number in members.into_keys().map(DataCenterNumber) {
            for database in databases.migrated() {
                result = result.and(databases.drop_owed(&database, number).await);
            }
        }
        result
    }
}
