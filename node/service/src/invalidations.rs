//! Matches the journal's invalidations against IDs that are ordered by their
//! [hash](tim_core::placement::hash).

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
pub(crate) fn invalidated(update: &Update, kind: Kind) -> impl Iterator<Item = RangeInclusive<u64>> {
    let (invalidations, all) = match update {
        Update::Changed(record) => (record.invalidations.as_slice(), None),
        Update::Reset => (&[][..], Some(0..=u64::MAX)),
    };
    let ranges = invalidations
        .iter()
        .filter(move |invalidation| invalidation.kind == kind)
        .map(|invalidation| match invalidation.target {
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
pub(crate) struct InvalidatedAccounts {
    pub(crate) is_all: bool,
    slots: HashSet<u64>,
}

impl InvalidatedAccounts {
    pub(crate) fn is_empty(&self) -> bool {
        !self.is_all && self.slots.is_empty()
    }

    pub(crate) fn contains(&self, id: &[u8]) -> bool {
        self.is_all || self.slots.contains(&(placement::hash(id) >> BELOW_SLOT))
    }
}

/// Collects [`InvalidatedAccounts`] for a periodic check.
pub(crate) struct AccountInvalidations(Arc<Mutex<InvalidatedAccounts>>);

impl AccountInvalidations {
    pub(crate) fn listen(runtime: &Runtime) -> Self {
        let shared = Arc::<Mutex<InvalidatedAccounts>>::default();
        let collected = Arc::clone(&shared);
        runtime.journal.listen(move |_, update| {
            let mut accounts = collected.lock();
            match update {
                Update::Reset => accounts.is_all = true,
                Update::Changed(_) => accounts
                    .slots
                    .extend(invalidated(update, Kind::Account).map(|hashes| hashes.start() >> BELOW_SLOT)),
            }
        });
        Self(shared)
    }

    /// Returns the changes since the last call.
    pub(crate) fn take(&self) -> InvalidatedAccounts {
        std::mem::take(&mut *self.0.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::journal::{Invalidation, Record};

    #[test]
    fn invalidation_covers_only_its_kind_and_target_and_a_reset_everything() {
        let covers = |update: &Update, kind, id: &[u8]| {
            invalidated(update, kind).any(|hashes| hashes.contains(&placement::hash(id)))
        };
        for target in [
            Target::Key(placement::hash(b"alice")),
            Target::Slot(placement::slot(b"alice")),
        ] {
            let invalidations = vec![Invalidation {
                kind: Kind::Account,
                target,
            }];
            let update = Update::Changed(Record {
                invalidations,
                ..Record::default()
            });
            assert!(covers(&update, Kind::Account, b"alice"));
            assert!(!covers(&update, Kind::Account, b"bob") && !covers(&update, Kind::Mailbox, b"alice"));
        }
        assert!(covers(&Update::Reset, Kind::Mailbox, b"bob"));
    }
}
