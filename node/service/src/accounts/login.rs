//! Authenticates and admits logins.

use super::credentials::BOT_PREFIX;
use super::grants::{Grant, Proof};
use super::named_devices::LoginDevice;
use super::sign_on::SignedOn;
use super::token_sessions::Presented;
use super::{Requester, Verified, contested, devices, revocation};
use crate::accounts::Accounts;
use crate::error::Error;
use crate::principal::local_store::LocalStore;
use std::collections::BTreeMap;
use std::net::IpAddr;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::tenant::Tenant;
use tim_node_runtime::clock;
use tim_store::SecurityStamp;
use tim_wire::extension::login;
use tim_wire::{TimAuth, Token};
use tokio::time::Instant;

/// An authenticated account, with the details that other users see.
#[derive(Debug)]
pub(super) struct Authenticated {
    pub(super) account: AccountId,
    pub(super) domain: Option<String>,
    pub(super) extend: Option<BTreeMap<String, String>>,
    /// The stamp under which the credential was checked; `None` for the current one.
    pub(super) stamp: Option<SecurityStamp>,
    /// See [`Verified::reread`].
    pub(super) reread: Option<Instant>,
    /// The login token, which is claimed only after every other check has passed.
    pub(super) token: Option<Presented>,
    pub(super) proof: Proof,
    /// Set for a bot: the device of its credential, which replaces any that the login names.
    pub(super) bot_device: Option<String>,
    /// Set if a provider must keep confirming the user.
    pub(super) signed_on: Option<SignedOn>,
}

impl Authenticated {
    /// Takes the domain and `extend` from the login request.
    pub(super) fn new(account: AccountId, auth: &TimAuth) -> Self {
        Self {
            account,
            domain: auth.domain.clone(),
            extend: auth.extend.clone(),
            stamp: None,
            reread: None,
            token: None,
            proof: Proof::Token,
            bot_device: None,
            signed_on: None,
        }
    }

