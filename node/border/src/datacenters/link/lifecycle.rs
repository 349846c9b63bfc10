//! Runs on every node: follows the stored record and the configuration, and decides whether the node takes
//! clients.

use super::activation;
use super::nodes::Nodes;
use super::record::Record;
use super::retirement;
use super::storage::{self, Copies};
use super::tls::Tls;
use super::{BorderLink, waiting};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, Severity, node as causes};
use tim_node_runtime::datacenters::{Member, Phase, Topology};
use tim_node_runtime::health::{Component, Effect};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Used while a change of phase is expected.
pub(super) const FAST_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Why the record could not be brought up to date.
#[derive(Debug)]
pub(super) enum SyncError {
    /// A transient error.
    Unavailable(Report),
    /// The databases belong to another data centre. The node must stop.
    Identity(Report),
}

impl BorderLink {
    /// Reads the record for the first time. Call it once the partition map is known, before the node serves.
    ///
    /// # Errors
    /// The databases belong to another data centre.
    #[crate::boxed]
    pub async fn load(&self) -> Result<(), Report> {
        loop {
            match self.sync(|_| {}).await {
                Ok(()) => break,
                Err(SyncError::Identity(report)) => return Err(report),
                Err(SyncError::Unavailable(report)) => self.refuse_clients(report),
            }
            sleep(FAST_POLL_INTERVAL).await;
        }
        self.loaded.send_replace(true);
        Ok(())
    }

    /// Returns only if the node must stop.
    #[crate::boxed]
    pub(super) async fn follow(&self) -> Report {
        let mut logged = None;
        loop {
            self.reload_key();
            // Before the record is read: rows that a join has copied must not count as the cluster's own.
            let holds_data = match self.data_centers().phase() {
                Phase::Inactive => storage::holds_data(&self.border.runtime.databases).await,
                _ => None,
            };
            let is_current = match self.sync(|_| {}).await {
                Err(SyncError::Identity(report)) => return report,
                synced => synced.is_ok(),
            };
            let topology = self.data_centers().topology();
            let interval = match (self.retirement(&topology), topology.phase) {
                (Some(report), _) => self.refuse_clients_for(report),
                (None, Phase::Inactive) => match holds_data.filter(|_| is_current) {
                    Some(holds_data) => self.while_inactive(&topology, holds_data, &mut logged).await,
                    None => FAST_POLL_INTERVAL,
                },
                (None, Phase::Joining) => {
                    self.refuse_clients_for(waiting("copying from another data centre"))
                }
                (None, Phase::Syncing) => {
                    self.refuse_clients_for(waiting("catching up with the other data centres"))
                }
                (None, Phase::Active) => {
                    self.admit_clients(None);
                    self.open_for_joins(&topology).await;
                    let is_settled = topology
                        .peers
                        .iter()
                        .all(|peer| topology.joinable.contains(&peer.number));
                    if is_settled {
                        POLL_INTERVAL
                    } else {
                        FAST_POLL_INTERVAL
                    }
                }
            };
            sleep(interval).await;
        }
    }

    /// A cluster that already has users keeps serving them. An empty one must stay empty, in case it has to
    /// join.
    #[crate::boxed]
    async fn while_inactive(
        &self,
        topology: &Topology,
        holds_data: bool,
        logged: &mut Option<Report>,
    ) -> Duration {
        let control = self.control.borrow().clone();
        let nodes = Nodes::poll(&self.border.runtime, &control).await;
        let links: Vec<_> = topology
            .peers
            .iter()
            .map(|peer| self.data_centers().link(peer.number))
            .collect();
        let obstacle = match (
            activation::decide(topology, &links, holds_data),
            nodes.obstacle(topology.own.number),
        ) {
            (Err(report), _) => report,
            (Ok(_), Some(obstacle)) => waiting(obstacle),
            (Ok(activation), None) => {
                if control.is_leader && self.activate(activation).await {
                    return Duration::ZERO;
                }
                waiting("waiting for the control group's leader to enable replication")
            }
        };
        // A rolling update would stall if the first node with the section stayed unready.
        if !holds_data && !nodes.has_unconfigured() {
            return self.refuse_clients_for(obstacle);
        }
        let is_refused = *obstacle.cause() == causes::DATA_CENTER_NOT_EMPTY;
        if !is_refused && logged.as_ref() != Some(&obstacle) {
            tracing::info!("not replicating yet: {}", obstacle.observed());
            *logged = Some(obstacle.clone());
        }
        self.admit_clients(is_refused.then_some(obstacle));
        if is_refused {
            POLL_INTERVAL
        } else {
            FAST_POLL_INTERVAL
        }
    }

