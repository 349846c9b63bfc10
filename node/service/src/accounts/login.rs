//! Authenticates and admits logins.

use super::addresses::sessions_max;
use super::authenticated::{Authenticated, credential_of};
use super::credentials::{BOT_PREFIX, SIGN_ON_PREFIX};
use super::derived_access::DerivedLogin;
use super::devices::Notice;
use super::grants::Grant;
use super::named_devices::LoginDevice;
use super::requester::Secret;
use super::token_sessions::Presented;
use super::{Accounts, Requester, Verified, devices, key_login, revocation, stamps, standby_credentials};
use crate::error::Error;
use crate::principal::local_store::LocalStore;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use tim_core::device::credential::Purpose;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::proof::Proof;
use tim_core::tenant::Tenant;
use tim_node_runtime::clock;
use tim_node_runtime::databases::token_record::named_device;
use tim_wire::extension::login;
use tim_wire::{TimAuth, Token};
use tokio::time::Instant;

/// An accepted login.
#[derive(Debug)]
pub struct LoggedIn {
    pub account: AccountId,
    /// With tenants, it is that of the account's row.
    pub domain: Option<String>,
    pub tenant: Tenant,
    pub extend: Option<BTreeMap<String, String>>,
    /// The `termtyp`, or the class of a named device.
    pub class: DeviceClass,
    /// Set if the device stores messages.
    pub local_store: Option<LocalStore>,
    /// The login time in Unix milliseconds, which orders the account's sessions.
    pub logged_in_ms: u64,
    /// The session limit of a guest's home, or 0.
    pub sessions_max: u8,
    pub grant: Grant,
    /// Whether a used token resumed an earlier session.
    pub is_resumed: bool,
    /// Whether the session is limited to a bot's requests.
    pub is_bot: bool,
    /// When the stamp was read, if the credential does not depend on it. Earlier revocations, such as the one
    /// that a JWT login causes itself, do not concern this login.
    pub stamp_read: Option<Instant>,
}

/// Authenticates a login by device credential, bot credential, token or password, and admits it.
/// The caller sets `has_left` once the client has disconnected. The login then replaces no session.
#[crate::boxed]
pub async fn log_in(
    accounts: &Accounts,
    auth: &TimAuth,
    from: IpAddr,
    has_left: &AtomicBool,
) -> Result<LoggedIn, Error> {
    let requester = Requester::client(from);
    if let Some(credential) = credential_of(auth) {
        let principal = by_credential(accounts, (auth, credential), requester).await?;
        return admit(accounts, auth, principal, has_left).await;
    }
    let token = auth.token.as_ref().filter(|token| !token.is_empty());
    let Some(token) = token else {
        let verified = by_password(accounts, auth, requester)
            .await?
            .ok_or(Error::WrongPassword)?;
        return admit(accounts, auth, Authenticated::verified(verified, auth), has_left).await;
    };
    if let Token::Text(text) = token
        && text.starts_with(BOT_PREFIX)
    {
        let principal = by_bot_credential(accounts, (auth, text.as_str()), requester).await?;
        return admit(accounts, auth, principal, has_left).await;
    }
    let by_token = by_token(accounts, (auth, token), requester);
    if let Some(principal) = by_token.await? {
        match admit(accounts, auth, principal, has_left).await {
            // Another login claimed the token first, perhaps from this client before its connection broke.
            Err(Error::WrongToken) => {}
            decided => return decided,
        }
    }
    // Client libraries keep sending the token of an earlier login along with a password that was set later.
    let given = |field: &Option<String>| field.as_ref().is_some_and(|text| !text.is_empty());
    if !given(&auth.name) || !given(&auth.pwd) {
        return Err(Error::WrongToken);
    }
    let password_alone = TimAuth {
        token: None,
        ..auth.clone()
    };
    let verified = by_password(accounts, &password_alone, requester).await?;
    let verified = verified.ok_or(Error::WrongToken)?;
    admit(accounts, auth, Authenticated::verified(verified, auth), has_left).await
}

