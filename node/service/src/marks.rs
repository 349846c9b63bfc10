//! Matches the journal's marks against IDs that are ordered by their [hash](tim_core::placement::hash).

use parking_lot::Mutex;
use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tim_core::journal::{Kind, Target, Update};
use tim_core::placement::{self, SLOT_COUNT};
use tim_node_runtime::Runtime;

/// The bits of a hash that follow its slot.
const BELOW_SLOT: u32 = u64::BITS - SLOT_COUNT.ilog2();

/// Returns the hashes of the IDs that may have had a change of this kind.
pub(crate) fn marked(update: &Update, kind: Kind) -> impl Iterator<Item = RangeInclusive<u64>> {
    let (marks, all) = match update {
        Update::Changed(record) => (record.marks.as_slice(), None),
        Update::Reset => (&[][..], Some(0..=u64::MAX)),
    };
    let ranges = marks
        .iter()
        .filter(move |mark| mark.kind == kind)
        .map(|mark| match mark.target {
            Target::Key(hash) => hash..=hash,
            Target::Slot(slot) => {
                let first = u64::from(slot.0) << BELOW_SLOT;
                first..=first | ((1 << BELOW_SLOT) - 1)
            }
        });
    ranges.chain(all)
}

/// The accounts whose row or block may have changed. It keeps only slots, which bounds its size.
#[derive(Debug, Default)]
pub(crate) struct MarkedAccounts {
    pub(crate) is_all: bool,
    slots: HashSet<u64>,
}

impl MarkedAccounts {
    pub(crate) fn contains(&self, id: &[u8]) -> bool {
        self.is_all || self.slots.contains(&(placement::hash(id) >> BELOW_SLOT))
    }
}

/// Collects [`MarkedAccounts`] for a periodic check.
pub(crate) struct AccountMarks(Arc<Mutex<MarkedAccounts>>);

impl AccountMarks {
    pub(crate) fn listen(runtime: &Runtime) -> Self {
        let shared = Arc::<Mutex<MarkedAccounts>>::default();
        let collected = Arc::clone(&shared);
        runtime.journal.listen(move |_, update| {
            let mut accounts = collected.lock();
            match update {
                Update::Reset => accounts.is_all = true,
                Update::Changed(_) => accounts
                    .slots
                    .extend(marked(update, Kind::Account).map(|hashes| hashes.start() >> BELOW_SLOT)),
            }
        });
        Self(shared)
    }

    /// Returns the changes since the last call. Without the journal, that is every account.
    pub(crate) fn take(&self, runtime: &Runtime) -> MarkedAccounts {
        let mut accounts = std::mem::take(&mut *self.0.lock());
        accounts.is_all |= !runtime.journal.is_active();
        accounts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::journal::{Mark, Record};

    #[test]
    fn mark_covers_only_its_kind_and_target_and_a_reset_everything() {
        let covers = |update: &Update, kind, id: &[u8]| {
            marked(update, kind).any(|hashes| hashes.contains(&placement::hash(id)))
        };
        for target in [
            Target::Key(placement::hash(b"alice")),
            Target::Slot(placement::slot(b"alice")),
        ] {
            let marks = vec![Mark {
                kind: Kind::Account,
                target,
            }];
            let update = Update::Changed(Record {
                marks,
                ..Record::default()
            });
            assert!(covers(&update, Kind::Account, b"alice"));
            assert!(!covers(&update, Kind::Account, b"bob") && !covers(&update, Kind::Mailbox, b"alice"));
        }
        assert!(covers(&Update::Reset, Kind::Mailbox, b"bob"));
    }
}
