//! Maps a login to its device's class. The rules are in [`tim_core::device`].

use super::devices::{self, Notice};
use crate::error::Error;
use crate::principal::local_store::LocalStore;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::protocol::DEVICE_REMOVED;
use tim_catalogue::storage::{DISK_FULL, READ_ONLY};
use tim_config::Cursors;
use tim_core::device::{self, Constraints, DeviceList, Identity};
use tim_core::id::{AccountId, DeviceClass};
use tim_core::proof::Proof;
use tim_node_runtime::databases::token_record::named_device;
use tim_node_runtime::{Runtime, clock};
use tim_wire::extension::login::RETURNING;
use tim_wire::{ErrorCode, TimAuth};

/// How long a login waits for the cursors of a reused class to be reset.
const RESET_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a notification waits for the `termtyp` behind a class.
const TERMTYP_TIMEOUT: Duration = Duration::from_secs(1);

/// The device of a login that is not decided yet. Nothing has been written for it.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "it lasts for one login")]
pub(super) enum LoginDevice {
    /// Its `termtyp` is its class.
    Unnamed(DeviceClass),
    Named {
        identity: Identity,
        list: DeviceList,
        /// The client chose the ID, so another session with it is certainly of the same device.
        is_explicit: bool,
    },
}

impl LoginDevice {
    #[crate::boxed]
    pub(super) async fn of(runtime: &Runtime, account: &AccountId, auth: &TimAuth) -> Result<Self, Error> {
        let termtyp = DeviceClass(auth.termtyp.unwrap_or(0));
        let resource = auth.resource.as_deref();
        let is_per_device = runtime.config.sessions.cursors == Cursors::PerDevice;
        let id = named_device(auth);
        let identity = match id {
            Some(id) => Identity::explicit(id, termtyp, resource)
                .ok_or_else(|| invalid_id("extend[\"tim.device\"]"))?,
            None if is_per_device => Identity::implicit(termtyp, resource),
            None if device::may_be_named(termtyp) => Identity::implicit(termtyp, None),
            None => return Ok(Self::Unnamed(termtyp)),
        };
        let list = runtime.databases.device_list(account).await?;
        // A `termtyp` needs another class only if a named device got to its own first.
        if id.is_none() && !is_per_device && list.identity_of(termtyp).is_none() {
            return Ok(Self::Unnamed(termtyp));
        }
        Ok(Self::Named {
            identity,
            list,
            is_explicit: id.is_some(),
        })
    }

    /// The device of a bot credential.
    #[crate::boxed]
    pub(super) async fn bot(runtime: &Runtime, account: &AccountId, id: &str) -> Result<Self, Error> {
        let identity = Identity::explicit(id, DeviceClass(0), Some("bot"));
        Ok(Self::Named {
            identity: identity.ok_or_else(|| invalid_id("device"))?,
            list: runtime.databases.device_list(account).await?,
            is_explicit: true,
        })
    }

    pub(super) fn is_explicit(&self) -> bool {
        matches!(self, Self::Named { is_explicit, .. } if *is_explicit)
    }

    /// Returns the ID that the client has chosen, with its account's devices before this login.
    pub(super) fn explicit(&self) -> Option<(&str, &DeviceList)> {
        match self {
            Self::Named {
                identity,
                list,
                is_explicit: true,
            } => Some((&identity.id, list)),
            Self::Named { .. } | Self::Unnamed(_) => None,
        }
    }

    pub(super) fn was_removed(&self) -> bool {
        matches!(self, Self::Named { identity, list, .. } if list.was_removed(&identity.id))
    }

    /// Fails if the login returns with data that its device must erase. Registering it would hide that.
    pub(super) fn refuse_removed(&self, runtime: &Runtime, auth: &TimAuth) -> Result<(), Error> {
        let option = auth.extend.as_ref().and_then(|extend| extend.get(RETURNING));
        let is_returning = option.is_some_and(|value| value == "1");
        // A rewind may have lost the login with which the device has started over under the same ID.
        let rewound_ms = runtime
            .databases
            .rewind_epoch()
            .cast_signed()
            .saturating_mul(1_000);
        let is_removed = |(id, list): (&str, &DeviceList)| list.was_removed_by_other_since(id, rewound_ms);
        if is_returning && self.explicit().is_some_and(is_removed) {
            return Err(device_removed());
        }
        Ok(())
    }

    /// Returns whether it was removed after a time in Unix milliseconds, even if it has registered again.
    pub(super) fn was_removed_since(&self, time_ms: i64) -> bool {
        matches!(self, Self::Named { identity, list, .. } if was_removed_since(list, &identity.id, time_ms))
    }

    /// Returns `None` for a new device.
    pub(super) fn known_class(&self) -> Option<DeviceClass> {
        match self {
            Self::Unnamed(class) => Some(*class),
            Self::Named { identity, list, .. } => list.class_of(&identity.id),
        }
    }

    /// Returns the local store of a named device that has been registered under `class`.
    pub(super) fn local_store(&self, runtime: &Runtime, class: DeviceClass) -> Option<LocalStore> {
        let Self::Named { list, .. } = self else {
            return None;
        };
        let is_tracked = runtime.session_cursors.of(class) == class;
        Some(LocalStore::new(class, list.cursor_stamp(class), is_tracked))
    }

