//! Push registrations: one encrypted row per device, in its account's partition. [`tim_core::push`] has the rules.

mod notices;

use std::collections::BTreeMap;

use sea_orm::Value;
use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, DeviceClass, Epoch};
use tim_core::placement;
use tim_core::push::{Change, Provider, Registration};

use crate::admit::{Admitted, BY_ACCOUNT};
use crate::error::StoreError;
use crate::fence::Access;
use crate::queries::Query;
use crate::read;
use crate::replication::rows::place;
use crate::schema::{ACCOUNT, PUSH};
use crate::statement::{Cell, Row, join, key_rows};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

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
        self.transact(Access::Read, async |transaction| {
            let query = |transaction: &Transaction, keys| {
                let engine = transaction.engine();
                Query::over(keys, summary("SELECT", PUSH.name), || {
                    format!(
                        "SELECT k.place, p.account, p.device, p.sealed FROM {keys} {join} tim_push p \
                         ON p.slot = k.slot AND p.account = k.account",
                        keys = key_rows(engine, &BY_ACCOUNT),
                        join = join(engine),
                    )
                })
            };
            let (rows, mut found) = transaction.admit_each::<Vec<_>, 1>(wanted, query).await?;
            for row in &rows {
                if let Ok(of_account) = &mut found[self.index_of(row)?] {
                    let stored = self.push_at(row, 1);
                    of_account.extend(stored.filter(|(_, stored)| stored.expires_ms() > now_ms));
                }
            }
            Ok(found)
        })
        .await
    }

    /// Returns the registrations of a provider whose wakes are due, the earliest first.
    pub async fn due_wakes(
        &self,
        provider: Provider,
        now_ms: i64,
        limit: usize,
    ) -> Result<Vec<(DeviceId, Registration)>, StoreError> {
        self.transact(Access::Read, async |transaction| {
            let mut values: Vec<Value> = vec![queue(provider).into(), now_ms.into()];
            let served = transaction.and_served(&mut values).await?;
            let text = format!(
                "SELECT account, device, sealed FROM tim_push WHERE queue = ? AND due_ms <= ?{served} \
                 ORDER BY due_ms, device LIMIT {limit}"
            );
            transaction.order_by_index().await?;
            let rows = transaction
                .rows(summary("SELECT", PUSH.name), &text, values)
                .await?;
            let due: Vec<_> = rows.iter().filter_map(|row| self.push_at(row, 0)).collect();
            Ok(due)
        })
        .await
    }

    /// Decodes `account`, `device` and `sealed`, from `column` on.
    fn push_at(&self, row: &sea_orm::QueryResult, column: usize) -> Contents {
        let (account, device) = (read::key(row, column).ok()?, read::key(row, column + 1).ok()?);
        self.push_contents(&account, &device, row.try_get_by_index(column + 2).ok()?)
    }

    /// A damaged row counts as absent, so that it blocks no other wake. The device's next registration replaces it.
    fn push_contents(&self, account: &[u8], device: &[u8], sealed: Vec<u8>) -> Contents {
        let keys = [account.try_into().ok()?, device.try_into().ok()?];
        self.decrypt(place(&PUSH, &keys), sealed).ok()?
    }

    fn push_key(&self, device: &DeviceId) -> Row {
        vec![
            Cell::Number(i64::from(placement::slot(device.account.as_bytes()).0)),
            Cell::bytes(&self.keys().account(&device.account)),
            Cell::bytes(&self.keys().device_class(&device.account, device.class)),
        ]
    }

    fn push_row(
        &self,
        device: &DeviceId,
        registration: Option<&Registration>,
        version: i64,
    ) -> Result<Row, StoreError> {
        let (queue, due_ms) = registration.map_or((0, 0), |stored| match stored.pending {
            Some(pending) => (queue(stored.provider), pending.due_ms),
            None => (0, stored.expires_ms()),
        });
        let account = self.keys().account(&device.account);
        let key = self.keys().device_class(&device.account, device.class);
        let contents = registration.map(|registration| (device, registration));
        Ok(vec![
            Cell::Number(i64::from(placement::slot(device.account.as_bytes()).0)),
            Cell::bytes(&account),
            Cell::bytes(&key),
            Cell::Number(queue.into()),
            Cell::Number(due_ms),
            Cell::Bytes(self.encrypt(place(&PUSH, &[&account, &key]), &contents)?),
            Cell::Number(version),
        ])
    }
}

/// A row that a transaction has locked or is about to create.
struct Locked<'a> {
    device: &'a DeviceId,
    row: Option<Row>,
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
        let rows = self.rows(summary("SELECT", ACCOUNT.name), &text, values).await?;
        let credential_bytes = rows.first().map(|row| self.length(row, 0)).transpose()?;
        let (list, _) = self.device_list(&device.account).await?;
        let identity = list.identity_of(device.class);
        Ok(credential_bytes != Some(0) && !identity.is_some_and(|identity| list.was_removed(&identity.id)))
    }

    /// Locks the devices' rows and writes those that `update` changes. The caller holds their fences.
    async fn update_push(&mut self, devices: &[&DeviceId], update: &Update<'_>) -> Result<(), StoreError> {
        let keys: Vec<Row> = devices
            .iter()
            .map(|device| self.database.push_key(device))
            .collect();
        let mut rows = self.lock_in_order(&PUSH, keys.clone()).await?;
        let mut locked: BTreeMap<Row, Locked<'_>> = BTreeMap::new();
        for (index, (key, device)) in keys.into_iter().zip(devices).enumerate() {
            let one = locked.entry(key).or_insert_with_key(|key| {
                let row = rows.remove(key);
                let contents = row.as_ref().and_then(|row| {
                    let sealed = row[5].as_bytes().to_vec();
                    self.database
                        .push_contents(row[1].as_bytes(), row[2].as_bytes(), sealed)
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
                let version = one
                    .row
                    .and_then(|mut row| row.pop())
                    .map_or(0, |cell| cell.as_number());
                written.push(
                    self.database
                        .push_row(one.device, one.after.as_ref(), version + 1)?,
                );
            }
        }
        self.delete_unchanged(&PUSH, &deleted).await?;
        self.upsert(&PUSH, written).await
    }
}
