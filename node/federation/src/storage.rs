//! Disk quotas for the data of other clusters: the payer of an event, its cost, and reservations.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tim_core::id::ConversationId;

use crate::signature::encode;
use crate::{Address, Body, ClusterId, Error, Header, Transfer};

/// The keys, encryption overhead and index entries of an event's rows, with and without its entry.
const EVENT_BYTES: usize = 1_024;
const EXPIRED_EVENT_BYTES: usize = 512;
/// Content leaves this fraction of each quota to revocations, blocks and membership changes.
const HEADROOM_DIVISOR: u64 = 16;

/// The subdivision of a cluster's usage. It is stored with postcard, so variants are only added at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Source {
    /// The events that the cluster has signed for this address, and the address's profile and key record.
    Account(Address),
    /// The events that the cluster has only relayed here, and the participants' records.
    Conversation(ConversationId),
}

/// The cluster that has delivered some data, and its source. No cluster can use up another's quotas by naming
/// a false sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Payer {
    pub peer: ClusterId,
    pub source: Source,
}

impl Payer {
    /// Returns the payer of an address's data.
    #[must_use]
    pub fn account(peer: ClusterId, address: Address) -> Self {
        let source = Source::Account(address);
        Self { peer, source }
    }

    /// Returns the payer of a conversation's shared data.
    #[must_use]
    pub fn conversation(peer: ClusterId, id: ConversationId) -> Self {
        let source = Source::Conversation(id);
        Self { peer, source }
    }

    /// Returns the payer of an event that `peer` has delivered.
    #[must_use]
    pub fn of_event(peer: ClusterId, header: &Header) -> Self {
        if header.origin == peer {
            Self::account(peer, header.sender)
        } else {
            Self::conversation(peer, header.conversation().id())
        }
    }

    fn quotas(self) -> [StorageQuota; 3] {
        use StorageQuota::{Account, Peer, Total};
        [Account(self), Peer(self.peer), Total]
    }
}

impl Transfer {
    /// Estimates the database space of the event. Stored sums depend on this function, so it must not change.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        let header = self.header.len();
        (match &self.body {
            // Both are stored for relaying, and again for delivery.
            Body::Present(body) => EVENT_BYTES + 2 * (header + body.len()),
            Body::Erased(proof) => EVENT_BYTES + 2 * header + encode(proof).len(),
            Body::Expired(target) => EXPIRED_EVENT_BYTES + header + target.as_deref().map_or(0, <[u8]>::len),
        }) as u64
    }

    /// Decodes the header of an event that this cluster has verified before.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn stored_header(&self) -> Result<Header, Error> {
        Header::from_stored(&self.header)
    }
}

/// One quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StorageQuota {
    /// The quota of one account or conversation at one cluster.
    Account(Payer),
    /// The quota of one cluster.
    Peer(ClusterId),
    /// The quota of all other clusters together, because keys are free to create.
    Total,
}

impl StorageQuota {
    /// Returns the name of its kind.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Account(_) => "account",
            Self::Peer(_) => "peer",
            Self::Total => "total",
        }
    }
}

/// The size of each [`StorageQuota`] in bytes; 0 for no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StorageLimits {
    /// [`StorageQuota::Account`].
    pub account: u64,
    /// [`StorageQuota::Peer`].
    pub peer: u64,
    /// [`StorageQuota::Total`].
    pub total: u64,
}

impl StorageLimits {
    /// Returns whether a quota is about to refuse content, or does so already.
    #[must_use]
    pub fn is_nearly_full(used: u64, limit: u64) -> bool {
        limit > 0 && used >= limit - 2 * (limit / HEADROOM_DIVISOR)
    }
}

impl StorageLimits {
    fn of(self, quota: StorageQuota) -> Option<u64> {
        let limit = match quota {
            StorageQuota::Account(_) => self.account,
            StorageQuota::Peer(_) => self.peer,
            StorageQuota::Total => self.total,
        };
        (limit > 0).then_some(limit)
    }
}

/// Bytes by quota.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StorageUsage(BTreeMap<StorageQuota, u64>);

impl StorageUsage {
    /// Adds bytes to a payer's three quotas or, without a payer, to the total.
    pub fn add(&mut self, payer: Option<Payer>, bytes: u64) {
        let quotas = payer.map(Payer::quotas);
        for quota in quotas.as_ref().map_or(&[StorageQuota::Total][..], |all| all) {
            let used = self.0.entry(*quota).or_default();
            *used = used.saturating_add(bytes);
        }
    }

