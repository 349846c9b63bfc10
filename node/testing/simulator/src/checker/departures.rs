//! Checks that an account is reported as offline if, and only if, it has no session.

use std::collections::BTreeMap;

use crate::checker::Checker;
use crate::options::SECOND;

/// Without faults, an account must be reported as offline this long after its last session. It covers the
/// grace period for reconnecting and the expiry of a presence entry.
const TOLD_WITHIN: u64 = 25 * SECOND;
/// Time that a new session gets to register with presence.
const REGISTERED_WITHIN: u64 = 3 * SECOND;

/// The times at which each account was reported as offline.
#[derive(Debug, Default)]
pub(super) struct OfflineReports(BTreeMap<usize, Vec<u64>>);

impl Checker {
    /// Records that an account was reported as offline, and checks that it has no session.
    pub(crate) fn told_gone(&mut self, now: u64, account: usize) {
        self.told.0.entry(account).or_default().push(now);
        let quiet = self.fault_periods.is_quiet(now.saturating_sub(TOLD_WITHIN), now);
        let mut sessions = self.sessions.iter();
        let there = sessions.any(|session| {
            let lives = session.dropped_at.is_none() && session.from + REGISTERED_WITHIN < now;
            session.member.account == account && lives
        });
        if quiet && there {
            let what = format!("account {account} was told to be gone and is there");
            self.violate("I5", now, what);
        }
    }

    /// Checks that every account that went offline was reported.
    pub(super) fn check_departures(&mut self, end: u64) {
        let mut by_account: BTreeMap<usize, Vec<(u64, u64)>> = BTreeMap::new();
        for session in &self.sessions {
            let lived = (session.from, session.dropped_at.unwrap_or(end));
            by_account.entry(session.member.account).or_default().push(lived);
        }
        let mut forgotten = Vec::new();
        for (account, mut lived) in by_account {
            lived.sort_unstable();
            let told = self.told.0.get(&account);
            let mut last = 0;
            for (from, until) in lived.into_iter().chain([(end, end)]) {
                let away = last > 0 && from.saturating_sub(last) > TOLD_WITHIN;
                let quiet = || {
                    self.fault_periods
                        .is_quiet(last.saturating_sub(TOLD_WITHIN), from)
                };
                let is_told = || told.is_some_and(|told| told.iter().any(|at| (last..=from).contains(at)));
                if away && quiet() && !is_told() {
                    forgotten.push((last, account));
                }
                last = last.max(until);
            }
        }
        for (at, account) in forgotten {
            self.violate(
                "I5",
                at,
                format!("account {account} has gone and nobody was told"),
            );
        }
    }
}
