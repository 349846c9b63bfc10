//! A refresh token, and the lease under which one node at a time uses it.
//!
//! A provider that rotates refresh tokens ends the session when one is used twice. A node therefore takes the
//! lease under the account's row lock, merges the records of the other data centres, and proceeds only if it
//! still holds the lease.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Serialize};

/// How long a node may take for a check.
pub const LEASE_MS: i64 = 45_000;

/// What a provider has granted to a sign-on. The order of the fields is their precedence in a merge.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// Rises with each successful response of the provider.
    renewed_ms: i64,
    /// `None` if the provider has issued none, or is never asked.
    pub refresh_token: Option<String>,
    /// When the provider last confirmed the user, in Unix milliseconds.
    pub confirmed_ms: i64,
    /// Counts the starts and failures of checks since the renewal, so it is odd during a check.
    steps: u32,
    /// No check starts before this time.
    wait_until_ms: i64,
    /// `None` also if two data centres have taken the lease at once.
    holder: Option<u64>,
}

impl fmt::Debug for Grant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "Grant({}, step {}, {:?})",
            self.renewed_ms, self.steps, self.holder
        )
    }
}

/// Whether the provider is to be asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    /// A check is due.
    Now,
    /// A check is under way.
    Taken,
    /// The next check is due at this time, in Unix milliseconds.
    At(i64),
}

impl Grant {
    /// Returns whether a check is due, if one is wanted every `interval_ms`.
    #[must_use]
    pub fn turn(&self, interval_ms: i64, now_ms: i64) -> Turn {
        let due_ms = self
            .confirmed_ms
            .saturating_add(interval_ms)
            .max(self.wait_until_ms);
        // A time this far ahead comes from a wrong clock, which must not suspend the checks.
        let is_implausible = due_ms.saturating_sub(now_ms) > interval_ms + 2 * LEASE_MS;
        if self.refresh_token.is_none() || interval_ms == 0 {
            Turn::At(i64::MAX)
        } else if self.is_taken(now_ms) {
            Turn::Taken
        } else if now_ms >= due_ms || is_implausible {
            Turn::Now
        } else {
            Turn::At(due_ms)
        }
    }

    /// Takes the lease if a check is due. `holder` is a random number.
    pub fn take(&mut self, holder: u64, interval_ms: i64, now_ms: i64) {
        if self.turn(interval_ms, now_ms) == Turn::Now {
            self.take_early(holder, now_ms);
        }
    }

    /// Takes the lease if it is free, even if no check is due.
    pub fn take_early(&mut self, holder: u64, now_ms: i64) {
        if self.refresh_token.is_some() && !self.is_taken(now_ms) {
            self.steps = self.steps.saturating_add(1) | 1;
            self.wait_until_ms = now_ms + LEASE_MS;
            self.holder = Some(holder);
        }
    }

    fn is_taken(&self, now_ms: i64) -> bool {
        self.steps % 2 == 1 && (1..=2 * LEASE_MS).contains(&(self.wait_until_ms - now_ms))
    }

    /// Returns the end of the last lease or backoff, or 0 after a confirmation.
    #[must_use]
    pub fn wait_until_ms(&self) -> i64 {
        self.wait_until_ms
    }

    /// Returns whether no other node has taken the lease too, or since.
    #[must_use]
    pub fn is_held_by(&self, holder: u64) -> bool {
        self.holder == Some(holder)
    }

    /// Records that the provider has confirmed the user, perhaps with a new refresh token.
    pub fn confirm(&mut self, refresh_token: Option<&str>, now_ms: i64) {
        self.renew(refresh_token, now_ms);
        self.confirmed_ms = now_ms;
    }

    /// Stores the provider's new refresh token, if there is one, and ends the lease.
    pub fn renew(&mut self, refresh_token: Option<&str>, now_ms: i64) {
        *self = Self {
            renewed_ms: now_ms.max(self.renewed_ms.saturating_add(1)),
            refresh_token: refresh_token.map(str::to_owned).or(self.refresh_token.take()),
            confirmed_ms: self.confirmed_ms,
            ..Self::default()
        };
    }

    /// Ends the lease after a check without a result.
    pub fn postpone(&mut self, until_ms: i64) {
        self.steps = (self.steps | 1).saturating_add(1);
        self.wait_until_ms = until_ms;
        self.holder = None;
    }

    fn version(&self) -> (i64, Option<&str>, i64, u32) {
        (
            self.renewed_ms,
            self.refresh_token.as_deref(),
            self.confirmed_ms,
            self.steps,
        )
    }

    pub(super) fn merge(&mut self, other: &Self) {
        match self.version().cmp(&other.version()) {
            Ordering::Less => self.clone_from(other),
            Ordering::Greater => {}
            Ordering::Equal => {
                self.wait_until_ms = self.wait_until_ms.max(other.wait_until_ms);
                // Neither may win: the other one may have proceeded before it could see this one.
                self.holder = self.holder.filter(|holder| other.is_held_by(*holder));
            }
        }
    }
}