/// Authenticates like [`log_in`], but registers no device and opens no session. It refuses a login token,
/// which only a session can claim.
#[crate::boxed]
pub async fn authenticate(accounts: &Accounts, auth: &TimAuth, from: IpAddr) -> Result<AccountId, Error> {
    let requester = Requester::client(from);
    let token = auth.token.as_ref().filter(|token| !token.is_empty());
    let principal = match (credential_of(auth), token) {
        (Some(credential), _) => by_credential(accounts, (auth, credential), requester).await?,
        (None, Some(token)) if matches!(token, Token::Text(text) if text.contains('.')) => {
            let found = by_token(accounts, (auth, token), requester).await?;
            found
                .filter(|principal| principal.token.is_none())
                .ok_or(Error::WrongToken)?
        }
        (None, Some(_)) => {
            let detail = "auth.token: a login token opens only a session; use a device credential, a password or a JSON Web Token";
            return Err(Error::Invalid(detail.to_owned()));
        }
        (None, None) => {
            let verified = by_password(accounts, auth, requester).await?;
            Authenticated::verified(verified.ok_or(Error::WrongPassword)?, auth)
        }
    };
    accounts.records.check_access(&principal.account).await?;
    if principal.stamp.is_none() {
        stamps::current_stamp(&accounts.runtime, &principal.account)
            .await?
            .ok_or(Error::WrongPassword)?;
    }
    Ok(principal.account)
}

/// The rest of a login's `extend` is shown to other accounts.
fn without_login_options(mut extend: BTreeMap<String, String>) -> Option<BTreeMap<String, String>> {
    let count = extend.len();
    let options = [
        login::BATCHED_READS,
        login::CREDENTIAL,
        login::DEVICE,
        login::EXTENSIONS,
        login::RETURNING,
        login::STORE,
    ];
    extend.retain(|key, _| !options.contains(&key.as_str()));
    (count == 0 || !extend.is_empty()).then_some(extend)
}

/// Verifies a name and password. Missing or malformed ones count as wrong.
async fn by_password(
    accounts: &Accounts,
    auth: &TimAuth,
    requester: Requester,
) -> Result<Option<Verified>, Error> {
    match accounts.passwords.verify(auth, requester).await {
        Err(Error::Invalid(_)) => Ok(None),
        verified => verified,
    }
}

/// Checks blocks and session limits, registers the device and claims the token.
#[crate::boxed]
async fn admit(
    accounts: &Accounts,
    auth: &TimAuth,
    principal: Authenticated,
    has_left: &AtomicBool,
) -> Result<LoggedIn, Error> {
    let Authenticated {
        account,
        domain,
        extend,
        stamp,
        reread,
        token,
        proof,
        bot_device,
        mut signed_on,
        origin,
        mut basis,
    } = principal;
    let has_store = LocalStore::is_requested(auth)?;
    let load = async {
        let tenant = accounts.records.tenant_at_login(&account).await?;
        let stamp_read = stamp.is_none().then(clock::ordered_now).or(reread);
        let stamp = match stamp {
            Some(stamp) => stamp,
            None => stamps::current_stamp(&accounts.runtime, &account)
                .await?
                .ok_or(Error::WrongPassword)?,
        };
        let device = match &bot_device {
            Some(id) => LoginDevice::bot(&accounts.runtime, &account, id).await?,
            None => LoginDevice::of(&accounts.runtime, &account, auth).await?,
        };
        Ok::<_, Error>((tenant, stamp_read, stamp, device))
    };
    let (access, loaded) = Box::pin(futures::future::join(
        accounts.records.check_access(&account),
        load,
    ))
    .await;
    let (tenant, stamp_read, stamp, device) = access.and(loaded)?;
    device.refuse_removed(&accounts.runtime, auth)?;
    if let Some(token) = &token {
        token.check(&accounts.token_sessions, &device).await?;
    }
    let derived = if accounts.is_address(&account) && basis.is_none() {
        let resumed_ms = token.as_ref().and_then(Presented::first_used_ms);
        DerivedLogin::confirm(accounts, &account, origin, &device, resumed_ms).await?
    } else {
        None
    };
    let known_class = device.known_class();
    let runtime = &accounts.runtime;
    let sessions_max = sessions_max(runtime, &account).await?;
    let logged_in_ms =
        devices::admit(runtime, &account, known_class, device.is_explicit(), sessions_max).await?;
    let class = match derived {
        Some(mut derived) => {
            signed_on = derived.signed_on.take();
            let (class, owner) = derived.register(accounts, &device).await?;
            basis = Some(owner);
            class
        }
        None => device.register(&accounts.runtime, &account, proof).await?,
    };
    let grant = accounts.grants.grant(
        account.clone(),
        stamp,
        proof,
        device.is_explicit().then_some(class),
        basis,
    );
    if let Some(signed_on) = signed_on {
        accounts.sign_on.watch.add(grant.session(), signed_on);
    }
    revocation::mark_if_provisional(accounts, &account, &grant, stamp);
    if let Some(token) = &token {
        token.claim(&accounts.runtime, auth, &grant, stamp).await?;
    }
    if device.is_explicit() {
        let sessions = devices::known(runtime, &account).await;
        if !has_left.load(Ordering::Relaxed) {
            devices::log_out_among(runtime, &account, sessions, &[class], Notice::LoggedOut).await;
        }
    }
    Ok(LoggedIn {
        account,
        domain: tenant.as_ref().map(|own| own.as_str().to_owned()).or(domain),
        tenant: tenant.unwrap_or_default(),
        extend: extend.and_then(without_login_options),
        class,
        local_store: device.local_store(&accounts.runtime, class).filter(|_| has_store),
        logged_in_ms,
        sessions_max,
        grant,
        stamp_read,
        is_resumed: token.is_some_and(|token| token.previous.is_some()),
        is_bot: bot_device.is_some(),
    })
}

