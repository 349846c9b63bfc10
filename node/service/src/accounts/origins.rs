//! Decides whether the owner's login from which an address has its access still holds.
//!
//! Every login as an address, every standby credential and every check for a standby passes through
//! [`Origins::confirm`].

use super::credentials::Credentials;
use super::grants::Grants;
use super::records::Records;
use super::sign_on::{SignOn, SignedOn};
use super::users::Users;
use crate::error::Error;
use crate::principal::Principal;
use std::collections::BTreeSet;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::device::DeviceList;
use tim_core::device::credential::Lookup;
use tim_core::device::origin::OwnerLogin;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::proof::Proof;
use tim_node_runtime::{Runtime, clock};
use tim_store::account::DeviceAccess;

/// Describes, checks and records the logins of owners.
#[derive(Debug)]
pub(crate) struct Origins {
    pub(super) runtime: Arc<Runtime>,
    pub(super) users: Arc<Users>,
    pub(super) grants: Arc<Grants>,
    pub(super) records: Arc<Records>,
    pub(super) credentials: Arc<Credentials>,
    pub(super) sign_on: Arc<SignOn>,
}

/// A login that holds.
#[derive(Default)]
pub(super) struct Confirmed {
    /// Set if a provider must keep confirming it.
    pub(super) signed_on: Option<SignedOn>,
    /// When it expires or its provider must be asked again, in Unix milliseconds.
    pub(super) next_check_ms: Option<i64>,
}

/// Returns whether neither the owner's access nor the login's device has been revoked since a login.
pub(super) fn is_unrevoked(login: &OwnerLogin, owner: &DeviceAccess) -> bool {
    let has_device = |id: &String| owner.devices.class_of(id).is_some();
    owner.stamp.as_millis() <= login.stamp && login.device.iter().all(has_device)
}

impl Origins {
    /// Returns the login of an owner's session.
    #[crate::boxed]
    pub(crate) async fn login_of(&self, principal: &Principal) -> Result<OwnerLogin, Error> {
        let granted = principal.session.and_then(|session| self.grants.login(session));
        let (stamp, proof, is_named) = granted.ok_or(Error::WrongToken)?;
        let mut login = OwnerLogin {
            proof,
            stamp: stamp.as_millis(),
            device: None,
            credential: None,
        };
        if is_named {
            let devices = self.runtime.databases.device_list(&principal.account).await?;
            let identity = devices.identity_of(principal.class).ok_or(Error::WrongToken)?;
            login.device = Some(identity.id.clone());
            if proof.is_stored_with_device() {
                let credential = devices.credential_of(principal.class);
                login.credential = Some(credential.ok_or(Error::WrongToken)?.digest);
            }
        }
        Ok(login)
    }

    /// Checks a login, and asks its provider if that is due.
    ///
    /// # Errors
    /// [`Error::WrongToken`] if it has ended. A temporary error if its provider has not confirmed it for too
    /// long, or a dependency is unavailable.
    #[crate::boxed]
    pub(super) async fn confirm(&self, owner: &AccountId, login: &OwnerLogin) -> Result<Confirmed, Error> {
        let access = self.runtime.databases.device_access(owner).await?;
        let Some(access) = access.filter(|access| is_unrevoked(login, access)) else {
            return Err(Error::WrongToken);
        };
        if self.users.are_external() && !self.records.exists(owner).await? {
            return Err(Error::WrongToken);
        }
        match login.proof {
            // The node keeps nothing of these that it could check again.
            Proof::Password | Proof::LoginToken | Proof::Jwt => Ok(Confirmed::default()),
            Proof::Credential => {
                let digest = login.credential.ok_or(Error::WrongToken)?;
                let expires_ms = match access.devices.find_credential(&digest, &access.version) {
                    Lookup::Found(_, credential) => self.credentials.credential_expiry_ms(credential),
                    Lookup::Revoked | Lookup::RemovedByOther | Lookup::Unknown => None,
                };
                Ok(Confirmed {
                    signed_on: None,
                    next_check_ms: Some(expires_ms.ok_or(Error::WrongToken)?),
                })
            }
            Proof::SignOn => {
                let digest = login.credential.ok_or(Error::WrongToken)?;
                let signed_on = self.sign_on.confirm_digest(owner, digest).await?;
                Ok(Confirmed {
                    next_check_ms: Some(signed_on.next_check_ms()),
                    signed_on: Some(signed_on),
                })
            }
            // None of these opens a session that may request an address's token.
            Proof::Bot | Proof::Address | Proof::Standby | Proof::Console => Err(Error::WrongToken),
        }
    }

    /// Records the confirmed login behind a device's session. Returns the address's devices afterwards.
    #[crate::boxed]
    pub(super) async fn record(
        &self,
        address: &AccountId,
        id: &str,
        login: &OwnerLogin,
    ) -> Result<DeviceList, Report> {
        let record = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
            list.record_origin(id, login, clock::wall_ms());
            list.clone()
        };
        let devices = self.runtime.databases.change_devices(address, &record).await?;
        Ok(devices.unwrap_or_default())
    }
}
