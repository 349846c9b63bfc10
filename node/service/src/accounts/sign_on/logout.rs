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
use tim_core::device::DeviceList;
use tim_core::device::sign_on::{self, Login};
use tim_core::id::AccountId;
use tim_node_runtime::clock;
use tim_store::AccountPosition;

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

    /// Ends the sign-ons that the logout token in a form names.
    #[crate::boxed]
    pub async fn back_channel_logout(
        &self,
        tenant: &str,
        provider: &str,
        form: &[u8],
    ) -> Result<(), Failure> {
        let provider = self.providers.named(tenant, provider)?;
        let token = form_urlencoded::parse(form)
            .into_owned()
            .find(|(name, _)| name == "logout_token");
        let (_, token) = token.unwrap_or_default();
        observed(
            &self.runtime,
            "back_channel_logout",
            end_named(self, provider, &token),
        )
        .await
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

#[crate::boxed]
async fn end_named(sign_on: &SignOn, provider: &Provider, token: &str) -> Result<(), Failure> {
    let claims = provider.verify(token).await?;
    let subject = claim_text(&claims, "sub").map(|sub| provider.subject_key(&sub));
    let session = claim_text(&claims, "sid").map(|sid| sign_on::key(&[&sid]));
    let Some(issued_at) =
        logout_of(&claims, clock::wall_ms() / 1_000).filter(|_| subject.or(session).is_some())
    else {
        let detail =
            "logout_token: it has expired, has a nonce, or lacks iat, the logout event, or both sub and sid";
        return Err(Failure::new(Kind::Invalid, detail));
    };
    // A replayed token spares the sign-ons that came after it.
    let is_named = |login: &Login| {
        let is_meant = match subject {
            Some(subject) => {
                login.subject == subject && session.zip(login.session).is_none_or(|(named, own)| named == own)
            }
            None => login.session == session,
        };
        login.provider == provider.key && is_meant && login.issued_at <= issued_at
    };
    let named = match subject {
        Some(subject) => {
            sign_on
                .runtime
                .databases
                .identity_accounts(&subject)
                .await?
                .accounts
        }
        None => Vec::from_iter(search(sign_on, provider, &is_named).await?),
    };
    let remove = |list: &mut DeviceList| list.end_sign_ons(is_named, clock::wall_ms());
    for account in named {
        _ = sign_on.replication.refresh(&account).await;
        let has_ended = remove_signed_on(&sign_on.runtime, &account, &remove).await?;
        sign_on.endings.revoke_address(&account).await;
        if has_ended {
            sign_on
                .log_ended(provider, &account, "the provider has sent a back-channel logout")
                .await;
        }
    }
    Ok(())
}

/// Reads through the provider's accounts for one with a matching sign-on. An index of sessions would grow
/// with each sign-on, although few providers omit `sub`.
#[crate::boxed]
async fn search(
    sign_on: &SignOn,
    provider: &Provider,
    is_named: &(dyn Fn(&Login) -> bool + Send + Sync),
) -> Result<Option<AccountId>, Error> {
    let _permit = provider
        .requests
        .try_acquire()
        .map_err(|_| Error::overloaded("too many sign-ons and logouts are in progress; try again later"))?;
    let tenant = provider.tenant();
    let mut position = AccountPosition::default();
    loop {
        let page = device_lists_of_people(&sign_on.runtime, tenant.as_ref(), &mut position).await?;
        let found = page
            .into_iter()
            .find(|(_, list)| list.signed_on().any(|(_, login, _)| is_named(login)));
        if found.is_some() || position == AccountPosition::default() {
            return Ok(found.map(|(account, _)| account));
        }
    }
}
