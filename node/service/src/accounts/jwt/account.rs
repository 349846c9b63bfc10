//! The account of a verified token: its ID, and its protection against passwords chosen by someone else.

use super::{Identity, Tokens, refused};
use crate::accounts::passwords::marks;
use crate::accounts::{Accounts, LoginName, bots, online};
use crate::error::Error;
use crate::tenants::settings::tenant_of;
use sha2::{Digest as _, Sha256};
use tim_core::border::account::CredentialChange;
use tim_core::id::AccountId;
use tim_node_runtime::clock;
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
    let digits = digest.iter().take(HASHED_BYTES).map(|byte| format!("{byte:02x}"));
    let id = format!("{HASHED_PREFIX}{}", digits.collect::<String>());
    Some(AccountId::new(id).ok()?.into())
}

fn looks_hashed(id: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let digits = id.strip_prefix(HASHED_PREFIX).unwrap_or_default();
    digits.len() == 2 * HASHED_BYTES && digits.bytes().all(is_digit)
}

impl Accounts {
    /// Prepares the account of a verified token for a login, and returns whether it can be used. Creates the account if
    /// that is allowed, and locks a password that someone else may have chosen.
    pub(in crate::accounts) async fn open_for_jwt(
        &self,
        tokens: &Tokens,
        name: &LoginName,
    ) -> Result<bool, Error> {
        let account = &name.id;
        let find = || async {
            let found = self.runtime.databases.find_account(account).await;
            found.map_err(Error::from)
        };
        let has_passwords = !self.users.are_external();
        let mut found = if has_passwords { find().await? } else { None };
        if found.is_none() {
            let is_usable = match tokens.config.create_accounts {
                true => self.ensure_named(name).await?,
                false => self.exists(account).await?,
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
        if found.as_ref().is_some_and(bots::is_bot) {
            refused("the name belongs to a bot");
            return Ok(false);
        }
        if let Some(found) = &found
            && !Box::pin(self.claim(name, found)).await?
        {
            refused("the account ID belongs to another name; see PUT /api/v1/accounts/{account}/name");
            return Ok(false);
        }
        let keep = tokens.config.keep_passwords;
        if has_passwords
            && found.is_some_and(|found| marks::after_jwt_login(&found.password_hash, keep).is_some())
        {
            Box::pin(update_lock(self, account, keep)).await?;
        }
        Ok(true)
    }

    /// Returns whether an issuer may log in to an account, which may not exist yet. With `is_final`, the account has been
    /// opened for the login. Until then, one with a derived ID may lack the domain that its name proves.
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

    /// Returns whether a JWT login locks the passwords of a tenant's accounts.
    pub(crate) fn locks_passwords(&self, tenant: &str) -> bool {
        self.issuers
            .of(tenant)
            .is_some_and(|tokens| !tokens.config.keep_passwords)
    }

    /// Marks a hash that an administrator has set, so that JWT logins leave it valid. A password set without an issuer
    /// is not marked: the administrator could not know which user the issuer would give this account to.
    pub(in crate::accounts) async fn approved_by_administrator(
        &self,
        account: &AccountId,
        fresh: String,
    ) -> Result<String, Error> {
        let tenant = tenant_of(&self.runtime, account).await?.unwrap_or_default();
        Ok(match self.issuers.of(tenant.as_str()) {
            Some(_) => marks::approved(fresh),
            None => fresh,
        })
    }
}

/// Locks the password and ends the sessions that may have used it, or unlocks it if passwords are kept.
async fn update_lock(accounts: &Accounts, account: &AccountId, keep_passwords: bool) -> Result<(), Error> {
    let change = |account: &mut Account| {
        let Some(updated) = marks::after_jwt_login(&account.password_hash, keep_passwords) else {
            return false;
        };
        account.password_hash = updated;
        if !keep_passwords {
            account.revoke_access(clock::wall_ms());
        }
        true
    };
    let databases = &accounts.runtime.databases;
    let kind = if keep_passwords {
        CredentialChange::Unlock
    } else {
        CredentialChange::Lock
    };
    databases.change_account_as(account, kind, &change).await?;
    if !keep_passwords {
        let ended = online::log_out(accounts, account, None).await;
        tracing::info!(
            sessions_ended = ended.sessions,
            nodes_unreachable = ended.missing.len(),
            "a JWT login locked the account's existing password (accounts.jwt.keep_passwords)"
        );
    }
    Ok(())
}
