//! Accounts: registration, passwords, profiles, login tokens.

use super::OrProblem;
use super::body::{Body, Params, Path};
use super::idempotency::{Effect, IdempotencyKey, KeyUse, Replay, Replayable, key_reused};
use super::identifiers::AccountIdentifier;
use super::lists::{self, AccountPage, AccountQuery};
use crate::access::{AccountRef, Actor, ActorWithPeer, Admin, Caller, Operate, Read};
use crate::operations;
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_node_service::accounts::refuse_self_registered;
use tim_node_service::profiles::SERVER_KEYS;
use tim_node_service::{Error, Service};
use tim_wire::extension::profile::{DEACTIVATED, HANDLE, NAME_LOCKED};
use tim_wire::{TimAuth, TimUserBean};
use utoipa::ToSchema;

const DISPLAY_NAME_BYTES_MAX: usize = 256;

/// A new account.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Registration {
    /// Login name, 1 to 256 bytes.
    name: String,
    /// Password: at least `accounts.passwords.characters_min` (8) characters, and at most 256 bytes.
    password: String,
    /// Namespace of the login name. Clients must log in with the same domain.
    domain: Option<String>,
    /// The profile's `nickname`, at most 256 bytes. Without it, others see the account ID: the login name is
    /// not stored.
    display_name: Option<String>,
}

/// A login name.
#[derive(Debug, Deserialize, ToSchema)]
pub(super) struct Named {
    /// Login name.
    name: String,
    /// Namespace of the login name.
    domain: Option<String>,
}

/// An account.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Account {
    /// Account ID.
    account: AccountIdentifier,
}

/// One account if the request has a name, and otherwise a page.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum AccountOrPage {
    Account(Account),
    Page(AccountPage),
}

/// A new password.
#[derive(Deserialize, ToSchema)]
pub(super) struct Password {
    /// At least `accounts.passwords.characters_min` (8) characters, and at most 256 bytes.
    password: String,
    /// Whether clients ask the user to replace it before it expires, by default after 7 days. It then needs
    /// at least 8 characters. Default: false.
    temporary: Option<bool>,
}

/// An account profile. An update replaces the fields it includes and leaves the rest unchanged. It is
/// refused if it would change a read-only field.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Profile {
    /// Set if the account is a bot. No update changes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(read_only = true)]
    bot: Option<bool>,
    /// The person's handle at a sign-on provider. No update changes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(read_only = true)]
    handle: Option<String>,
    /// Set if a sign-on provider decides the name. An update with another name is then refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(read_only = true)]
    name_locked: Option<bool>,
    /// Set if a sign-on provider has refused the person. No update changes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(read_only = true)]
    deactivated: Option<bool>,
    /// Name.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Nickname.
    #[serde(skip_serializing_if = "Option::is_none")]
    nickname: Option<String>,
    /// Birthday, in an application-defined format.
    #[serde(skip_serializing_if = "Option::is_none")]
    birthday: Option<String>,
    /// Application-defined gender code.
    #[serde(skip_serializing_if = "Option::is_none")]
    gender: Option<i8>,
    /// Cover image.
    #[serde(skip_serializing_if = "Option::is_none")]
    cover: Option<String>,
    /// Region.
    #[serde(skip_serializing_if = "Option::is_none")]
    area: Option<String>,
    /// Photos.
    #[serde(skip_serializing_if = "Option::is_none")]
    photos: Option<Vec<String>>,
    /// Application-defined key-value pairs.
    #[serde(skip_serializing_if = "Option::is_none")]
    extend: Option<BTreeMap<String, String>>,
}

/// A login token for one session.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct LoginToken {
    /// Token for tim 2.1 clients.
    token: String,
    /// The same token in numeric form, for tim 2.0 clients.
    number: i64,
    /// Expiry time, in Unix milliseconds.
    expires_unix_millis: i64,
}

impl Profile {
    /// [`Self::into_update`] for an account that may exist. It reads the account only if it must.
    pub(super) async fn update_of<N>(
        self,
        caller: &Caller<N>,
        account: &AccountId,
    ) -> Result<TimUserBean, Problem> {
        let mut stored = Self::default();
        if self.has_read_only() && !caller.visible(vec![account.clone()]).await?.is_empty() {
            match operations::profile(&caller.service, account).await {
                Ok(found) => stored = found.into(),
                Err(problem) if problem.status() == StatusCode::NOT_FOUND => {}
                Err(problem) => return Err(problem),
            }
        }
        self.into_update(&stored)
    }

