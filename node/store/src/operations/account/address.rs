//! Distinguishes the accounts of addresses from local accounts that took such a name before the cluster
//! joined a network.

use tim_federation::Address;

use crate::sql::column::Sealed;
use crate::sql::entity::ACCOUNT;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::tables::account_row::{self, ADDRESS_CREDENTIAL};

/// Accounts per transaction.
const PAGE: usize = 2_000;

/// The slot and the key of an account's row.
type Position = (i32, RowKey);

/// Returns whether a local account's ID is an address. It reads every account, a page at a time.
pub async fn has_address_like_account(database: &Database) -> Result<bool, StoreError> {
    let mut after = (-1, RowKey::default());
    loop {
        match scan_names(database, after).await? {
            (false, Some(last)) => after = last,
            (found, _) => return Ok(found),
        }
    }
}

/// Returns whether the page has such an account, and its last row if another page may follow.
async fn scan_names(
    database: &Database,
    (slot, key): Position,
) -> Result<(bool, Option<Position>), StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let mut values = params![slot, slot, key];
            let served = transaction.and_served(&mut values).await?;
            let text = format!(
                "SELECT slot, account, credential FROM tim_account \
                 WHERE slot >= ? AND (slot > ? OR account > ?){served} ORDER BY slot, account LIMIT {PAGE}"
            );
            let rows: Vec<(i32, RowKey, Sealed)> = transaction.query(ACCOUNT.select(), &text, values).await?;
            let next = rows.get(PAGE - 1).map(|(slot, key, _)| (*slot, *key));
            let mut found = false;
            for (_, key, credential) in rows {
                // A damaged row cannot log in, so it does not keep the node from starting.
                if let Ok(Some((credential, ..))) =
                    account_row::decrypt_credential(database, &key, credential)
                {
                    found |= credential.password_hash != ADDRESS_CREDENTIAL
                        && Address::of(&credential.id).is_some();
                }
            }
            Ok((found, next))
        })
        .await
}
