//! The account of a verified token: its ID, and its protection against passwords chosen by someone else.

use super::{Identity, Tokens, claim_text, claim_time, refused, verify};
use crate::accounts::passwords::flags;
use crate::accounts::sign_on::{is_enabled, is_reassignable};
use crate::accounts::{Accounts, LoginName, bots, online};
use crate::error::Error;
use crate::tenants::settings::tenant_of;
use sha2::{Digest as _, Sha256};
use tim_core::border::account::CredentialChange;
use tim_core::device::sign_on;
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

impl Tokens {
    /// Returns the user behind a verified token.
    pub(in crate::accounts) fn person(&self, token: &str) -> sign_on::Person {
        let claims = verify::unverified_claims(token);
        let name = claim_text(&claims, &self.config.account_claim);
        sign_on::Person {
            // Some access tokens repeat the name there, which says nothing about the person.
            sub: claim_text(&claims, "sub").filter(|sub| Some(sub) != name.as_ref()),
            client: self.config.audience.clone(),
            tenant: self
                .tenant
                .as_ref()
                .map_or("", |tenant| tenant.as_str())
                .to_owned(),
        }
    }
}

impl Accounts {
    /// Returns the account to which a verified token logs in. `name` is the one that its claims derive.
    #[crate::boxed]
    pub(in crate::accounts) async fn account_of_jwt(
        &self,
        tokens: &Tokens,
        token: &str,
        identity: &Identity,
        name: LoginName,
    ) -> Result<Option<AccountId>, Error> {
        let creates = tokens.config.create_accounts;
        let Some(linkable) = self.linkable(tokens, identity) else {
            return Ok(self
                .open_for_jwt(tokens, &name, creates)
                .await?
                .then_some(name.id));
        };
        let person = tokens.person(token);
        let linked = match self.linked_account(&linkable).await? {
            None => self.follow_person(&linkable, &person).await?,
            linked => linked,
        };
        if let Some(account) = linked {
            let is_usable = self.admit_person(&account, &linkable, &person).await?
                && self
                    .open_for_jwt(tokens, &account.clone().into(), creates)
                    .await?;
            return Ok(is_usable.then_some(account));
        }
        let is_usable = self.open_for_jwt(tokens, &name, creates).await?
            && self.adopt(&name.id, &linkable).await?
            && self.admit_person(&name.id, &linkable, &person).await?;
        Ok(is_usable.then_some(name.id))
    }

    /// Returns a token's user as links name it, if the user's tenant has single sign-on or the name can pass
    /// to another person.
    pub(in crate::accounts) fn linkable(
        &self,
        tokens: &Tokens,
        identity: &Identity,
    ) -> Option<sign_on::Identity> {
        let domain = identity.domain.clone().unwrap_or_default();
        let has_links =
            is_reassignable(&tokens.config.account_claim) || !self.sign_on_providers(&domain).is_empty();
        has_links.then(|| sign_on::Identity {
            issuer: tokens.config.issuer.clone(),
            claim: tokens.config.account_claim.clone(),
            subject: identity.name.clone(),
            domain,
        })
    }

    fn is_revocable(&self, tokens: &Tokens) -> bool {
        let providers = self.sign_on_providers(tokens.tenant.as_ref().map_or("", |tenant| tenant.as_str()));
        // A provider's tokens would otherwise be a way around its revoked sign-ons.
        let is_provider = providers
            .iter()
            .any(|provider| provider.issuer == tokens.config.issuer);
        tokens.config.revocable || is_provider
    }

    /// Returns whether an account can log in with JWTs that the cluster can revoke.
    #[crate::boxed]
    pub(in crate::accounts) async fn has_revocable_jwts(&self, account: &AccountId) -> Result<bool, Error> {
        let runtime = &self.runtime;
        if !runtime.config.revokes_authentications() || !is_enabled(runtime) {
            return Ok(false);
        }
        let tenant = tenant_of(runtime, account).await?.unwrap_or_default();
        let tokens = self.issuers.of(tenant.as_str());
        Ok(tokens.is_some_and(|tokens| self.is_revocable(tokens)))
    }

    /// Returns whether a verified token stems from an authentication that the account has revoked since.
    #[crate::boxed]
    pub(in crate::accounts) async fn is_jwt_revoked(
        &self,
        tokens: &Tokens,
        token: &str,
        account: &AccountId,
    ) -> Result<bool, Error> {
        if !self.is_revocable(tokens) {
            return Ok(false);
        }
        let claims = verify::unverified_claims(token);
        let authenticated = claim_time(&claims, "auth_time").or(claim_time(&claims, "iat"));
        let not_before_ms = self
            .runtime
            .databases
            .device_list(account)
            .await?
            .sign_ons
            .not_before_ms;
        let is_revoked = authenticated.unwrap_or(0) < not_before_ms / 1_000;
        if is_revoked {
            refused("auth_time or iat is older than the last revocation of the account's access");
        }
        Ok(is_revoked)
    }

    /// [`Self::open_account`] for an account that the issuer must serve.
    #[crate::boxed]
    pub(in crate::accounts) async fn open_for_jwt(
        &self,
        tokens: &Tokens,
        name: &LoginName,
        creates: bool,
    ) -> Result<bool, Error> {
        // Names in different domains can have the same ID, so the account's own tenant counts too.
        Ok(self.is_served_by(tokens, &name.id, false).await?
            && self
                .open_account(name, creates, tokens.config.keep_passwords)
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

    fn has_issuer_or_provider(&self, tenant: &str) -> bool {
        self.issuers.of(tenant).is_some() || !self.sign_on_providers(tenant).is_empty()
    }

    /// Prepares the account of an issuer's user for a login, and returns whether it can be used. Creates the
    /// account if that is allowed, and locks a password that someone else may have chosen, unless it is to
    /// `keep` it.
    #[crate::boxed]
    pub(in crate::accounts) async fn open_account(
        &self,
        name: &LoginName,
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
                self.ensure_named(name).await?
            } else {
                self.exists(account).await?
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
            && !self.claim(name, found).await?
        {
            refused("the account ID belongs to another name; see PUT /api/v1/accounts/{account}/name");
            return Ok(false);
        }
        if has_passwords
            && found.is_some_and(|found| flags::after_jwt_login(&found.password_hash, keep).is_some())
        {
            update_lock(self, account, keep).await?;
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

    /// Returns whether a JWT login locks the passwords of a tenant's accounts.
    pub(crate) fn locks_passwords(&self, tenant: &str) -> bool {
        self.has_issuer_or_provider(tenant) && !self.keeps_passwords(tenant)
    }

    /// Marks a hash that an administrator has set, so that JWT logins leave it valid. A password set without
    /// an issuer is not marked: the administrator could not know which user the issuer would give this
    /// account to.
    pub(in crate::accounts) async fn approved_by_administrator(
        &self,
        account: &AccountId,
        fresh: String,
    ) -> Result<String, Error> {
        let tenant = tenant_of(&self.runtime, account).await?.unwrap_or_default();
        Ok(if self.has_issuer_or_provider(tenant.as_str()) {
            flags::approved(fresh)
        } else {
            fresh
        })
    }
}

/// Locks the password and ends the sessions that may have used it, or unlocks it if passwords are kept.
#[crate::boxed]
async fn update_lock(accounts: &Accounts, account: &AccountId, keep_passwords: bool) -> Result<(), Error> {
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
