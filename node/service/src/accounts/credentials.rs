//! Long-lived credentials of named devices: a client's for logging in, and a bot's.
//!
//! A token holds a random secret, its account and its domain. The account's device list stores the token's
//! hash; see [`tim_core::device::credential`].

use super::addresses::refuse_address;
use super::callback::Callback;
use super::devices::Notice;
use super::features::replicates;
use super::grants::Grants;
use super::input::CREDENTIAL_BYTES_MAX;
use super::named_devices::{LoginDevice, device_removed};
use super::records::Records;
use super::replication::Replication;
use super::requester::{LoginLimits, Secret};
use super::users::Users;
use super::{Requester, devices, stamps};
use crate::error::Error;
use crate::principal::Principal;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::future::{OptionFuture, join};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::sync::Arc;
use tim_catalogue::{Report, node, protocol};
use tim_core::device::DeviceList;
use tim_core::device::credential::{Credential, Lookup, Purpose};
use tim_core::id::{AccountId, DeviceClass};
use tim_core::proof::Proof;
use tim_node_runtime::{Runtime, clock, random};
use tim_store::SecurityStamp;
use tim_wire::ErrorCode;
use tokio::time::Instant;

/// A bot's token begins with this.
pub const BOT_PREFIX: &str = "tim-bot-";
/// As long as [`LOGIN_PREFIX`], so that clients store either credential alike.
pub(super) const SIGN_ON_PREFIX: &str = "tim-signon-";
const LOGIN_PREFIX: &str = "tim-device-";
/// The longest lifetime of a bot's credential: ten years.
pub const LIFETIME_SECONDS_MAX: u64 = 10 * 365 * 86_400;
/// Enough for the longest account ID and domain.
const TOKEN_BYTES_MAX: usize = 500;

/// A new credential. The server cannot show its token again.
pub struct Issued {
    pub token: String,
    /// In Unix milliseconds.
    pub expires_ms: i64,
}

/// The device that a valid credential belongs to.
#[derive(Debug, Clone)]
pub struct Holder {
    pub account: AccountId,
    pub domain: Option<String>,
    pub device: String,
    pub class: DeviceClass,
}

enum Checked {
    /// With the stamp that was read together with the credential, and when it was read.
    Valid(Holder, SecurityStamp, Instant),
    Refused,
    /// Refused, and its device must erase its data.
    Removed,
    Unknown,
}

impl Checked {
    fn accepted(self) -> Result<(Holder, SecurityStamp, Instant), Error> {
        match self {
            Self::Valid(holder, stamp, read) => Ok((holder, stamp, read)),
            Self::Refused | Self::Removed | Self::Unknown => Err(Error::WrongToken),
        }
    }
}

fn prefix(purpose: Purpose) -> &'static str {
    match purpose {
        Purpose::Login => LOGIN_PREFIX,
        Purpose::Bot => BOT_PREFIX,
        Purpose::SignOn => SIGN_ON_PREFIX,
    }
}

/// Returns a token with a new secret. It is valid once its hash is stored.
pub fn new_token(purpose: Purpose, account: &AccountId, domain: Option<&str>) -> String {
    let secret = random::bytes::<32>();
    let parts = [
        &secret[..],
        account.as_bytes(),
        domain.unwrap_or_default().as_bytes(),
    ];
    prefix(purpose).to_owned() + &parts.map(|part| URL_SAFE_NO_PAD.encode(part)).join(".")
}

/// Returns the account and domain that a token claims.
pub fn claims(purpose: Purpose, token: &str) -> Option<(AccountId, Option<String>)> {
    let parts = token.strip_prefix(prefix(purpose));
    let mut parts = parts
        .filter(|_| token.len() <= TOKEN_BYTES_MAX)?
        .splitn(3, '.')
        .skip(1);
    let mut next = || String::from_utf8(URL_SAFE_NO_PAD.decode(parts.next()?).ok()?).ok();
    let account = AccountId::new(next()?).ok()?;
    let domain = next()?;
    Some((account, Some(domain).filter(|domain| !domain.is_empty())))
}

