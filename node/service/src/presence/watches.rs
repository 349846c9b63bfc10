//! Which sessions of a node watch which accounts, and what each has been told. It does no I/O.

use crate::invalidations::InvalidatedAccounts;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use tim_core::id::{AccountId, SessionId};

/// How long a watch lasts without a renewal.
pub(super) const LIFETIME_MS: i64 = 120_000;

#[derive(Debug, Clone, Copy, Default)]
struct Watched {
    /// The state that the session was last sent.
    reported: Option<bool>,
    /// Whether no change has arrived since the renewal. A change is newer than the renewal's lookup.
    awaits_lookup: bool,
}

#[derive(Debug)]
struct Watch {
    viewer: AccountId,
    accounts: BTreeMap<AccountId, Watched>,
    renewed_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct Watches {
    by_session: BTreeMap<SessionId, Watch>,
    /// Has only the pairs in which the session may see the account.
    by_account: BTreeSet<(AccountId, SessionId)>,
    /// The number of rounds so far. A round reads the followed accounts that may have become unlisted.
    round: u64,
    /// The accounts that the next round reads even if they have not changed again.
    due: BTreeSet<AccountId>,
}

/// A session's new list.
pub(super) struct Renewal<'a> {
    pub(super) viewer: &'a AccountId,
    pub(super) named: &'a [AccountId],
    /// The named accounts that the viewer may see. Only these are followed.
    pub(super) visible: &'a [AccountId],
    /// [`Watches::round`] before `visible` was read.
    pub(super) round: u64,
}

impl Watched {
    /// Returns whether the session must be told.
    fn set(&mut self, is_online: bool) -> bool {
        self.awaits_lookup = false;
        self.reported.replace(is_online) != Some(is_online)
    }
}

impl Watches {
    /// Replaces a session's list.
    pub(super) fn renew(&mut self, session: SessionId, renewal: &Renewal<'_>, now_ms: i64) {
        let Renewal {
            viewer,
            named,
            visible,
            round,
        } = *renewal;
        // A round may have handled a change that `visible` does not reflect yet.
        if round != self.round {
            self.recheck_later(visible);
        }
        let before = self.remove(session);
        let watched = |account: &AccountId| Watched {
            reported: before.get(account).and_then(|known| known.reported),
            awaits_lookup: true,
        };
        let watch = Watch {
            viewer: viewer.clone(),
            accounts: named
                .iter()
                .map(|account| (account.clone(), watched(account)))
                .collect(),
            renewed_ms: now_ms,
        };
        self.by_session.insert(session, watch);
        self.by_account
            .extend(visible.iter().map(|account| (account.clone(), session)));
    }

    /// Applies the lookup that follows a renewal. Returns the states that the session must be told.
    pub(super) fn looked_up(
        &mut self,
        session: SessionId,
        online: &BTreeSet<AccountId>,
    ) -> Vec<(AccountId, bool)> {
        let accounts = self
            .by_session
            .get_mut(&session)
            .into_iter()
            .flat_map(|watch| &mut watch.accounts);
        accounts
            .filter_map(|(account, watched)| {
                let is_online = online.contains(account);
                (watched.awaits_lookup && watched.set(is_online)).then(|| (account.clone(), is_online))
            })
            .collect()
    }

    /// Applies a change. Returns the sessions that must be told.
    pub(super) fn changed(&mut self, account: &AccountId, is_online: bool) -> Vec<SessionId> {
        let mut sessions: Vec<SessionId> = self.sessions_following(account).collect();
        sessions.retain(|session| self.set(*session, account, is_online));
        sessions
    }

    pub(super) fn round(&self) -> u64 {
        self.round
    }

    /// Returns the followed accounts that must be read again.
    pub(super) fn begin_round(&mut self, invalidated: &InvalidatedAccounts) -> Vec<AccountId> {
        self.round += 1;
        let mut due = std::mem::take(&mut self.due);
        due.retain(|account| self.sessions_following(account).next().is_some());
        if !invalidated.is_empty() {
            let changed = self
                .followed()
                .filter(|account| invalidated.contains(account.as_bytes()));
            due.extend(changed.cloned());
        }
        due.into_iter().collect()
    }

    /// Adds accounts to the next round.
    pub(super) fn recheck_later(&mut self, accounts: &[AccountId]) {
        self.due.extend(accounts.iter().cloned());
    }

    /// Returns the sessions that follow an account, each with its own account.
    pub(super) fn followers(&self, account: &AccountId) -> Vec<(SessionId, AccountId)> {
        self.sessions_following(account)
            .filter_map(|session| Some((session, self.by_session.get(&session)?.viewer.clone())))
            .collect()
    }

