//! Ties a credential that a client holds, such as an attachment path, to the access under which it was
//! issued.
//!
//! It is revoked by whatever revokes a login token: a higher security stamp, the removal of the device, or
//! the account's deletion.

use super::addresses::has_valid_owner;
use super::{Accounts, stamps, standby_credentials};
use crate::error::Error;
use crate::principal::Principal;
use serde::{Deserialize, Serialize};
use tim_core::device;
use tim_core::id::{AccountId, DeviceClass};
use tim_store::{SecurityStamp, Standby};

/// An account's access at one time. It is stored with postcard, so fields are only added at the end.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Access {
    stamp: SecurityStamp,
    class: DeviceClass,
    /// The recorded login of the named device with that class, in Unix milliseconds; 0 if there is none.
    login_ms: i64,
}

impl Accounts {
    /// Returns the security stamp under which a principal acts.
    pub(crate) async fn stamp_of(&self, principal: &Principal) -> Result<SecurityStamp, Error> {
        let account = &principal.account;
        // A session that has missed its revocation must not get the new stamp.
        let mut stamp = principal.session.and_then(|session| self.grants.stamp(session));
        if stamp.is_none() {
            // An external user may not have logged in yet, and needs a row for the stamp.
            self.records.introduce(account).await?;
            stamp = stamps::current_stamp(&self.runtime, account).await?;
        }
        stamp.ok_or(Error::NoSuchAccount)
    }

    /// Returns whether an account has been deleted, or has had its access revoked, since it had this stamp.
    pub(crate) async fn is_outdated(&self, account: &AccountId, stamp: SecurityStamp) -> Result<bool, Error> {
        let current = stamps::current_stamp(&self.runtime, account).await?;
        Ok(current.is_none_or(|current| stamp < current))
    }

    /// Returns the access that a principal has.
    pub(crate) async fn access_of(&self, principal: &Principal) -> Result<Access, Error> {
        let Principal { account, class, .. } = principal;
        let stamp = self.stamp_of(principal).await?;
        let login_ms = if device::may_be_named(*class) {
            self.runtime
                .databases
                .device_list(account)
                .await?
                .login_ms(*class)
        } else {
            None
        };
        Ok(Access {
            stamp,
            class: *class,
            login_ms: login_ms.unwrap_or(0),
        })
    }

    /// Issues the credential with which the caller's device logs in at its address's standby.
    pub(crate) async fn issue_standby_credential(
        &self,
        principal: &Principal,
        standby: &Standby,
    ) -> Result<String, Error> {
        standby_credentials::issue(&self.origins, principal, standby).await
    }

    /// [`Self::is_revoked`] for the access of a session, which a later login of its device does not end.
    #[crate::boxed]
    pub(crate) async fn is_logged_out(&self, account: &AccountId, access: Access) -> Result<bool, Error> {
        if self.is_outdated(account, access.stamp).await? {
            return Ok(true);
        }
        if access.login_ms == 0 {
            return Ok(false);
        }
        let devices = self.runtime.databases.device_list(account).await?;
        Ok(devices.login_ms(access.class).is_none())
    }

    /// Returns whether an earlier access of an account has been revoked.
    #[crate::boxed]
    pub(crate) async fn is_revoked(&self, account: &AccountId, access: Access) -> Result<bool, Error> {
        if self.is_outdated(account, access.stamp).await?
            || (self.is_address(account) && !has_valid_owner(&self.runtime, account).await?)
        {
            return Ok(true);
        }
        if !device::may_be_named(access.class) {
            return Ok(false);
        }
        let devices = self.runtime.databases.device_list(account).await?;
        Ok(devices.has_changed_since(access.class, access.login_ms))
    }
}