/// Returns whether an account has a bot credential that is neither revoked nor expired. It reads the
/// database, so a revocation on any node applies at once.
#[crate::boxed]
pub(crate) async fn has_bot_credential(runtime: &Runtime, account: &AccountId) -> Result<bool, Report> {
    let Some(access) = runtime.databases.device_access(account).await? else {
        return Ok(false);
    };
    let now_ms = clock::wall_ms();
    let devices = access.devices.devices();
    Ok(devices
        .iter()
        .filter_map(|(class, _)| access.devices.credential_of(*class))
        .filter(|credential| credential.purpose == Purpose::Bot && credential.expires_ms > now_ms)
        .any(|credential| !access.version.revokes(&credential.version)))
}

fn refused(code: ErrorCode, detail: &str) -> Error {
    Error::refused(code, &protocol::REFUSED_BY_A_RULE, detail)
}

/// Issues and verifies credentials.
#[derive(Debug)]
pub struct Credentials {
    pub(super) runtime: Arc<Runtime>,
    pub(super) users: Arc<Users>,
    pub(super) grants: Arc<Grants>,
    pub(super) limits: Arc<LoginLimits>,
    pub(super) replication: Arc<Replication>,
    pub(super) records: Arc<Records>,
    pub(super) callback: Arc<Callback>,
}

impl Credentials {
    /// Issues a login credential for the caller's device, in place of its earlier one.
    #[crate::boxed]
    pub(crate) async fn issue_device_credential(&self, principal: &Principal) -> Result<Issued, Error> {
        let account = &principal.account;
        refuse_address(&self.runtime, account, "a device credential")?;
        let seconds = self.login_lifetime_seconds()?;
        let granted = principal.session.and_then(|session| self.grants.login(session));
        let Some((stamp, proof, true)) = granted else {
            let detail = "extend[\"tim.device\"]: a credential needs a named device; set it in the login";
            return Err(Error::Invalid(detail.to_owned()));
        };
        // Otherwise a credential could outlive the token that the session began with, or renew itself for
        // ever.
        if proof != Proof::Password {
            let detail = "only a session that logged in with its password gets a device credential: \
                          log in with the name and password";
            return Err(refused(ErrorCode::PermissionDenied, detail));
        }
        let devices = self.runtime.databases.device_list(account).await?;
        let device = devices.identity_of(principal.class).ok_or(Error::WrongToken)?;
        let holder = Holder {
            account: account.clone(),
            domain: principal.address.domain.clone(),
            device: device.id.clone(),
            class: principal.class,
        };
        self.issue(holder, Purpose::Login, seconds, Some(stamp)).await
    }

    /// Registers a named device and issues a bot credential for it, replacing any earlier one.
    #[crate::boxed]
    pub async fn issue_bot_credential(
        &self,
        account: &AccountId,
        domain: Option<String>,
        device: &str,
        seconds: u64,
    ) -> Result<Issued, Error> {
        refuse_address(&self.runtime, account, "a bot credential")?;
        if !(1..=LIFETIME_SECONDS_MAX).contains(&seconds) {
            let detail = format!("seconds: {seconds}; must be 1 to {LIFETIME_SECONDS_MAX}");
            return Err(Error::Invalid(detail));
        }
        if domain
            .as_ref()
            .is_some_and(|domain| domain.len() > CREDENTIAL_BYTES_MAX)
        {
            return Err(Error::Invalid(format!(
                "domain: longer than {CREDENTIAL_BYTES_MAX} bytes"
            )));
        }
        self.records.require(account).await?;
        self.records.introduce(account).await?;
        let named = LoginDevice::bot(&self.runtime, account, device).await?;
        let class = match named.register(&self.runtime, account, Proof::LoginToken).await {
            Err(Error::WrongPassword) => return Err(Error::NoSuchAccount),
            registered => registered?,
        };
        let holder = Holder {
            account: account.clone(),
            domain,
            device: device.to_owned(),
            class,
        };
        let is_bot = self.records.is_bot(account).await?;
        let issued = self.issue(holder, Purpose::Bot, seconds, None).await?;
        if is_bot {
            // The session of the replaced credential.
            devices::log_out_classes(&self.runtime, account, &[class], Notice::LoggedOut).await;
        }
        Ok(issued)
    }

