//! Trust in one account's identity.

use serde::{Deserialize, Serialize};

use crate::Error;
use crate::crypto::Signer;
use crate::encoding::Key;
use crate::record::{PREVIOUS_MAX, REMOVED_MAX, Record, append_missing};

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Pin {
    pub master: Key,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    previous: Vec<Key>,
    /// The number of accepted changes of master.
    revision: u64,
    pub verified: bool,
    pub generation: u64,
    pub version: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<Key>,
}

/// How a signer relates to a pin.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Standing {
    Current,
    /// A removed device, or a device of an earlier master.
    Retired,
    Unknown,
}

impl Pin {
    pub(super) fn new(master: Key) -> Self {
        Self {
            master,
            ..Self::default()
        }
    }

    /// The highest [`Record::order`] seen.
    pub(crate) const fn order(&self) -> (u64, u64) {
        (self.generation, self.version)
    }

    pub(crate) fn standing(&self, signer: &Signer) -> Standing {
        if signer.master == self.master && !self.removed.contains(&signer.device) {
            Standing::Current
        } else if signer.master == self.master || self.previous.contains(&signer.master) {
            Standing::Retired
        } else {
            Standing::Unknown
        }
    }

    pub(super) fn observe(&mut self, record: &Record) -> Result<(), Error> {
        if record.master != self.master {
            return Err(Error::IdentityChanged(record.account.clone()));
        }
        // The master has signed these removals, even if the record is outdated or on a fork.
        append_missing(&mut self.removed, &record.removed, 2 * REMOVED_MAX);
        // An earlier version only lacks devices, and has the same reader.
        if record.generation < self.generation {
            return Err(Error::OutdatedRecord(record.account.clone()));
        }
        // On first use the server is trusted anyway. Later, only the user adds masters.
        if (self.generation, self.revision) == (0, 0) {
            append_missing(&mut self.previous, &record.previous, PREVIOUS_MAX);
        }
        (self.generation, self.version) = self.order().max(record.order());
        Ok(())
    }

    /// Makes `master` the pinned one, on the user's decision.
    pub(crate) fn accept(&mut self, master: Key) {
        if master != self.master {
            let mut previous = std::mem::take(&mut self.previous);
            append_missing(&mut previous, &[self.master], PREVIOUS_MAX);
            *self = Self {
                previous,
                revision: self.revision.saturating_add(1),
                ..Self::new(master)
            };
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        if other.master == self.master {
            append_missing(&mut self.previous, &other.previous, PREVIOUS_MAX);
            append_missing(&mut self.removed, &other.removed, 2 * REMOVED_MAX);
            self.revision = self.revision.max(other.revision);
            self.verified |= other.verified;
            (self.generation, self.version) = self.order().max(other.order());
        } else if other.revision > self.revision {
            self.clone_from(other);
        }
    }
}
