//! Cluster-wide limits on an account's concurrent sessions, decided from its entries in the registry.
//!
//! Before a login, [`DeviceLimits::admit`] checks that there is room or that a session can be evicted. After
//! the registration, the account's primary picks the sessions to evict with [`DeviceLimits::excess`]. So the
//! limits also hold after concurrent logins on two nodes, and after a network partition heals.

use std::fmt;

use crate::id::DeviceClass;
use crate::presence::SessionEntry;

/// The limits on an account's sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeviceLimits {
    /// The limit over all classes; at least 1.
    pub per_account: usize,
    /// The limit per class; at least 1.
    pub per_class: usize,
    /// A login cannot evict a session within this many milliseconds of the account's previous login. This
    /// slows down two devices that keep evicting each other.
    pub login_interval_ms: u64,
}

/// The limit that was reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeviceLimit {
    /// Sessions of the account.
    Account,
    /// Sessions of the account with devices of the class.
    Class,
}

impl fmt::Display for DeviceLimit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Account => "sessions of an account",
            Self::Class => "sessions of an account with devices of one class",
        })
    }
}

/// A login must wait, because a limit is reached and the previous login was too recent. Nothing changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("reached the limit of {limit}; the oldest can be evicted in {wait_ms} ms")]
pub struct TooManyDevices {
    pub limit: DeviceLimit,
    /// The milliseconds until the oldest session can be evicted.
    pub wait_ms: u64,
}

impl DeviceLimits {
    /// Returns the limits for a session with this [`SessionEntry::sessions_max`].
    #[must_use]
    pub fn with_sessions_max(mut self, sessions_max: u8) -> Self {
        if sessions_max > 0 {
            self.per_account = sessions_max.into();
        }
        self
    }

    /// Returns the limit, if any, that another session of this class would exceed.
    #[must_use]
    pub fn reached(&self, known: &[SessionEntry], class: DeviceClass) -> Option<DeviceLimit> {
        let of_class = known.iter().filter(|entry| entry.class == class).count();
        if of_class >= self.per_class {
            Some(DeviceLimit::Class)
        } else if known.len() >= self.per_account {
            Some(DeviceLimit::Account)
        } else {
            None
        }
    }

    /// Checks whether another session of this class may start, given the account's live sessions. Returns its
    /// login time, which is later than that of the newest known session even if this node's clock is behind.
    ///
    /// # Errors
    /// [`TooManyDevices`] if a session would have to be evicted too soon after the previous login.
    pub fn admit(
        &self,
        known: &[SessionEntry],
        class: DeviceClass,
        now_ms: u64,
    ) -> Result<u64, TooManyDevices> {
        let newest = known.iter().map(|entry| entry.logged_in_ms).max();
        let after_newest = newest.map_or(0, |newest| newest.saturating_add(1));
        let reached = self.reached(known, class);
        let recent = newest.filter(|newest| self.is_recent(*newest, now_ms));
        if let (Some(limit), Some(recent)) = (reached, recent) {
            let free_at = recent.saturating_add(self.login_interval_ms);
            let wait_ms = free_at.saturating_sub(now_ms);
            return Err(TooManyDevices { limit, wait_ms });
        }
        Ok(now_ms.max(after_newest))
    }

    /// Returns whether a login is too recent to allow an eviction. A login far in the future comes from a
    /// wrong clock, and does not count.
    #[must_use]
    pub fn is_recent(&self, logged_in_ms: u64, now_ms: u64) -> bool {
        logged_in_ms.abs_diff(now_ms) < self.login_interval_ms
    }

    /// Returns the sessions to evict: the oldest beyond the limit of their class or of the account. Sessions
    /// in other data centres do not count.
    #[must_use]
    pub fn excess(&self, mut sessions: Vec<SessionEntry>) -> Vec<SessionEntry> {
        sessions.retain(SessionEntry::is_local);
        let newest = sessions
            .iter()
            .max_by_key(|entry| (entry.logged_in_ms, entry.session));
        let limits = self.with_sessions_max(newest.map_or(0, |entry| entry.sessions_max));
        if sessions.len() <= limits.per_account.min(limits.per_class) {
            return Vec::new();
        }
        sessions.sort_by_key(|entry| std::cmp::Reverse((entry.logged_in_ms, entry.session)));
        let mut kept: Vec<SessionEntry> = Vec::new();
        let mut yielding = Vec::new();
        for entry in sessions {
            let of_class = kept.iter().filter(|other| other.class == entry.class).count();
            if of_class >= limits.per_class || kept.len() >= limits.per_account {
                yielding.push(entry);
            } else {
                kept.push(entry);
            }
        }
        yielding
    }
}

#[cfg(test)]
mod tests;
