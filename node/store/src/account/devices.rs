//! An account's named devices: one encrypted row in its list, so it moves and is deleted with the list.

use std::collections::BTreeSet;

use tim_core::border::account::Stamps;
use tim_core::device::DeviceList;
use tim_core::device::credential::AccessVersion;
use tim_core::feature::Feature;
use tim_core::id::{AccountId, DeviceClass, Epoch};
use tim_core::placement;

use super::SecurityStamp;
use crate::admit::{Admitted, Wanted};
use crate::column::{KeyedId, RowSlot};
use crate::contents::Fields;
use crate::entity::{self, ACCOUNT_CONVERSATION};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::roster::DEVICES;
use crate::seal::Place;
use crate::store::Database;
use crate::transaction::Transaction;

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

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ACCOUNT_CONVERSATION,
        column: "sealed",
        keys,
    }
}

/// Decodes the list, its credentials and its sign-ons. A row with sign-ons also names its account, for a joining data centre's index.
pub(crate) fn decode_devices(plain: &[u8]) -> postcard::Result<(DeviceList, Option<AccountId>)> {
    let mut fields = Fields(plain);
    let mut list: DeviceList = fields.required()?;
    list.credentials = fields.added()?;
    list.sign_ons = fields.added()?;
    Ok((list, fields.added()?))
}

impl Database {
    /// Returns the named devices of each account.
    pub async fn device_lists(
        &self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<DeviceList>>, StoreError> {
        let wanted = accounts.iter().map(|(account, epoch)| Wanted {
            slot: placement::slot(account.as_bytes()),
            epoch: *epoch,
            keys: self.device_keys(account),
        });
        let wanted = &wanted.collect::<Vec<_>>();
        self.read(async |transaction| {
            let found = transaction.admit_rows(wanted, &ACCOUNT_CONVERSATION, "t.sealed", "");
            let (rows, mut lists) = found.await?;
            for (index, sealed) in rows {
                let [owner, key] = &wanted[index].keys;
                lists[index] = Ok(self.open_devices([owner, key], sealed)?);
            }
            Ok(lists)
        })
        .await
    }

    /// Changes an account's named devices atomically. Returns `None` if the account does not exist.
    pub async fn change_devices<T: Send>(
        &self,
        epoch: Epoch,
        account: &AccountId,
        change: DeviceChange<'_, T>,
    ) -> Result<Option<T>, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Write)
                .await?;
            // The account's row is the lock, because the list's row may not exist yet.
            let lock = transaction.row_lock();
            let lists =
                transaction.together(transaction.device_list(account), transaction.classes_of(account));
            let found = transaction.together(transaction.account(account, lock), lists);
            let (Some(_), ((before, version), used)) = found.await? else {
                return Ok(None);
            };
            let mut after = before.clone();
            let result = change(&mut after, &used);
            if after != before {
                transaction.write_devices(account, &after, version + 1).await?;
                let released = after.released_since(&before);
                transaction.remove_push(account, &released).await?;
                transaction.owe_account(account, None).await?;
            }
            Ok(Some(result))
        })
        .await
    }

    /// Returns what an account's credentials are checked against, or `None` if the account does not exist.
    pub async fn device_access(
        &self,
        epoch: Epoch,
        account: &AccountId,
    ) -> Result<Option<DeviceAccess>, StoreError> {
        self.read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            // The account first: a revocation between the two reads then shows in the devices.
            let found =
                transaction.together(transaction.account(account, ""), transaction.device_list(account));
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

    pub(super) fn open_devices(&self, keys: [&RowKey; 2], sealed: Vec<u8>) -> Result<DeviceList, StoreError> {
        let plain = self.open_sealed(place(&keys), sealed)?;
        let (list, _) = decode_devices(&plain).map_err(|_| self.undecodable(&ACCOUNT_CONVERSATION))?;
        Ok(list)
    }

    fn device_keys(&self, account: &AccountId) -> [RowKey; 2] {
        [self.keys().account(account), self.keys().devices(account)]
    }
}

impl Transaction {
    /// Returns the list and the version of its row, which is 0 if there is none.
    pub(crate) async fn device_list(&self, account: &AccountId) -> Result<(DeviceList, i64), StoreError> {
        let [owner, key] = self.database.device_keys(account);
        let slot = placement::slot(account.as_bytes());
        let row: Option<entity::AccountConversation> = self.find((slot, owner, key)).await?;
        Ok(match row {
            Some(row) => (
                self.database.open_devices([&owner, &key], row.sealed)?,
                row.version,
            ),
            None => (DeviceList::default(), 0),
        })
    }

    /// Revokes the credentials of an account's devices. The account's row must be locked.
    pub(super) async fn revoke_credentials(&mut self, account: &AccountId) -> Result<(), StoreError> {
        let (before, version) = self.device_list(account).await?;
        let mut after = before.clone();
        after.credentials.revoke_all();
        after.prune_sign_ons();
        if after != before {
            self.write_devices(account, &after, version + 1).await?;
        }
        Ok(())
    }

    /// The account's row must be locked.
    pub(super) async fn write_devices(
        &mut self,
        account: &AccountId,
        list: &DeviceList,
        version: i64,
    ) -> Result<(), StoreError> {
        let [owner, key] = self.database.device_keys(account);
        // The level rises in one data centre after the other, and a credential from one that is ahead must not be lost.
        let is_enabled = self.database.features().enables(Feature::Credentials);
        let keys = [&owner, &key];
        let sealed = if !list.sign_ons.is_empty() {
            let fields = (list, &list.credentials, &list.sign_ons, Some(account));
            self.database.encrypt(place(&keys), &fields)?
        } else if list.credentials.has_issued() || (is_enabled && !list.credentials.is_empty()) {
            self.database.encrypt(place(&keys), &(list, &list.credentials))?
        } else {
            self.database.encrypt(place(&keys), list)?
        };
        let row = entity::AccountConversation {
            slot: RowSlot(placement::slot(account.as_bytes())),
            account: KeyedId(owner),
            conversation: KeyedId(key),
            listed: DEVICES,
            sealed,
            version,
        };
        self.upsert(vec![row]).await
    }
}