    /// Checks a bot's token against the database, so that a revocation applies to the next request.
    #[crate::boxed]
    pub async fn verify_bot_credential(&self, token: &str, requester: Requester) -> Result<Holder, Error> {
        self.limits.check_login_limit(requester, Secret::Token)?;
        let databases = &self.runtime.databases;
        // With data centres, the verification can fetch the account and its block, which is therefore read
        // afterwards.
        let claimed = claims(Purpose::Bot, token).filter(|_| !replicates(&self.runtime));
        let block = OptionFuture::from(
            claimed
                .as_ref()
                .map(|(account, _)| databases.blocked_until(account)),
        );
        let (verified, block) = join(self.verify(Purpose::Bot, token, requester), block).await;
        let (holder, ..) = verified?;
        let block = match block {
            Some(block) => block,
            None => databases.blocked_until(&holder.account).await,
        };
        if let Some(until_ms) = block? {
            return Err(Error::Banned { until_ms });
        }
        if self.users.are_external() && !self.records.exists(&holder.account).await? {
            return Err(Error::WrongToken);
        }
        Ok(holder)
    }

    /// Fails if login credentials are disabled, or if another system decides about each login.
    fn login_lifetime_seconds(&self) -> Result<u64, Error> {
        let detail = match self.runtime.config.accounts.device_credential_seconds {
            0 => {
                "device credentials are disabled (accounts.device_credential_seconds): log in with a password or token"
            }
            _ if self.users.are_external() || self.callback.is_configured() => {
                "an external system checks each login (accounts.users or accounts.callback), so there are no device \
                 credentials: log in with a password or token"
            }
            seconds => return Ok(seconds),
        };
        Err(refused(ErrorCode::Interface, detail))
    }

    /// `granted` is the stamp of the requesting session.
    #[crate::boxed]
    async fn issue(
        &self,
        holder: Holder,
        purpose: Purpose,
        seconds: u64,
        granted: Option<SecurityStamp>,
    ) -> Result<Issued, Error> {
        let account = &holder.account;
        let databases = &self.runtime.databases;
        let access = databases
            .device_access(account)
            .await?
            .ok_or(Error::NoSuchAccount)?;
        if granted.is_some_and(|granted| granted != access.stamp) {
            return Err(Error::WrongToken);
        }
        let token = new_token(purpose, account, holder.domain.as_deref());
        let now_ms = clock::wall_ms();
        let credential = Credential {
            digest: Sha256::digest(&token).into(),
            device: holder.device,
            purpose,
            issued_ms: now_ms,
            expires_ms: now_ms.saturating_add_unsigned(seconds * 1_000),
            version: access.version,
        };
        let issue = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| list.issue(&credential);
        let is_issued = Box::pin(databases.change_devices(account, &issue)).await? == Some(true);
        // A revocation after the write revokes the credential. After an earlier revocation, the token must
        // not be returned.
        if !is_issued || stamps::current_stamp(&self.runtime, account).await? != Some(access.stamp) {
            return Err(match granted {
                Some(_) => Error::WrongToken,
                None => Error::overloaded("the account's access was revoked during this request: repeat it"),
            });
        }
        let expires_ms = credential.expires_ms;
        Ok(Issued { token, expires_ms })
    }

    pub(super) async fn verify(
        &self,
        purpose: Purpose,
        token: &str,
        requester: Requester,
    ) -> Result<(Holder, SecurityStamp, Instant), Error> {
        self.check(purpose, token, requester).await?.accepted()
    }

    /// Like [`Self::verify`], but tells a removed device so.
    pub(super) async fn verify_login(
        &self,
        purpose: Purpose,
        token: &str,
        requester: Requester,
    ) -> Result<(Holder, SecurityStamp, Instant), Error> {
        match self.check(purpose, token, requester).await? {
            Checked::Removed => Err(device_removed()),
            checked => checked.accepted(),
        }
    }

