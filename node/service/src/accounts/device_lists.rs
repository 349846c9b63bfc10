//! Gives an account and its address one list of devices. The rules are in [`tim_core::device::origin`].

use super::addresses::is_address;
use super::devices::{self, Notice};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::device::credential::Credential;
use tim_core::device::origin::Removals;
use tim_core::device::{DeviceList, Identity};
use tim_core::id::{AccountId, DeviceClass};
use tim_federation::Address;
use tim_node_runtime::{Runtime, clock};
use tim_store::Host;
use tim_store::hosting_task::Work;

/// A local account, and the address that it owns.
#[derive(Debug)]
pub(super) struct Ownership {
    pub(super) owner: AccountId,
    pub(super) address: AccountId,
    /// Whether a second host shares the address's devices.
    pub(super) has_other_host: bool,
}

/// Tells the standby of an account's address that a ban is lifted.
#[crate::boxed]
pub(super) async fn reconfirm_guest(runtime: &Runtime, account: &AccountId) -> Result<(), Report> {
    let ownership = Ownership::find(runtime, account).await?;
    let shared = ownership.filter(|ownership| ownership.has_other_host);
    if let Some(address) = shared.and_then(|ownership| Address::of(&ownership.address)) {
        let task = Work::Sync.of(address);
        runtime.databases.queue_hosting_task(&task).await?;
    }
    Ok(())
}

impl Ownership {
    /// Returns the ownership of which an account is either side.
    #[crate::boxed]
    pub(super) async fn find(runtime: &Runtime, account: &AccountId) -> Result<Option<Self>, Report> {
        if !runtime.ids.has_addresses() {
            return Ok(None);
        }
        let host = match Address::of(account).filter(|_| is_address(runtime, account)) {
            Some(address) => runtime.databases.host(&address).await?,
            None => runtime.databases.owned_host(account).await?,
        };
        Ok(host.as_ref().and_then(Self::of))
    }

    /// Returns `None` for a guest.
    pub(super) fn of(host: &Host) -> Option<Self> {
        Some(Self {
            owner: host.account()?.clone(),
            address: host.record.address.account(),
            has_other_host: host.record.hosts.len() > 1,
        })
    }

    /// Returns the owner's list and the address's.
    #[crate::boxed]
    pub(super) async fn lists(&self, runtime: &Runtime) -> Result<(DeviceList, DeviceList), Report> {
        // The address first: a login registers its owner's device before its own.
        let address = runtime.databases.device_list(&self.address).await?;
        let owner = runtime.databases.device_list(&self.owner).await?;
        Ok((owner, address))
    }

    /// Stores the address's part of some removals, and returns the classes that it has released.
    #[crate::boxed]
    pub(super) async fn remove_from_address(
        &self,
        runtime: &Runtime,
        removals: &Removals,
    ) -> Result<Vec<DeviceClass>, Report> {
        let now_ms = clock::wall_ms();
        let remove =
            |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| removals.apply_to_address(list, now_ms);
        let released = runtime.databases.change_devices(&self.address, &remove).await?;
        Ok(released.unwrap_or_default())
    }
}

/// One device, as its user sees it.
#[derive(Debug)]
pub struct ListedDevice {
    pub identity: Identity,
    /// Its latest recorded login, in Unix milliseconds.
    pub login_ms: i64,
    pub credential: Option<Credential>,
    /// Its class in each account that has it.
    pub classes: Vec<(AccountId, DeviceClass)>,
}

/// Returns the named devices of an account and of its address or owner, most recent login first.
#[crate::boxed]
pub async fn list(runtime: &Runtime, account: &AccountId) -> Result<Vec<ListedDevice>, Report> {
    let accounts = match Ownership::find(runtime, account).await? {
        Some(ownership) => vec![ownership.owner, ownership.address],
        None => vec![account.clone()],
    };
    let lists = runtime.databases.device_lists(&accounts).await?;
    let mut listed: Vec<ListedDevice> = Vec::new();
    for (account, list) in accounts.iter().zip(&lists) {
        for (class, device) in list.devices() {
            match listed
                .iter_mut()
                .find(|one| one.identity.id == device.identity.id)
            {
                Some(known) => {
                    known.login_ms = known.login_ms.max(device.changed_ms);
                    known.classes.push((account.clone(), class));
                }
                None => listed.push(ListedDevice {
                    identity: device.identity.clone(),
                    login_ms: device.changed_ms,
                    credential: list.credential_of(class).cloned(),
                    classes: vec![(account.clone(), class)],
                }),
            }
        }
    }
    listed.sort_by_key(|device| Reverse(device.login_ms));
    Ok(listed)
}

/// Logs out the sessions of removed devices, and queues the deletion of their cursors.
#[crate::boxed]
pub(super) async fn log_out_removed(
    runtime: &Runtime,
    account: &AccountId,
    classes: &[DeviceClass],
    notice: Notice,
) {
    if !classes.is_empty() {
        runtime.databases.removed_devices.push(account.clone(), |()| {});
        devices::log_out_classes(runtime, account, classes, notice).await;
    }
}

/// Removes the devices of an account's address that derive from the account's removed ones.
#[crate::boxed]
pub(super) async fn remove_derived(runtime: &Runtime, owner: &AccountId) -> Result<(), Report> {
    let Some(ownership) = Ownership::find(runtime, owner).await? else {
        return Ok(());
    };
    let (owner, address) = ownership.lists(runtime).await?;
    let removals = Removals::derived(&owner, &address);
    if !removals.is_empty() {
        let released = ownership.remove_from_address(runtime, &removals).await?;
        log_out_removed(runtime, &ownership.address, &released, Notice::LoggedOut).await;
    }
    Ok(())
}
