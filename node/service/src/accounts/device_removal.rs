//! Removes a named device, together with what would let it log in again.

use super::{Accounts, devices};
use crate::error::Error;
use std::collections::BTreeSet;
use tim_core::device::DeviceList;
use tim_core::id::{AccountId, DeviceClass};
use tim_node_runtime::clock;

impl Accounts {
    /// Removes a named device and logs it out. Returns false if the account has no record of it. `caller` is
    /// the class of the session that requests it.
    ///
    /// If the account's address has a standby, it loses the device with that ID too, because the standby does
    /// not check the account.
    #[crate::boxed]
    pub async fn remove_device(
        &self,
        account: &AccountId,
        id: &str,
        caller: Option<DeviceClass>,
    ) -> Result<bool, Error> {
        if self.runtime.ids.has_addresses() && !self.is_address(account) {
            let host = self.runtime.databases.owned_host(account).await?;
            if let Some(host) = host.filter(|host| host.standby().is_some()) {
                self.remove_own_device(&host.record.address.account(), id, None)
                    .await?;
            }
        }
        self.remove_own_device(account, id, caller).await
    }

    #[crate::boxed]
    async fn remove_own_device(
        &self,
        account: &AccountId,
        id: &str,
        caller: Option<DeviceClass>,
    ) -> Result<bool, Error> {
        let has_jwts = self.jwt_logins.has_revocable_jwts(account).await?;
        let now_ms = clock::wall_ms();
        let remove = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
            // The SDKs log out by removing their own device, which must not affect the others.
            let is_other = list.class_of(id).is_some_and(|class| Some(class) != caller);
            // A lost device also has its JWT or the provider's cookie, and could return under another ID.
            if list.has_signed_on(id) || (has_jwts && is_other) {
                list.sign_ons.require_authentication(now_ms);
            }
            let classes = list.remove(id, now_ms);
            list.was_removed(id).then_some(classes)
        };
        let removed = Box::pin(self.runtime.databases.change_devices(account, &remove)).await?;
        let Some(classes) = removed.ok_or(Error::NoSuchAccount)? else {
            return Ok(false);
        };
        devices::log_out_classes(&self.runtime, account, &classes).await;
        self.runtime
            .databases
            .removed_devices
            .push(account.clone(), |()| {});
        Ok(true)
    }
}
