//! Logins with JSON Web Tokens: the account of a token, through its links if it has any.

use super::authenticated::Authenticated;
use super::callback::Callback;
use super::jwt::{self, Basis, Claims, Denied, Identity, IssuerAccounts, Issuers, Tokens};
use super::jwt_revocation::{JwtRevocation, Standing, UNDATED};
use super::passwords::flags;
use super::requester::{LoginLimits, Secret};
use super::sign_on::{Links, Providers, is_reassignable};
use super::{LoginName, Requester};
use crate::error::Error;
use crate::tenants::settings::tenant_of;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_catalogue::protocol::{ACCESS_BEING_WITHDRAWN, JWT_REFUSED, SIGN_ON_REFUSED};
use tim_core::device::sign_on;
use tim_core::id::AccountId;
use tim_core::proof::Proof;
use tim_node_runtime::Runtime;
use tim_wire::{ErrorCode, TimAuth};

/// One text for all cases, so that an issuer learns nothing about the accounts of other tenants.
const NO_ACCOUNT: &str =
    "its user has no account that it can log in to; declare one with PUT /accounts/name:NAME";

/// The error for a token that the issuer has signed. Its holder can read its claims anyway.
fn explained(reason: &str) -> Error {
    Error::refused(
        ErrorCode::Token,
        &JWT_REFUSED,
        format!("the token is refused: {reason}"),
    )
}

fn revoked(standing: &Standing) -> Error {
    if let Standing::Revoked(reason) = standing {
        return explained(reason);
    }
    let detail = "the account's access has just been revoked; try again in 1000 ms with a new token";
    Error::Unavailable(&ACCESS_BEING_WITHDRAWN, detail.to_owned())
}

/// A password in the same login still counts after a refused token.
fn unless_password(auth: &TimAuth, error: Error) -> Result<Option<Authenticated>, Error> {
    match auth.pwd.as_deref() {
        None | Some("") => Err(error),
        Some(_) => Ok(None),
    }
}

/// Decides which account a JWT opens.
#[derive(Debug)]
pub(crate) struct JwtLogins {
    pub(super) runtime: Arc<Runtime>,
    pub(super) issuers: Arc<Issuers>,
    pub(super) limits: Arc<LoginLimits>,
    pub(super) callback: Arc<Callback>,
    pub(super) issuer_accounts: Arc<IssuerAccounts>,
    pub(super) providers: Arc<Providers>,
    pub(super) links: Arc<Links>,
    pub(super) revocation: JwtRevocation,
}

impl JwtLogins {
    /// Authenticates by a JWT, and creates the account if necessary.
    #[crate::boxed]
    pub(super) async fn authenticate(
        &self,
        tokens: &Tokens,
        (auth, token): (&TimAuth, &str),
        requester: Requester,
    ) -> Result<Option<Authenticated>, Error> {
        self.limits.check_login_limit(requester, Secret::Token)?;
        let (identity, claims) = match tokens.identity(token).await {
            Ok(verified) => verified,
            Err(denied) => {
                return match self.refusal(denied, requester) {
                    Error::WrongToken => Ok(None),
                    error @ Error::Unavailable(..) => Err(error),
                    error => unless_password(auth, error),
                };
            }
        };
        if !self.revocation.accepts_time_of(tokens, &claims).await {
            return unless_password(auth, explained(UNDATED));
        }
        let wrong = |reason: &str| {
            self.limits.count_failed_login(requester, Secret::Token);
            explained(reason)
        };
        let name = identity.account(&self.runtime.ids, auth);
        let name = name.ok_or_else(|| wrong("the login names another user than the token"))?;
        let domain = identity.domain.as_deref().unwrap_or_default();
        // Names in different domains can have the same ID, so the account's own tenant counts too.
        if !self.issuers.serves(tokens, domain)
            || !self.issuer_accounts.is_served_by(tokens, &name.id, false).await?
        {
            return Err(wrong(NO_ACCOUNT));
        }
        if !self.callback.agrees_to_jwt((auth, &identity), requester).await? {
            return Err(Error::RejectedByCallback);
        }
        let account = self
            .account_of_jwt(tokens, &claims, &identity, name)
            .await?
            .ok_or_else(|| wrong(NO_ACCOUNT))?;
        let checked = match self.revocation.standing(tokens, &claims, &account).await? {
            Standing::Valid(checked) => checked,
            refused => {
                // A new token would not help a banned user.
                self.issuer_accounts.records.check_access(&account).await?;
                return unless_password(auth, revoked(&refused));
            }
        };
        let (stamp, reread) = checked.unzip();
        Ok(Some(Authenticated {
            domain: identity.domain,
            stamp,
            reread,
            ..Authenticated::new(account, auth, Proof::Jwt)
        }))
    }

