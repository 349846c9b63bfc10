//! The registers of a room's founder and managers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{EventRef, Leaders, Register, Write};
use crate::conversation::MAX_MANAGERS;
use crate::id::AccountId;

/// With this many single changes, the next change writes the whole list, which replaces them.
const MAX_CHANGES: usize = 64;

/// A handover, a new list of managers and a manager's departure write different registers, so none of them
/// undoes another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ranks {
    founder: Register<AccountId>,
    list: Register<Vec<AccountId>>,
    /// The appointments and dismissals that are later than `list`.
    changes: BTreeMap<AccountId, Register<bool>>,
}

impl Ranks {
    /// Returns the registers after one [`Write::Leaders`].
    pub(super) fn of(leaders: &Register<Leaders>) -> Self {
        let stamp = leaders.stamp;
        let Leaders { founder, managers } = leaders.value.clone();
        Self {
            founder: Register {
                value: founder,
                stamp,
            },
            list: Register {
                value: managers,
                stamp,
            },
            changes: BTreeMap::new(),
        }
    }

    /// Returns the resulting leaders, with the latest stamp.
    pub(super) fn leaders(&self) -> Register<Leaders> {
        let founder = self.founder.value.clone();
        let is_manager =
            |one: &&AccountId| **one != founder && self.changes.get(*one).is_none_or(|change| change.value);
        let managers: BTreeSet<_> = self
            .list
            .value
            .iter()
            .chain(self.changes.keys())
            .filter(is_manager)
            .collect();
        let managers = managers.into_iter().take(MAX_MANAGERS).cloned().collect();
        let stamps = self.changes.values().map(|change| change.stamp);
        Register {
            value: Leaders { founder, managers },
            stamp: stamps.fold(self.founder.stamp.max(self.list.stamp), Ord::max),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.changes.len() >= MAX_CHANGES
    }

    pub(super) fn apply(&mut self, stamp: EventRef, write: &Write) {
        match write {
            Write::Leaders(leaders) => {
                self.founder.set(stamp, leaders.founder.clone());
                self.list.set(stamp, leaders.managers.clone());
            }
            Write::Founder(founder) => _ = self.founder.set(stamp, founder.clone()),
            Write::Managers(managers) => _ = self.list.set(stamp, managers.clone()),
            Write::Manager(account, value) => {
                _ = self
                    .changes
                    .entry(account.clone())
                    .or_default()
                    .set(stamp, *value)
            }
            _ => {}
        }
        self.changes.retain(|_, change| change.stamp > self.list.stamp);
    }

    /// Returns writes that reproduce the registers.
    pub(super) fn stamped(&self) -> Vec<(EventRef, Write)> {
        let mut writes = vec![
            (self.founder.stamp, Write::Founder(self.founder.value.clone())),
            (self.list.stamp, Write::Managers(self.list.value.clone())),
        ];
        for (account, change) in &self.changes {
            writes.push((change.stamp, Write::Manager(account.clone(), change.value)));
        }
        writes
    }

    /// Removes a deleted account. The result is the same in every data centre, so it needs no new stamp.
    pub(super) fn remove_account(&mut self, account: &AccountId) {
        self.list.value.retain(|manager| manager != account);
        self.changes.remove(account);
        if self.founder.value == *account {
            self.founder.value = AccountId::vacant();
        }
    }
}
