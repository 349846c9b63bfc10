//! Keeps one tenant from taking all places of a node's concurrency limit.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tim_core::tenant::{Tenant, is_below_share};

/// The places that each tenant holds. The limit itself is enforced by its owner.
#[derive(Debug, Default, Clone)]
pub struct Shares(Arc<Mutex<HashMap<Tenant, usize>>>);

/// Counts as one place until it is dropped.
#[derive(Debug)]
pub struct Share(Option<(Shares, Tenant)>);

impl Shares {
    /// Takes one of `limit` places, unless the tenant has its share. A request without a tenant always
    /// passes.
    pub fn take(&self, tenant: Option<&Tenant>, limit: usize) -> Option<Share> {
        let Some(tenant) = tenant else {
            return Some(Share(None));
        };
        let mut held = self.0.lock();
        let own = held.get(tenant).copied().unwrap_or(0);
        if !is_below_share(own, limit.saturating_sub(held.values().sum())) {
            return None;
        }
        held.insert(tenant.clone(), own + 1);
        Some(Share(Some((self.clone(), tenant.clone()))))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if let Some((shares, tenant)) = self.0.take() {
            let mut held = shares.0.lock();
            if let Some(own @ 2..) = held.remove(&tenant) {
                held.insert(tenant, own - 1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tenant_gets_three_quarters_of_what_is_left() {
        let shares = Shares::default();
        let take_all = |domain: &str| {
            let tenant = Tenant::new(domain);
            Vec::from_iter(std::iter::from_fn(|| shares.take(Some(&tenant), 64)))
        };
        let held = ["shop", "bank", ""].map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [48, 12, 3]);
        drop(held);
        assert!(shares.0.lock().is_empty());
    }
}
