//! Turns login names into accounts.
//!
//! A derived ID is a CRC of the name, so anyone can compute other names with the same ID. Each account is therefore bound to one
//! name, at its creation or at its first login, and does not exist for the others.

use super::{Accounts, online};
use crate::error::Error;
use sha2::{Digest as _, Sha256};
use tim_core::border::account::{NameBinding, NameDigest};
use tim_core::id::AccountId;
use tim_node_runtime::clock;
use tim_store::Account;
use tim_wire::IdScheme;

/// A login name and domain, with the ID that they derive.
#[derive(Debug, Clone)]
pub struct LoginName {
    pub id: AccountId,
    /// `None` if no other name can have the ID.
    digest: Option<NameDigest>,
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
        })
    }

    /// Returns false if the account is bound to another name.
    pub fn matches(&self, account: &Account) -> bool {
        let both = self.digest.zip(account.name);
        both.is_none_or(|(digest, bound)| digest == bound.digest)
    }

    /// Returns the binding of an account that this name creates, or is the first to use.
    pub(super) fn binding(&self) -> Option<NameBinding> {
        Some(NameBinding::first(self.digest?, clock::wall_ms()))
    }
}

/// An ID that is given without a name matches its account, and binds nothing.
impl From<AccountId> for LoginName {
    fn from(id: AccountId) -> Self {
        Self { id, digest: None }
    }
}

impl Accounts {
    /// Returns whether the name's ID belongs to another name.
    pub(super) async fn is_taken(&self, name: &LoginName) -> Result<bool, Error> {
        if name.digest.is_none() {
            return Ok(false);
        }
        let found = self.runtime.databases.find_account(&name.id).await?;
        Ok(found.is_some_and(|account| !name.matches(&account)))
    }

    /// Binds an account that has no name yet, and returns whether it belongs to this one. The caller has authenticated the name.
    pub(super) async fn claim(&self, name: &LoginName, account: &Account) -> Result<bool, Error> {
        let Some(binding) = name.binding().filter(|_| account.name.is_none()) else {
            return Ok(name.matches(account));
        };
        // Another data centre may have bound it. If that one is unreachable, its earlier binding wins the later merge.
        _ = Box::pin(self.refresh(&name.id)).await;
        let bind = |account: &mut Account| {
            let is_unbound = account.name.is_none();
            account.name.get_or_insert(binding);
            is_unbound
        };
        let bound = self.runtime.databases.change_account(&name.id, &bind).await?;
        Ok(bound.is_some_and(|account| name.matches(&account)))
    }

    /// Returns the ID for a name that an administrator has supplied, and binds the name to its account if that exists.
    #[crate::boxed]
    pub async fn resolve(&self, name: LoginName) -> Result<AccountId, Error> {
        if name.digest.is_none() {
            return Ok(name.id);
        }
        self.introduce(&name.id).await?;
        match self.find(&name.id).await? {
            Some(account) if !self.claim(&name, &account).await? => Err(Error::NoSuchAccount),
            _ => Ok(name.id),
        }
    }

    /// Binds an account to a name. If it was bound to another, its sessions and login tokens are revoked.
    #[crate::boxed]
    pub async fn assign_name(&self, name: &LoginName) -> Result<(), Error> {
        let before = self.find(&name.id).await?.ok_or(Error::NoSuchAccount)?;
        let Some(digest) = name.digest else {
            return Ok(());
        };
        let assign = |account: &mut Account| {
            if !name.matches(account) {
                account.revoke_access(clock::wall_ms());
            }
            account.name = Some(NameBinding::assigned(account.name, digest, clock::wall_ms()));
            true
        };
        let after = self.runtime.databases.change_account(&name.id, &assign).await?;
        if after.ok_or(Error::NoSuchAccount)?.security_stamp() != before.security_stamp() {
            online::log_out(self, &name.id, None).await;
        }
        Ok(())
    }
}