    /// Merges the databases' copies, `change` and the configuration, stores the result, and publishes it on
    /// this node.
    #[crate::boxed]
    pub(super) async fn sync(
        &self,
        change: impl FnOnce(&mut Option<Record>) + Send + '_,
    ) -> Result<(), SyncError> {
        let runtime = &self.border.runtime;
        let config = self.config.load_full();
        let mut known = self.record.lock().await;
        let copies = Copies::read(&runtime.databases)
            .await
            .map_err(SyncError::Unavailable)?;
        let mut wanted = copies
            .merged()
            .into_iter()
            .chain(known.clone())
            .reduce(Record::merge);
        // Without all copies, a record that was not found may still exist.
        if wanted.is_some() || copies.is_complete {
            change(&mut wanted);
        }
        let topology = match wanted {
            None => Topology::new(
                self.data_centers().number(),
                config.members.iter().map(Member::from).collect(),
            ),
            Some(mut record) => {
                record.check_identity(&config).map_err(SyncError::Identity)?;
                record.restored = record.restored.max(storage::restored_epoch(&runtime.databases));
                let conflict = retirement::adopt(&self.border, &mut record, &config);
                runtime
                    .health
                    .observe(Component::DataCenterMembers, Effect::Told, conflict);
                if copies.replace(&record).await {
                    let stored = Copies::read(&runtime.databases)
                        .await
                        .map_err(SyncError::Unavailable)?
                        .merged();
                    let stored = stored.filter(|stored| stored.clone().merge(record.clone()) == *stored);
                    let failed = || SyncError::Unavailable(waiting("cannot write the table tim_data_center"));
                    record = stored.ok_or_else(failed)?;
                }
                let is_first_retired = record.members.values().next().is_some_and(|first| first.retired);
                let is_after_succession = is_first_retired && self.wants_majority(&record);
                known.insert(record).topology(&config).map(|topology| Topology {
                    is_after_succession,
                    ..topology
                })
            }
        };
        if let Some(topology) = topology.filter(|topology| *topology != *self.data_centers().topology()) {
            if topology.phase != self.data_centers().phase() {
                if self.data_centers().phase() == Phase::Inactive {
                    self.reload_account_rule().await.map_err(SyncError::Unavailable)?;
                }
                tracing::info!(phase = topology.phase.name(), "this data centre changed phase");
            }
            if let Some(settled) = topology.electorates.settled()
                && self.data_centers().topology().electorates.settled() != Some(settled)
            {
                tracing::info!(
                    "accounts are created by a majority of {} data centres",
                    settled.voters.len()
                );
            }
            self.configure_store(&topology);
            self.data_centers().set_topology(topology);
        }
        Ok(())
    }

    pub(super) fn configure_store(&self, topology: &Topology) {
        self.border
            .runtime
            .databases
            .store()
            .set_topology(tim_store::replication::Topology {
                own: topology.own.number,
                peers: topology.peers.iter().map(|peer| peer.number).collect(),
                is_active: topology.phase != Phase::Inactive,
            });
    }

    fn retirement(&self, topology: &Topology) -> Option<Report> {
        if topology.own.retired {
            let observed = format!("{} is retired in its own member list", topology.own.name);
            return Some(Report::new(&causes::DATA_CENTER_RETIRED, observed));
        }
        let (by, report) = self.retired_by.lock().clone()?;
        topology.peer(by).map(|_| report)
    }

    /// An unusable file admits no new links: the edit that broke it may also have revoked a key.
    fn reload_key(&self) {
        let previous = self.tls.load_full();
        let loaded = Tls::load(&self.config.load(), Result::as_ref(&previous).ok());
        let error = loaded.as_ref().err().cloned();
        self.border
            .runtime
            .health
            .observe(Component::LinkKey, Effect::Told, error);
        self.tls.store(Arc::new(loaded));
        self.share_tickets();
    }

    pub(super) fn share_tickets(&self) {
        let tickets = Result::as_ref(&self.tls.load_full())
            .map(|tls| Arc::clone(&tls.tickets))
            .unwrap_or_default();
        self.data_centers().tickets.store(tickets);
    }

    pub(super) fn refuse_clients(&self, report: Report) {
        self.data_centers().set_admits_clients(false);
        self.border
            .runtime
            .health
            .raise(Component::DataCenter, Effect::NotReady, report);
    }

    /// As [`Self::refuse_clients`]. Returns how long to wait before the next check.
    fn refuse_clients_for(&self, report: Report) -> Duration {
        let needs_action = report.cause().severity == Severity::Stays;
        self.refuse_clients(report);
        if needs_action {
            POLL_INTERVAL
        } else {
            FAST_POLL_INTERVAL
        }
    }

    fn admit_clients(&self, problem: Option<Report>) {
        self.data_centers().set_admits_clients(true);
        self.border
            .runtime
            .health
            .observe(Component::DataCenter, Effect::Told, problem);
    }
}
