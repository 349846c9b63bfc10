//! Limits the fetches that run or wait for their client, per node, tenant and account.

use parking_lot::Mutex;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_node_service::limits::shares::{Share, Shares};

/// Their responses take at most 64 MiB.
const NODE_MAX: usize = 256;
/// An account gets more only while half of the node's places are free.
const ACCOUNT_SHARE: usize = 4;

/// The account of each fetch.
#[derive(Debug, Default, Clone)]
pub(crate) struct FetchLimit(Arc<Mutex<Vec<AccountId>>>, Shares);

/// Counts a fetch until it is dropped.
pub(crate) struct FetchPermit {
    limit: FetchLimit,
    account: AccountId,
    _share: Share,
}

impl FetchLimit {
    pub(crate) fn admit(&self, account: &AccountId, tenant: Option<&Tenant>) -> Option<FetchPermit> {
        let share = self.1.take(tenant, NODE_MAX)?;
        let mut open = self.0.lock();
        let own = open.iter().filter(|other| *other == account).count();
        let most = if own < ACCOUNT_SHARE {
            NODE_MAX
        } else {
            NODE_MAX / 2
        };
        if open.len() >= most {
            return None;
        }
        open.push(account.clone());
        Some(FetchPermit {
            limit: self.clone(),
            account: account.clone(),
            _share: share,
        })
    }
}

impl Drop for FetchPermit {
    fn drop(&mut self) {
        let mut open = self.limit.0.lock();
        if let Some(index) = open.iter().position(|other| *other == self.account) {
            open.swap_remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_account_leaves_half_of_the_places_to_others() {
        let limit = FetchLimit::default();
        let take_all = |number: usize| {
            let account = AccountId::new(number.to_string()).unwrap();
            Vec::from_iter(std::iter::from_fn(|| limit.admit(&account, None)))
        };
        let held = Vec::from_iter((0..40).map(take_all));
        assert_eq!([0, 1, 32, 33].map(|number| held[number].len()), [128, 4, 4, 0]);
        drop(held);
        assert_eq!(take_all(1).len(), 128);
    }
}
