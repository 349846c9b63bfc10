//! Logouts by the user, and by the provider's back channel.

use super::claims::LEEWAY_SECONDS;
use super::provider::Provider;
use super::{Failure, Kind, SignOn, client, device_lists_of_people, observed, remove_signed_on};
use crate::accounts::Requester;
use crate::accounts::jwt::{Claims, LOGOUT_EVENT, claim_text, claim_time};
use crate::error::Error;
use oauth2::url::{Url, form_urlencoded};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::device::DeviceList;
use tim_core::device::sign_on::{self, Key, Login};
use tim_core::id::AccountId;
use tim_node_runtime::clock;
use tim_store::AccountPosition;
use tokio::sync::OwnedSemaphorePermit;

/// The lifetime of a logout token without `exp`, which the specification did not require at first.
const LOGOUT_TOKEN_SECONDS: i64 = 600;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct End {
    credential: String,
    logout_hint: Option<String>,
    redirect_url: Option<String>,
}

#[derive(Default, Serialize)]
pub struct Ended {
    /// The provider's logout page.
    #[serde(skip_serializing_if = "Option::is_none")]
    url: Option<String>,
}

impl SignOn {
    /// Logs out the device of a sign-on's credential.
    #[crate::boxed]
    pub async fn end(&self, request: End, requester: Requester) -> Result<Ended, Failure> {
        observed(&self.runtime, "end", end(self, request, requester)).await
    }

    /// Ends the sign-ons that the logout token in a form names. Once the token is verified, that continues
    /// even if the future is dropped, because providers hang up early and do not retry.
    #[crate::boxed]
    pub async fn back_channel_logout(
        self: &Arc<Self>,
        tenant: &str,
        provider: &str,
        form: &[u8],
    ) -> Result<(), Failure> {
        const STEP: &str = "back_channel_logout";
        let provider = self.providers.named(tenant, provider)?;
        let token = form_urlencoded::parse(form)
            .into_owned()
            .find(|(name, _)| name == "logout_token");
        let (_, token) = token.unwrap_or_default();
        let logout = match Logout::verify(provider, &token).await {
            Ok(logout) => logout,
            Err(failure) => return observed(&self.runtime, STEP, async { Err(failure) }).await,
        };
        let sign_on = Arc::clone(self);
        let task =
            tokio::spawn(async move { observed(&sign_on.runtime, STEP, end_named(&sign_on, &logout)).await });
        let interrupted = |_| Failure::new(Kind::Unavailable, "the logout was interrupted; try again");
        task.await.map_err(interrupted)?
    }
}

#[crate::boxed]
async fn end(sign_on: &SignOn, request: End, requester: Requester) -> Result<Ended, Failure> {
    let (holder, state) = match sign_on.stored_sign_on(&request.credential, requester).await {
        Err(Error::WrongToken) => return Ok(Ended::default()),
        found => found?,
    };
    let provider = &state.provider;
    let remove = |list: &mut DeviceList| list.remove(&holder.device, clock::wall_ms());
    remove_signed_on(&sign_on.runtime, &holder.account, &remove).await?;
    // The node has erased the refresh token, so a failure leaves no access.
    if let Some(token) = state.grant.refresh_token.clone()
        && !provider.config.single_refresh_token
        && has_no_sign_on(sign_on, &holder.account).await
        && let Ok(_permit) = provider.requests.try_acquire()
    {
        client::revoke(provider, token).await;
    }
    let discovered = provider.discover().await.ok();
    let page = discovered.and_then(|found| found.metadata.end_session_endpoint.clone());
    let hint = request.logout_hint.as_deref().unwrap_or_default();
    let id_token = sign_on
        .providers
        .secrets
        .decrypt::<String>(&request.credential, hint);
    Ok(Ended {
        url: page.map(|page| logout_url(&provider.config, page, id_token, request.redirect_url)),
    })
}

/// Google revokes all of a user's tokens together, so only the last device revokes its own.
async fn has_no_sign_on(sign_on: &SignOn, account: &AccountId) -> bool {
    let list = sign_on.runtime.databases.device_list(account).await;
    list.is_ok_and(|list| list.signed_on().next().is_none())
}

fn logout_url(
    config: &tim_config::Provider,
    mut page: Url,
    id_token: Option<String>,
    redirect_url: Option<String>,
) -> String {
    let redirect_url = redirect_url.filter(|url| config.allows_redirect(url));
    let mut parameters = BTreeMap::from([
        ("client_id".to_owned(), config.client_id.clone()),
        ("id_token_hint".to_owned(), id_token.unwrap_or_default()),
        (
            "post_logout_redirect_uri".to_owned(),
            redirect_url.unwrap_or_else(|| config.redirect_url.clone()),
        ),
    ]);
    parameters.extend(form_urlencoded::parse(config.logout_parameters.as_bytes()).into_owned());
    parameters.retain(|_, value| !value.is_empty());
    page.query_pairs_mut().extend_pairs(parameters);
    page.to_string()
}