/// Authenticates a login by its device credential.
#[crate::boxed]
async fn by_credential(
    accounts: &Accounts,
    (auth, token): (&TimAuth, &str),
    requester: Requester,
) -> Result<Authenticated, Error> {
    if token.starts_with(login::STANDBY_PREFIX) {
        return standby_credentials::authenticate(
            &accounts.runtime,
            &accounts.limits,
            (auth, token),
            requester,
        )
        .await;
    }
    if token.starts_with(key_login::PREFIX) {
        return key_login::authenticate(accounts, (auth, token), requester).await;
    }
    let is_sign_on = token.starts_with(SIGN_ON_PREFIX);
    let (purpose, proof) = if is_sign_on {
        (Purpose::SignOn, Proof::SignOn)
    } else {
        (Purpose::Login, Proof::Credential)
    };
    let (holder, stamp, read) = accounts
        .credentials
        .verify_login(purpose, token, requester)
        .await?;
    if named_device(auth) != Some(holder.device.as_str()) {
        accounts.limits.count_failed_login(requester, Secret::Token);
        return Err(Error::WrongToken);
    }
    let signed_on = if is_sign_on {
        Some(accounts.sign_on.confirm(&holder.account, token).await?)
    } else {
        accounts
            .records
            .record_credential_domain(&holder.account, holder.domain.as_deref())
            .await?;
        None
    };
    Ok(Authenticated {
        signed_on,
        domain: holder.domain,
        stamp: Some(stamp),
        reread: Some(read),
        ..Authenticated::new(holder.account, auth, proof)
    })
}

/// Authenticates the login of a bot account. The credential of an ordinary account's bot must not read
/// its messages.
#[crate::boxed]
async fn by_bot_credential(
    accounts: &Accounts,
    (auth, token): (&TimAuth, &str),
    requester: Requester,
) -> Result<Authenticated, Error> {
    let (holder, stamp, read) = accounts
        .credentials
        .verify(Purpose::Bot, token, requester)
        .await?;
    if !accounts.records.is_bot(&holder.account).await? {
        return Err(Error::WrongToken);
    }
    Ok(Authenticated {
        domain: holder.domain,
        stamp: Some(stamp),
        reread: Some(read),
        bot_device: Some(holder.device),
        ..Authenticated::new(holder.account, auth, Proof::Bot)
    })
}

/// Authenticates a login by its token. Returns `None` for an unknown or expired token.
///
/// # Errors
/// The token's account may not log in or is not the one that the login names, or a dependency is
/// unavailable.
#[crate::boxed]
async fn by_token(
    accounts: &Accounts,
    (auth, token): (&TimAuth, &Token),
    requester: Requester,
) -> Result<Option<Authenticated>, Error> {
    if let Token::Text(text) = token
        && text.contains('.')
        && let Some(tokens) = accounts
            .issuers
            .for_token(text, auth.domain.as_deref().unwrap_or_default())
    {
        return accounts
            .jwt_logins
            .authenticate(tokens, (auth, text), requester)
            .await;
    }
    accounts.login_tokens.authenticate((auth, token), requester).await
}
