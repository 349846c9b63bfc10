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
