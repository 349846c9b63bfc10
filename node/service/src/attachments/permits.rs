//! Limits concurrent transfers per node, and keeps one account or tenant from using them all.

use crate::error::Error;
use crate::limits::shares::{Share, Shares};
use crate::tenants::settings::tenant_of;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_node_runtime::Runtime;
use tim_node_runtime::metrics::Metrics;

/// One account may hold one in this many permits.
const ACCOUNT_SHARE: u32 = 4;

#[derive(Debug, Default)]
struct Taken {
    total: u32,
    by_account: HashMap<AccountId, u32>,
}

#[derive(Debug)]
pub(super) struct Permits {
    key: &'static str,
    limit: u32,
    shares: Shares,
    taken: Arc<Mutex<Taken>>,
}

/// Counts as one transfer until it is dropped.
#[derive(Debug)]
pub struct Permit {
    account: AccountId,
    _share: Share,
    taken: Arc<Mutex<Taken>>,
}

impl Permits {
    pub(super) fn new(key: &'static str, limit: u32) -> Self {
        Self {
            key,
            limit,
            shares: Shares::default(),
            taken: Arc::default(),
        }
    }

    pub(super) async fn acquire(&self, account: &AccountId, runtime: &Runtime) -> Result<Permit, Error> {
        let tenant = tenant_of(runtime, account).await?;
        self.take(account, tenant.as_ref(), &runtime.metrics)
    }

    fn take(&self, account: &AccountId, tenant: Option<&Tenant>, metrics: &Metrics) -> Result<Permit, Error> {
        let mut taken = self.taken.lock();
        let own = taken.by_account.get(account).copied().unwrap_or(0);
        let fits = taken.total < self.limit && own < self.limit.div_ceil(ACCOUNT_SHARE);
        let Some(share) = self.shares.take(tenant, self.limit as usize).filter(|_| fits) else {
            metrics.limit_reached(self.key);
            let detail = format!("too many concurrent transfers ({}): try again shortly", self.key);
            return Err(Error::overloaded(&detail));
        };
        taken.total += 1;
        taken.by_account.insert(account.clone(), own + 1);
        Ok(Permit {
            account: account.clone(),
            _share: share,
            taken: Arc::clone(&self.taken),
        })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut taken = self.taken.lock();
        taken.total -= 1;
        if let Some(own @ 2..) = taken.by_account.remove(&self.account) {
            taken.by_account.insert(self.account.clone(), own - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_gets_a_quarter_of_the_permits() {
        let permits = Permits::new("attachments.uploads_max", 8);
        let metrics = Metrics::default();
        let acquire = |name: &str| permits.take(&AccountId::new(name).unwrap(), None, &metrics).ok();
        let mut held: Vec<_> = ["a", "a", "a"].into_iter().filter_map(acquire).collect();
        assert_eq!(held.len(), 2);
        held.extend(
            ["b", "b", "c", "c", "d", "d", "e"]
                .into_iter()
                .filter_map(acquire),
        );
        assert_eq!(held.len(), 8);
        held.remove(0);
        assert!(acquire("a").is_some());
        drop(held);
        assert!(permits.taken.lock().by_account.is_empty());
    }
}
