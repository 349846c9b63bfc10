//! Removes a named device, together with what would let it log in again.

use super::Accounts;
use super::device_lists::{Ownership, log_out_removed};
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
            let Some(released) = self.store_removal(account, id, caller).await? else {
                return Ok(false);
            };
            log_out_removed(&self.runtime, account, &released).await;
            self.jwt_logins.revocation.settle(account).await;
            return Ok(true);
        };
        let (owner, address) = ownership.lists(&self.runtime).await?;
        let own = if *account == ownership.owner {
            &owner
        } else {
            &address
        };
        let is_logout = caller.is_some() && own.class_of(id) == caller;
        let removals = Removals::of_device(id, &owner, &address);
        self.remove_from_both(&ownership, &removals, account, is_logout.then_some(&owner))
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
        self.remove_from_both(ownership, &removals, &ownership.owner, None)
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
                let released = self.store_removal(&ownership.owner, id, caller).await?;
                of_owner.extend(released.unwrap_or_default());
            }
            of_address = ownership.remove_from_address(&self.runtime, removals).await?;
            Ok(())
        };
        let stored = store.await;
        let mut released = [(&ownership.owner, of_owner), (&ownership.address, of_address)];
        released.sort_by_key(|(account, _)| *account == requester);
        for (account, classes) in released {
            log_out_removed(&self.runtime, account, &classes).await;
        }
        stored
    }

    /// Returns the classes that the device had, or `None` if the account has no record of it.
    #[crate::boxed]
    async fn store_removal(
        &self,
        account: &AccountId,
        id: &str,
        caller: Option<DeviceClass>,
    ) -> Result<Option<Vec<DeviceClass>>, Error> {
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
            list.was_removed(id).then_some(classes)
        };
        let removed = Box::pin(self.runtime.databases.change_devices(account, &remove)).await?;
        removed.ok_or(Error::NoSuchAccount)
    }
}
