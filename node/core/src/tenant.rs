//! Tenants: with `tenants.enabled`, each login domain is isolated from the others.

use std::sync::Arc;

/// A tenant, named by its domain. The default tenant has the empty domain.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tenant(Arc<str>);

impl Tenant {
    /// Returns the tenant of a login domain.
    #[must_use]
    pub fn new(domain: &str) -> Self {
        Self(Arc::from(domain))
    }

    /// Returns its domain.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Precedes the hash of the tenant in a virtual room's key. No valid ID contains it.
pub const KEY_SEPARATOR: char = '|';

/// Returns whether a tenant that uses `own` of a shared limit may use more, while `free` is left. It gets
/// three quarters of what the others leave, which needs no list of tenants.
#[must_use]
pub fn is_below_share(own: usize, free: usize) -> bool {
    own < free.saturating_mul(3)
}
