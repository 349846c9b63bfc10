//! Turns login names into accounts.
//!
//! A derived ID is a CRC of the name, so anyone can compute other names with the same ID. Each account is
//! therefore bound to one name, at its creation or at its first login, and does not exist for the others.

use super::{Records, refuse_self_registered};
use crate::error::Error;
use sha2::{Digest as _, Sha256};
use tim_core::border::account::{NameBinding, NameDigest, record_domain};
use tim_core::id::AccountId;
use tim_node_runtime::clock;
use tim_store::Account;
use tim_wire::IdScheme;

/// A login name and domain, with the ID that they derive.
#[derive(Debug, Clone)]
pub struct LoginName {
    pub id: AccountId,
    /// `None` if no other name can have the ID.
    pub(in crate::accounts) digest: Option<NameDigest>,
    /// `None` for the default domain, and if domains identify nothing.
    domain: Option<String>,
}

impl LoginName {
    /// Returns `None` if names are IDs and this one is too long or empty.
    pub fn new(ids: &IdScheme, name: &str, domain: Option<&str>) -> Option<Self> {
        let domain = domain.unwrap_or_default();
        let digest = || {
            let length = (name.len() as u64).to_be_bytes();
            Sha256::digest([&length[..], name.as_bytes(), domain.as_bytes()].concat()).into()
        };
        Some(Self {
            id: AccountId::new(ids.account_id(name, domain)).ok()?,
            digest: ids.derives_ids().then(digest),
            domain: (ids.derives_ids() && !domain.is_empty()).then(|| domain.to_owned()),
        })
    }

    /// Returns the domain that an account gets if this name creates it. `None` is the default domain.
    pub fn domain(&self) -> Option<&str> {
        self.domain.as_deref()
    }

    /// States the domain of an ID that was given without a name. A name keeps its own.
    #[must_use]
    pub fn in_domain(mut self, domain: Option<&str>) -> Self {
        if self.digest.is_none() {
            self.domain = domain.filter(|domain| !domain.is_empty()).map(str::to_owned);
        }
        self
    }

    /// States the hash of the name of an ID that was given without one.
    #[must_use]
    pub(crate) fn with_digest(mut self, digest: NameDigest) -> Self {
        self.digest.get_or_insert(digest);
        self
    }

    /// Returns false if the account is bound to another name.
    pub fn matches(&self, account: &Account) -> bool {
        let both = self.digest.zip(account.name);
        both.is_none_or(|(digest, bound)| digest == bound.digest)
    }

    /// Sets the domain of an account that belongs to this name. Returns whether that changes it.
    pub(in crate::accounts) fn record_domain(&self, account: &mut Account) -> bool {
        let fields = (&mut account.name, &mut account.domain);
        record_domain(fields, self.domain().unwrap_or_default(), clock::wall_ms())
    }

    pub(in crate::accounts) fn has_domain_of(&self, account: &Account) -> bool {
        self.domain().unwrap_or_default() == account.domain.as_deref().unwrap_or_default()
    }

    /// Returns the binding of an account that this name creates, or is the first to use.
    pub(in crate::accounts) fn binding(&self) -> Option<NameBinding> {
        Some(NameBinding::first(self.digest?, clock::wall_ms()))
    }
}

/// An ID that is given without a name matches its account, and binds nothing.
impl From<AccountId> for LoginName {
    fn from(id: AccountId) -> Self {
        Self {
            id,
            digest: None,
            domain: None,
        }
    }
}

impl Records {
    /// Returns whether the name's ID belongs to another name.
    pub(in crate::accounts) async fn is_taken(&self, name: &LoginName) -> Result<bool, Error> {
        if name.digest.is_none() {
            return Ok(false);
        }
        let found = self.runtime.databases.find_account(&name.id).await?;
        Ok(found.is_some_and(|account| !name.matches(&account)))
    }

    /// Binds an account that has no name yet, records its domain, and returns whether it belongs to this
    /// name. The caller has authenticated the name.
    #[crate::boxed]
    pub(in crate::accounts) async fn claim(
        &self,
        name: &LoginName,
        account: &Account,
    ) -> Result<bool, Error> {
        let Some(binding) = name.binding() else {
            return Ok(true);
        };
        let has_tenants = self.runtime.config.tenants.enabled;
        if account.name.is_some() && (!name.matches(account) || name.has_domain_of(account)) {
            return Ok(name.matches(account));
        }
        if account.name.is_none() {
            // Another data centre may have bound it. If that one is unreachable, its earlier binding wins the
            // later merge.
            _ = self.replication.refresh(&name.id).await;
        }
        let bind = |account: &mut Account| {
            let is_unbound = account.name.is_none();
            // Every domain has names with this ID, so such a name must not take the account out of its
            // tenant.
            if is_unbound && has_tenants && account.domain.is_some() && !name.has_domain_of(account) {
                return false;
            }
            account.name.get_or_insert(binding);
            name.matches(account) && (name.record_domain(account) || is_unbound)
        };
        let bound = match self.runtime.databases.change_account(&name.id, &bind).await {
            // Nothing depends on the domain yet, so a later login may record it.
            Err(_) if account.name.is_some() && !has_tenants => return Ok(true),
            bound => bound?,
        };
        let is_owner = bound.is_some_and(|bound| bound.name.is_some() && name.matches(&bound));
        if is_owner && !name.has_domain_of(account) {
            self.runtime.tenant_changed(&name.id);
        }
        Ok(is_owner)
    }

    /// Returns false if the name's ID belongs to another name. If the account is bound to this one, that
    /// proves its domain.
    pub(in crate::accounts) async fn confirm_name(&self, name: &LoginName) -> Result<bool, Error> {
        if name.digest.is_none() {
            return Ok(true);
        }
        match self.runtime.databases.find_account(&name.id).await? {
            Some(account) if account.name.is_some() => self.claim(name, &account).await,
            _ => Ok(true),
        }
    }

    /// Returns the ID for a name that an admin API of upstream tim has received, and binds the name to its
    /// account. Fails unless that exists, so that no later registration can take its place.
    #[crate::boxed]
    pub async fn resolve(&self, name: LoginName) -> Result<AccountId, Error> {
        if name.digest.is_none() && self.users.are_external() {
            return Ok(name.id);
        }
        self.introduce(&name.id).await?;
        let account = match self.replication.find(&name.id).await? {
            Some(account) => account,
            None if self.users.are_external() => return Ok(name.id),
            None => return Err(Error::NoSuchAccount),
        };
        if !self.claim(&name, &account).await? {
            return Err(Error::NoSuchAccount);
        }
        if !self.runtime.config.admin.tim_api_accepts_registered_names {
            refuse_self_registered(&account, "name")?;
        }
        Ok(name.id)
    }
}
