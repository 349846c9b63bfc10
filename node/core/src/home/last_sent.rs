//! When each account has last written in a room, for slow mode. It is never stored, so a new tenure lets
//! every member write once.

use std::collections::BTreeMap;

use crate::conversation::{EntryKind, Verdict};
use crate::id::AccountId;

/// The most senders that are remembered per room. Beyond it, an arbitrary one is forgotten.
const SENDERS_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct LastSent(BTreeMap<AccountId, i64>);

impl LastSent {
    /// Notes the room messages of a committed batch.
    pub(super) fn note(&mut self, verdicts: &[Verdict]) {
        for verdict in verdicts {
            if let Verdict::Store { entry, .. } = verdict
                && matches!(entry.kind, EntryKind::RoomMessage | EntryKind::RoomApplication)
                && !entry.key.is_by_administrator()
            {
                self.0.insert(entry.sender.clone(), entry.timestamp_ns);
                if self.0.len() > SENDERS_MAX {
                    self.0.pop_first();
                }
            }
        }
    }

    /// Returns the timestamps that are known for these senders, in Unix nanoseconds.
    pub(super) fn of<'a>(&self, senders: impl Iterator<Item = &'a AccountId>) -> BTreeMap<AccountId, i64> {
        let known = senders.filter_map(|sender| self.0.get_key_value(sender));
        known.map(|(sender, at_ns)| (sender.clone(), *at_ns)).collect()
    }
}
