//! Decides from a provider's tokens who the user is, and whether the user may enter.

use super::client::Granted;
use super::owners::is_reassignable;
use super::provider::Provider;
use super::{Failure, Kind, SignOn, audit};
use crate::accounts::Requester;
use crate::accounts::jwt::{self, Claims, claim_text, missing_claim};
use crate::error::Error;
use tim_core::device::sign_on::{Identity, Key};
use tim_node_runtime::clock;
use tim_wire::{TimAuth, Token};

/// Allowed skew between the clocks of the provider and the node.
pub(super) const LEEWAY_SECONDS: i64 = 60;
/// The claims for which OpenID Connect defines a flag. Okta may send that only in the user info.
const FLAGGED_CLAIMS: [&str; 2] = ["email", "phone_number"];

/// A user whom the provider and this cluster's rules admit.
pub(super) struct User {
    pub(super) identity: Identity,
    pub(super) sub: String,
    /// The ID token's claims, completed from the user info.
    pub(super) claims: Claims,
}

/// `nonce` is absent for a refresh.
fn check_id_token(provider: &Provider, claims: &Claims, nonce: Option<&str>) -> Result<String, Failure> {
    let invalid = |reason: &str| Failure::new(Kind::Invalid, format!("the ID token {reason}; sign on again"));
    if nonce.is_some() && claim_text(claims, "nonce").as_deref() != nonce {
        return Err(invalid("belongs to another sign-on"));
    }
    if jwt::claim_time(claims, "exp").is_none_or(|end| end <= clock::wall_ms() / 1_000 - LEEWAY_SECONDS) {
        return Err(invalid("has expired, or a clock is wrong"));
    }
    if claim_text(claims, "azp").is_some_and(|client| client != provider.config.client_id) {
        return Err(invalid("was issued to another client"));
    }
    claim_text(claims, "sub").ok_or_else(|| invalid("has no sub"))
}

/// Adds the user info if the ID token lacks a claim, or the flag that says whether it is verified. An outage
/// fails this if access depends on that claim.
async fn complete(
    provider: &Provider,
    granted: &Granted,
    claims: &mut Claims,
    sub: &str,
    is_new: bool,
) -> Result<(), Failure> {
    let config = &provider.config;
    let required = provider.required_claims()?;
    let mut deciding = vec![&config.account_claim];
    deciding.extend(required.keys());
    deciding.extend(config.console.as_ref().map(|console| &console.claim));
    let lacks = |claim: &String| !claim.is_empty() && !claims.mentions(claim);
    let lacks_flag = |claim: &String| FLAGGED_CLAIMS.contains(&claim.as_str()) && claims.lacks_flag(claim);
    let needs_claim = deciding.iter().copied().any(lacks);
    let needs_flag = deciding.iter().copied().any(lacks_flag);
    let lacks_name = (is_new || config.locks_name()) && lacks(&config.name_claim);
    let lacks_handle = lacks(&config.handle_claim) || lacks_flag(&config.handle_claim);
    if !(needs_claim || needs_flag || lacks_name || lacks_handle) {
        return Ok(());
    }
    let subject = provider.subject_key(sub);
    match provider.user_info(&granted.access_token, &subject, is_new).await {
        Ok(info) => claims.complete_with(info),
        Err(failure) if needs_claim => return Err(failure),
        // Many providers have no flags, and some never serve the user info for this token.
        Err(failure) if needs_flag && !failure.is_ambiguous => return Err(failure),
        Err(_) => {}
    }
    Ok(())
}

/// Fails if the claim that one of the provider's keys names is unverified.
fn require_verified(provider: &Provider, claims: &Claims, key: &str, claim: &str) -> Result<(), Failure> {
    match claims.unverified(claim) {
        Some(claim) => Err(Failure::of_unverified(&provider.config, key, &claim)),
        None => Ok(()),
    }
}

fn not_allowed(provider: &Provider, detail: &str) -> Failure {
    Failure::of_setting(Kind::NotAllowed, &provider.config, "required_claims", detail)
}

