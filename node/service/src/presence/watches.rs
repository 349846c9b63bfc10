//! Which sessions of a node watch which accounts, and what each has been told. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};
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
    accounts: BTreeMap<AccountId, Watched>,
    renewed_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct Watches {
    by_session: BTreeMap<SessionId, Watch>,
    /// Has only the pairs in which the session may see the account.
    by_account: BTreeSet<(AccountId, SessionId)>,
}

impl Watched {
    /// Returns whether the session must be told.
    fn set(&mut self, is_online: bool) -> bool {
        self.awaits_lookup = false;
        self.reported.replace(is_online) != Some(is_online)
    }
}

impl Watches {
    /// Replaces a session's list. Only the `visible` accounts are followed.
    pub(super) fn renew(
        &mut self,
        session: SessionId,
        named: &[AccountId],
        visible: &[AccountId],
        now_ms: i64,
    ) {
        let before = self.remove(session);
        let watched = |account: &AccountId| Watched {
            reported: before.get(account).and_then(|known| known.reported),
            awaits_lookup: true,
        };
        let watch = Watch {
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
        let pairs = (account.clone(), SessionId(0))..=(account.clone(), SessionId(u64::MAX));
        let mut sessions = Vec::from_iter(self.by_account.range(pairs).map(|(_, session)| *session));
        sessions.retain(|session| {
            let watched = self
                .by_session
                .get_mut(session)
                .and_then(|watch| watch.accounts.get_mut(account));
            watched.is_some_and(|watched| watched.set(is_online))
        });
        sessions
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

    #[test]
    fn session_is_told_each_visible_state_once_until_its_watch_expires() {
        let named = ["alice", "bob", "hidden"].map(|name| AccountId::new(name).unwrap());
        let [alice, bob, hidden] = named.clone();
        let session = SessionId(7);
        let mut watches = Watches::default();
        watches.renew(session, &named, &named[..2], 0);
        assert_eq!(watches.changed(&alice, false), [session]);
        let online = BTreeSet::from([alice.clone(), bob.clone()]);
        assert_eq!(
            watches.looked_up(session, &online),
            [(bob.clone(), true), (hidden.clone(), false)]
        );
        assert_eq!(watches.changed(&hidden, true), []);
        assert_eq!(watches.changed(&bob, true), []);

        watches.renew(session, &named[..1], &named[..1], 1);
        assert_eq!(watches.looked_up(session, &online), [(alice.clone(), true)]);
        assert_eq!(watches.changed(&bob, false), []);
        watches.expire(LIFETIME_MS, |_| true);
        assert_eq!(watches.changed(&alice, false), [session]);
        watches.expire(LIFETIME_MS + 1, |_| true);
        assert!(watches.by_session.is_empty() && watches.by_account.is_empty());
    }
}
