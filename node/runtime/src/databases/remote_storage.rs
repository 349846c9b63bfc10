//! The disk quotas for other clusters. Every write of their data reserves its space here first.

use super::Databases;
use super::forward::forward;
use crate::expiring::ExpiringCache;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::id::{ConversationId, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_federation::{
    Address, ClusterId, Full, Ledger, Payer, Source, StorageLimits, StorageQuota, StorageUsage,
};
use tim_store::remote_usage::{self, RemoteRecord};
use tim_telemetry::{attribute, counter, names};
use tokio::sync::watch;

/// How long a reservation waits for the node's first measurement.
const FIRST_MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_mins(1);
const LARGEST_MAX: usize = 100;

/// The usage of a cluster, or of one account or conversation at it.
#[derive(Debug, Clone)]
pub struct Consumer {
    pub cluster: String,
    pub account: Option<String>,
    pub conversation: Option<String>,
    pub bytes: u64,
}

/// The result of a measurement.
#[derive(Debug, Clone, Default)]
pub struct RemoteUsage {
    pub limits: StorageLimits,
    pub total: u64,
    /// The 100 largest, largest first.
    pub peers: Vec<Consumer>,
    /// The 100 largest, largest first.
    pub accounts: Vec<Consumer>,
}

/// One node's share of the quotas.
pub struct RemoteStorage {
    ledger: Arc<Mutex<Ledger>>,
    usage: watch::Sender<Option<RemoteUsage>>,
    /// The codes that were logged recently.
    warned: ExpiringCache<&'static str, ()>,
}

impl std::fmt::Debug for RemoteStorage {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("RemoteStorage").finish_non_exhaustive()
    }
}

impl Default for RemoteStorage {
    fn default() -> Self {
        Self {
            ledger: Arc::default(),
            usage: watch::Sender::new(None),
            warned: ExpiringCache::new(8, WARNING_INTERVAL),
        }
    }
}

/// Reserved space. Drop it after the commit: it then counts until a measurement includes it.
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    ledger: Arc<Mutex<Ledger>>,
    payer: Payer,
    bytes: u64,
    is_stored: bool,
}

impl Reservation {
    /// Returns the space at once, because nothing was stored.
    pub fn cancel(mut self) {
        self.is_stored = false;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.ledger.lock().settle(self.payer, self.bytes, self.is_stored);
    }
}

impl RemoteStorage {
    /// Returns a receiver of the measurements; `None` before the first.
    pub fn usage(&self) -> watch::Receiver<Option<RemoteUsage>> {
        self.usage.subscribe()
    }

    /// Returns whether the total quota is used up.
    pub fn is_full(&self) -> bool {
        self.ledger.lock().is_full()
    }

    /// Returns whether, at the last measurement, a cluster's messages had filled its quota or the total.
    pub fn is_full_for(&self, cluster: ClusterId) -> bool {
        let cluster = cluster.to_string();
        self.usage.borrow().as_ref().is_some_and(|usage| {
            let own = usage.peers.iter().find(|peer| peer.cluster == cluster);
            StorageLimits::is_nearly_full(own.map_or(0, |own| own.bytes), usage.limits.peer)
                || StorageLimits::is_nearly_full(usage.total, usage.limits.total)
        })
    }

    /// Counts and logs a refusal. The report names the quota but not the usage, so it may be sent to the
    /// cluster.
    pub fn refusal(&self, cluster: ClusterId, Full(quota): Full) -> Report {
        let label = [attribute(&names::FEDERATION_QUOTA, quota.label())];
        counter(&names::FEDERATION_STORAGE_REFUSED).add(1, &label);
        let key = match quota {
            StorageQuota::Account(_) => "stored_bytes_per_account",
            StorageQuota::Peer(_) => "stored_bytes_per_peer",
            StorageQuota::Total => "stored_bytes_total",
        };
        let observed = format!("federation.limits.{key} is reached");
        let report = Report::new(&causes::REMOTE_STORAGE_FULL, observed);
        self.warn(cluster, &report);
        report
    }

    /// Counts and logs a cluster's response if it is a quota refusal. Returns whether it is.
    pub fn note_refusal_by(&self, cluster: ClusterId, reason: &str) -> bool {
        let Some(observed) = reason.strip_prefix(causes::REMOTE_STORAGE_FULL.code) else {
            return false;
        };
        counter(&names::FEDERATION_STORAGE_REFUSED_BY_PEER).add(1, &[]);
        let observed = format!("the cluster answered {:?}", observed.trim());
        self.warn(cluster, &Report::new(&causes::PEER_STORAGE_FULL, observed));
        true
    }

    fn warn(&self, cluster: ClusterId, report: &Report) {
        let code = report.cause().code;
        self.warned
            .get_with(code, || tracing::warn!(code, %cluster, "{report}"));
    }
}

forward! {
    pub fn uncounted_conversations(from: Slot) -> (Vec<ConversationId>, Slot)
        => remote_usage::uncounted_conversations, read_slot(from);
}

