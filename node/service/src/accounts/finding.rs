//! Finds an account by its exact login name, for users.

use super::input::CREDENTIAL_BYTES_MAX;
use super::users::Users;
use super::{Accounts, LoginName, jwt};
use crate::error::{Error, Limit};
use crate::principal::Principal;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_core::id::AccountId;
use tim_wire::ErrorCode;

fn unsupported(detail: &str) -> Error {
    Error::refused(ErrorCode::Interface, &REFUSED_BY_A_RULE, detail)
}

impl Accounts {
    /// Returns the account that a name logs in to. Without a `domain`, the caller's applies. It binds no
    /// name.
    #[crate::boxed]
    pub(crate) async fn find_by_name(
        &self,
        caller: &Principal,
        name: &str,
        domain: Option<&str>,
    ) -> Result<Option<AccountId>, Error> {
        self.refuse_address(&caller.account, "finding an account by its login name")?;
        if !self.runtime.config.accounts.find_by_name {
            return Err(unsupported(
                "finding accounts by name is disabled (accounts.find_by_name): ask for the account's ID",
            ));
        }
        let domain = domain.or(caller.address.domain.as_deref());
        if name.is_empty() || name.len().max(domain.map_or(0, str::len)) > CREDENTIAL_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "request.name: must not be empty, and a name or domain has at most {CREDENTIAL_BYTES_MAX} bytes"
            )));
        }
        self.count_lookup(&caller.account)?;
        let ids = &self.runtime.ids;
        let name = match &*self.users {
            Users::Database(external, ..) if external.finds_by_name() => external
                .find_by_name(&self.runtime, name)
                .await?
                .map(LoginName::from),
            Users::Database(..) => {
                return Err(unsupported(
                    "the external user database needs a password to find a name (accounts.database.login): \
                     ask for the account's ID",
                ));
            }
            _ if self.issuers.of(domain.unwrap_or_default()).is_some() => jwt::login_name(ids, name, domain),
            _ => LoginName::new(ids, name, domain),
        };
        let is_account = |name: &LoginName| ids.is_valid(name.id.as_str()) && !self.is_address(&name.id);
        let Some(name) = name.filter(is_account) else {
            return Ok(None);
        };
        let exists = if self.users.are_external() {
            self.records.exists(&name.id).await?
        } else {
            self.replication
                .find(&name.id)
                .await?
                .is_some_and(|account| name.matches(&account))
        };
        // Also for a missing account, so that it takes as long as a foreign one.
        let is_own = !self.runtime.config.tenants.enabled
            || self.records.belongs_to(caller.tenant(), &name.id).await?;
        Ok((exists && is_own).then_some(name.id))
    }

    fn count_lookup(&self, caller: &AccountId) -> Result<(), Error> {
        let limit = Limit {
            key: "limits.account_lookups_per_minute",
            value: self.runtime.config.limits.account_lookups_per_minute,
        };
        self.find_rates
            .take_per_minute(caller.clone(), limit, &self.runtime.metrics)
    }
}
