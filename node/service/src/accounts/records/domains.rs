//! The tenant of an account, which is the domain in its row and never one that a client claims.

use super::Records;
use crate::error::Error;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_store::Account;

impl Records {
    /// Returns the tenant of an account that has just been authenticated. It bypasses the cache, because a
    /// session keeps it.
    #[crate::boxed]
    pub(in crate::accounts) async fn tenant_at_login(
        &self,
        account: &AccountId,
    ) -> Result<Option<Tenant>, Error> {
        if !self.runtime.config.tenants.enabled {
            return Ok(None);
        }
        let found = self.runtime.databases.current_tenant(account).await?;
        found.ok_or(Error::WrongPassword).map(Some)
    }

    /// Returns whether an account belongs to a tenant, even if another data centre has created it a moment
    /// ago. A foreign account takes the same steps as a missing one, so that they also fail alike.
    #[crate::boxed]
    pub(crate) async fn belongs_to(&self, tenant: &Tenant, account: &AccountId) -> Result<bool, Error> {
        let databases = &self.runtime.databases;
        if databases.is_account_in(tenant, account).await? {
            return Ok(true);
        }
        Ok(self.replication.fetch(account).await?.is_some()
            && databases.is_account_in(tenant, account).await?)
    }

    /// Records a domain for an account that has none. Returns whether the account has this one afterwards.
    #[crate::boxed]
    pub(crate) async fn record_missing_domain(&self, id: &AccountId, domain: &str) -> Result<bool, Error> {
        let record = |account: &mut Account| {
            let is_missing = account.domain.is_none();
            account.domain.get_or_insert_with(|| domain.to_owned());
            is_missing
        };
        let after = self.runtime.databases.change_account(id, &record).await?;
        let has_domain = after.is_some_and(|account| account.domain.as_deref() == Some(domain));
        if has_domain {
            self.runtime.tenant_changed(id);
        }
        Ok(has_domain)
    }

    /// Records the domain in a valid device credential. Only a session that has proved it with a password
    /// gets one.
    #[crate::boxed]
    pub(in crate::accounts) async fn record_credential_domain(
        &self,
        id: &AccountId,
        domain: Option<&str>,
    ) -> Result<(), Error> {
        let Some(domain) = domain.filter(|_| self.runtime.ids.derives_ids()) else {
            return Ok(());
        };
        if self.runtime.databases.recorded_tenant(id).await? != Some(Tenant::default()) {
            return Ok(());
        }
        match self.record_missing_domain(id, domain).await {
            Err(error) if self.runtime.config.tenants.enabled => Err(error),
            // Nothing depends on the domain yet, so a later login may record it.
            _ => Ok(()),
        }
    }
}