impl Databases {
    /// Reserves space for data of another cluster. Content cannot use the last sixteenth of a quota.
    ///
    /// It fails if the node has not measured the usage yet.
    #[crate::boxed]
    pub async fn reserve_remote(
        &self,
        payer: Payer,
        bytes: u64,
        is_content: bool,
    ) -> Result<Result<Reservation, Full>, Report> {
        let storage = &self.remote_storage;
        if bytes > 0 {
            let mut usage = storage.usage();
            let measured = async { usage.wait_for(Option::is_some).await.is_ok() };
            if tokio::time::timeout(FIRST_MEASUREMENT_TIMEOUT, measured).await != Ok(true) {
                let observed = "the node is still measuring the data of other clusters";
                return Err(Report::new(&causes::STARTING, observed));
            }
            if let Err(full) = storage.ledger.lock().reserve(payer, bytes, is_content) {
                return Ok(Err(full));
            }
        }
        Ok(Ok(Reservation {
            ledger: Arc::clone(&storage.ledger),
            payer,
            bytes,
            is_stored: bytes > 0,
        }))
    }

    /// Sets the size of records in one slot, before they are written. Only their growth needs space, so it is
    /// safe to repeat.
    #[crate::boxed]
    pub async fn charge_remote(
        &self,
        records: &[RemoteRecord],
        payer: Payer,
        bytes: u64,
    ) -> Result<(), Report> {
        let Some(first) = records.first() else {
            return Ok(());
        };
        let charges = self
            .at_slot(first.slot(), false, |database, epoch| async move {
                remote_usage::charges(&database, epoch, records).await
            })
            .await?;
        let mut changed = Vec::new();
        let mut growth = 0;
        for (record, before) in records.iter().zip(charges).filter(|(_, before)| *before != bytes) {
            changed.push(*record);
            growth += bytes.saturating_sub(before);
        }
        if changed.is_empty() {
            return Ok(());
        }
        let reserved = self.reserve_remote(payer, growth, false).await?;
        let _reservation = reserved.map_err(|full| self.remote_storage.refusal(payer.peer, full))?;
        let changed = &changed;
        self.at_slot(first.slot(), true, |database, epoch| async move {
            remote_usage::set_charges(&database, epoch, changed, payer, bytes).await
        })
        .await
    }

    /// Sums the usage in all databases. `nodes` share the free space until the next call.
    #[crate::boxed]
    pub async fn measure_remote_storage(&self, limits: StorageLimits, nodes: usize) -> Result<(), Report> {
        let storage = &self.remote_storage;
        storage.ledger.lock().begin_measurement(limits, nodes);
        let mut from = Slot(0);
        let mut usage = StorageUsage::default();
        let mut result = Ok(());
        while from.0 < SLOT_COUNT {
            let page = self.at_slot(from, false, move |database, epoch| async move {
                remote_usage::page(&database, epoch, from).await
            });
            let page = match page.await {
                Ok(page) => page,
                Err(report) => {
                    from = self.map().end_of(from);
                    result = Err(report);
                    continue;
                }
            };
            for (payer, bytes) in page.usage {
                usage.add(payer, bytes);
            }
            from = page.until;
        }
        let largest =
            |label| Vec::from_iter(usage.largest(label, LARGEST_MAX).into_iter().filter_map(consumer));
        let summary = RemoteUsage {
            limits,
            total: usage.get(StorageQuota::Total),
            peers: largest("peer"),
            accounts: largest("account"),
        };
        storage.ledger.lock().finish_measurement(usage, result.is_ok());
        if result.is_ok() || storage.usage.borrow().is_none() {
            storage.usage.send_replace(Some(summary));
        }
        result
    }

    /// See [`tim_store::remote_usage::count_older_events`].
    #[crate::boxed]
    pub async fn count_older_events(
        &self,
        conversation: &ConversationId,
        after: Option<[u8; 16]>,
    ) -> Result<Option<[u8; 16]>, Report> {
        let logs = self.signed_logs(&[*conversation]).await?;
        let names = Vec::from_iter(logs.into_iter().flatten().map(|log| log.name));
        let holders = self.holders(&names).await?;
        let participants = holders.iter().flat_map(|holders| &holders.participants);
        let addresses: Vec<Address> = participants.map(|one| one.address).collect();
        let hosted = &self.hosted_among(&addresses).await?;
        self.at(&conversation.0, true, |database, epoch| async move {
            remote_usage::count_older_events(&database, epoch, conversation, hosted, after).await
        })
        .await
    }

    /// Returns the addresses that a local account owns.
    pub(super) async fn hosted_among(&self, addresses: &[Address]) -> Result<Vec<Address>, Report> {
        let hosts = self.hosts(addresses).await?.into_iter().flatten();
        let hosted = hosts.filter(|host| host.hosting.is_some());
        Ok(hosted.map(|host| host.record.address).collect())
    }
}

fn consumer((quota, bytes): (StorageQuota, u64)) -> Option<Consumer> {
    let (cluster, source) = match quota {
        StorageQuota::Account(payer) => (payer.peer, Some(payer.source)),
        StorageQuota::Peer(cluster) => (cluster, None),
        StorageQuota::Total => return None,
    };
    let (account, conversation) = match source {
        Some(Source::Account(address)) => (Some(address.to_string()), None),
        Some(Source::Conversation(id)) => (None, Some(id.to_string())),
        None => (None, None),
    };
    Some(Consumer {
        cluster: cluster.to_string(),
        account,
        conversation,
        bytes,
    })
}
