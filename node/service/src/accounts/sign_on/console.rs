//! The sign-on of administrators. Each is a device of the person's account, so everything that ends a chat's
//! sign-on ends it too. The device's ID names its role, and a check removes it if that role is lost.

use super::begin::{Prompt, hand_out, new_flow};
use super::finish::{Completed, exchange, invalid, issue, open_account};
use super::provider::Provider;
use super::{Begun, Failure, Kind, SignOn, audit, observed, remove_signed_on};
use crate::accounts::Requester;
use crate::accounts::jwt::{Claims, Unverified, missing_claim};
use crate::error::Error;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tim_config::Role;
use tim_core::device::sign_on::Key;
use tim_core::device::{self, DeviceList};
use tim_core::id::{AccountId, DeviceClass};
use tim_core::tenant::Tenant;
use tim_node_runtime::clock;

/// The start of a console token. Its tenant and its encrypted state follow.
pub const CONSOLE_TOKEN_PREFIX: &str = "tim-console-";
const LIFETIME_SECONDS: u64 = 12 * 3_600;
/// A further sign-on with the same role replaces the oldest, so that none evicts a chat's device.
const DEVICES_PER_ROLE: u8 = 3;

/// A provider on the console's sign-in form.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ConsoleOffer<'a> {
    id: &'a str,
    tenant: &'a str,
    label: &'a str,
    redirect_url: &'a str,
}

/// A person who has signed on to the console.
#[derive(Debug)]
pub struct Administrator {
    /// For the audit log. It has a colon, which no token's name has.
    pub name: String,
    pub role: Role,
    pub tenant: Option<Tenant>,
}

/// The encrypted part of a console token. The credential would also log in to the chat, so it is never shown.
#[derive(Serialize, Deserialize)]
struct Session {
    account: AccountId,
    credential: String,
    name: String,
    role: Role,
    /// The hash of the table `console`, whose change ends the session.
    mapping: Key,
}

fn mapping(provider: &Provider) -> Key {
    Sha256::digest(serde_json::to_vec(&provider.config.console).unwrap_or_default()).into()
}

fn role_of(provider: &Provider, claims: &Claims) -> Option<Role> {
    let roles = provider.config.console.as_ref()?.roles();
    let found = roles
        .into_iter()
        .find(|(_, required)| missing_claim(required, claims).is_none());
    found.map(|(role, _)| role)
}

/// Returns the reason if a user has no role because the claim for the roles is unverified.
fn unverified_groups(provider: &Provider, claims: &Claims) -> Option<Unverified> {
    claims.unverified(&provider.config.console.as_ref()?.claim)
}

fn device_ids(role: Role) -> impl Iterator<Item = String> {
    (1..=DEVICES_PER_ROLE).map(move |number| format!("console-{}-{number}", role.as_str()))
}

fn context(domain: &str) -> String {
    format!("console {domain}")
}

fn split(token: &str) -> Option<(String, &str)> {
    let (domain, encrypted) = token.strip_prefix(CONSOLE_TOKEN_PREFIX)?.split_once('.')?;
    Some((
        String::from_utf8(URL_SAFE_NO_PAD.decode(domain).ok()?).ok()?,
        encrypted,
    ))
}

/// Returns the tenant that a console token claims. The administrators of the default tenant have none.
pub fn console_tenant(token: &str) -> Option<Tenant> {
    let (domain, _) = split(token)?;
    (!domain.is_empty()).then(|| Tenant::new(domain.as_str()))
}