    #[crate::boxed]
    async fn check(&self, purpose: Purpose, token: &str, requester: Requester) -> Result<Checked, Error> {
        self.limits.check_login_limit(requester, Secret::Token)?;
        let mut checked = Checked::Refused;
        let mut refreshed = Ok(());
        if let Some(claims) = claims(purpose, token) {
            checked = self.check_credential(purpose, token, &claims).await?;
            if matches!(checked, Checked::Unknown) && replicates(&self.runtime) {
                refreshed = self.replication.refresh(&claims.0).await;
                checked = self.check_credential(purpose, token, &claims).await?;
            }
        }
        if matches!(checked, Checked::Valid(..)) {
            return Ok(checked);
        }
        // A sign-on that has ended is no guess, and a provider may end those of a whole office overnight.
        if purpose != Purpose::SignOn || matches!(checked, Checked::Unknown) {
            self.limits.count_failed_login(requester, Secret::Token);
        }
        // A client discards a credential that is refused, so an outage must not look like that.
        if matches!(checked, Checked::Unknown) && refreshed.is_err() {
            let detail =
                "the credential is unknown here, and other data centres cannot be asked: try again later";
            return Err(Error::Unavailable(
                &node::DATA_CENTER_UNREACHABLE,
                detail.to_owned(),
            ));
        }
        Ok(checked)
    }

    async fn check_credential(
        &self,
        purpose: Purpose,
        token: &str,
        (account, domain): &(AccountId, Option<String>),
    ) -> Result<Checked, Error> {
        let read = clock::ordered_now();
        let Some(access) = self.runtime.databases.device_access(account).await? else {
            return Ok(Checked::Unknown);
        };
        let digest = Sha256::digest(token).into();
        let (class, credential) = match access.devices.find_credential(&digest, &access.version) {
            Lookup::Found(class, credential) => (class, credential),
            Lookup::Revoked => return Ok(Checked::Refused),
            Lookup::RemovedByOther => return Ok(Checked::Removed),
            Lookup::Unknown => return Ok(Checked::Unknown),
        };
        if credential.purpose != purpose || self.credential_expiry_ms(credential).is_none() {
            return Ok(Checked::Refused);
        }
        let holder = Holder {
            account: account.clone(),
            domain: domain.clone(),
            device: credential.device.clone(),
            class,
        };
        Ok(Checked::Valid(holder, access.stamp, read))
    }

    /// Returns when a credential expires in Unix milliseconds, or `None` if it has. A shorter configured
    /// lifetime also applies to the login credentials that exist.
    pub fn credential_expiry_ms(&self, credential: &Credential) -> Option<i64> {
        let seconds = match credential.purpose {
            Purpose::Login => self.login_lifetime_seconds().ok()?,
            Purpose::Bot | Purpose::SignOn => LIFETIME_SECONDS_MAX,
        };
        let latest_ms = credential.issued_ms.saturating_add_unsigned(seconds * 1_000);
        Some(credential.expires_ms.min(latest_ms)).filter(|expires_ms| *expires_ms > clock::wall_ms())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_names_its_account_and_domain_for_one_purpose() {
        let account = AccountId::new("a.".repeat(32)).unwrap();
        for domain in [None, Some("é.".repeat(85) + "x")] {
            let token = new_token(Purpose::Login, &account, domain.as_deref());
            assert_eq!(claims(Purpose::Login, &token), Some((account.clone(), domain)));
            assert_eq!(claims(Purpose::Bot, &token), None);
        }
        for token in [
            "",
            "tim-bot-",
            "tim-bot-a..",
            "tim-bot-a.YQ",
            "tim-bot-a.YQ.YQ.YQ",
            "tim-bot-a.YQ._w",
        ] {
            assert_eq!(claims(Purpose::Bot, token), None, "{token}");
        }
    }
}