    /// Records the login and returns the device's class. A credential does not bring back a device that was
    /// removed meanwhile.
    #[crate::boxed]
    pub(super) async fn register(
        &self,
        runtime: &Runtime,
        account: &AccountId,
        proof: Proof,
    ) -> Result<DeviceClass, Error> {
        let (identity, now_ms) = match self {
            // A recorded login could win the merge with a removal on the address's other host.
            _ if proof == Proof::Standby => return self.known_class().ok_or(Error::WrongToken),
            Self::Unnamed(class) => return Ok(*class),
            Self::Named { identity, list, .. } => match list.up_to_date(identity, clock::wall_ms()) {
                Some(class) => return Ok(class),
                None => (identity, clock::wall_ms()),
            },
        };
        let shared = runtime.config.sessions.shared_cursors.iter().flatten();
        let reserved = &shared.copied().map(DeviceClass).collect();
        let sessions = devices::known(runtime, account).await;
        let online = &sessions.iter().map(|entry| entry.class).collect();
        let register = |list: &mut DeviceList, used: &BTreeSet<DeviceClass>| {
            let constraints = Constraints {
                used,
                reserved,
                online,
            };
            if proof.is_stored_with_device() && list.class_of(&identity.id).is_none() {
                return Err(Error::WrongToken);
            }
            list.register(identity, constraints, now_ms)
                .ok_or_else(no_free_class)
        };
        let assigned = Box::pin(runtime.databases.change_devices(account, &register)).await;
        if let (Err(report), Some(class)) = (&assigned, self.known_class())
            && is_unwritable(report)
        {
            // A later login updates the device's record.
            return Ok(class);
        }
        let assigned = assigned?.ok_or(Error::WrongPassword)??;
        devices::log_out_classes(runtime, account, &assigned.evicted, Notice::LoggedOut).await;
        if !assigned.evicted.is_empty() {
            runtime.databases.removed_devices.push(account.clone(), |()| {});
        }
        // In a newer database, the class may belong to a device that still needs its cursors.
        let is_free = assigned.is_reused && !runtime.databases.is_in_doubt(account.as_bytes());
        if is_free && runtime.session_cursors.of(assigned.class) == assigned.class {
            let reset = runtime.databases.reset_cursors(account, assigned.class);
            if !matches!(tokio::time::timeout(RESET_TIMEOUT, reset).await, Ok(Ok(()))) {
                tracing::debug!("a new device may receive old messages, because its cursors were not reset");
            }
        }
        Ok(assigned.class)
    }
}

/// Returns whether a device was removed after a time in Unix milliseconds. A new credential erases the trace
/// of a removal.
pub(super) fn was_removed_since(list: &DeviceList, id: &str, time_ms: i64) -> bool {
    match list.class_of(id) {
        Some(class) => list.credential_of(class).is_none() && list.cursor_stamp(class) > time_ms,
        None => list.was_removed(id),
    }
}

/// Returns whether a database takes no writes, which must not stop the login of a known device.
pub(super) fn is_unwritable(report: &Report) -> bool {
    *report.cause() == READ_ONLY || *report.cause() == DISK_FULL
}

/// The refusal of a login that has proved its account.
pub(super) fn device_removed() -> Error {
    let detail = format!(
        "this device was removed from the account; {}",
        DEVICE_REMOVED.remedy
    );
    Error::refused(ErrorCode::Token, &DEVICE_REMOVED, detail)
}

fn invalid_id(field: &str) -> Error {
    Error::Invalid(format!(
        "{field}: must be 1 to {} bytes without control characters",
        device::ID_BYTES_MAX
    ))
}

fn no_free_class() -> Error {
    let detail = "termtyp: the values 64 to 127, which named devices need, are all taken by this account's \
                  clients or sessions.shared_cursors; log in without naming the device";
    Error::Invalid(detail.to_owned())
}

/// Returns the `termtyp` behind each class, or the class itself if the account's database does not respond.
#[crate::boxed]
pub async fn termtyps(runtime: &Runtime, classes: &[(&AccountId, DeviceClass)]) -> Vec<DeviceClass> {
    let named = classes.iter().filter(|(_, class)| device::may_be_named(*class));
    let named: BTreeSet<&AccountId> = named.map(|(account, _)| *account).collect();
    let accounts: Vec<AccountId> = named.into_iter().cloned().collect();
    let mut lists = Vec::new();
    if !accounts.is_empty() {
        let read = runtime.databases.device_lists(&accounts);
        if let Ok(Ok(found)) = tokio::time::timeout(TERMTYP_TIMEOUT, read).await {
            lists = found;
        }
    }
    let mut termtyps = Vec::with_capacity(classes.len());
    for (account, class) in classes {
        let list = accounts
            .binary_search(account)
            .ok()
            .and_then(|index| lists.get(index));
        termtyps.push(list.map_or(*class, |list| list.termtyp_of(*class)));
    }
    termtyps
}
