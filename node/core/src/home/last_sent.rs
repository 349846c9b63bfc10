//! When each account has last written in a room, for slow mode. It outlasts a tenure, which every erasure
//! ends. It is never stored, so a room's next home starts anew.

use std::collections::BTreeMap;

use crate::conversation::{MAX_SLOW_MODE_SECONDS, RecentWrites, Verdict};
use crate::id::{AccountId, ConversationId};
use crate::time::Moment;

/// The most pairs of room and sender in each of the two generations.
const SENDERS_MAX: usize = 100_000;
const PAUSE_MAX_MS: u64 = MAX_SLOW_MODE_SECONDS as u64 * 1_000;

type Generation = BTreeMap<(ConversationId, AccountId), RecentWrites>;

/// Forgets a whole generation at a time, so that it needs no scan.
#[derive(Debug, Default)]
pub(super) struct LastSent {
    newer: Generation,
    older: Generation,
    /// When `newer` began, and `older` got its last write.
    since: Moment,
}

impl LastSent {
    /// Notes the entries of a committed batch that slow mode counts.
    pub(super) fn note(&mut self, now: Moment, room: ConversationId, verdicts: &[Verdict]) {
        for verdict in verdicts {
            if let Verdict::Store { entry, .. } = verdict
                && RecentWrites::counts(entry.kind, entry.key)
            {
                self.forget_old(now);
                let key = (room, entry.sender.clone());
                let mut writes = self.get(&key).unwrap_or_default();
                writes.add(entry.kind, entry.timestamp_ns);
                self.newer.insert(key, writes);
            }
        }
    }

    /// Begins a new generation once no pause can depend on the older one, or the newer one is full.
    pub(super) fn forget_old(&mut self, now: Moment) {
        if now.since_ms(self.since) >= PAUSE_MAX_MS || self.newer.len() >= SENDERS_MAX {
            self.older = std::mem::take(&mut self.newer);
            self.since = now;
        }
    }

    /// Returns what is known about these senders.
    pub(super) fn of<'a>(
        &self,
        room: ConversationId,
        senders: impl Iterator<Item = &'a AccountId>,
    ) -> BTreeMap<AccountId, RecentWrites> {
        let known = senders.filter_map(|sender| {
            let key = (room, sender.clone());
            self.get(&key).map(|writes| (key.1, writes))
        });
        known.collect()
    }

    fn get(&self, key: &(ConversationId, AccountId)) -> Option<RecentWrites> {
        self.newer.get(key).or_else(|| self.older.get(key)).copied()
    }
}
