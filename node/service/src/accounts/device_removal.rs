//! Removes a named device, together with what would let it log in again.

use super::Accounts;
use super::addresses::is_address;
use super::device_lists::{Ownership, log_out_removed};
use super::devices::Notice;
use super::stamps::record_withdrawal;
use crate::error::Error;
use std::collections::BTreeSet;
use tim_core::device::DeviceList;
use tim_core::device::origin::Removals;
use tim_core::id::{AccountId, DeviceClass};
use tim_node_runtime::clock;

impl Accounts {
    /// Removes a named device from an account and from its address or owner, and logs it out. Returns false
    /// if neither has a record of it. `caller` is the class of the session that requests it.
    #[crate::boxed]
    pub async fn remove_device(
        &self,
        account: &AccountId,
        id: &str,
        caller: Option<DeviceClass>,
    ) -> Result<bool, Error> {
        let Some(ownership) = Ownership::find(&self.runtime, account).await? else {
            let removal = self.store_removal(account, id, caller, Notice::DeviceRemoved);
            let Some(released) = removal.await? else {
                return Ok(false);
            };
            let is_logout = caller.is_some_and(|class| released.contains(&class));
            log_out_removed(&self.runtime, account, &released, notice_of(is_logout)).await;
            self.jwt_logins.revocation.settle(account).await;
            return Ok(true);
        };
        let (owner, address) = ownership.lists(&self.runtime).await?;
        let mut removals = Removals::of_device(id, &owner, &address);
        let (own, own_removals) = if *account == ownership.owner {
            (&owner, &removals.of_owner)
        } else {
            (&address, &removals.of_address)
        };
        let identity = caller.and_then(|class| own.identity_of(class));
        let is_logout = identity.is_some_and(|identity| identity.id == id);
        // The caller may have another ID in the other list.
        let is_own = is_logout || identity.is_some_and(|identity| own_removals.contains(&identity.id));
        if !is_own && owner.was_removed(id) {
            // A device whose sign-on has ended still has its data.
            removals.of_owner.insert(id.to_owned());
        }
        let own_devices = is_logout.then_some(&owner);
        self.remove_from_both(&ownership, &removals, account, own_devices, notice_of(is_own))
            .await?;
        self.jwt_logins.revocation.settle(&ownership.owner).await;
        let has_record = |list: &DeviceList| list.class_of(id).is_some() || list.was_removed(id);
        Ok(has_record(&owner) || has_record(&address))
    }

    /// Applies the removals that only one of the two lists has, such as those of the address's other host.
    #[crate::boxed]
    pub(super) async fn align_devices(&self, ownership: &Ownership) -> Result<(), Error> {
        let (owner, address) = ownership.lists(&self.runtime).await?;
        let removals = Removals::outstanding(&owner, &address);
        // The address's list does not tell a logout from a lost device.
        self.remove_from_both(ownership, &removals, &ownership.owner, None, Notice::LoggedOut)
            .await
    }

    /// `requester` is logged out last, because that may cancel its request. `own_devices` is the owner's list
    /// if a device is removing itself.
    #[crate::boxed]
    async fn remove_from_both(
        &self,
        ownership: &Ownership,
        removals: &Removals,
        requester: &AccountId,
        own_devices: Option<&DeviceList>,
        notice: Notice,
    ) -> Result<(), Error> {
        if removals.is_empty() {
            return Ok(());
        }
        let mut of_owner = Vec::new();
        let mut of_address = Vec::new();
        // The owner first: until the address has recorded the removals, they are repeated after a failure.
        let store = async {
            for id in &removals.of_owner {
                let caller = own_devices.and_then(|list| list.class_of(id));
                let released = self.store_removal(&ownership.owner, id, caller, notice).await?;
                of_owner.extend(released.unwrap_or_default());
            }
            of_address = ownership.remove_from_address(&self.runtime, removals).await?;
            Ok(())
        };
        let stored = store.await;
        let mut released = [(&ownership.owner, of_owner), (&ownership.address, of_address)];
        released.sort_by_key(|(account, _)| *account == requester);
        for (account, classes) in released {
            log_out_removed(&self.runtime, account, &classes, notice).await;
        }
        stored
    }

    /// Returns the classes that the device had, or `None` if the account has no record of it. Its next login
    /// gets `notice`, unless it is the caller.
    #[crate::boxed]
    async fn store_removal(
        &self,
        account: &AccountId,
        id: &str,
        caller: Option<DeviceClass>,
        notice: Notice,
    ) -> Result<Option<Vec<DeviceClass>>, Error> {
        let level = self.runtime.databases.store().features().level();
        let may_mark = notice == Notice::DeviceRemoved
            && level >= DeviceList::REMOVED_BY_OTHER_LEVEL
            && !is_address(&self.runtime, account);
        let has_jwts = self.jwt_logins.revocation.applies_to(account).await?;
        let now_ms = clock::wall_ms();
        let remove = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
            // The SDKs log out by removing their own device, which must not affect the others.
            let is_other = list.class_of(id).is_some_and(|class| Some(class) != caller);
            // A lost device also has its JWT or the provider's cookie, and could return under another ID.
            if list.has_signed_on(id) || (has_jwts && is_other) {
                record_withdrawal(&self.runtime, &mut list.sign_ons, now_ms);
            }
            let classes = list.remove(id, now_ms);
            let own = caller.and_then(|class| list.identity_of(class));
            if may_mark && own.is_none_or(|own| own.id != id) {
                list.mark_removed_by_other(id);
            }
            list.was_removed(id).then_some(classes)
        };
        let removed = Box::pin(self.runtime.databases.change_devices(account, &remove)).await?;
        removed.ok_or(Error::NoSuchAccount)
    }
}

/// A device that logs out decides itself what it keeps.
fn notice_of(is_logout: bool) -> Notice {
    if is_logout {
        Notice::LoggedOut
    } else {
        Notice::DeviceRemoved
    }
}
