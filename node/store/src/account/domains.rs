//! Reads the login domains of accounts, without their profiles.

use sea_orm::{QueryResult, Value};
use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement;
use tim_core::tenant::Tenant;

use crate::admit::{Admitted, BY_ACCOUNT};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::queries::Query;
use crate::read;
use crate::schema::ACCOUNT;
use crate::statement::{join, key_rows};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// A place in the order of all accounts, which is the same in every database. The default is the beginning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AccountPosition {
    pub slot: Slot,
    /// The key of a row.
    pub key: [u8; 16],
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
        self.transact(Access::Read, async |transaction| {
            transaction.account_tenants(accounts).await
        })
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

    /// Decodes the domain from the credential in `column`, or from the tombstone in the next one.
    fn opened_domain(
        &self,
        key: &RowKey,
        row: &QueryResult,
        column: usize,
    ) -> Result<Option<String>, StoreError> {
        match self.opened_credential(key, row, column)? {
            Some((.., domain)) => Ok(domain),
            None => Ok(self.tombstone_and_domain(key, row, column + 1)?.1),
        }
    }
}

impl Transaction {
    /// Returns the domain in an account's row, even if the account is deleted.
    pub(super) async fn stored_domain(&self, id: &AccountId) -> Result<Option<String>, StoreError> {
        let key = self.database.keys().account(id);
        match self
            .account_columns(placement::slot(id.as_bytes()), &key, "")
            .await?
        {
            Some(row) => Ok(unless_damaged(self.database.opened_domain(&key, &row, 0))?.flatten()),
            None => Ok(None),
        }
    }

    async fn account_tenants(
        &mut self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<Option<Tenant>>>, StoreError> {
        let wanted = self.database.wanted_accounts(accounts);
        let query = |transaction: &Self, keys| {
            let engine = transaction.engine();
            Query::over(keys, summary("SELECT", ACCOUNT.name), || {
                format!(
                    "SELECT k.place, a.credential, CASE WHEN LENGTH(a.credential) = 0 THEN a.profile ELSE NULL END \
                     FROM {keys} {join} tim_account a ON a.slot = k.slot AND a.account = k.account",
                    keys = key_rows(engine, &BY_ACCOUNT),
                    join = join(engine),
                )
            })
        };
        let (rows, mut found) = self.admit_each::<Option<Tenant>, 1>(&wanted, query).await?;
        for row in rows {
            let place = read::place(&row, 0).map_err(|error| self.database.error(error))?;
            let domain = unless_damaged(self.database.opened_domain(&wanted[place].keys[0], &row, 1))?;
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
        let rows = self.rows(summary("SELECT", ACCOUNT.name), &text, values).await?;
        let mut scanned = Vec::with_capacity(rows.len());
        for row in &rows {
            let error = |error| self.database.error(error);
            let slot = Slot(row.try_get_by_index::<i32>(0).map_err(error)?.cast_unsigned());
            let key = read::key(row, 1).map_err(error)?;
            let opened = unless_damaged(self.database.opened_credential(&key, row, 2))?.flatten();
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
