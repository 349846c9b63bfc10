//! Ends an address's access with the owner's login that it derives from: at a login, during a session, and at
//! the standby. `docs/design/sign-on.md` states the rule.

use super::addresses::{OwnerState, owner_state};
use super::device_lists::Ownership;
use super::grants::Basis;
use super::named_devices::{LoginDevice, is_unwritable, was_removed_since};
use super::origins::is_unrevoked;
use super::sign_on::SignedOn;
use super::{Accounts, devices, stamps};
use crate::error::Error;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_catalogue::node::PROVIDER_FAILS;
use tim_core::device::DeviceList;
use tim_core::device::origin::{Origin, OwnerLogin};
use tim_core::id::{AccountId, DeviceClass, SessionId};
use tim_core::proof::Proof;
use tim_node_runtime::clock;
use tim_node_runtime::session::{CloseReason, Input};
use tim_store::Host;

/// The wait before an origin that has ended is handled again, in milliseconds.
const RETRY_MS: i64 = 30_000;
/// The shortest wait between two checks of an address, in milliseconds.
const PAUSE_MIN_MS: i64 = 1_000;

/// An address's login whose origin has been confirmed.
pub(super) struct DerivedLogin {
    ownership: Ownership,
    login: OwnerLogin,
    pub(super) signed_on: Option<SignedOn>,
}

impl DerivedLogin {
    /// Confirms the origin of a login as an address. Returns `None` for a guest. `resumed_ms` is the first
    /// use of a resumed token.
    #[crate::boxed]
    pub(super) async fn confirm(
        accounts: &Accounts,
        address: &AccountId,
        origin: Option<OwnerLogin>,
        device: &LoginDevice,
        resumed_ms: Option<i64>,
    ) -> Result<Option<Self>, Error> {
        let Some(ownership) = Ownership::find(&accounts.runtime, address).await? else {
            return Ok(None);
        };
        // Registering the device again would hide a removal that has not reached the owner.
        if device.was_removed() {
            accounts.align_devices(&ownership).await?;
        }
        let login = match origin {
            Some(login) => login,
            // An administrator has issued the token, or it is stored in a format without an origin.
            None => {
                let stamp = stamps::current_stamp(&accounts.runtime, &ownership.owner).await?;
                OwnerLogin {
                    proof: Proof::LoginToken,
                    stamp: stamp.ok_or(Error::WrongToken)?.as_millis(),
                    device: None,
                    credential: None,
                }
            }
        };
        // The owner's device may have been removed and have logged in again.
        if let (Some(id), Some(time_ms)) = (&login.device, resumed_ms) {
            let devices = accounts.runtime.databases.device_list(&ownership.owner).await?;
            if was_removed_since(&devices, id, time_ms) {
                return Err(Error::WrongToken);
            }
        }
        let confirmed = accounts.origins.confirm(&ownership.owner, &login).await?;
        Ok(Some(Self {
            ownership,
            login,
            signed_on: confirmed.signed_on,
        }))
    }

    /// Registers the device with its origin, and returns its class and the basis of its session.
    #[crate::boxed]
    pub(super) async fn register(
        self,
        accounts: &Accounts,
        device: &LoginDevice,
    ) -> Result<(DeviceClass, Basis), Error> {
        let Ownership { owner, address, .. } = &self.ownership;
        // A recorded login would win the merge with a removal on the other host that has not arrived yet. A
        // device with the password could return in any case.
        let keeps_record = self.ownership.has_other_host && self.login.proof != Proof::Password;
        let class = match device.known_class().filter(|_| keeps_record) {
            Some(class) => class,
            None => {
                device
                    .register(&accounts.runtime, address, Proof::Address)
                    .await?
            }
        };
        if let Some((id, devices)) = device.explicit()
            && !devices.has_origin(id, &self.login, clock::wall_ms())
        {
            match accounts.origins.record(address, id, &self.login).await {
                // The request for a standby credential records it too.
                Err(report) if is_unwritable(&report) => {}
                recorded => drop(recorded?),
            }
        }
        let basis = Basis::Owner {
            owner: owner.clone(),
            login: self.login,
        };
        Ok((class, basis))
    }
}