    fn has_read_only(&self) -> bool {
        let mut keys = self.extend.iter().flat_map(BTreeMap::keys);
        self.bot.or(self.name_locked).or(self.deactivated).is_some()
            || self.handle.is_some()
            || keys.any(|key| SERVER_KEYS.contains(&key.as_str()))
    }

    /// Returns the refusal of the first value that only the server sets and that differs from the stored one.
    /// Equal values pass, so that a program can send back what it has read.
    fn read_only_change(&self, stored: &Self) -> Option<Problem> {
        let differs = |given: Option<bool>, now: Option<bool>| given == Some(now != Some(true));
        let read_only = [
            ("bot", differs(self.bot, stored.bot)),
            ("handle", self.handle.is_some() && self.handle != stored.handle),
            ("nameLocked", differs(self.name_locked, stored.name_locked)),
            ("deactivated", differs(self.deactivated, stored.deactivated)),
        ];
        if let Some((field, _)) = read_only.into_iter().find(|(_, is_changed)| *is_changed) {
            let observed = "only the server sets it; leave it out. To keep users from changing their \
                profiles, set accounts.editable_profile_fields";
            return Some(Problem::field(field, observed));
        }
        let (key, _) = self.extend.as_ref()?.iter().find(|(key, value)| {
            let now = stored.extend.as_ref().and_then(|extend| extend.get(key.as_str()));
            SERVER_KEYS.contains(&key.as_str()) && now != Some(*value)
        })?;
        let observed = format!("only the server sets the key {key}; leave it out");
        Some(Problem::field("extend", &observed))
    }

    /// Returns the fields to store. It refuses a change of those that only the server sets.
    pub(super) fn into_update(mut self, stored: &Self) -> Result<TimUserBean, Problem> {
        if let Some(refusal) = self.read_only_change(stored) {
            return Err(refusal);
        }
        if let Some(extend) = &mut self.extend {
            extend.retain(|key, _| !SERVER_KEYS.contains(&key.as_str()));
        }
        Ok(TimUserBean {
            name: self.name,
            nick_name: self.nickname,
            birthday: self.birthday,
            gender: self.gender,
            cover: self.cover,
            area: self.area,
            photo_tid_album: self.photos,
            extend: self.extend,
            ..TimUserBean::default()
        })
    }
}

impl From<TimUserBean> for Profile {
    fn from(bean: TimUserBean) -> Self {
        let attested = |key: &str| bean.extend.as_ref()?.get(key).cloned();
        Self {
            bot: bean.is_bot().then_some(true),
            handle: attested(HANDLE),
            name_locked: attested(NAME_LOCKED).map(|_| true),
            deactivated: attested(DEACTIVATED).map(|_| true),
            name: bean.name,
            nickname: bean.nick_name,
            birthday: bean.birthday,
            gender: bean.gender,
            cover: bean.cover,
            area: bean.area,
            photos: bean.photo_tid_album,
            extend: bean.extend,
        }
    }
}

/// Creates an account with a password.
///
/// With `Idempotency-Key`, an existing account with this name and password is returned like a new one.
#[utoipa::path(post, path = "/api/v1/accounts", tag = "accounts", request_body = Registration, params(IdempotencyKey),
    operation_id = "registerAccount", responses((status = 201, description = "The ID of the new account.", body = Account), OrProblem))]
pub(super) async fn register(
    caller: Caller<Admin>,
    Replayable(replay, given): Replayable<Registration>,
) -> Result<(StatusCode, Json<Account>), Problem> {
    let service = Arc::clone(&caller.service);
    let id = operations::id_of(&service, &given.name, given.domain.as_deref());
    let auth = operations::credentials(given.name, given.password, given.domain);
    let display_name = given.display_name.filter(|name| !name.trim().is_empty());
    if display_name
        .as_ref()
        .is_some_and(|name| name.len() > DISPLAY_NAME_BYTES_MAX)
    {
        return Err(Problem::field(
            "displayName",
            &format!("longer than {DISPLAY_NAME_BYTES_MAX} bytes"),
        ));
    }
    let work = replay.derive(&caller.service, move |used| async move {
        let created = service.accounts.create_named(&auth, display_name.clone()).await;
        match (created, used) {
            (Err(Error::AccountExists), Some(used)) => {
                let account = registered_earlier(&service, &auth, display_name, used).await?;
                Ok((account, Effect::verbatim(true)))
            }
            (created, _) => Ok((created?, Effect::verbatim(false))),
        }
    });
    let account = caller.change("register_account", id.as_ref(), work).await?;
    let account = AccountIdentifier::from(&account);
    Ok((StatusCode::CREATED, Json(Account { account })))
}

