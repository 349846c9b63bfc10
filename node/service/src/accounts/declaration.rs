//! Accounts that a backend declares under its own names, which are the subjects of its JWTs.
//!
//! A declaration writes only what differs from the stored account, so a repeat writes nothing.

use super::adoption::{Adoption, is_adoptable};
use super::records::{is_bot, refuse_self_registered, without_password};
use super::{Accounts, LoginName, jwt, unconfirmed};
use crate::error::Error;
use crate::names::Change;
use crate::tenants::limits::require_listed;
use futures::StreamExt as _;
use tim_catalogue::administration::ACCOUNT_EXISTS;
use tim_core::border::account::Provenance;
use tim_core::border::account::profile::{self, MAX_BYTES};
use tim_core::id::AccountId;
use tim_store::{Account, AccountRow, Created};
use tim_wire::{Encoding, ErrorCode, TimUserBean, WireStruct as _};

/// The accounts of one call that are written concurrently, if they cannot be created in one transaction.
const WRITES_AT_ONCE: usize = 8;

/// The result of one account's declaration.
pub type Declared = Result<(AccountId, Change), Error>;

struct Wanted {
    name: LoginName,
    /// The fields to set, with the name. It fits into a profile.
    profile: Vec<u8>,
    /// The row to create if there is none.
    new: Account,
}

fn conflict(detail: &str) -> Error {
    Error::refused(ErrorCode::HasExist, &ACCOUNT_EXISTS, detail)
}

impl Accounts {
    /// Returns the account to which a JWT with this subject logs in. It need not exist.
    pub fn named(&self, name: &str, domain: &str) -> Result<LoginName, Error> {
        jwt::login_name(&self.runtime.ids, name, Some(domain)).ok_or(Error::NoSuchAccount)
    }

    /// Creates the missing accounts without passwords, and sets the profile fields that are given. The names
    /// are distinct. Without `adoption`, a self-registered account is refused. Returns one result for each.
    #[crate::boxed]
    pub async fn declare(
        &self,
        domain: &str,
        accounts: Vec<(String, TimUserBean)>,
        adoption: Option<Adoption>,
    ) -> Result<Vec<Declared>, Error> {
        self.users.refuse_changes()?;
        require_listed(&self.runtime.config, domain)?;
        let mut all = Vec::with_capacity(accounts.len());
        for (name, given) in &accounts {
            all.push(self.wanted(name, domain, given)?);
        }
        let databases = &self.runtime.databases;
        let ids: Vec<AccountId> = all.iter().map(|wanted| wanted.name.id.clone()).collect();
        let mut rows = databases.find_accounts(&ids).await?;
        if self.create_together(&all, &rows).await? {
            rows = databases.find_accounts(&ids).await?;
        }
        let mut declarations = Vec::with_capacity(all.len());
        for (wanted, row) in all.iter().zip(rows) {
            declarations.push(self.declare_one(wanted, row, adoption));
        }
        let results = futures::stream::iter(declarations).buffered(WRITES_AT_ONCE);
        Ok(results.collect().await)
    }

    fn wanted(&self, name: &str, domain: &str, given: &TimUserBean) -> Result<Wanted, Error> {
        let given = given.encode_payload(Encoding::Thrift);
        let too_large = || {
            Error::Invalid(format!(
                "profile: larger than {MAX_BYTES} bytes; shorten that of {name:?}"
            ))
        };
        let profile = profile::with_declared_name(&given, name).ok_or_else(too_large)?;
        let name = self.named(name, domain)?;
        let new = Account {
            profile: profile.clone(),
            name: name.binding(),
            domain: name.domain().map(str::to_owned),
            ..without_password(&self.runtime, &name.id, Provenance::Administrator)
        };
        Ok(Wanted { name, profile, new })
    }

    /// Creates the missing accounts in one transaction per database, and returns whether it has. Data centres
    /// must agree on each account, and a database that has gone back in time must check each.
    async fn create_together(&self, all: &[Wanted], rows: &[AccountRow]) -> Result<bool, Error> {
        let databases = &self.runtime.databases;
        let is_alone = self.runtime.data_centers.is_none() && databases.store().topology().is_none();
        let mut missing = Vec::new();
        for (wanted, row) in all.iter().zip(rows) {
            if matches!(row, AccountRow::Missing) {
                missing.push(wanted.new.clone());
            }
        }
        // Two names can derive the same ID.
        missing.sort_by(|one, other| one.id.cmp(&other.id));
        missing.dedup_by(|one, other| one.id == other.id);
        if missing.len() < 2 || !is_alone || !databases.trusts_absence() {
            return Ok(false);
        }
        databases.create_accounts(&missing).await?;
        Ok(true)
    }

    #[crate::boxed]
    async fn declare_one(&self, wanted: &Wanted, row: AccountRow, adoption: Option<Adoption>) -> Declared {
        let Wanted { name, new, .. } = wanted;
        let id = &name.id;
        let found = match row {
            AccountRow::There(account) => Some(account),
            AccountRow::Deleted => None,
            AccountRow::Missing => match self.records.create_account(new).await? {
                Created::New => return Ok((id.clone(), Change::Created)),
                Created::Exists => self.runtime.databases.find_account(id).await?,
            },
        };
        let Some(account) = found else {
            return Err(conflict(
                "the account of this name was deleted, and a name cannot be used again",
            ));
        };
        if account == *new {
            return Ok((id.clone(), Change::Created));
        }
        if is_bot(&account) {
            return Err(conflict("the name belongs to a bot"));
        }
        // Every domain has names with this ID, so a name must not take an account out of its tenant.
        let is_foreign =
            self.runtime.config.tenants.enabled && account.name.is_none() && !name.has_domain_of(&account);
        if is_foreign || !self.records.claim(name, &account).await? {
            return Err(conflict("another name has the same account ID"));
        }
        let adoption = adoption.filter(|_| is_adoptable(&account));
        match adoption {
            Some(adoption) => self.adopt(&account, adoption).await?,
            None => refuse_self_registered(&account, "account")?,
        }
        let after = profile::update(&account.profile, &wanted.profile, None);
        // That adoption has cleared the profile.
        let is_kept = adoption != Some(Adoption::RevokeAccess);
        if is_kept && after.is_some_and(|after| !profile::differ(&account.profile, &after)) {
            let change = adoption.map_or(Change::Unchanged, |_| Change::Updated);
            return Ok((id.clone(), change));
        }
        self.profiles.update(id, &wanted.profile).await?;
        if account.provenance == Provenance::Unknown && unconfirmed::has_password(&account) {
            self.unconfirmed_changed.notify_one();
        }
        Ok((id.clone(), Change::Updated))
    }
}