fn require_claims(provider: &Provider, claims: &Claims) -> Result<(), Failure> {
    let required = provider.required_claims()?;
    let Some(claim) = missing_claim(&required, claims) else {
        return Ok(());
    };
    require_verified(provider, claims, "required_claims", claim)?;
    let detail = format!("the user's claim {claim} has none of the required values");
    Err(not_allowed(provider, &detail))
}

fn named_by(provider: &Provider, claims: &Claims) -> Result<jwt::Identity, Failure> {
    require_claims(provider, claims)?;
    let text = |claim: &str| {
        require_verified(provider, claims, "account_claim", claim)?;
        let detail = format!("the claim {claim} is not a text of 1 to 256 bytes");
        claim_text(claims, claim).ok_or_else(|| provider.misconfigured("account_claim", &detail))
    };
    let domain = match &provider.jwt {
        Some(jwt) if provider.has_domain_claim() => Some(text(&jwt.domain_claim)?),
        _ => Some(provider.config.tenant.clone()).filter(|tenant| !tenant.is_empty()),
    };
    Ok(jwt::Identity {
        name: text(&provider.config.account_claim)?,
        domain,
    })
}

impl SignOn {
    /// Verifies the tokens of a sign-on, or without `nonce` those of a refresh.
    #[crate::boxed]
    pub(super) async fn admitted_user(
        &self,
        provider: &Provider,
        granted: &Granted,
        nonce: Option<&str>,
    ) -> Result<User, Failure> {
        let Some(id_token) = &granted.id_token else {
            return Err(provider.misconfigured("scope", "the provider has issued no ID token"));
        };
        let mut claims = provider.verify(id_token).await?;
        let sub = check_id_token(provider, &claims, nonce)?;
        complete(provider, granted, &mut claims, &sub, nonce.is_some()).await?;
        let admitted = self.admit_claims(provider, id_token, &claims).await;
        // A check's refusal is logged when its sign-on ends.
        let identity = match admitted {
            Err(failure) if nonce.is_some() => return Err(audit::refused(provider, &claims, failure)),
            admitted => admitted?,
        };
        Ok(User {
            identity,
            sub,
            claims,
        })
    }

    /// Returns the user's identity, if the required claims and the login callback admit the user.
    #[crate::boxed]
    async fn admit_claims(
        &self,
        provider: &Provider,
        id_token: &str,
        claims: &Claims,
    ) -> Result<Identity, Failure> {
        let named = named_by(provider, claims)?;
        let auth = TimAuth {
            token: Some(Token::Text(id_token.to_owned())),
            ..TimAuth::default()
        };
        // The provider has authenticated the user, so a refusal is no guess.
        if !self
            .callback
            .agrees_to_jwt((&auth, &named), Requester::Administrator)
            .await?
        {
            return Err(Error::RejectedByCallback.into());
        }
        Ok(provider.identity(&named.name, named.domain.as_deref().unwrap_or_default()))
    }

    /// Applies the rules that can change after a sign-on to the result of a refresh, which need not have an
    /// ID token. Returns the claims, if any setting depends on them.
    #[crate::boxed]
    pub(super) async fn admit_again(
        &self,
        provider: &Provider,
        granted: &Granted,
        subject: &Key,
    ) -> Result<Claims, Failure> {
        let config = &provider.config;
        let decides_access = !provider.required_claims()?.is_empty() || config.console.is_some();
        let shows_claims = config.locks_name() || !config.handle_claim.is_empty();
        // An address or a user name can turn unverified.
        let is_wanted = decides_access || shows_claims || is_reassignable(&config.account_claim);
        if granted.id_token.is_some() && (is_wanted || self.callback.is_configured()) {
            return Ok(self.admitted_user(provider, granted, None).await?.claims);
        }
        if !is_wanted {
            return Ok(Claims::default());
        }
        let claims = match provider.user_info(&granted.access_token, subject, false).await {
            Err(_) if !decides_access => Claims::default(),
            claims => claims?,
        };
        require_claims(provider, &claims)?;
        require_verified(provider, &claims, "account_claim", &config.account_claim)?;
        Ok(claims)
    }
}
