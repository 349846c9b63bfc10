//! Reads the login domains of accounts, without their profiles.

use sea_orm::Value;
use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement;
use tim_core::placement::SLOT_COUNT;
use tim_core::tenant::Tenant;

use crate::admit::Admitted;
use crate::column::Sealed;
use crate::entity::{self, ACCOUNT};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::store::Database;
use crate::transaction::Transaction;

/// A place in the order of all accounts, which is the same in every database. The default is the beginning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AccountPosition {
    pub slot: Slot,
    /// The key of a row.
    pub key: [u8; 16],
}

impl AccountPosition {
    /// Returns the text with which a client continues a list.
    #[must_use]
    pub fn token(self) -> String {
        format!("{:x}-{:x}", self.slot.0, u128::from_be_bytes(self.key))
    }

    /// Parses the result of [`Self::token`].
    #[must_use]
    pub fn from_token(token: &str) -> Option<Self> {
        let (slot, key) = token.split_once('-')?;
        let slot = u32::from_str_radix(slot, 16)
            .ok()
            .filter(|slot| *slot < SLOT_COUNT)?;
        Some(Self {
            slot: Slot(slot),
            key: u128::from_str_radix(key, 16).ok()?.to_be_bytes(),
        })
    }
}

/// A row of [`Database::scan_accounts`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScannedAccount {
    pub position: AccountPosition,
    /// `None` if the account is deleted or its row is damaged.
    pub id: Option<AccountId>,
    /// See [`Account::domain`](super::Account::domain).
    pub domain: Option<String>,
}

/// A damaged row counts as a missing one, so that it does not fail the other accounts of its query.
pub(crate) fn unless_damaged<T>(opened: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match opened {
        Err(StoreError::DamagedRow { .. }) => Ok(None),
        opened => opened.map(Some),
    }
}

impl Database {
    /// Returns the tenant that each account's domain names, in one query. A deleted account keeps it, and a missing one has none.
    pub async fn account_tenants(
        &self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<Option<Tenant>>>, StoreError> {
        self.read(async |transaction| transaction.account_tenants(accounts).await)
            .await
    }

    /// Returns up to `limit` rows that follow `after`, in the slots below `until`. Those must belong to one range.
    pub async fn scan_accounts(
        &self,
        epoch: Epoch,
        after: AccountPosition,
        until: Slot,
        limit: usize,
    ) -> Result<Vec<ScannedAccount>, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction.scan_accounts((after, epoch), until, limit).await
        })
        .await
    }

    /// Returns the domain in an account's credential or, if the account is deleted, in its tombstone.
    fn opened_domain(
        &self,
        key: &RowKey,
        (credential, tombstone): (Sealed, Option<Sealed>),
    ) -> Result<Option<String>, StoreError> {
        match self.decrypt_credential(key, credential)? {
            Some((.., domain)) => Ok(domain),
            None => Ok(self.tombstone_and_domain(key, tombstone.unwrap_or_default())?.1),
        }
    }
}

impl Transaction {
    /// Returns the domain in an account's row, even if the account is deleted.
    pub(super) async fn stored_domain(&self, id: &AccountId) -> Result<Option<String>, StoreError> {
        let key = self.database.keys().account(id);
        let slot = placement::slot(id.as_bytes());
        let Some(row) = self.find::<entity::Account>((slot, key)).await? else {
            return Ok(None);
        };
        let columns = (row.credential, Some(row.profile));
        Ok(unless_damaged(self.database.opened_domain(&key, columns))?.flatten())
    }

    async fn account_tenants(
        &mut self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<Option<Tenant>>>, StoreError> {
        let wanted = self.database.wanted_accounts(accounts);
        let columns = "t.credential, CASE WHEN LENGTH(t.credential) = 0 THEN t.profile ELSE NULL END";
        let (rows, mut found) = self.admit_rows(&wanted, &ACCOUNT, columns, "").await?;
        for (place, columns) in rows {
            let domain = unless_damaged(self.database.opened_domain(&wanted[place].keys[0], columns))?;
            found[place] = Ok(domain.map(|domain| Tenant::new(domain.as_deref().unwrap_or_default())));
        }
        Ok(found)
    }

    async fn scan_accounts(
        &mut self,
        (after, epoch): (AccountPosition, Epoch),
        until: Slot,
        limit: usize,
    ) -> Result<Vec<ScannedAccount>, StoreError> {
        let admitted = self.admit(&[(after.slot, epoch)], Access::Read).await?;
        if let Some(Err(refused)) = admitted.into_iter().next() {
            return Err(StoreError::FenceRefused {
                database: self.database.name().clone(),
                slot: after.slot,
                refused,
            });
        }
        let text = format!(
            "SELECT slot, account, credential FROM tim_account \
             WHERE slot >= ? AND slot < ? AND (slot > ? OR account > ?) ORDER BY slot, account LIMIT {limit}"
        );
        let (from, until) = (after.slot.0.cast_signed(), until.0.cast_signed());
        let values: Vec<Value> = vec![from.into(), until.into(), from.into(), after.key.to_vec().into()];
        let rows: Vec<(Slot, RowKey, Sealed)> = self.query(ACCOUNT.select(), &text, values).await?;
        let mut scanned = Vec::with_capacity(rows.len());
        for (slot, key, credential) in rows {
            let opened = unless_damaged(self.database.decrypt_credential(&key, credential))?.flatten();
            let (id, domain) = opened
                .map(|(credential, .., domain)| (credential.id, domain))
                .unzip();
            scanned.push(ScannedAccount {
                position: AccountPosition { slot, key },
                id,
                domain: domain.flatten(),
            });
        }
        Ok(scanned)
    }
}
