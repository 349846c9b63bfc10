//! The second step: the provider's code becomes a device credential.

use super::claims::{LEEWAY_SECONDS, User};
use super::client::{self, Granted, TokenRequest};
use super::flow::{self, Flow};
use super::provider::Provider;
use super::{Failure, Kind, SignOn, audit, observed};
use crate::accounts::jwt::{claim_text, claim_time};
use crate::accounts::named_devices::LoginDevice;
use crate::accounts::requester::Secret;
use crate::accounts::{Requester, credentials};
use crate::error::Error;
use oauth2::url::Url;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tim_core::device::credential::{Credential, Purpose};
use tim_core::device::sign_on::{self, Login};
use tim_core::device::{self, DeviceList};
use tim_core::id::{AccountId, DeviceClass};
use tim_core::proof::Proof;
use tim_node_runtime::clock;

#[derive(Deserialize)]
pub struct Finish {
    flow: String,
    /// The URL to which the provider has redirected.
    response: String,
    device: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Finished {
    account: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    domain: String,
    provider: String,
    credential: String,
    expires_at: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    logout_hint: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<String>,
    created: bool,
}

/// A sign-on that the provider has completed.
pub(super) struct Completed {
    pub(super) provider: Arc<Provider>,
    pub(super) flow: Flow,
    granted: Granted,
    pub(super) user: User,
    /// When the user has authenticated, in Unix milliseconds; 0 if that is unknown.
    authenticated_ms: i64,
}

impl Completed {
    /// Logs a failure of the steps that follow, and names the user in it.
    pub(super) fn refused(&self, failure: Failure) -> Failure {
        audit::refused(&self.provider, &self.user.claims, failure)
    }
}

pub(super) fn invalid(detail: &str) -> Failure {
    Failure::new(Kind::Invalid, format!("{detail}; sign on again"))
}

fn reauthenticate() -> Failure {
    let detail = "the session at the provider is too old for this account; authenticate there again";
    Failure::new(Kind::Reauthenticate, detail)
}

/// Returns the code of the provider's redirect, if that belongs to this flow.
fn code_of(provider: &Provider, flow: &Flow, response: &str) -> Result<String, Failure> {
    let (Ok(url), Ok(wanted)) = (Url::parse(response), Url::parse(&flow.redirect_url)) else {
        return Err(invalid("response: not a URL"));
    };
    let query = |url: &Url| -> BTreeMap<String, String> { url.query_pairs().into_owned().collect() };
    let mut given = query(&url);
    let own = query(&wanted);
    if given.get("state") != Some(&flow.state) {
        return Err(invalid("response: its state is that of another sign-on"));
    }
    // Otherwise the code is another provider's, and must not be sent to this one.
    let is_same_place = url.as_str().split(['?', '#']).next() == wanted.as_str().split('?').next()
        && own
            .keys()
            .map(String::as_str)
            .chain(["provider", "tenant"])
            .all(|name| given.get(name) == own.get(name));
    if !is_same_place
        || given
            .get("iss")
            .is_some_and(|issuer| *issuer != provider.config.issuer)
    {
        return Err(invalid(
            "response: it comes from another provider or redirect URL",
        ));
    }
    let description = given.remove("error_description").unwrap_or_default();
    match given.remove("error").as_deref() {
        Some("invalid_request") => Err(provider.misconfigured(
            "parameters",
            &format!("the provider has refused the request ({description:.300})"),
        )),
        Some(error) => Err(Failure::of_oauth(&provider.config, error, &description)),
        None => given
            .remove("code")
            .ok_or_else(|| invalid("response: it has no code")),
    }
}

/// Fails if a demanded authentication has not taken place. The user can remove that demand from the
/// provider's URL.
fn authenticated_ms(flow: &Flow, auth_time: Option<i64>, is_reported: bool) -> Result<i64, Failure> {
    match auth_time {
        _ if !flow.is_fresh => Ok(auth_time.unwrap_or(0).saturating_mul(1_000)),
        Some(time) if time >= flow.begun_ms / 1_000 - LEEWAY_SECONDS => Ok(flow.begun_ms),
        None if !is_reported => Ok(flow.begun_ms),
        _ => Err(reauthenticate()),
    }
}

impl SignOn {
    /// Finishes a sign-on, and creates or links its account.
    #[crate::boxed]
    pub async fn finish(&self, request: Finish, requester: Requester) -> Result<Finished, Failure> {
        observed(&self.runtime, "finish", finish(self, request, requester)).await
    }
}

#[crate::boxed]
async fn finish(sign_on: &SignOn, request: Finish, requester: Requester) -> Result<Finished, Failure> {
    let Some(device) = device::Identity::explicit(&request.device, DeviceClass(0), None) else {
        return Err(invalid(
            "device: must be 1 to 64 bytes without control characters",
        ));
    };
    let completed = exchange(sign_on, &request.flow, &request.response, requester).await?;
    let finished = sign_device_on(sign_on, &completed, device).await;
    finished.map_err(|failure| completed.refused(failure))
}

/// Returns the user's account, and whether it is new.
#[crate::boxed]
pub(super) async fn open_account(
    sign_on: &SignOn,
    completed: &Completed,
) -> Result<(AccountId, bool), Failure> {
    let Completed {
        provider, flow, user, ..
    } = completed;
    let person = provider.person(&user.sub);
    if let Some((account, version)) = &flow.link {
        let access = sign_on.runtime.databases.device_access(account).await?;
        if access.is_none_or(|now| {
            now.version.revokes(version) || now.devices.sign_ons.not_before_ms > flow.begun_ms
        }) {
            return Err(Failure::new(
                Kind::WrongPassword,
                "link: the account's access was revoked meanwhile; begin again",
            ));
        }
        // The link takes the identity from its account, and ends that account's sign-ons.
        if let Some(current) = sign_on.links.linked_account(&user.identity).await?
            && !sign_on
                .links
                .admit_person(&current, &user.identity, &person)
                .await?
        {
            return Err(Failure::of_another_user(&user.identity.claim));
        }
        sign_on
            .links
            .link_identity(account, &user.identity, sign_on::Origin::User)
            .await?;
    }
    // The user has not asked for this sign-on, so it must not create an account.
    if flow.is_silent && sign_on.links.linked_account(&user.identity).await?.is_none() {
        return Err(reauthenticate());
    }
    let (account, created) = sign_on
        .links
        .account_for(provider, &user.identity, &person)
        .await?;
    sign_on.records.check_access(&account).await?;
    // With `single_refresh_token`, this sign-on also confirms those of the console.
    sign_on
        .end_lost_roles(provider, &account, &provider.subject_key(&user.sub), &user.claims)
        .await?;
    Ok((account, created))
}

#[crate::boxed]
async fn sign_device_on(
    sign_on: &SignOn,
    completed: &Completed,
    device: device::Identity,
) -> Result<Finished, Failure> {
    let Completed { provider, user, .. } = completed;
    let (account, created) = open_account(sign_on, completed).await?;
    let lifetime_seconds = provider.config.lifetime_seconds;
    let issued = issue(sign_on, &account, device, completed, lifetime_seconds).await?;
    let secrets = &sign_on.providers.secrets;
    Ok(Finished {
        account: account.as_str().to_owned(),
        domain: user.identity.domain.clone(),
        provider: provider.config.id.clone(),
        logout_hint: secrets.encrypt(&issued.token, &completed.granted.id_token),
        credential: issued.token,
        expires_at: issued.expires_ms,
        display_name: sign_on.store_profile(provider, &account, &user.claims).await,
        created,
    })
}

#[crate::boxed]
pub(super) async fn exchange(
    sign_on: &SignOn,
    flow: &str,
    response: &str,
    requester: Requester,
) -> Result<Completed, Failure> {
    sign_on.limits.check_login_limit(requester, Secret::Token)?;
    let flow = sign_on.providers.secrets.decrypt::<Flow>(flow::CONTEXT, flow);
    let flow = flow.filter(|flow| clock::wall_ms() - flow.begun_ms < flow::LIFETIME_MS);
    let flow = flow.ok_or_else(|| invalid("flow: it is damaged or has expired"))?;
    let provider = sign_on
        .providers
        .by_key(&flow.provider)
        .ok_or_else(|| invalid("flow: its provider was removed"))?;
    let wanted = TokenRequest::Code {
        code: code_of(provider, &flow, response)?,
        verifier: flow.verifier.clone(),
        redirect_url: flow.redirect_url.clone(),
    };
    let _permit = provider
        .requests
        .try_acquire()
        .map_err(|_| Error::overloaded("too many sign-ons are in progress; try again later"))?;
    let granted = client::request_tokens(provider, wanted).await;
    provider.observe(granted.as_ref().err());
    let mut granted = match granted {
        Err(failure) if failure.kind == Kind::Denied => {
            sign_on.limits.count_failed_login(requester, Secret::Token);
            return Err(invalid(&failure.detail));
        }
        granted => granted?,
    };
    let user = sign_on
        .admitted_user(provider, &granted, Some(flow.nonce.as_str()))
        .await?;
    if provider.config.recheck_seconds == 0 {
        granted.refresh_token = None;
    } else if granted.refresh_token.is_none() {
        let detail = "the provider has issued no refresh token, without which a disabled user would keep access; \
            it may need the scope offline_access, or the parameter prompt=consent";
        if flow.is_silent {
            return Err(reauthenticate());
        }
        let failure = provider.misconfigured("scope", detail);
        provider.observe(Some(&failure));
        return Err(audit::refused(provider, &user.claims, failure));
    }
    let is_reported = provider.discover().await?.metadata.reports_auth_time();
    Ok(Completed {
        authenticated_ms: authenticated_ms(&flow, claim_time(&user.claims, "auth_time"), is_reported)?,
        provider: Arc::clone(provider),
        flow,
        granted,
        user,
    })
}

/// Registers the device, and stores its credential with the sign-on.
#[crate::boxed]
pub(super) async fn issue(
    sign_on: &SignOn,
    account: &AccountId,
    device: device::Identity,
    completed: &Completed,
    lifetime_seconds: u64,
) -> Result<credentials::Issued, Failure> {
    let Completed {
        provider,
        user,
        granted,
        ..
    } = completed;
    let databases = &sign_on.runtime.databases;
    // Another data centre may have logged the account out a moment ago.
    _ = sign_on.replication.refresh(account).await;
    let access = databases
        .device_access(account)
        .await?
        .ok_or(Error::NoSuchAccount)?;
    let is_recent = |list: &DeviceList| completed.authenticated_ms >= list.sign_ons.not_before_ms;
    if !is_recent(&access.devices) {
        return Err(reauthenticate());
    }
    let token = credentials::new_token(Purpose::SignOn, account, Some(user.identity.domain.as_str()));
    let now_ms = clock::wall_ms();
    let credential = Credential {
        digest: Sha256::digest(&token).into(),
        device: device.id.clone(),
        purpose: Purpose::SignOn,
        issued_ms: now_ms,
        expires_ms: now_ms.saturating_add_unsigned(lifetime_seconds * 1_000),
        version: access.version,
    };
    if access.devices.class_of(&device.id).is_none() {
        let named = LoginDevice::Named {
            identity: device,
            list: access.devices,
            is_explicit: true,
        };
        named.register(&sign_on.runtime, account, Proof::Jwt).await?;
    }
    let config = &provider.config;
    let shared_grant = sign_on::key(&[&config.issuer, &config.client_id, &user.sub]);
    let login = Login {
        provider: provider.key,
        identity: user.identity.key(),
        subject: provider.subject_key(&user.sub),
        session: claim_text(&user.claims, "sid").map(|sid| sign_on::key(&[&sid])),
        issued_at: claim_time(&user.claims, "iat").unwrap_or(0),
        is_fresh: completed.flow.is_fresh,
        grant: if config.single_refresh_token {
            shared_grant
        } else {
            credential.digest
        },
    };
    if login.subject != login.identity {
        databases.index_identity(&login.subject, account).await?;
    }
    // A revocation before this write fails it, and one after it revokes the credential.
    let store = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
        is_recent(list) && list.sign_on(&credential, &login, granted.refresh_token.as_deref())
    };
    if databases.change_devices(account, &store).await? != Some(true) {
        return Err(reauthenticate());
    }
    Ok(credentials::Issued {
        token,
        expires_ms: credential.expires_ms,
    })
}
