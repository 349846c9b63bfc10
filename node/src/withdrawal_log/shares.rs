//! Limits each account's share of the log, so that none can push the others' records out.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use tim_core::withdrawal::SegmentId;
use tim_store::withdrawals::{Item, Payer, Withdrawal};

/// A payer that has this much in the copy gets no further record.
const SHARE_BYTES: u64 = 8 << 20;
/// How long after an [`Item::Excess`] its payer's records may be missing. The next one is due after half of
/// that, which allows for differences between the nodes' clocks.
const EXCESS_MS: i64 = 3_600_000;
/// The length of a ban that only an administrator ends: 100 years.
const BAN_MS: i64 = 36_500 * 86_400_000;

#[derive(Default)]
pub(crate) struct Shares {
    /// A copy can have a million payers, so only their hashes are kept.
    hasher: RandomState,
    totals: BTreeMap<u64, u64>,
    charges: BTreeMap<SegmentId, Vec<(u64, u64)>>,
    /// The segment of each excess, by its payer and time.
    excesses: BTreeMap<(Payer, i64), SegmentId>,
}

impl Shares {
    /// Counts a frame of any stream.
    pub(super) fn add(&mut self, id: SegmentId, at_ms: i64, item: &Item, bytes: u64) {
        match item {
            Item::Mark(_) => {}
            Item::Excess(payer) => _ = self.excesses.insert((payer.clone(), at_ms), id),
            Item::Withdrawal(withdrawal) => {
                for payer in withdrawal.payers() {
                    let hash = self.hasher.hash_one(payer);
                    *self.totals.entry(hash).or_default() += bytes;
                    self.charges.entry(id).or_default().push((hash, bytes));
                }
            }
        }
    }

    /// Forgets a trimmed segment.
    pub(super) fn remove(&mut self, id: SegmentId) {
        self.excesses.retain(|_, segment| *segment != id);
        for (hash, bytes) in self.charges.remove(&id).unwrap_or_default() {
            let left = self.totals.remove(&hash).unwrap_or(0).saturating_sub(bytes);
            if left > 0 {
                self.totals.insert(hash, left);
            }
        }
    }

    /// Returns what to write in place of `item`, if all its payers have used their shares. `noted` has the
    /// payers whose excess is part of the same write.
    pub(super) fn replacement(
        &self,
        item: &Item,
        now_ms: i64,
        noted: &mut BTreeSet<Payer>,
    ) -> Option<Vec<Item>> {
        let Item::Withdrawal(withdrawal) = item else {
            return None;
        };
        let mut payers = withdrawal.payers();
        let used = |payer: &Payer| self.totals.get(&self.hasher.hash_one(payer)).copied();
        if payers.is_empty() || payers.iter().any(|payer| used(payer) < Some(SHARE_BYTES)) {
            return None;
        }
        payers.retain(|payer| {
            let recent = (payer.clone(), now_ms - EXCESS_MS / 2)..=(payer.clone(), now_ms);
            self.excesses.range(recent).next().is_none() && noted.insert(payer.clone())
        });
        Some(payers.into_iter().map(Item::Excess).collect())
    }

    /// Returns the payers whose records between two times may be missing, each with the time of its latest
    /// excess.
    pub(crate) fn exceeded(&self, from_ms: i64, until_ms: i64) -> BTreeMap<Payer, i64> {
        let period = from_ms.saturating_sub(EXCESS_MS)..=until_ms;
        let excesses = self.excesses.keys();
        excesses
            .filter(|(_, at_ms)| period.contains(at_ms))
            .cloned()
            .collect()
    }

    /// Returns the bans for a rewind that was declared at `declared_ms`, each with the time of its excess. An
    /// account whose new password or keys may be missing must not open with the old ones.
    pub(crate) fn bans(&self, from_ms: i64, until_ms: i64, declared_ms: i64) -> Vec<(Withdrawal, i64)> {
        let mut bans = Vec::new();
        for (payer, at_ms) in self.exceeded(from_ms, until_ms) {
            if let Payer::Access(account) = payer {
                let ban = Withdrawal::Block {
                    account,
                    until_ms: declared_ms + BAN_MS,
                    version: declared_ms,
                };
                bans.push((ban, at_ms));
            }
        }
        bans
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::{AccountId, DeviceClass};
    use tim_core::withdrawal::StreamId;

    #[test]
    fn rewind_bans_only_an_account_whose_changes_of_access_may_be_missing() {
        let account = |name: &str| AccountId::new(name).unwrap();
        let id = SegmentId {
            start_ms: 1,
            stream: StreamId(1),
        };
        let from_ms = 2 * EXCESS_MS;
        let declared_ms = from_ms + 10;
        let mut shares = Shares::default();
        for (payer, at_ms) in [
            (Payer::Access(account("earlier")), 1),
            (Payer::Access(account("busy")), from_ms - 1),
            (Payer::Activity(account("talkative")), from_ms),
            (Payer::Access(account("later")), declared_ms + 2),
        ] {
            shares.add(id, at_ms, &Item::Excess(payer), 1);
        }
        let ban = Withdrawal::Block {
            account: account("busy"),
            until_ms: declared_ms + BAN_MS,
            version: declared_ms,
        };
        assert_eq!(
            shares.bans(from_ms, declared_ms + 1, declared_ms),
            [(ban, from_ms - 1)]
        );
    }

    #[test]
    fn account_beyond_its_share_loses_only_its_own_records() {
        let account = |name: &str| AccountId::new(name).unwrap();
        let push = |name: &str| {
            Item::Withdrawal(Withdrawal::Push {
                account: account(name),
                class: DeviceClass(1),
                registered_ms: 1,
            })
        };
        let ban = Item::Withdrawal(Withdrawal::Block {
            account: account("busy"),
            until_ms: 1,
            version: 1,
        });
        let id = SegmentId {
            start_ms: 1,
            stream: StreamId(1),
        };
        let replaced = |shares: &Shares, item: &Item, now_ms: i64| {
            shares.replacement(item, now_ms, &mut BTreeSet::new())
        };
        let mut shares = Shares::default();
        shares.add(id, 1, &push("busy"), SHARE_BYTES - 1);
        assert_eq!(replaced(&shares, &push("busy"), 2), None);
        shares.add(id, 2, &push("busy"), 1);
        let excess = Item::Excess(Payer::Access(account("busy")));
        assert_eq!(replaced(&shares, &push("busy"), 3), Some(vec![excess.clone()]));
        assert_eq!(replaced(&shares, &push("quiet"), 3), None);
        assert_eq!(replaced(&shares, &ban, 3), None);

        shares.add(id, 3, &excess, 1);
        assert_eq!(replaced(&shares, &push("busy"), 4), Some(Vec::new()));
        assert_eq!(replaced(&shares, &push("busy"), EXCESS_MS), Some(vec![excess]));
        assert_eq!(shares.exceeded(EXCESS_MS + 3, i64::MAX).len(), 1);
        assert!(shares.exceeded(EXCESS_MS + 4, i64::MAX).is_empty());
        shares.remove(id);
        assert_eq!(replaced(&shares, &push("busy"), 5), None);
    }
}
