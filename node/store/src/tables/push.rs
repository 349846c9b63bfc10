//! Push registrations: one encrypted row per device, in its account's partition. [`tim_core::push`] has the
//! rules.

mod notices;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, DeviceClass, Epoch, Slot};
use tim_core::placement;
use tim_core::push::{Change, Provider, Registration};

use crate::sql::admit::Admitted;
use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::decode::Length;
use crate::sql::entity::{self, ACCOUNT, PUSH};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::Withdrawal;
use crate::system::poll::{self, Poll, PollPosition};
use crate::tables::device;

pub use notices::{Checked, QueuedNotice, notices, settle_notices};
pub(crate) use notices::{NoticeWrites, write_notices};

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

/// The queue of registrations without a pending wake, and of tombstones. Their `due_ms` is their expiry.
pub(crate) const IDLE_QUEUE: i16 = 0;
/// The queues of pending wakes, one per provider, in ascending order.
pub(crate) const WAKE_QUEUES: [i16; 3] = [queue(Provider::Web), queue(Provider::Apns), queue(Provider::Fcm)];

const fn queue(provider: Provider) -> i16 {
    match provider {
        Provider::Web => 1,
        Provider::Apns => 2,
        Provider::Fcm => 3,
    }
}

/// Creates, renews or replaces a registration. Returns `false` if the account or the device has been deleted.
/// Safe to repeat.
pub async fn register(
    database: &Database,
    epoch: Epoch,
    device: &DeviceId,
    registration: &Registration,
) -> Result<bool, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let account = device.account.as_bytes();
            transaction.admit_one(account, epoch, Access::Write).await?;
            let is_live = lock_live_device(transaction, device).await?;
            if is_live {
                let update = |_, stored| Some(registration.replacing(stored));
                apply(transaction, &[device], &update).await?;
            }
            Ok(is_live)
        })
        .await
}

/// Applies changes in order, in one transaction. Devices without a registration are skipped. Safe to repeat.
pub async fn change(
    database: &Database,
    changes: &[((DeviceId, Change), Epoch)],
    now_ms: i64,
) -> Result<Vec<Admitted<()>>, StoreError> {
    let uses = changes
        .iter()
        .map(|((device, _), epoch)| (placement::slot(device.account.as_bytes()), *epoch));
    let uses = &uses.collect::<Vec<_>>();
    database
        .transact(Access::Write, async |transaction| {
            let admitted = transaction.admit(uses, Access::Write).await?;
            let mut devices = Vec::new();
            let mut applied = Vec::new();
            for (((device, change), _), admitted) in changes.iter().zip(&admitted) {
                if admitted.is_ok() {
                    devices.push(device);
                    applied.push(change);
                }
            }
            let update = |index: usize, stored: Option<Registration>| applied[index].apply(stored?, now_ms);
            apply(transaction, &devices, &update).await?;
            Ok(admitted)
        })
        .await
}