    fn subtract(&mut self, payer: Payer, bytes: u64) {
        for quota in payer.quotas() {
            match self.get(quota).saturating_sub(bytes) {
                0 => self.0.remove(&quota),
                rest => self.0.insert(quota, rest),
            };
        }
    }

    fn merge(&mut self, other: Self, combine: fn(u64, u64) -> u64) {
        for (quota, bytes) in other.0 {
            self.0.insert(quota, combine(self.get(quota), bytes));
        }
    }

    /// Returns the bytes of one quota.
    #[must_use]
    pub fn get(&self, quota: StorageQuota) -> u64 {
        self.0.get(&quota).copied().unwrap_or(0)
    }

    /// Returns the largest quotas of the kind with this [`StorageQuota::label`], largest first.
    #[must_use]
    pub fn largest(&self, label: &str, count: usize) -> Vec<(StorageQuota, u64)> {
        let all = self.0.iter().map(|(quota, bytes)| (*quota, *bytes));
        let mut all: Vec<_> = all.filter(|(quota, _)| quota.label() == label).collect();
        all.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        all.truncate(count);
        all
    }
}

/// The quota that a reservation would exceed. Nothing is reserved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Full(pub StorageQuota);

/// One node's view of the usage: the last measurement of the databases, and the bytes that the node has
/// admitted since.
#[derive(Debug, Default)]
pub struct Ledger {
    limits: StorageLimits,
    nodes: u64,
    measured: StorageUsage,
    /// Reserved, and perhaps not committed yet.
    reserved: StorageUsage,
    /// Committed since the latest measurement began.
    recent: StorageUsage,
    /// Committed before that. The measurement includes it once it is complete.
    earlier: StorageUsage,
}

impl Ledger {
    /// Reserves space. Between two measurements, each node admits only its share of the free space, and one
    /// item more.
    ///
    /// # Errors
    /// If a quota is reached.
    pub fn reserve(&mut self, payer: Payer, bytes: u64, is_content: bool) -> Result<(), Full> {
        for quota in payer.quotas() {
            let Some(limit) = self.limits.of(quota) else {
                continue;
            };
            let headroom = if is_content { limit / HEADROOM_DIVISOR } else { 0 };
            let free = (limit - headroom).saturating_sub(self.measured.get(quota));
            let admitted = [&self.reserved, &self.recent, &self.earlier].map(|usage| usage.get(quota));
            let admitted = admitted.into_iter().fold(0, u64::saturating_add);
            if admitted.saturating_add(bytes) > free || admitted > free / self.nodes.max(1) {
                return Err(Full(quota));
            }
        }
        self.reserved.add(Some(payer), bytes);
        Ok(())
    }

    /// Ends a reservation. Pass `true` if the outcome is unknown.
    pub fn settle(&mut self, payer: Payer, bytes: u64, is_stored: bool) {
        self.reserved.subtract(payer, bytes);
        if is_stored {
            self.recent.add(Some(payer), bytes);
        }
    }

    /// Starts a measurement. Call it before the databases are read.
    pub fn begin_measurement(&mut self, limits: StorageLimits, nodes: usize) {
        self.limits = limits;
        self.nodes = nodes as u64;
        let recent = std::mem::take(&mut self.recent);
        self.earlier.merge(recent, u64::saturating_add);
    }

    /// Records a measurement. One that lacks a database frees nothing.
    pub fn finish_measurement(&mut self, mut usage: StorageUsage, is_complete: bool) {
        if !is_complete {
            self.measured.merge(usage, u64::max);
            return;
        }
        // The databases were read during other writes, which stay in `reserved` and `recent`. A single node
        // finds those that the sums include by their unexplained growth, and counts them once. With several
        // nodes, that growth can be another's, so they count twice until the next measurement.
        if self.nodes == 1 {
            for (&quota, bytes) in &mut usage.0 {
                let explained = self.measured.get(quota).saturating_add(self.earlier.get(quota));
                let concurrent = self.reserved.get(quota).saturating_add(self.recent.get(quota));
                *bytes -= bytes.saturating_sub(explained).min(concurrent);
            }
        }
        self.measured = usage;
        self.earlier = StorageUsage::default();
    }

