//! Changes an account's devices together with their push registrations, and checks a device's access.

use std::collections::BTreeSet;

use tim_core::border::account::Stamps;
use tim_core::device::DeviceList;
use tim_core::device::credential::AccessVersion;
use tim_core::id::{AccountId, DeviceClass, Epoch};

use super::record::owe;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::tables::account_row::{self, SecurityStamp};
use crate::tables::{device, push, roster};

/// Changes a list, given the classes that have cursors. It may run more than once.
pub type DeviceChange<'a, T> = &'a (dyn Fn(&mut DeviceList, &BTreeSet<DeviceClass>) -> T + Send + Sync);

/// The state against which a device's credential is checked.
#[derive(Debug, Clone)]
pub struct DeviceAccess {
    /// The account's security stamp.
    pub stamp: SecurityStamp,
    /// The account's replicated version.
    pub version: AccessVersion,
    pub devices: DeviceList,
}

/// Changes an account's named devices atomically. Returns `None` if the account does not exist.
pub async fn change_devices<T: Send>(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    change: DeviceChange<'_, T>,
) -> Result<Option<T>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Write)
                .await?;
            // The account's row is the lock, because the list's row may not exist yet.
            let lock = transaction.row_lock();
            let lists = transaction.together(
                device::list(transaction, account),
                roster::classes_of(transaction, account),
            );
            let found = transaction.together(account_row::find(transaction, account, lock), lists);
            let (Some(_), ((before, version), used)) = found.await? else {
                return Ok(None);
            };
            let mut after = before.clone();
            let result = change(&mut after, &used);
            if after != before {
                device::write(transaction, account, &after, version + 1).await?;
                device::log_withdrawn(transaction, account, &before, &after);
                let released = after.released_since(&before);
                push::remove(transaction, account, &released).await?;
                owe(transaction, account, None).await?;
            }
            Ok(Some(result))
        })
        .await
}

/// Returns what an account's credentials are checked against, or `None` if the account does not exist.
pub async fn device_access(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
) -> Result<Option<DeviceAccess>, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            // The account first: a revocation between the two reads then shows in the devices.
            let found = transaction.together(
                account_row::find(transaction, account, ""),
                device::list(transaction, account),
            );
            let (Some(stored), (devices, _)) = found.await? else {
                return Ok(None);
            };
            let stamps = stored
                .stamps
                .unwrap_or_else(|| Stamps::initial(stored.account.created_ns, 0));
            let access = DeviceAccess {
                stamp: stored.account.security_stamp(),
                version: stamps.access_version(stored.account.name),
                devices,
            };
            Ok(Some(access))
        })
        .await
}