    /// Returns the error for a token that was not accepted, and counts it if it may be a guess.
    pub(super) fn refusal(&self, denied: Denied, requester: Requester) -> Error {
        match denied {
            Denied::NoKeys => Error::Unavailable(
                &tim_catalogue::node::ISSUER_KEYS_UNREADABLE,
                "the JWT issuer's keys are unavailable".to_owned(),
            ),
            // No guess: many clients behind one address resend expired tokens when a node restarts.
            Denied::Expired => explained(jwt::EXPIRED),
            Denied::LacksClaim => explained(jwt::LACKS_CLAIM),
            Denied::Claim(check) => {
                self.limits.count_failed_login(requester, Secret::Token);
                explained(check)
            }
            Denied::Unverified(key, claim) => {
                let detail = format!("{key} of the JWT section needs a verified claim, but {claim}");
                self.providers
                    .refusals
                    .warn(&Report::new(&SIGN_ON_REFUSED, detail.clone()));
                Error::refused(ErrorCode::Token, &SIGN_ON_REFUSED, detail)
            }
            Denied::Wrong => {
                self.limits.count_failed_login(requester, Secret::Token);
                Error::WrongToken
            }
        }
    }

    /// Returns the account to which a verified token logs in. `name` is the one that its claims derive.
    #[crate::boxed]
    async fn account_of_jwt(
        &self,
        tokens: &Tokens,
        claims: &Claims,
        identity: &Identity,
        name: LoginName,
    ) -> Result<Option<AccountId>, Error> {
        let creates = tokens.config.create_accounts;
        let Some(linkable) = self.linkable(tokens, identity) else {
            return Ok(self
                .issuer_accounts
                .open_for_jwt(tokens, &name, Basis::Name, creates)
                .await?
                .then_some(name.id));
        };
        let person = tokens.person(claims);
        let linked = match self.links.linked_account(&linkable).await? {
            None => self.links.follow_person(&linkable, &person).await?,
            linked => linked,
        };
        if let Some(account) = linked {
            let is_usable = self.links.admit_person(&account, &linkable, &person).await?
                && self
                    .issuer_accounts
                    .open_for_jwt(
                        tokens,
                        &account.clone().into(),
                        Basis::of_link(account == name.id),
                        creates,
                    )
                    .await?;
            return Ok(is_usable.then_some(account));
        }
        let is_usable = self
            .issuer_accounts
            .open_for_jwt(tokens, &name, Basis::Name, creates)
            .await?
            && self.links.adopt(&name.id, &linkable).await?
            && self.links.admit_person(&name.id, &linkable, &person).await?;
        Ok(is_usable.then_some(name.id))
    }

    /// Returns a token's user as links name it, if the user's tenant has single sign-on or the name can pass
    /// to another person.
    pub(super) fn linkable(&self, tokens: &Tokens, identity: &Identity) -> Option<sign_on::Identity> {
        let domain = identity.domain.clone().unwrap_or_default();
        let has_links =
            is_reassignable(&tokens.config.account_claim) || !self.providers.configs_of(&domain).is_empty();
        has_links.then(|| sign_on::Identity {
            issuer: tokens.config.issuer.clone(),
            claim: tokens.config.account_claim.clone(),
            subject: identity.name.clone(),
            domain,
        })
    }

    fn has_issuer_or_provider(&self, tenant: &str) -> bool {
        self.issuers.of(tenant).is_some() || !self.providers.configs_of(tenant).is_empty()
    }

    /// Returns whether a JWT login locks the passwords of a tenant's accounts.
    pub(crate) fn locks_passwords(&self, tenant: &str) -> bool {
        self.has_issuer_or_provider(tenant) && !self.issuer_accounts.keeps_passwords(tenant)
    }

    /// Marks a hash that an administrator has set, so that JWT logins leave it valid. A password set without
    /// an issuer is not marked: the administrator could not know which user the issuer would give this
    /// account to.
    pub(super) async fn approved_by_administrator(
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
