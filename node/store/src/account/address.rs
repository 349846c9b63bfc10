//! Distinguishes the accounts of addresses from local accounts that took such a name before the cluster joined a
//! network.

use tim_federation::Address;

use crate::column::Sealed;
use crate::entity::ACCOUNT;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::store::Database;

/// The password hash of an address's account. No password matches it.
pub const ADDRESS_CREDENTIAL: &str = "*address";

/// Accounts per transaction.
const PAGE: usize = 2_000;

/// The slot and the key of an account's row.
type Position = (i32, RowKey);

impl Database {
    /// Returns whether a local account's ID is an address. It reads every account, a page at a time.
    pub async fn has_address_like_account(&self) -> Result<bool, StoreError> {
        let mut after = (-1, RowKey::default());
        loop {
            match self.scan_names(after).await? {
                (false, Some(last)) => after = last,
                (found, _) => return Ok(found),
            }
        }
    }

    /// Returns whether the page has such an account, and its last row if another page may follow.
    async fn scan_names(&self, (slot, key): Position) -> Result<(bool, Option<Position>), StoreError> {
        self.transact(Access::Read, async |transaction| {
                let mut values = vec![slot.into(), slot.into(), key.to_vec().into()];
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
                    if let Ok(Some((credential, ..))) = self.decrypt_credential(&key, credential) {
                        found |= credential.password_hash != ADDRESS_CREDENTIAL
                            && Address::of(&credential.id).is_some();
                    }
                }
                Ok((found, next))
            })
        .await
    }
}
