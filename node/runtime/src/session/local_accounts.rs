//! The accounts that have sessions on this node, and the rate limit that each account's sessions share.

use parking_lot::Mutex;
use smallvec::SmallVec;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tim_core::id::{AccountId, SessionId};
use tim_core::rate::Meter;
use tim_peer::online::OnlineAccount;
use tim_wire::Tid;

/// Shards of the table, so that logins seldom contend for a lock. It must be equal on all nodes, because it
/// determines the order in which online accounts are listed.
const PARTS: u64 = 64;

/// The rate meter that the sessions of one account share.
pub type SharedMeter = Arc<Mutex<Meter>>;

#[derive(Debug, Default)]
struct Held {
    sessions: SmallVec<[(SessionId, Arc<Tid>); 1]>,
    meter: SharedMeter,
}

/// Returns an account's shard. Accounts are listed by shard and then by ID, so that a page scans one shard
/// instead of all accounts.
pub fn part_of(account: &AccountId) -> u64 {
    tim_core::placement::hash(account.as_bytes()) % PARTS
}

/// All accounts with a session on this node.
#[derive(Debug)]
pub struct LocalAccounts(Vec<Mutex<HashMap<AccountId, Held>>>);

impl Default for LocalAccounts {
    fn default() -> Self {
        Self((0..PARTS).map(|_| Mutex::default()).collect())
    }
}

impl LocalAccounts {
    fn part(&self, account: &AccountId) -> &Mutex<HashMap<AccountId, Held>> {
        // The modulus keeps the index in bounds.
        &self.0[usize::try_from(part_of(account)).unwrap_or(0)]
    }

    /// Adds a session, and returns its account's shared meter.
    pub fn join(&self, account: &AccountId, session: SessionId, device: &Arc<Tid>) -> SharedMeter {
        let mut part = self.part(account).lock();
        let held = part.entry(account.clone()).or_default();
        held.sessions.push((session, Arc::clone(device)));
        Arc::clone(&held.meter)
    }

    /// Returns the meter that an account's sessions share, if it has any here.
    pub fn meter_of(&self, account: &AccountId) -> Option<SharedMeter> {
        let part = self.part(account).lock();
        part.get(account).map(|held| Arc::clone(&held.meter))
    }

    /// Removes a session.
    pub fn leave(&self, account: &AccountId, session: SessionId) {
        let mut part = self.part(account).lock();
        if let Some(held) = part.get_mut(account) {
            held.sessions.retain(|(other, _)| *other != session);
            if held.sessions.is_empty() {
                part.remove(account);
            }
        }
    }

    /// Returns an account's sessions, including those whose login is not acknowledged yet.
    pub fn sessions_of(&self, account: &AccountId) -> SmallVec<[SessionId; 2]> {
        let part = self.part(account).lock();
        let sessions = part.get(account).map(|held| held.sessions.iter());
        sessions.map_or_else(SmallVec::new, |sessions| {
            sessions.map(|(session, _)| *session).collect()
        })
    }

    /// Returns the accounts for which `is_wanted` holds.
    pub fn matching(&self, is_wanted: impl Fn(&AccountId) -> bool) -> Vec<AccountId> {
        let mut accounts = Vec::new();
        for part in &self.0 {
            accounts.extend(part.lock().keys().filter(|account| is_wanted(account)).cloned());
        }
        accounts
    }

    /// Returns up to `limit` accounts that follow `after`.
    pub fn list(&self, after: Option<&AccountId>, limit: usize) -> Vec<OnlineAccount> {
        let first = after.map_or(0, part_of);
        let mut listed = Vec::new();
        for number in first..PARTS {
            let after = after.filter(|_| number == first);
            self.list_part(number, after, limit - listed.len(), &mut listed);
            if listed.len() >= limit {
                break;
            }
        }
        listed
    }

    fn list_part(
        &self,
        number: u64,
        after: Option<&AccountId>,
        limit: usize,
        listed: &mut Vec<OnlineAccount>,
    ) {
        let Some(part) = usize::try_from(number).ok().and_then(|index| self.0.get(index)) else {
            return;
        };
        let part = part.lock();
        let mut smallest: BTreeMap<&AccountId, &Held> = BTreeMap::new();
        for (account, held) in part.iter() {
            if after.is_some_and(|after| account <= after) {
                continue;
            }
            smallest.insert(account, held);
            if smallest.len() > limit {
                smallest.pop_last();
            }
        }
        listed.extend(smallest.into_iter().map(|(account, held)| {
            let devices = held.sessions.iter().map(|(_, device)| Arc::clone(device));
            OnlineAccount {
                account: account.clone(),
                devices: devices.collect(),
            }
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(class: i8) -> Arc<Tid> {
        Arc::new(Tid {
            termtyp: Some(class),
            ..Tid::default()
        })
    }

    #[test]
    fn pages_list_each_account_once() {
        let accounts = LocalAccounts::default();
        for number in 0..500 {
            let account = AccountId::new(format!("account{number}")).unwrap();
            let _meter = accounts.join(&account, SessionId(number), &device(1));
            let _meter = accounts.join(&account, SessionId(1_000 + number), &device(2));
        }
        let mut all: Vec<OnlineAccount> = Vec::new();
        loop {
            let page = accounts.list(all.last().map(|last| &last.account), 7);
            if page.is_empty() {
                break;
            }
            all.extend(page);
        }
        let key = |online: &OnlineAccount| (part_of(&online.account), online.account.clone());
        assert!(all.is_sorted_by(|one, other| key(one) < key(other)));
        assert_eq!(all.len(), 500);
        assert!(all.iter().all(|online| online.devices == [device(1), device(2)]));
    }

    #[test]
    fn sessions_of_an_account_share_a_meter_until_the_last_has_ended() {
        let accounts = LocalAccounts::default();
        let alice = AccountId::new("alice").unwrap();
        let one = accounts.join(&alice, SessionId(1), &device(1));
        let other = accounts.join(&alice, SessionId(2), &device(1));
        assert!(Arc::ptr_eq(&one, &other));
        accounts.leave(&alice, SessionId(1));
        assert_eq!(accounts.sessions_of(&alice)[..], [SessionId(2)]);
        accounts.leave(&alice, SessionId(2));
        assert!(accounts.sessions_of(&alice).is_empty());
        let anew = accounts.join(&alice, SessionId(3), &device(1));
        assert!(!Arc::ptr_eq(&one, &anew), "nothing is kept of who is not here");
    }
}
