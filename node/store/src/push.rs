//! Push registrations: one encrypted row per device, in its account's partition. [`tim_core::push`] has the rules.

mod notices;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, DeviceClass, Epoch, Slot};
use tim_core::placement;
use tim_core::push::{Change, Provider, Registration};

use crate::admit::Admitted;
use crate::column::{KeyedId, RowSlot, Sealed};
use crate::decode::Length;
use crate::entity::{self, ACCOUNT, PUSH};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::poll::{Poll, PollPosition};
use crate::replication::rows::place;
use crate::store::Database;
use crate::transaction::Transaction;

pub(crate) use notices::NoticeWrites;
pub use notices::{Checked, QueuedNotice};

/// Names a device of an account.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DeviceId {
    pub account: AccountId,
    pub class: DeviceClass,
}

/// The plaintext of a row. `None` marks a deletion in a range that is being copied.
type Contents = Option<(DeviceId, Registration)>;

/// Receives the index of a device and its stored registration, and returns the one to store.
type Update<'a> = dyn Fn(usize, Option<Registration>) -> Option<Registration> + Sync + 'a;

fn queue(provider: Provider) -> i16 {
    match provider {
        Provider::Web => 1,
        Provider::Apns => 2,
        Provider::Fcm => 3,
    }
}

impl Database {
    /// Creates, renews or replaces a registration. Returns `false` if the account or the device has been deleted.
    /// Safe to repeat.
    pub async fn register_push(
        &self,
        epoch: Epoch,
        device: &DeviceId,
        registration: &Registration,
    ) -> Result<bool, StoreError> {
        self.transact(Access::Write, async |transaction| {
            let account = device.account.as_bytes();
            transaction.admit_one(account, epoch, Access::Write).await?;
            let is_live = transaction.lock_live_device(device).await?;
            if is_live {
                let update = |_, stored| Some(registration.replacing(stored));
                transaction.update_push(&[device], &update).await?;
            }
            Ok(is_live)
        })
        .await
    }

    /// Applies changes in order, in one transaction. Devices without a registration are skipped. Safe to repeat.
    pub async fn change_push(
        &self,
        changes: &[((DeviceId, Change), Epoch)],
        now_ms: i64,
    ) -> Result<Vec<Admitted<()>>, StoreError> {
        let uses = changes
            .iter()
            .map(|((device, _), epoch)| (placement::slot(device.account.as_bytes()), *epoch));
        let uses = &uses.collect::<Vec<_>>();
        self.transact(Access::Write, async |transaction| {
            let admitted = transaction.admit(uses, Access::Write).await?;
            let (mut devices, mut applied) = (Vec::new(), Vec::new());
            for (((device, change), _), admitted) in changes.iter().zip(&admitted) {
                if admitted.is_ok() {
                    devices.push(device);
                    applied.push(change);
                }
            }
            let update = |index: usize, stored: Option<Registration>| applied[index].apply(stored?, now_ms);
            transaction.update_push(&devices, &update).await?;
            Ok(admitted)
        })
        .await
    }

    /// Returns the unexpired registrations of each account.
    pub async fn push_registrations(
        &self,
        accounts: &[(AccountId, Epoch)],
        now_ms: i64,
    ) -> Result<Vec<Admitted<Vec<(DeviceId, Registration)>>>, StoreError> {
        let wanted = &self.wanted_accounts(accounts);
        self.read(async |transaction| {
            let columns = "t.account, t.device, t.sealed";
            let rows = transaction.admit_rows::<Vec<_>, _, 1>(wanted, &PUSH, columns, "");
            let (rows, mut found) = rows.await?;
            for (index, columns) in rows {
                if let Ok(of_account) = &mut found[index] {
                    let stored = self.push_contents(columns);
                    of_account.extend(stored.filter(|(_, stored)| stored.expires_ms() > now_ms));
                }
            }
            Ok(found)
        })
        .await
    }

    /// Returns the registrations of a provider whose wakes are due, the earliest first.
    #[tim_macros::boxed]
    pub async fn due_wakes(
        &self,
        provider: Provider,
        now_ms: i64,
        limit: usize,
        position: &PollPosition,
    ) -> Result<Vec<(DeviceId, Registration)>, StoreError> {
        let poll = Poll {
            table: &PUSH,
            queue: queue(provider).into(),
            columns: "account, device, sealed",
            condition: "queue = ? AND due_ms <= ?",
            values: vec![queue(provider).into(), now_ms.into()],
            order: ["due_ms", "device"],
            units_per_ms: 1,
            since: i64::MIN,
            now: now_ms,
            limit,
        };
        let decode = |row: &sea_orm::QueryResult| -> Result<Contents, StoreError> {
            Ok(self.decode(row).ok().and_then(|row| self.push_contents(row)))
        };
        let due = self.poll(&poll, Some(position), &decode).await?;
        Ok(due.into_iter().flatten().collect())
    }