    /// Stops following an account for a session. Returns whether the session must be told that it is offline.
    pub(super) fn hide(&mut self, session: SessionId, account: &AccountId) -> bool {
        self.by_account.remove(&(account.clone(), session)) && self.set(session, account, false)
    }

    /// Returns each followed account once, without visiting all of its sessions.
    fn followed(&self) -> impl Iterator<Item = &AccountId> {
        let pairs = std::iter::successors(self.by_account.first(), |(account, _)| {
            let last = (account.clone(), SessionId(u64::MAX));
            self.by_account.range((Excluded(last), Unbounded)).next()
        });
        pairs.map(|(account, _)| account)
    }

    fn sessions_following(&self, account: &AccountId) -> impl Iterator<Item = SessionId> {
        let pairs = (account.clone(), SessionId(0))..=(account.clone(), SessionId(u64::MAX));
        self.by_account.range(pairs).map(|(_, session)| *session)
    }

    /// Returns whether the session must be told.
    fn set(&mut self, session: SessionId, account: &AccountId, is_online: bool) -> bool {
        let watch = self.by_session.get_mut(&session);
        let watched = watch.and_then(|watch| watch.accounts.get_mut(account));
        watched.is_some_and(|watched| watched.set(is_online))
    }

    /// Removes the watches that have expired, and those of closed sessions.
    pub(super) fn expire(&mut self, now_ms: i64, is_open: impl Fn(SessionId) -> bool) {
        let has_ended = |(session, watch): &(&SessionId, &Watch)| {
            now_ms - watch.renewed_ms >= LIFETIME_MS || !is_open(**session)
        };
        let ended = Vec::from_iter(
            self.by_session
                .iter()
                .filter(has_ended)
                .map(|(session, _)| *session),
        );
        for session in ended {
            self.remove(session);
        }
    }

    fn remove(&mut self, session: SessionId) -> BTreeMap<AccountId, Watched> {
        let accounts = self
            .by_session
            .remove(&session)
            .map(|watch| watch.accounts)
            .unwrap_or_default();
        for account in accounts.keys() {
            self.by_account.remove(&(account.clone(), session));
        }
        accounts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first of the named accounts is the viewer.
    fn renewal<'a>(named: &'a [AccountId], visible: &'a [AccountId]) -> Renewal<'a> {
        Renewal {
            viewer: &named[0],
            named,
            visible,
            round: 0,
        }
    }

    #[test]
    fn renewal_that_overlaps_a_round_is_rechecked_and_a_hidden_account_stays_offline() {
        let named = ["alice", "bob"].map(|name| AccountId::new(name).unwrap());
        let bob = &named[1];
        let session = SessionId(7);
        let unchanged = InvalidatedAccounts::default();
        let mut watches = Watches::default();
        assert_eq!(watches.begin_round(&unchanged), []);
        watches.renew(session, &renewal(&named, &named[1..]), 0);
        assert_eq!(watches.begin_round(&unchanged), named[1..]);
        assert_eq!(watches.begin_round(&unchanged), []);

        assert!(watches.hide(session, bob));
        let states = watches.looked_up(session, &BTreeSet::from([bob.clone()]));
        assert_eq!(states, [(named[0].clone(), false)]);
        assert_eq!(watches.changed(bob, true), []);
    }

    #[test]
    fn session_is_told_each_visible_state_once_until_its_watch_expires() {
        let named = ["alice", "bob", "hidden"].map(|name| AccountId::new(name).unwrap());
        let [alice, bob, hidden] = named.clone();
        let session = SessionId(7);
        let mut watches = Watches::default();
        watches.renew(session, &renewal(&named, &named[..2]), 0);
        assert_eq!(watches.changed(&alice, false), [session]);
        let online = BTreeSet::from([alice.clone(), bob.clone()]);
        assert_eq!(
            watches.looked_up(session, &online),
            [(bob.clone(), true), (hidden.clone(), false)]
        );
        assert_eq!(watches.changed(&hidden, true), []);
        assert_eq!(watches.changed(&bob, true), []);

        watches.renew(session, &renewal(&named[..1], &named[..1]), 1);
        assert_eq!(watches.looked_up(session, &online), [(alice.clone(), true)]);
        assert_eq!(watches.changed(&bob, false), []);
        watches.expire(LIFETIME_MS, |_| true);
        assert_eq!(watches.changed(&alice, false), [session]);
        watches.expire(LIFETIME_MS + 1, |_| true);
        assert!(watches.by_session.is_empty() && watches.by_account.is_empty());
    }
}