/// Returns the existing account of a registration with a key. Only the password proves that it is the same.
#[crate::boxed]
async fn registered_earlier(
    service: &Service,
    auth: &TimAuth,
    display_name: Option<String>,
    used: KeyUse,
) -> Result<AccountId, Problem> {
    let is_known = used.earlier.is_some();
    let account = match operations::owner(service, auth).await? {
        Some(owner) => owner.account,
        None if is_known => return Err(key_reused("password")),
        None => return Err(Error::AccountExists.into()),
    };
    if is_known
        && display_name.is_some()
        && operations::profile(service, &account).await?.nick_name != display_name
    {
        return Err(key_reused("displayName"));
    }
    Ok(account)
}

/// Looks up an account ID by login name or, without `name`, lists the accounts that are not bots.
#[utoipa::path(get, path = "/api/v1/accounts", tag = "accounts", params(AccountQuery),
    operation_id = "findAccount", responses((status = 200, description = "The account ID, or a page.", body = AccountOrPage), OrProblem))]
pub(super) async fn find(
    caller: Caller<Read>,
    Params(query): Params<AccountQuery>,
) -> Result<Json<AccountOrPage>, Problem> {
    let (may_be_registered, query) = query.split()?;
    let (name, query) = query.split()?;
    let Some(name) = name else {
        return Ok(Json(AccountOrPage::Page(lists::people(&caller, &query).await?)));
    };
    let work = find_by_name(&caller.service, &name, query.domain.as_deref());
    let found = caller.read("find_account", work).await?;
    // An account without a bound name matches a name of any domain.
    if caller.visible(vec![found.id.clone()]).await?.is_empty() {
        return Err(no_such_name());
    }
    if !may_be_registered {
        refuse_self_registered(&found, "name")?;
    }
    let account = AccountIdentifier::from(&found.id);
    Ok(Json(AccountOrPage::Account(Account { account })))
}

/// With `accounts.ids = "names"`, a declared name that cannot be an ID has a hash as its ID.
#[crate::boxed]
async fn find_by_name(
    service: &Service,
    name: &str,
    domain: Option<&str>,
) -> Result<tim_store::Account, Problem> {
    let login = operations::login_name(service, name, domain);
    let declared = service.accounts.named(name, domain.unwrap_or_default()).ok();
    let declared = declared.filter(|declared| login.as_ref().is_none_or(|login| login.id != declared.id));
    for candidate in [declared, login].into_iter().flatten() {
        match operations::find(service, &candidate).await {
            Err(problem) if problem.status() == StatusCode::NOT_FOUND => {}
            result => return result,
        }
    }
    Err(no_such_name())
}

/// The usual remedy is this look-up.
fn no_such_name() -> Problem {
    let remedy = "check the name and its domain, or create the account with PUT /api/v1/accounts/name:NAME";
    let report = Problem::no_such_account().report.with_remedy(remedy);
    Problem::of(StatusCode::NOT_FOUND, report)
}

/// Binds an account to its login name.
///
/// Other names with the same derived ID are then refused. If the account was bound to another name, its
/// sessions and login tokens are revoked.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/name", tag = "accounts",
    operation_id = "bindName", params(("account" = AccountRef, Path, description = "Account ID.")), request_body = Named,
    responses((status = 204, description = "The name is bound."), OrProblem))]
