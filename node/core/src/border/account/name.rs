//! The login name that an account belongs to.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

/// A cryptographic hash of a login name and its domain.
pub type NameDigest = [u8; 32];

/// Ties an account to one of the many names from which its ID derives.
///
/// The greater of two bindings wins a merge: the latest that an administrator assigned, or else the earliest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NameBinding {
    /// 0 unless an administrator assigned it.
    assigned_ms: i64,
    bound_ms: Reverse<i64>,
    pub digest: NameDigest,
}

impl NameBinding {
    /// Returns the binding of an account that has none yet.
    #[must_use]
    pub fn first(digest: NameDigest, now_ms: i64) -> Self {
        Self {
            assigned_ms: 0,
            bound_ms: Reverse(now_ms),
            digest,
        }
    }

    /// Returns an administrator's binding. It outranks `previous` even if the clock is behind.
    #[must_use]
    pub fn assigned(previous: Option<Self>, digest: NameDigest, now_ms: i64) -> Self {
        let previous_ms = previous.map_or(0, |previous| previous.assigned_ms);
        Self {
            assigned_ms: now_ms.max(previous_ms.saturating_add(1)),
            ..Self::first(digest, now_ms)
        }
    }
}

/// Sets an account's domain, and returns whether that changes it. The default domain is recorded only in
/// place of another.
///
/// Of two domains, the one with the greater binding wins a merge, so a correction renews the binding.
pub fn record_domain(
    (name, recorded): (&mut Option<NameBinding>, &mut Option<String>),
    domain: &str,
    now_ms: i64,
) -> bool {
    if recorded.as_deref().unwrap_or_default() == domain {
        return false;
    }
    if recorded.replace(domain.to_owned()).is_some() {
        *name = name.map(|bound| NameBinding::assigned(Some(bound), bound.digest, now_ms));
    }
    true
}
