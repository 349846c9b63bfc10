//! The account of a verified token: its ID, and its protection against passwords chosen by someone else.

use super::{Claims, Identity, Issuers, Tokens, claim_text, refused};
use crate::accounts::LoginName;
use crate::accounts::endings::Endings;
use crate::accounts::passwords::flags;
use crate::accounts::records::{self, Records};
use crate::accounts::users::Users;
use crate::error::Error;
use crate::tenants::settings::tenant_of;
use crate::withdrawal;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use tim_core::border::account::{CredentialChange, Provenance};
use tim_core::device::sign_on;
use tim_core::id::AccountId;
use tim_node_runtime::{Runtime, clock};
use tim_store::Account;
use tim_wire::{IdScheme, TimAuth};

/// A hashed ID is this character and the hexadecimal digits of the first bytes of the name's SHA-256 hash.
const HASHED_PREFIX: char = '~';
const HASHED_BYTES: usize = 16;

impl Identity {
    /// The token's account. Returns `None` if the login also names a user, and that is a different one.
    pub(crate) fn account(&self, ids: &IdScheme, auth: &TimAuth) -> Option<LoginName> {
        let login = login_name(ids, &self.name, self.domain.as_deref())?;
        let named = auth.name.as_deref().filter(|name| !name.is_empty());
        if named.is_some_and(|name| name != self.name && name != login.id.as_str()) {
            refused("the name in the login differs from the claim set in accounts.jwt.account_claim");
            return None;
        }
        Some(login)
    }
}

/// Returns the account of an issuer's user. A name that cannot be an ID is hashed.
pub(in crate::accounts) fn login_name(ids: &IdScheme, name: &str, domain: Option<&str>) -> Option<LoginName> {
    // A name that looks like a hashed ID is hashed too, so that it cannot select another user's account.
    if ids.derives_ids() || (ids.is_valid(name) && !looks_hashed(name)) {
        return LoginName::new(ids, name, domain);
    }
    let digest = Sha256::digest(name);
    let id = format!("{HASHED_PREFIX}{}", hex::encode(&digest[..HASHED_BYTES]));
    Some(AccountId::new(id).ok()?.into())
}

fn looks_hashed(id: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let digits = id.strip_prefix(HASHED_PREFIX).unwrap_or_default();
    digits.len() == 2 * HASHED_BYTES && digits.bytes().all(is_digit)
}

impl Tokens {
    /// Returns the user behind a verified token.
    pub(in crate::accounts) fn person(&self, claims: &Claims) -> sign_on::Person {
        let name = claim_text(claims, &self.config.account_claim);
        sign_on::Person {
            // Some access tokens repeat the name there, which says nothing about the person.
            sub: claim_text(claims, "sub").filter(|sub| Some(sub) != name.as_ref()),
            client: self.config.audience.clone(),
            tenant: self
                .tenant
                .as_ref()
                .map_or("", |tenant| tenant.as_str())
                .to_owned(),
        }
    }
}

/// What connects an issuer's user with an account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::accounts) enum Basis {
    /// Only its name, which someone else may have registered.
    Name,
    /// Only a link, which its creator may have added. That does not make the name theirs.
    Link,
    /// Both, so its creator is the name's owner.
    NameAndLink,
}

impl Basis {
    pub(in crate::accounts) fn of_link(has_name: bool) -> Self {
        if has_name { Self::NameAndLink } else { Self::Link }
    }
}

/// Opens the accounts of users whom an issuer or a sign-on provider has identified.
#[derive(Debug)]
pub(in crate::accounts) struct IssuerAccounts {
    pub(in crate::accounts) runtime: Arc<Runtime>,
    pub(in crate::accounts) users: Arc<Users>,
    pub(in crate::accounts) issuers: Arc<Issuers>,
    pub(in crate::accounts) endings: Arc<Endings>,
    pub(in crate::accounts) records: Arc<Records>,
}

impl IssuerAccounts {
    /// [`Self::open_account`] for an account that the issuer must serve.
    #[crate::boxed]
    pub(in crate::accounts) async fn open_for_jwt(
        &self,
        tokens: &Tokens,
        name: &LoginName,
        basis: Basis,
        creates: bool,
    ) -> Result<bool, Error> {
        // Names in different domains can have the same ID, so the account's own tenant counts too.
        Ok(self.is_served_by(tokens, &name.id, false).await?
            && self
                .open_account(name, basis, creates, tokens.config.keep_passwords)
                .await?
            && self.is_served_by(tokens, &name.id, true).await?)
    }

    /// Returns whether a domain's passwords stay valid after a JWT login or a sign-on.
    pub(in crate::accounts) fn keeps_passwords(&self, domain: &str) -> bool {
        self.jwt_section(domain).keep_passwords
    }

    /// Returns the JWT section that applies to a domain.
    pub(in crate::accounts) fn jwt_section(&self, domain: &str) -> &tim_config::JsonWebTokens {
        let config = &self.runtime.config;
        config.own_issuer(domain).unwrap_or(&config.accounts.jwt)
    }

