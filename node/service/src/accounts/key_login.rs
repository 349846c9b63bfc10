//! The credentials of the devices that an address's recovery key has logged in, at either of its hosts.
//!
//! The key stands in for the owner's password, and for nothing else: it works only while that password would.
//! Only the host that has issued a credential accepts it, and it ends with the address's sessions.

use super::addresses::{OwnerState, owner_state};
use super::authenticated::{Authenticated, credential_of};
use super::device_lists::Ownership;
use super::grants::Basis;
use super::named_devices::LoginDevice;
use super::records::is_bot;
use super::requester::Secret;
use super::{Accounts, Requester, stamps, standby_credentials};
use crate::error::Error;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use tim_catalogue::Report;
use tim_catalogue::protocol::KEY_LOGIN_REFUSED;
use tim_core::proof::Proof;
use tim_federation::Address;
use tim_node_runtime::databases::token_record::named_device;
use tim_node_runtime::{Runtime, clock};
use tim_store::{Host, SecurityStamp, attachment};
use tim_wire::{ErrorCode, TimAuth};

pub(super) const PREFIX: &str = "tim-key-";

/// What a credential states. It is encoded with postcard, so the fields are fixed.
#[derive(Serialize, Deserialize)]
struct Claims {
    address: Address,
    stamp: SecurityStamp,
    device: String,
    /// The device's recorded login. A later record may hide a removal, so it ends the credential.
    login_ms: i64,
}

impl Claims {
    fn open(runtime: &Runtime, token: &str) -> Option<Self> {
        let sealed = URL_SAFE_NO_PAD.decode(token.strip_prefix(PREFIX)?).ok()?;
        attachment::open_login_ticket(runtime.databases.store(), &sealed)
    }
}

impl Accounts {
    /// Returns whether a hosted address's key may log in. A standby follows what the home has last confirmed.
    #[crate::boxed]
    pub(crate) async fn allows_key_login(&self, host: &Host) -> Result<bool, Report> {
        let databases = &self.runtime.databases;
        let address = host.record.address.account();
        let is_valid = owner_state(&self.runtime, &address).await? == OwnerState::Valid
            && databases.blocked_until(&address).await?.is_none();
        let Some(owner) = host.account().filter(|_| is_valid) else {
            let guest = host.guest().filter(|_| is_valid);
            return Ok(guest.is_some_and(|guest| guest.confirmation.allows_key_login));
        };
        // The key must not outlast the decision of a provider, an issuer, a callback or a user database.
        let settings = &self.runtime.config.accounts;
        if !settings.password_login || self.users.are_external() || !settings.callback.url.is_empty() {
            return Ok(false);
        }
        let owner = databases.find_account(owner).await?;
        Ok(owner.is_some_and(|owner| !owner.password_hash.is_empty() && !is_bot(&owner)))
    }

    /// Fails if a requester has had too many failed logins.
    pub(crate) fn check_key_attempts(&self, requester: Requester) -> Result<(), Error> {
        self.limits.check_login_limit(requester, Secret::Token)
    }

    pub(crate) fn count_failed_key(&self, requester: Requester) {
        self.limits.count_failed_login(requester, Secret::Token);
    }

    /// Registers the named device of `auth` with an address, and returns its credential. The caller has
    /// verified the key's signature.
    #[crate::boxed]
    pub(crate) async fn issue_key_credential(&self, host: &Host, auth: &TimAuth) -> Result<String, Error> {
        let runtime = &self.runtime;
        let address = host.record.address;
        let account = address.account();
        // Before the checks, so that a concurrent ban revokes the credential.
        let stamp = stamps::current_stamp(runtime, &account).await?;
        let stamp = stamp.ok_or(Error::WrongToken)?;
        self.require_key_login(host).await?;
        let device = LoginDevice::of(runtime, &account, auth).await?;
        // Registering the device again would hide a removal that has not reached the owner.
        if let Some(ownership) = Ownership::of(host).filter(|_| device.was_removed()) {
            self.align_devices(&ownership).await?;
        }
        let class = device.register(runtime, &account, Proof::Address).await?;
        let devices = runtime.databases.device_list(&account).await?;
        let claims = Claims {
            address,
            stamp,
            device: named_device(auth).ok_or(Error::WrongToken)?.to_owned(),
            login_ms: devices.login_ms(class).ok_or(Error::WrongToken)?,
        };
        let sealed = attachment::issue_login_ticket(runtime.databases.store(), &claims);
        Ok(PREFIX.to_owned() + &URL_SAFE_NO_PAD.encode(sealed.ok_or(Error::WrongToken)?))
    }

    /// Returns the address that a login's key or standby credential names, whether or not it is valid.
    pub(crate) fn address_in_credential(&self, auth: &TimAuth) -> Option<Address> {
        let token = credential_of(auth)?;
        let by_key = Claims::open(&self.runtime, token).map(|claims| claims.address);
        by_key.or_else(|| standby_credentials::named_address(token))
    }

    async fn require_key_login(&self, host: &Host) -> Result<(), Error> {
        if let Some(guest) = host.guest() {
            standby_credentials::require_confirmation(&self.runtime, guest)?;
        }
        if self.allows_key_login(host).await? {
            return Ok(());
        }
        let detail = "the address's home does not let its recovery key log in; log in to your account \
                      there, or ask its administrator";
        Err(Error::refused(
            ErrorCode::PermissionDenied,
            &KEY_LOGIN_REFUSED,
            detail,
        ))
    }
}

/// Authenticates a login with such a credential.
#[crate::boxed]
pub(super) async fn authenticate(
    accounts: &Accounts,
    (auth, token): (&TimAuth, &str),
    requester: Requester,
) -> Result<Authenticated, Error> {
    let runtime = &accounts.runtime;
    accounts.check_key_attempts(requester)?;
    let claims =
        Claims::open(runtime, token).filter(|claims| named_device(auth) == Some(claims.device.as_str()));
    let Some(claims) = claims.filter(|_| runtime.ids.has_addresses()) else {
        accounts.count_failed_key(requester);
        return Err(Error::WrongToken);
    };
    let account = claims.address.account();
    let read = clock::ordered_now();
    let stamp = stamps::current_stamp(runtime, &account).await?;
    let stamp = stamp.filter(|stamp| *stamp <= claims.stamp);
    let host = runtime.databases.host(&claims.address).await?;
    let host = host.filter(|host| host.hosting.is_some() && stamp.is_some());
    accounts
        .require_key_login(&host.ok_or(Error::WrongToken)?)
        .await?;
    let devices = runtime.databases.device_list(&account).await?;
    let login_ms = claims.login_ms;
    let class = devices.class_of(&claims.device);
    let class = class.filter(|class| !devices.has_changed_since(*class, login_ms));
    let class = class.ok_or(Error::WrongToken)?;
    // Like a standby credential, it never writes the device list.
    Ok(Authenticated {
        stamp,
        reread: Some(read),
        basis: Some(Basis::Standby { class, login_ms }),
        ..Authenticated::new(account, auth, Proof::Standby)
    })
}
