//! Device limits: a session is evicted if, and only if, newer sessions of its account fill a limit.

use tim_core::id::SessionId;
use tim_core::presence::DeviceLimits;

use crate::checker::{Checker, SessionHistory};
use crate::options::SECOND;

/// Longest time for which the registry keeps a session that has ended: its expiry, plus a heartbeat.
const LINGERS: u64 = 20 * SECOND;
/// Longest time from a login to the eviction that it causes, without faults.
const EVICTED_WITHIN: u64 = 3 * SECOND;

impl Checker {
    pub(crate) fn evicted(&mut self, now: u64, session: SessionId, limits: DeviceLimits) {
        self.evictions += 1;
        let Some(evicted) = self.by_id.get(&session).map(|place| &self.sessions[*place]) else {
            return;
        };
        // A stopped node handles an eviction late.
        let is_quiet = self.fault_periods.is_quiet(now.saturating_sub(LINGERS), now);
        let may_be_registered =
            |other: &SessionHistory| !is_quiet || other.dropped_at.is_none_or(|at| at + LINGERS > now);
        if !self.is_superseded(evicted, limits, may_be_registered) {
            self.violate(
                "devices",
                now,
                format!("session {session} was evicted within the limits"),
            );
        }
    }

    /// Checks that no account exceeds its limits. Call only when no fault is recent.
    pub(super) fn check_device_limits(&mut self, now: u64, limits: DeviceLimits) {
        let is_established =
            |session: &SessionHistory| session.dropped_at.is_none() && session.from + EVICTED_WITHIN < now;
        let mut established = self.sessions.iter().filter(|session| is_established(session));
        if let Some(excess) = established.find(|session| self.is_superseded(session, limits, is_established))
        {
            let what = format!("account {} exceeds its device limits", excess.member.account);
            self.violate("devices", now, what);
        }
    }

    /// Returns whether the newer sessions that `counts` accepts leave no room for this one.
    fn is_superseded(
        &self,
        session: &SessionHistory,
        limits: DeviceLimits,
        counts: impl Fn(&SessionHistory) -> bool,
    ) -> bool {
        let newer = self.sessions.iter().filter(|other| {
            // A node that resumes handles several logins at the same instant, and any of them may lose.
            let is_newer = other.from >= session.from && !std::ptr::eq(*other, session);
            other.member.account == session.member.account && is_newer && counts(other)
        });
        let classes: Vec<_> = newer.map(|other| other.device).collect();
        let of_class = classes.iter().filter(|class| **class == session.device).count();
        classes.len() >= limits.per_account || of_class >= limits.per_class
    }
}