    /// Prepares the account of an issuer's user for a login, and returns whether it can be used. Creates the
    /// account if that is allowed, and locks a password that someone else may have chosen, unless it is to
    /// `keep` it.
    #[crate::boxed]
    pub(in crate::accounts) async fn open_account(
        &self,
        name: &LoginName,
        basis: Basis,
        creates: bool,
        keep: bool,
    ) -> Result<bool, Error> {
        let account = &name.id;
        let find = || async {
            let found = self.runtime.databases.find_account(account).await;
            found.map_err(Error::from)
        };
        let has_passwords = !self.users.are_external();
        let mut found = if has_passwords { find().await? } else { None };
        if found.is_none() {
            let is_usable = if creates {
                self.records.ensure_named(name).await?
            } else {
                self.records.exists(account).await?
            };
            if !is_usable {
                refused(
                    "the account was deleted, or it does not exist and accounts.jwt.create_accounts is false",
                );
                return Ok(false);
            }
            if has_passwords || self.runtime.ids.derives_ids() {
                // A registration or another name may have won the race to create it.
                found = find().await?;
            }
        }
        if found.as_ref().is_some_and(records::is_bot) {
            refused("the name belongs to a bot");
            return Ok(false);
        }
        if let Some(found) = &found
            && !self.records.claim(name, found).await?
        {
            refused("the account ID belongs to another name; see PUT /api/v1/accounts/{account}/name");
            return Ok(false);
        }
        let Some((changes_lock, is_adoptable)) = found.filter(|_| has_passwords).map(|found| {
            let changes_lock = flags::after_jwt_login(&found.password_hash, keep).is_some();
            let is_locked = !keep && (changes_lock || flags::is_disabled(&found.password_hash));
            (
                changes_lock,
                is_locked && found.provenance == Provenance::Registration,
            )
        }) else {
            return Ok(true);
        };
        if changes_lock {
            update_lock(self, account, keep).await?;
        }
        if is_adoptable && basis != Basis::Link {
            take_over(self, account, basis).await?;
        }
        Ok(true)
    }

    /// Returns whether an issuer may log in to an account, which may not exist yet. With `is_final`, the
    /// account has been opened for the login. Until then, one with a derived ID may lack the domain that its
    /// name proves.
    pub(in crate::accounts) async fn is_served_by(
        &self,
        tokens: &Tokens,
        account: &AccountId,
        is_final: bool,
    ) -> Result<bool, Error> {
        let Some(tenant) = tenant_of(&self.runtime, account).await? else {
            return Ok(true);
        };
        let may_be_unrecorded = !is_final && self.runtime.ids.derives_ids() && tenant.as_str().is_empty();
        let is_served = may_be_unrecorded || self.issuers.serves(tokens, tenant.as_str());
        if !is_served {
            refused("the account belongs to a tenant that does not use this issuer");
        }
        Ok(is_served)
    }
}

/// Adopts a self-registered account whose password is locked. The mark comes last, so that the next login
/// continues after a failure. It erases nothing, because the same person may have registered it.
#[crate::boxed]
async fn take_over(issuer_accounts: &IssuerAccounts, account: &AccountId, basis: Basis) -> Result<(), Error> {
    let runtime = &issuer_accounts.runtime;
    if basis == Basis::Name {
        // Its creator may have logged in through a link since the lock.
        issuer_accounts.endings.log_out(account, None).await;
        withdrawal::withdraw_all_by(runtime, account).await?;
    }
    let mark = |account: &mut Account| {
        let is_registered = account.provenance == Provenance::Registration;
        if is_registered {
            account.provenance = Provenance::Adopted;
        }
        is_registered
    };
    runtime
        .databases
        .change_account_as(account, CredentialChange::Lock, &mark)
        .await?;
    Ok(())
}

/// Locks the password and ends the sessions that may have used it, or unlocks it if passwords are kept.
#[crate::boxed]
async fn update_lock(
    issuer_accounts: &IssuerAccounts,
    account: &AccountId,
    keep_passwords: bool,
) -> Result<(), Error> {
    let change = |account: &mut Account| {
        let Some(updated) = flags::after_jwt_login(&account.password_hash, keep_passwords) else {
            return false;
        };
        account.password_hash = updated;
        if !keep_passwords {
            account.revoke_access(clock::wall_ms());
        }
        true
    };
    let databases = &issuer_accounts.runtime.databases;
    let kind = if keep_passwords {
        CredentialChange::Unlock
    } else {
        CredentialChange::Lock
    };
    databases.change_account_as(account, kind, &change).await?;
    if !keep_passwords {
        let ended = issuer_accounts.endings.log_out(account, None).await;
        tracing::info!(
            sessions_ended = ended.sessions,
            nodes_unreachable = ended.missing.len(),
            "a JWT login locked the account's existing password (accounts.jwt.keep_passwords)"
        );
    }
    Ok(())
}