/// Returns the unexpired registrations of each account.
pub async fn registrations(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
    now_ms: i64,
) -> Result<Vec<Admitted<Vec<(DeviceId, Registration)>>>, StoreError> {
    let wanted = &database.wanted_accounts(accounts);
    database
        .read(async |transaction| {
            let columns = "t.account, t.device, t.sealed";
            let rows = transaction.admit_rows::<Vec<_>, _, 1>(wanted, &PUSH, columns, "");
            let (rows, mut found) = rows.await?;
            for (index, columns) in rows {
                if let Ok(of_account) = &mut found[index] {
                    let stored = decrypt(database, columns);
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
    database: &Database,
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
        values: params![queue(provider), now_ms],
        order: ["due_ms", "device"],
        units_per_ms: 1,
        since: i64::MIN,
        now: now_ms,
        limit,
    };
    let decode = |row: &sea_orm::QueryResult| -> Result<Contents, StoreError> {
        Ok(database.decode(row).ok().and_then(|row| decrypt(database, row)))
    };
    let due = poll::next_rows(database, &poll, Some(position), &decode).await?;
    Ok(due.into_iter().flatten().collect())
}

/// A damaged row counts as absent, so that it blocks no other wake. The device's next registration replaces
/// it.
fn decrypt(database: &Database, (account, device, sealed): (RowKey, RowKey, Sealed)) -> Contents {
    database
        .decrypt(place(&PUSH, &[&account, &device]), sealed)
        .ok()?
}

fn row_key(database: &Database, device: &DeviceId) -> (Slot, RowKey, RowKey) {
    (
        placement::slot(device.account.as_bytes()),
        database.keys().account(&device.account),
        database.keys().device_class(&device.account, device.class),
    )
}

fn encode(
    database: &Database,
    device: &DeviceId,
    registration: Option<&Registration>,
    version: i64,
) -> Result<entity::Push, StoreError> {
    let (queue, due_ms) = registration.map_or((IDLE_QUEUE, 0), |stored| match stored.pending {
        Some(pending) => (queue(stored.provider), pending.due_ms),
        None => (IDLE_QUEUE, stored.expires_ms()),
    });
    let account = database.keys().account(&device.account);
    let key = database.keys().device_class(&device.account, device.class);
    let contents = registration.map(|registration| (device, registration));
    Ok(entity::Push {
        slot: RowSlot(placement::slot(device.account.as_bytes())),
        account: KeyedId(account),
        device: KeyedId(key),
        queue,
        due_ms,
        sealed: database.encrypt(place(&PUSH, &[&account, &key]), &contents)?,
        version,
    })
}

/// A row that a transaction has locked or is about to create.
struct Locked<'a> {
    device: &'a DeviceId,
    row: Option<entity::Push>,
    before: Option<Registration>,
    after: Option<Registration>,
}

/// Deletes the registrations of removed devices. The caller holds the account's fence.
pub(crate) async fn remove(
    transaction: &mut Transaction,
    account: &AccountId,
    classes: &[DeviceClass],
) -> Result<(), StoreError> {
    let device = |class: &DeviceClass| DeviceId {
        account: account.clone(),
        class: *class,
    };
    let devices: Vec<DeviceId> = classes.iter().map(device).collect();
    let devices: Vec<&DeviceId> = devices.iter().collect();
    apply(transaction, &devices, &|_, _| None).await
}

/// Deletes a registration unless it was made or renewed after `registered_ms`. The caller holds its fence.
pub(crate) async fn remove_older(
    transaction: &mut Transaction,
    account: &AccountId,
    class: DeviceClass,
    registered_ms: i64,
) -> Result<(), StoreError> {
    let account = account.clone();
    let device = DeviceId { account, class };
    let update =
        |_, stored: Option<Registration>| stored.filter(|stored| stored.registered_ms > registered_ms);
    apply(transaction, &[&device], &update).await
}

/// Deletes all registrations of an account whose access is revoked. The caller has locked its row.
#[tim_macros::boxed]
pub(crate) async fn remove_all(transaction: &mut Transaction, account: &AccountId) -> Result<(), StoreError> {
    let text = "SELECT account, device, sealed FROM tim_push WHERE slot = ? AND account = ?";
    let key = transaction.database.keys().account(account);
    let values = params![placement::slot(account.as_bytes()), key];
    let rows: Vec<(RowKey, RowKey, Sealed)> = transaction.query(PUSH.select(), text, values).await?;
    let stored = rows
        .into_iter()
        .filter_map(|row| decrypt(&transaction.database, row));
    let classes: Vec<DeviceClass> = stored.map(|(device, _)| device.class).collect();
    if classes.is_empty() {
        return Ok(());
    }
    remove(transaction, account, &classes).await
}

/// Locks the account's row, as deleting the account or a device does, and returns whether neither has
/// happened.
async fn lock_live_device(transaction: &Transaction, device: &DeviceId) -> Result<bool, StoreError> {
    let text = format!(
        "SELECT LENGTH(credential) FROM tim_account WHERE slot = ? AND account = ?{}",
        transaction.row_lock()
    );
    let slot = placement::slot(device.account.as_bytes());
    let key = transaction.database.keys().account(&device.account);
    let values = params![slot, key];
    let credential = transaction.first(ACCOUNT.select(), &text, values).await?;
    let (list, _) = device::list(transaction, &device.account).await?;
    let identity = list.identity_of(device.class);
    Ok(credential != Some(Length(0)) && !identity.is_some_and(|identity| list.was_removed(&identity.id)))
}

/// Locks the devices' rows and writes those that `update` changes. The caller holds their fences.
async fn apply(
    transaction: &mut Transaction,
    devices: &[&DeviceId],
    update: &Update<'_>,
) -> Result<(), StoreError> {
    let keys: Vec<_> = devices
        .iter()
        .map(|device| row_key(&transaction.database, device))
        .collect();
    let mut rows = transaction.lock_all::<entity::Push>(&keys).await?;
    let mut locked: BTreeMap<_, Locked<'_>> = BTreeMap::new();
    for (index, (key, device)) in keys.into_iter().zip(devices).enumerate() {
        let one = locked.entry(key).or_insert_with_key(|key| {
            let row = rows.remove(key);
            let contents = row.as_ref().and_then(|row| {
                decrypt(
                    &transaction.database,
                    (row.account.0, row.device.0, row.sealed.clone()),
                )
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
    let mut deleted = Vec::new();
    let mut written = Vec::new();
    for one in locked.into_values() {
        if let Some(before) = &one.before
            && one
                .after
                .as_ref()
                .is_none_or(|after| after.address != before.address)
        {
            transaction.withdrawals.push(Withdrawal::Push {
                account: one.device.account.clone(),
                class: one.device.class,
                registered_ms: before.registered_ms,
            });
        }
        if one.after.is_none() && transaction.may_delete(placement::slot(one.device.account.as_bytes())) {
            deleted.extend(one.row);
        } else if one.after != one.before {
            let version = one.row.map_or(0, |row| row.version);
            written.push(encode(
                &transaction.database,
                one.device,
                one.after.as_ref(),
                version,
            )?);
        }
    }
    transaction.delete_all(deleted).await?;
    transaction.update(written).await
}
