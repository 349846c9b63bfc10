//! Erases a tenant by deleting its accounts. A deleted account leaves its list, so the lists are the only
//! progress to keep.

use super::{AccountIndex, Selection};
use crate::accounts::deletion;
use crate::error::Error;
use tim_catalogue::administration::TENANTS_DISABLED;
use tim_catalogue::storage::REWIND_UNCONFIRMED;
use tim_core::conversation::SentMessages;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_store::AccountPosition;
use tim_store::account_index::Kind;
use tim_wire::ErrorCode;

/// The deletions that one step begins, and how many at once.
const STEP_ACCOUNTS: usize = 100;
const CONCURRENT_MAX: usize = 10;

impl AccountIndex {
    /// Fails if no tenant can be erased now.
    pub fn admit_erasure(&self) -> Result<(), Error> {
        if !self.runtime.config.tenants.enabled {
            return Err(Error::refused(
                ErrorCode::Interface,
                &TENANTS_DISABLED,
                "tenants.enabled is not set",
            ));
        }
        if !self.runtime.databases.trusts_absence() {
            let detail = "a database has gone back in time, so the tenant may have accounts that the erasure would miss";
            return Err(Error::refused(ErrorCode::Interface, &REWIND_UNCONFIRMED, detail));
        }
        Ok(())
    }

    /// Returns the accounts for the next step of an erasure; none if all deletions have begun.
    #[crate::boxed]
    pub async fn next_to_erase(&self, tenant: &Tenant) -> Result<Vec<AccountId>, Error> {
        for kind in [Kind::Bots, Kind::People] {
            let mut next = Some(AccountPosition::default());
            while let Some(after) = next {
                let page = self
                    .accounts(
                        kind,
                        Selection {
                            tenant: Some(tenant),
                            after,
                            limit: STEP_ACCOUNTS,
                        },
                    )
                    .await?;
                if !page.items.is_empty() {
                    return Ok(page.items.into_iter().map(|listed| listed.account.id).collect());
                }
                next = page.next;
            }
        }
        Ok(Vec::new())
    }

    /// Begins to delete the result of [`Self::next_to_erase`].
    #[crate::boxed]
    pub async fn erase(&self, accounts: &[AccountId]) -> Result<(), Error> {
        self.admit_erasure()?;
        for chunk in accounts.chunks(CONCURRENT_MAX) {
            let mut begun = Vec::new();
            for account in chunk {
                begun.push(deletion::begin(&self.accounts, account, SentMessages::Erased));
            }
            for result in futures::future::join_all(begun).await {
                result?;
            }
        }
        Ok(())
    }
}