    /// A damaged row counts as absent, so that it blocks no other wake. The device's next registration replaces it.
    fn push_contents(&self, (account, device, sealed): (RowKey, RowKey, Sealed)) -> Contents {
        self.decrypt(place(&PUSH, &[&account, &device]), sealed).ok()?
    }

    fn push_key(&self, device: &DeviceId) -> (Slot, RowKey, RowKey) {
        (
            placement::slot(device.account.as_bytes()),
            self.keys().account(&device.account),
            self.keys().device_class(&device.account, device.class),
        )
    }

    fn push_row(
        &self,
        device: &DeviceId,
        registration: Option<&Registration>,
        version: i64,
    ) -> Result<entity::Push, StoreError> {
        let (queue, due_ms) = registration.map_or((0, 0), |stored| match stored.pending {
            Some(pending) => (queue(stored.provider), pending.due_ms),
            None => (0, stored.expires_ms()),
        });
        let account = self.keys().account(&device.account);
        let key = self.keys().device_class(&device.account, device.class);
        let contents = registration.map(|registration| (device, registration));
        Ok(entity::Push {
            slot: RowSlot(placement::slot(device.account.as_bytes())),
            account: KeyedId(account),
            device: KeyedId(key),
            queue,
            due_ms,
            sealed: self.encrypt(place(&PUSH, &[&account, &key]), &contents)?,
            version,
        })
    }
}

/// A row that a transaction has locked or is about to create.
struct Locked<'a> {
    device: &'a DeviceId,
    row: Option<entity::Push>,
    before: Option<Registration>,
    after: Option<Registration>,
}

impl Transaction {
    /// Deletes the registrations of removed devices. The caller holds the account's fence.
    pub(crate) async fn remove_push(
        &mut self,
        account: &AccountId,
        classes: &[DeviceClass],
    ) -> Result<(), StoreError> {
        let device = |class: &DeviceClass| DeviceId {
            account: account.clone(),
            class: *class,
        };
        let devices: Vec<DeviceId> = classes.iter().map(device).collect();
        let devices: Vec<&DeviceId> = devices.iter().collect();
        self.update_push(&devices, &|_, _| None).await
    }

    /// Locks the account's row, as deleting the account or a device does, and returns whether neither has happened.
    async fn lock_live_device(&self, device: &DeviceId) -> Result<bool, StoreError> {
        let text = format!(
            "SELECT LENGTH(credential) FROM tim_account WHERE slot = ? AND account = ?{}",
            self.row_lock()
        );
        let slot = placement::slot(device.account.as_bytes()).0 as i32;
        let key = self.database.keys().account(&device.account);
        let values = vec![slot.into(), key.to_vec().into()];
        let credential = self.first(ACCOUNT.select(), &text, values).await?;
        let (list, _) = self.device_list(&device.account).await?;
        let identity = list.identity_of(device.class);
        Ok(credential != Some(Length(0)) && !identity.is_some_and(|identity| list.was_removed(&identity.id)))
    }

    /// Locks the devices' rows and writes those that `update` changes. The caller holds their fences.
    async fn update_push(&mut self, devices: &[&DeviceId], update: &Update<'_>) -> Result<(), StoreError> {
        let keys: Vec<_> = devices
            .iter()
            .map(|device| self.database.push_key(device))
            .collect();
        let mut rows = self.lock_all::<entity::Push>(&keys).await?;
        let mut locked: BTreeMap<_, Locked<'_>> = BTreeMap::new();
        for (index, (key, device)) in keys.into_iter().zip(devices).enumerate() {
            let one = locked.entry(key).or_insert_with_key(|key| {
                let row = rows.remove(key);
                let contents = row.as_ref().and_then(|row| {
                    self.database
                        .push_contents((row.account.0, row.device.0, row.sealed.clone()))
                });
                let before = contents.map(|(_, registration)| registration);
                Locked {
                    device,
                    row,
                    after: before.clone(),
                    before,
                }
            });
            one.after = update(index, one.after.take());
        }
        let (mut deleted, mut written) = (Vec::new(), Vec::new());
        for one in locked.into_values() {
            if one.after.is_none() && self.is_quiet(placement::slot(one.device.account.as_bytes())) {
                deleted.extend(one.row);
            } else if one.after != one.before {
                let version = one.row.map_or(0, |row| row.version);
                written.push(self.database.push_row(one.device, one.after.as_ref(), version)?);
            }
        }
        self.delete_all(deleted).await?;
        self.update(written).await
    }
}