    /// Returns whether the last measurement has reached the total quota.
    #[must_use]
    pub fn is_full(&self) -> bool {
        let limit = self.limits.of(StorageQuota::Total);
        limit.is_some_and(|limit| self.measured.get(StorageQuota::Total) >= limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: StorageLimits = StorageLimits {
        account: 160,
        peer: 320,
        total: 480,
    };

    fn payer(peer: u8, account: u8) -> Payer {
        Payer::account(ClusterId([peer; 32]), Address([account; 32]))
    }

    fn measured(usage: &StorageUsage, nodes: usize) -> Ledger {
        let mut ledger = Ledger::default();
        ledger.begin_measurement(LIMITS, nodes);
        ledger.finish_measurement(usage.clone(), true);
        ledger
    }

    #[test]
    fn each_quota_stops_only_its_own_payers_and_content_leaves_headroom() {
        let mut ledger = measured(&StorageUsage::default(), 1);
        let mut reserve = |peer, account, bytes, is_content| {
            let reserved = ledger.reserve(payer(peer, account), bytes, is_content);
            reserved.map_err(|Full(quota)| quota.label())
        };
        assert_eq!(reserve(1, 1, 150, true), Ok(()));
        assert_eq!(reserve(1, 1, 1, true), Err("account"));
        assert_eq!(reserve(1, 1, 10, false), Ok(()));
        assert_eq!(reserve(1, 1, 1, false), Err("account"));
        assert_eq!(reserve(1, 2, 160, false), Ok(()));
        assert_eq!(reserve(1, 3, 1, false), Err("peer"));
        assert_eq!(reserve(2, 1, 160, false), Ok(()));
        assert_eq!(reserve(3, 4, 1, false), Err("total"));
        assert_eq!(Ledger::default().reserve(payer(1, 1), u64::MAX, true), Ok(()));
    }

    #[test]
    fn space_returns_only_with_a_complete_measurement_that_began_after_the_commit() {
        let mut ledger = measured(&StorageUsage::default(), 1);
        let one = payer(1, 1);
        ledger.reserve(one, 160, false).unwrap();
        ledger.settle(one, 160, false);
        ledger.reserve(one, 160, false).unwrap();
        for (settles, is_complete, fits) in [
            (false, true, false),
            (true, true, false),
            (false, false, false),
            (false, true, true),
        ] {
            ledger.begin_measurement(LIMITS, 1);
            if settles {
                ledger.settle(one, 160, true);
            }
            ledger.finish_measurement(StorageUsage::default(), is_complete);
            assert_eq!(ledger.reserve(one, 1, false).is_ok(), fits);
        }
    }

    /// Returns the free bytes of an account after a measurement that finds `found` bytes. The account has 50
    /// bytes from the last one, 10 from before this one began, and 20 from a write during it.
    fn free_after_concurrent_write(nodes: usize, is_settled: bool, found: u64) -> u64 {
        let one = payer(1, 1);
        let usage = |bytes| {
            let mut usage = StorageUsage::default();
            usage.add(Some(one), bytes);
            usage
        };
        let mut ledger = measured(&usage(50), nodes);
        ledger.reserve(one, 10, false).unwrap();
        ledger.settle(one, 10, true);
        ledger.begin_measurement(LIMITS, nodes);
        ledger.reserve(one, 20, false).unwrap();
        if is_settled {
            ledger.settle(one, 20, true);
        }
        ledger.finish_measurement(usage(found), true);
        let mut sizes = (0..=LIMITS.account).rev();
        sizes
            .find(|bytes| ledger.reserve(one, *bytes, false).is_ok())
            .unwrap()
    }

    #[test]
    fn single_node_counts_a_write_during_a_measurement_once() {
        for is_settled in [false, true] {
            let free = |nodes, found| free_after_concurrent_write(nodes, is_settled, found);
            assert_eq!(free(1, 60), 80, "the measurement has missed the write");
            assert_eq!(free(1, 80), 80, "the measurement includes the write");
            assert_eq!(free(1, 110), 50, "further growth counts");
            assert_eq!(free(1, 30), 110, "erased data frees space");
            assert_eq!(free(2, 80), 60, "the growth can be another node's");
        }
    }

    #[test]
    fn nodes_share_the_free_space() {
        let mut usage = StorageUsage::default();
        let one = payer(1, 1);
        usage.add(Some(one), 60);
        let mut ledger = measured(&usage, 4);
        let admitted = (0..100).filter(|_| ledger.reserve(one, 1, false).is_ok());
        assert_eq!(admitted.count(), 26);
        assert_eq!(measured(&usage, 4).reserve(one, 100, false), Ok(()));
    }
}