impl SignOn {
    /// Returns the providers that have the table `console`.
    pub fn console_offers(&self) -> Vec<ConsoleOffer<'_>> {
        let offers = self.providers.all.iter().filter_map(|provider| {
            let config = &provider.config;
            Some(ConsoleOffer {
                id: &config.id,
                tenant: &config.tenant,
                label: &config.label,
                redirect_url: &config.console.as_ref()?.redirect_url,
            })
        });
        offers.collect()
    }

    /// Begins an administrator's sign-on. With `is_fresh`, the provider must authenticate the user again.
    #[crate::boxed]
    pub async fn begin_console_sign_on(
        &self,
        tenant: &str,
        id: &str,
        is_fresh: bool,
    ) -> Result<Begun, Failure> {
        let begin = async {
            let provider = self.providers.named(tenant, id)?;
            let console = provider.config.console.as_ref();
            let console = console
                .ok_or_else(|| provider.misconfigured("console", "this provider has no such table"))?;
            let prompt = is_fresh.then_some(Prompt::Login);
            let flow = new_flow(provider, console.redirect_url.clone(), prompt, clock::wall_ms());
            hand_out(self, provider, &flow).await
        };
        observed(&self.runtime, "console_begin", begin).await
    }

    /// Finishes an administrator's sign-on, and returns a token for the admin API.
    #[crate::boxed]
    pub async fn finish_console_sign_on(
        &self,
        flow: &str,
        response: &str,
        requester: Requester,
    ) -> Result<String, Failure> {
        let finish = async {
            let completed = exchange(self, flow, response, requester).await?;
            self.issue_console_token(&completed)
                .await
                .map_err(|failure| completed.refused(failure))
        };
        observed(&self.runtime, "console_finish", finish).await
    }

    #[crate::boxed]
    async fn issue_console_token(&self, completed: &Completed) -> Result<String, Failure> {
        let Completed {
            provider, flow, user, ..
        } = completed;
        let config = &provider.config;
        let domain = &user.identity.domain;
        if config.console_at(&flow.redirect_url).is_none() {
            return Err(invalid("flow: it was not begun by the console"));
        }
        let not_allowed = |detail: &str| Failure::of_setting(Kind::NotAllowed, config, "console", detail);
        if let Some(claim) = unverified_groups(provider, &user.claims) {
            return Err(Failure::of_unverified(config, "console", &claim));
        }
        let role = role_of(provider, &user.claims)
            .ok_or_else(|| not_allowed("none of the user's groups has a role"))?;
        if !domain.is_empty() && !self.runtime.config.tenants.enabled {
            return Err(not_allowed(
                "the user has a domain, to which nothing confines them without tenants.enabled",
            ));
        }
        let (account, _) = open_account(self, completed).await?;
        let list = self.runtime.databases.device_list(&account).await?;
        let issued_ms = |id: &String| Some(list.credential_of(list.class_of(id)?)?.issued_ms);
        let id = device_ids(role).min_by_key(issued_ms).unwrap_or_default();
        let device = device::Identity::explicit(&id, DeviceClass(0), Some("Admin console"));
        let device = device.ok_or_else(|| invalid("the console's device cannot be named"))?;
        let issued = issue(
            self,
            &account,
            device,
            completed,
            config.lifetime_seconds.min(LIFETIME_SECONDS),
        )
        .await?;
        self.store_profile(provider, &account, &user.claims).await;
        let session = Session {
            account,
            credential: issued.token,
            name: format!("{}:{}", config.id, audit::user_name(provider, &user.claims)),
            role,
            mapping: mapping(provider),
        };
        let encrypted = self.providers.secrets.encrypt(&context(domain), &session);
        let encrypted = encrypted.ok_or_else(|| invalid("the token cannot be encoded"))?;
        tracing::info!(
            administrator = session.name,
            role = role.as_str(),
            "an administrator has signed on"
        );
        Ok(format!(
            "{CONSOLE_TOKEN_PREFIX}{}.{encrypted}",
            URL_SAFE_NO_PAD.encode(domain)
        ))
    }

    fn console_session(&self, token: &str) -> Result<Session, Error> {
        let decrypt = |(domain, encrypted): (String, &str)| {
            self.providers.secrets.decrypt(&context(&domain), encrypted)
        };
        split(token).and_then(decrypt).ok_or(Error::WrongToken)
    }

    /// Authenticates a console token, after asking the provider if that is due.
    #[crate::boxed]
    pub async fn administrator_of(&self, token: &str) -> Result<Administrator, Error> {
        let session = self.console_session(token)?;
        let signed_on = self.confirm(&session.account, &session.credential).await?;
        if session.mapping != mapping(&signed_on.provider) {
            return Err(Error::WrongToken);
        }
        Ok(Administrator {
            name: session.name,
            role: session.role,
            tenant: console_tenant(token),
        })
    }

    /// Ends the sign-on of a console token. Safe to repeat.
    #[crate::boxed]
    pub async fn end_console_sign_on(&self, token: &str) -> Result<(), Failure> {
        let session = self.console_session(token)?;
        let digest: Key = Sha256::digest(&session.credential).into();
        let remove = |list: &mut DeviceList| {
            let own = list
                .signed_on()
                .find(|(credential, ..)| credential.digest == digest);
            let id = own.map(|(credential, ..)| credential.device.clone());
            id.map(|id| list.remove(&id, clock::wall_ms()))
                .unwrap_or_default()
        };
        remove_signed_on(&self.runtime, &session.account, &remove).await?;
        Ok(())
    }

    /// Ends a user's console sign-ons whose role these claims no longer give. Every confirmation of a user
    /// passes here first.
    #[crate::boxed]
    pub(super) async fn end_lost_roles(
        &self,
        provider: &Provider,
        account: &AccountId,
        subject: &Key,
        claims: &Claims,
    ) -> Result<(), Error> {
        if provider.config.console.is_none() {
            return Ok(());
        }
        let role = role_of(provider, claims);
        let higher = [Role::Read, Role::Operate, Role::Admin]
            .into_iter()
            .filter(|other| Some(*other) > role);
        let forbidden = Vec::from_iter(higher.flat_map(device_ids));
        let lost = |list: &DeviceList| {
            let own = list
                .signed_on()
                .filter(|(_, login, _)| login.provider == provider.key && login.subject == *subject);
            Vec::from_iter(
                own.map(|(credential, ..)| credential.device.clone())
                    .filter(|id| forbidden.contains(id)),
            )
        };
        if lost(&self.runtime.databases.device_list(account).await?).is_empty() {
            return Ok(());
        }
        let remove = |list: &mut DeviceList| {
            let ids = lost(list);
            ids.iter()
                .flat_map(|id| list.remove(id, clock::wall_ms()))
                .collect()
        };
        remove_signed_on(&self.runtime, account, &remove).await?;
        let reason = match unverified_groups(provider, claims) {
            Some(claim) => format!("the console's role is lost: {claim}"),
            None => "the user's groups no longer give the console's role".to_owned(),
        };
        self.log_ended(provider, account, &reason).await;
        Ok(())
    }
}
