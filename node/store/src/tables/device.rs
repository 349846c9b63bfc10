//! An account's named devices: one encrypted row in its list, so it moves and is deleted with the list.

use tim_core::device::DeviceList;
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use crate::sql::admit::{Admitted, Wanted};
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, ACCOUNT_CONVERSATION};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::Withdrawal;
use crate::tables::roster::DEVICES;

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ACCOUNT_CONVERSATION,
        column: "sealed",
        keys,
    }
}

/// Decodes the list, its credentials, its sign-ons and its origins. A row with sign-ons also names its
/// account, for a joining data centre's index.
pub(crate) fn decode(plain: &[u8]) -> postcard::Result<(DeviceList, Option<AccountId>)> {
    let mut fields = Fields(plain);
    let mut list: DeviceList = fields.required()?;
    list.credentials = fields.added()?;
    list.sign_ons = fields.added()?;
    let account = fields.added()?;
    list.origins = fields.added()?;
    Ok((list, account))
}

/// Returns the named devices of each account.
pub async fn lists(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<DeviceList>>, StoreError> {
    let wanted = accounts.iter().map(|(account, epoch)| Wanted {
        slot: placement::slot(account.as_bytes()),
        epoch: *epoch,
        keys: row_keys(database, account),
    });
    let wanted = &wanted.collect::<Vec<_>>();
    database
        .read(async |transaction| {
            let found = transaction.admit_rows(wanted, &ACCOUNT_CONVERSATION, "t.sealed", "");
            let (rows, mut lists) = found.await?;
            for (index, sealed) in rows {
                let [owner, key] = &wanted[index].keys;
                lists[index] = Ok(decrypt(database, [owner, key], sealed)?);
            }
            Ok(lists)
        })
        .await
}

pub(crate) fn decrypt(
    database: &Database,
    keys: [&RowKey; 2],
    sealed: Vec<u8>,
) -> Result<DeviceList, StoreError> {
    let plain = database.open_sealed(place(&keys), sealed)?;
    let (list, _) = decode(&plain).map_err(|_| database.undecodable(&ACCOUNT_CONVERSATION))?;
    Ok(list)
}

fn row_keys(database: &Database, account: &AccountId) -> [RowKey; 2] {
    [database.keys().account(account), database.keys().devices(account)]
}

/// Returns the list and the version of its row, which is 0 if there is none.
pub(crate) async fn list(
    transaction: &Transaction,
    account: &AccountId,
) -> Result<(DeviceList, i64), StoreError> {
    let [owner, key] = row_keys(&transaction.database, account);
    let slot = placement::slot(account.as_bytes());
    let row: Option<entity::AccountConversation> = transaction.find((slot, owner, key)).await?;
    Ok(match row {
        Some(row) => (
            decrypt(&transaction.database, [&owner, &key], row.sealed)?,
            row.version,
        ),
        None => (DeviceList::default(), 0),
    })
}

/// Revokes the credentials of an account's devices. The account's row must be locked.
pub(crate) async fn revoke_credentials(
    transaction: &mut Transaction,
    account: &AccountId,
) -> Result<(), StoreError> {
    let (before, version) = list(transaction, account).await?;
    let mut after = before.clone();
    after.credentials.revoke_all();
    after.prune_sign_ons();
    if after != before {
        write(transaction, account, &after, version + 1).await?;
    }
    Ok(())
}

/// Logs the access that a change of the list has ended.
pub(crate) fn log_withdrawn(
    transaction: &mut Transaction,
    account: &AccountId,
    before: &DeviceList,
    after: &DeviceList,
) {
    if let Some(withdrawn) = after.withdrawn_since(before) {
        transaction
            .withdrawals
            .push(Withdrawal::Devices(account.clone(), withdrawn));
    }
}

/// The account's row must be locked.
pub(crate) async fn write(
    transaction: &mut Transaction,
    account: &AccountId,
    list: &DeviceList,
    version: i64,
) -> Result<(), StoreError> {
    let [owner, key] = row_keys(&transaction.database, account);
    let keys = [&owner, &key];
    let sealed = if !list.origins.is_empty() {
        let older = (list, &list.credentials, &list.sign_ons, Some(account));
        transaction
            .database
            .encrypt(place(&keys), &(older, &list.origins))?
    } else if !list.sign_ons.is_empty() {
        let fields = (list, &list.credentials, &list.sign_ons, Some(account));
        transaction.database.encrypt(place(&keys), &fields)?
    } else if !list.credentials.is_empty() {
        transaction
            .database
            .encrypt(place(&keys), &(list, &list.credentials))?
    } else {
        transaction.database.encrypt(place(&keys), list)?
    };
    let row = entity::AccountConversation {
        slot: RowSlot(placement::slot(account.as_bytes())),
        account: KeyedId(owner),
        conversation: KeyedId(key),
        listed: DEVICES,
        sealed,
        version,
    };
    transaction.upsert(vec![row]).await
}