    fn verified(verified: Verified, auth: &TimAuth) -> Self {
        Self {
            stamp: verified.stamp,
            reread: verified.reread,
            proof: Proof::Password,
            ..Self::new(verified.account, auth)
        }
    }
}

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
#[crate::boxed]
pub async fn log_in(accounts: &Accounts, auth: &TimAuth, from: IpAddr) -> Result<LoggedIn, Error> {
    let requester = Requester::client(from);
    if let Some(credential) = credential_of(auth) {
        let principal = accounts.by_credential((auth, credential), requester).await?;
        return admit(accounts, auth, principal).await;
    }
    let token = auth.token.as_ref().filter(|token| !token.is_empty());
    let Some(token) = token else {
        let verified = by_password(accounts, auth, requester)
            .await?
            .ok_or(Error::WrongPassword)?;
        return admit(accounts, auth, Authenticated::verified(verified, auth)).await;
    };
    if let Token::Text(text) = token
        && text.starts_with(BOT_PREFIX)
    {
        let principal = accounts
            .by_bot_credential((auth, text.as_str()), requester)
            .await?;
        return admit(accounts, auth, principal).await;
    }
    let by_token = accounts.by_token((auth, token), requester);
    if let Some(principal) = by_token.await? {
        match admit(accounts, auth, principal).await {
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
    admit(accounts, auth, Authenticated::verified(verified, auth)).await
}

/// Authenticates like [`log_in`], but registers no device and opens no session. It refuses a login token,
/// which only a session can claim.
#[crate::boxed]
pub async fn authenticate(accounts: &Accounts, auth: &TimAuth, from: IpAddr) -> Result<AccountId, Error> {
    let requester = Requester::client(from);
    let token = auth.token.as_ref().filter(|token| !token.is_empty());
    let principal = match (credential_of(auth), token) {
        (Some(credential), _) => accounts.by_credential((auth, credential), requester).await?,
        (None, Some(token)) if matches!(token, Token::Text(text) if text.contains('.')) => {
            let found = accounts.by_token((auth, token), requester).await?;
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
    check_access(accounts, &principal.account).await?;
    if principal.stamp.is_none() {
        revocation::current_stamp(&accounts.runtime, &principal.account)
            .await?
            .ok_or(Error::WrongPassword)?;
    }
    Ok(principal.account)
}

fn credential_of(auth: &TimAuth) -> Option<&str> {
    auth.extend.as_ref()?.get(login::CREDENTIAL).map(String::as_str)
}

/// The rest of a login's `extend` is shown to other accounts.
fn without_login_options(mut extend: BTreeMap<String, String>) -> Option<BTreeMap<String, String>> {
    let count = extend.len();
    let options = [
        login::BATCHED_READS,
        login::CREDENTIAL,
        login::DEVICE,
        login::EXTENSIONS,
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
    match accounts.verify(auth, requester).await {
        Err(Error::Invalid(_)) => Ok(None),
        verified => verified,
    }
}

/// Fails if the account is blocked, or is an address without a valid owner.
#[crate::boxed]
pub(super) async fn check_access(accounts: &Accounts, account: &AccountId) -> Result<(), Error> {
    contested::check_login(&accounts.runtime, account).await?;
    let mut blocked = accounts.runtime.databases.blocked_until(account).await?;
    if blocked.is_some() && accounts.replicates() {
        // Another data centre may have lifted the block. If it does not respond, the block stands.
        _ = accounts.refresh(account).await;
        blocked = accounts.runtime.databases.blocked_until(account).await?;
    }
    if let Some(until_ms) = blocked {
        return Err(Error::Banned { until_ms });
    }
    if accounts.is_address(account) && !accounts.has_valid_owner(account).await? {
        return Err(Error::WrongToken);
    }
    Ok(())
}

/// Checks blocks and session limits, registers the device and claims the token.
#[crate::boxed]
async fn admit(accounts: &Accounts, auth: &TimAuth, principal: Authenticated) -> Result<LoggedIn, Error> {
    let Authenticated {
        account,
        domain,
        extend,
        stamp,
        reread,
        token,
        proof,
        bot_device,
        signed_on,
    } = principal;
    let has_store = LocalStore::is_requested(auth)?;
    let load = async {
        let tenant = accounts.tenant_at_login(&account).await?;
        let stamp_read = stamp.is_none().then(clock::ordered_now).or(reread);
        let stamp = match stamp {
            Some(stamp) => stamp,
            None => revocation::current_stamp(&accounts.runtime, &account)
                .await?
                .ok_or(Error::WrongPassword)?,
        };
        let device = match &bot_device {
            Some(id) => LoginDevice::bot(&accounts.runtime, &account, id).await?,
            None => LoginDevice::of(&accounts.runtime, &account, auth).await?,
        };
        Ok::<_, Error>((tenant, stamp_read, stamp, device))
    };
    let (access, loaded) = Box::pin(futures::future::join(check_access(accounts, &account), load)).await;
    let (tenant, stamp_read, stamp, device) = access.and(loaded)?;
    if let Some(token) = &token {
        token.check(accounts, &device).await?;
    }
    let logged_in_ms = devices::admit(&accounts.runtime, &account, &device).await?;
    let class = device.register(&accounts.runtime, &account, proof).await?;
    let grant = accounts.grants.grant(
        account.clone(),
        stamp,
        proof,
        device.is_explicit().then_some(class),
    );
    if let Some(signed_on) = signed_on {
        accounts.sign_on.watch.add(grant.session(), signed_on);
    }
    revocation::mark_if_provisional(accounts, &account, &grant, stamp);
    if let Some(token) = &token {
        token.claim(&accounts.runtime, auth, &grant, stamp).await?;
    }
    if device.is_explicit() {
        devices::log_out_classes(&accounts.runtime, &account, &[class]).await;
    }
    Ok(LoggedIn {
        account,
        domain: tenant.as_ref().map(|own| own.as_str().to_owned()).or(domain),
        tenant: tenant.unwrap_or_default(),
        extend: extend.and_then(without_login_options),
        class,
        local_store: device.local_store(&accounts.runtime, class).filter(|_| has_store),
        logged_in_ms,
        grant,
        stamp_read,
        is_resumed: token.is_some_and(|token| token.previous.is_some()),
        is_bot: bot_device.is_some(),
    })
}