/// Returns how an address's session must end, unless it may stay.
#[crate::boxed]
pub(super) async fn ending_of(
    accounts: &Accounts,
    address: &AccountId,
    session: SessionId,
) -> Result<Option<Input>, Report> {
    let databases = &accounts.runtime.databases;
    let is_valid = match owner_state(&accounts.runtime, address).await? {
        OwnerState::Invalid => return Ok(Some(Input::LogOut)),
        OwnerState::Unconfirmed => false,
        OwnerState::Valid => match accounts.grants.basis(session) {
            None => true,
            // Like the owner's own session, it outlasts a credential's expiry. A sign-on has its own checks.
            Some(Basis::Owner { owner, login }) => {
                let access = databases.device_access(&owner).await?;
                access.is_some_and(|access| is_unrevoked(&login, &access))
            }
            Some(Basis::Standby { class, login_ms }) => {
                let devices = databases.device_list(address).await?;
                !devices.has_changed_since(class, login_ms)
            }
        },
    };
    // The client may have another way to log in, or get its access back.
    Ok((!is_valid).then_some(Input::Close(CloseReason::TryLater)))
}

impl Accounts {
    /// Applies the other host's removals to an address's owner. If that host is a standby, it also checks the
    /// origin of every device, connected or not, and returns when the next check is due in Unix milliseconds.
    ///
    /// Ending an origin rewrites its device, which could hide a removal. It therefore waits until the lists
    /// `are_merged`.
    #[crate::boxed]
    pub(crate) async fn check_devices(&self, host: &Host, are_merged: bool) -> Result<Option<i64>, Error> {
        let Some(ownership) = Ownership::of(host) else {
            return Ok(None);
        };
        let databases = &self.runtime.databases;
        self.align_devices(&ownership).await?;
        if host.standby().is_none() {
            return Ok(None);
        }
        let devices = databases.device_list(&ownership.address).await?;
        let Some(owner) = databases.device_access(&ownership.owner).await? else {
            return Ok(None);
        };
        let mut due_ms = Vec::new();
        for (class, device) in devices.devices() {
            let id = &device.identity.id;
            let origin = devices.origin_of(id, &owner.devices, owner.stamp.as_millis());
            let Some(origin) = origin.filter(|origin| !origin.has_ended) else {
                continue;
            };
            match self.check_origin(&ownership, class, &origin).await? {
                Verdict::Holds(next_check_ms) => due_ms.extend(next_check_ms),
                Verdict::IsInUse => {
                    let renew = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
                        list.renew_origin(id, &origin, clock::wall_ms());
                    };
                    databases.change_devices(&ownership.address, &renew).await?;
                }
                Verdict::HasEnded if are_merged => {
                    let end = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
                        list.end_origin(id, &origin, clock::wall_ms());
                    };
                    databases.change_devices(&ownership.address, &end).await?;
                }
                Verdict::HasEnded => due_ms.push(clock::wall_ms() + RETRY_MS),
            }
        }
        let earliest_ms = due_ms.into_iter().min();
        Ok(earliest_ms.map(|due_ms| due_ms.max(clock::wall_ms() + PAUSE_MIN_MS)))
    }

    #[crate::boxed]
    async fn check_origin(
        &self,
        ownership: &Ownership,
        class: DeviceClass,
        origin: &Origin,
    ) -> Result<Verdict, Error> {
        let confirmed = match self.origins.confirm(&ownership.owner, &origin.login).await {
            Ok(confirmed) => confirmed,
            Err(Error::WrongToken) => return Ok(Verdict::HasEnded),
            Err(Error::Unavailable(cause, _)) if *cause == PROVIDER_FAILS => return Ok(Verdict::HasEnded),
            Err(error) => return Err(error),
        };
        let now_ms = clock::wall_ms();
        if origin.login.credential.is_none() && origin.is_stale(now_ms) {
            let sessions = devices::known(&self.runtime, &ownership.address).await;
            if sessions.iter().any(|session| session.class == class) {
                return Ok(Verdict::IsInUse);
            }
        }
        if origin.has_lapsed(now_ms) {
            return Ok(Verdict::HasEnded);
        }
        Ok(Verdict::Holds(confirmed.next_check_ms))
    }
}

/// The result of checking an origin.
enum Verdict {
    /// With the time of its next check, if that may precede the next sync.
    Holds(Option<i64>),
    /// It has no credential, and is extended because its device is connected.
    IsInUse,
    HasEnded,
}