pub(super) async fn bind_name(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
    Body(given): Body<Named>,
) -> Result<StatusCode, Problem> {
    let service = Arc::clone(&caller.service);
    let account = caller.account("account", &account).await?;
    let name = operations::login_name(&service, &given.name, given.domain.as_deref());
    let name = name.filter(|name| name.id == account);
    let observed = "this name and domain have another account ID; an account cannot be renamed";
    let name = name.ok_or_else(|| Problem::field("name", observed))?;
    let work = async move { Ok(service.accounts.assign_name(&name).await?) };
    caller.change("bind_name", Some(&account), work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Resets an account's password. Closes its sessions and revokes its login tokens.
#[utoipa::path(put, path = "/api/v1/accounts/{account}/password", tag = "accounts",
    operation_id = "setPassword", params(("account" = AccountRef, Path, description = "Account ID.")), request_body = Password,
    responses((status = 204, description = "The password is set."), OrProblem))]
pub(super) async fn set_password(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
    Body(given): Body<Password>,
) -> Result<StatusCode, Problem> {
    let account = caller.account("account", &account).await?;
    let service = Arc::clone(&caller.service);
    let id = account.clone();
    let work = async move {
        if given.temporary != Some(true) {
            return operations::set_password(service, id, given.password).await;
        }
        let exists = service
            .accounts
            .set_temporary_password(&id, given.password)
            .await?;
        exists.then_some(()).ok_or_else(Problem::no_such_account)
    };
    caller.change("set_password", Some(&account), work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns an account's profile.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/profile", tag = "accounts",
    operation_id = "readProfile", params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The profile.", body = Profile), OrProblem))]
pub(super) async fn profile(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
) -> Result<Json<Profile>, Problem> {
    let account = caller.account("account", &account).await?;
    let work = operations::profile(&caller.service, &account);
    let profile = caller.read("read_profile", work).await?;
    Ok(Json(profile.into()))
}

/// Returns a profile that an account's session could read.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/profiles/{peer}", tag = "accounts",
    operation_id = "readProfileAsAccount", params(("account" = AccountRef, Path, description = "Account ID of the reader."), ("peer" = AccountRef, Path, description = "Account ID of the profile.")),
    responses((status = 200, description = "The profile.", body = Profile), OrProblem))]
pub(super) async fn peer_profile(
    ActorWithPeer { actor, peer }: ActorWithPeer<Read>,
) -> Result<Json<Profile>, Problem> {
    let Actor { caller, principal } = actor;
    let service = &caller.service;
    let work = async {
        let visible = service
            .access
            .accounts_for(&principal.account, vec![peer])
            .await?;
        operations::profile(service, visible.first().ok_or_else(Problem::no_such_account)?).await
    };
    let profile = caller.read("read_profile", work).await?;
    Ok(Json(profile.into()))
}

/// Updates an account's profile.
#[utoipa::path(patch, path = "/api/v1/accounts/{account}/profile", tag = "accounts",
    operation_id = "changeProfile", params(("account" = AccountRef, Path, description = "Account ID.")), request_body = Profile,
    responses((status = 200, description = "The complete updated profile.", body = Profile), OrProblem))]
pub(super) async fn change_profile(
    caller: Caller<Operate>,
    Path(account): Path<AccountRef>,
    Body(given): Body<Profile>,
) -> Result<Json<Profile>, Problem> {
    let account = caller.account("account", &account).await?;
    let update = given.update_of(&caller, &account).await?;
    let work = operations::change_profile(Arc::clone(&caller.service), account.clone(), update);
    let profile = caller.change("change_profile", Some(&account), work).await?;
    Ok(Json(profile.into()))
}

/// Creates a login token for one session of an account, valid on any node.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/tokens", tag = "accounts",
    operation_id = "makeLoginToken", params(("account" = AccountRef, Path, description = "Account ID."), IdempotencyKey),
    responses((status = 201, description = "The token. It cannot be retrieved later.", body = LoginToken), OrProblem))]
pub(super) async fn make_token(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
    replay: Replay,
) -> Result<(StatusCode, Json<LoginToken>), Problem> {
    let account = caller.account("account", &account).await?;
    let making = operations::make_token(Arc::clone(&caller.service), account.clone().into(), None);
    let work = replay.once(&caller.service, async move {
        let (token, expires_unix_millis) = making.await?;
        Ok(LoginToken {
            token: token.text(),
            number: token.number(),
            expires_unix_millis,
        })
    });
    let made = caller.change("make_login_token", Some(&account), work).await?;
    Ok((StatusCode::CREATED, Json(made)))
}