/// Returns `iat` of a current logout token. An ID token must not pass as one.
fn logout_of(claims: &Claims, now: i64) -> Option<i64> {
    let issued_at = claim_time(claims, "iat")?;
    let end = claim_time(claims, "exp").unwrap_or(issued_at.saturating_add(LOGOUT_TOKEN_SECONDS));
    let is_logout = claims.get("events")?.get(LOGOUT_EVENT)?.is_object() && !claims.contains_key("nonce");
    (is_logout && end > now - LEEWAY_SECONDS).then_some(issued_at)
}

fn overloaded() -> Error {
    Error::overloaded("too many sign-ons and logouts are in progress; try again later")
}

/// A verified logout token. It has a subject, a session or both.
struct Logout {
    provider: Key,
    subject: Option<Key>,
    session: Option<Key>,
    issued_at: i64,
    _permit: OwnedSemaphorePermit,
}

impl Logout {
    #[crate::boxed]
    async fn verify(provider: &Provider, token: &str) -> Result<Self, Failure> {
        let claims = provider.verify(token).await?;
        let subject = claim_text(&claims, "sub").map(|sub| provider.subject_key(&sub));
        let session = claim_text(&claims, "sid").map(|sid| sign_on::key(&[&sid]));
        let Some(issued_at) =
            logout_of(&claims, clock::wall_ms() / 1_000).filter(|_| subject.or(session).is_some())
        else {
            let detail = "logout_token: it has expired, has a nonce, or lacks iat, the logout event, or both sub and sid";
            return Err(Failure::new(Kind::Invalid, detail));
        };
        let permit = Arc::clone(&provider.logouts).try_acquire_owned();
        Ok(Self {
            provider: provider.key,
            subject,
            session,
            issued_at,
            _permit: permit.map_err(|_| overloaded())?,
        })
    }

    fn names(&self, login: &Login) -> bool {
        let is_meant = match self.subject {
            Some(subject) => {
                let sessions = self.session.zip(login.session);
                login.subject == subject && sessions.is_none_or(|(named, own)| named == own)
            }
            None => login.session == self.session,
        };
        // A replayed token spares the sign-ons that came after it.
        login.provider == self.provider && is_meant && login.issued_at <= self.issued_at
    }
}

#[crate::boxed]
async fn end_named(sign_on: &SignOn, logout: &Logout) -> Result<(), Failure> {
    let Some(provider) = sign_on.providers.by_key(&logout.provider) else {
        // The provider has just been revoked, which ends all its sign-ons.
        return Ok(());
    };
    let Some(subject) = logout.subject else {
        return search_and_end(sign_on, provider, logout).await;
    };
    let named = sign_on.runtime.databases.identity_accounts(&subject).await?;
    for account in named.accounts {
        end_in_account(sign_on, provider, logout, &account).await?;
    }
    Ok(())
}

/// Reads through all of the provider's accounts, because several can have signed on in one session. An index
/// of sessions would grow with each sign-on, although few providers omit `sub`.
#[crate::boxed]
async fn search_and_end(sign_on: &SignOn, provider: &Provider, logout: &Logout) -> Result<(), Failure> {
    let _permit = provider.requests.try_acquire().map_err(|_| overloaded())?;
    let tenant = provider.tenant();
    let mut position = AccountPosition::default();
    loop {
        let page = device_lists_of_people(&sign_on.runtime, tenant.as_ref(), &mut position).await?;
        for (account, list) in page {
            if list.signed_on().any(|(_, login, _)| logout.names(login)) {
                end_in_account(sign_on, provider, logout, &account).await?;
            }
        }
        if position == AccountPosition::default() {
            return Ok(());
        }
    }
}

#[crate::boxed]
async fn end_in_account(
    sign_on: &SignOn,
    provider: &Provider,
    logout: &Logout,
    account: &AccountId,
) -> Result<(), Failure> {
    let is_named = |login: &Login| logout.names(login);
    let remove = |list: &mut DeviceList| list.end_sign_ons(is_named, clock::wall_ms());
    _ = sign_on.replication.refresh(account).await;
    let has_ended = remove_signed_on(&sign_on.runtime, account, &remove).await?;
    sign_on.endings.revoke_address(account).await;
    if has_ended {
        sign_on
            .log_ended(provider, account, "the provider has sent a back-channel logout")
            .await;
    }
    Ok(())
}
