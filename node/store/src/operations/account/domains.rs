//! Reads the login domains of accounts, without their profiles.

use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement;
use tim_core::tenant::Tenant;

use super::record::tombstone_and_domain;
use crate::sql::admit::Admitted;
use crate::sql::column::Sealed;
use crate::sql::contents::unless_damaged;
use crate::sql::entity::{self, ACCOUNT};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::account_row::{self, AccountPosition};

/// A row of [`scan`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScannedAccount {
    pub position: AccountPosition,
    /// `None` if the account is deleted or its row is damaged.
    pub id: Option<AccountId>,
    /// See [`Account::domain`](super::Account::domain).
    pub domain: Option<String>,
}

/// Returns the tenant that each account's domain names, in one query. A deleted account keeps it, and a
/// missing one has none.
pub async fn tenants(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<Option<Tenant>>>, StoreError> {
    database
        .read(async |transaction| tenants_in(transaction, accounts).await)
        .await
}

/// Returns up to `limit` rows that follow `after`, in the slots below `until`. Those must belong to one
/// range.
pub async fn scan(
    database: &Database,
    epoch: Epoch,
    after: AccountPosition,
    until: Slot,
    limit: usize,
) -> Result<Vec<ScannedAccount>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            scan_in(transaction, (after, epoch), until, limit).await
        })
        .await
}

/// Returns the domain in an account's credential or, if the account is deleted, in its tombstone.
fn opened_domain(
    database: &Database,
    key: &RowKey,
    (credential, tombstone): (Sealed, Option<Sealed>),
) -> Result<Option<String>, StoreError> {
    match account_row::decrypt_credential(database, key, credential)? {
        Some((.., domain, _)) => Ok(domain),
        None => Ok(tombstone_and_domain(database, key, tombstone.unwrap_or_default())?.1),
    }
}

/// Returns the domain in an account's row, even if the account is deleted.
pub(super) async fn stored_domain(
    transaction: &Transaction,
    id: &AccountId,
) -> Result<Option<String>, StoreError> {
    let key = transaction.database.keys().account(id);
    let slot = placement::slot(id.as_bytes());
    let Some(row) = transaction.find::<entity::Account>((slot, key)).await? else {
        return Ok(None);
    };
    let columns = (row.credential, Some(row.profile));
    Ok(unless_damaged(opened_domain(&transaction.database, &key, columns))?.flatten())
}

async fn tenants_in(
    transaction: &mut Transaction,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<Option<Tenant>>>, StoreError> {
    let wanted = transaction.database.wanted_accounts(accounts);
    let columns = "t.credential, CASE WHEN LENGTH(t.credential) = 0 THEN t.profile ELSE NULL END";
    let (rows, mut found) = transaction.admit_rows(&wanted, &ACCOUNT, columns, "").await?;
    for (place, columns) in rows {
        let domain = unless_damaged(opened_domain(
            &transaction.database,
            &wanted[place].keys[0],
            columns,
        ))?;
        found[place] = Ok(domain.map(|domain| Tenant::new(domain.as_deref().unwrap_or_default())));
    }
    Ok(found)
}

async fn scan_in(
    transaction: &mut Transaction,
    (after, epoch): (AccountPosition, Epoch),
    until: Slot,
    limit: usize,
) -> Result<Vec<ScannedAccount>, StoreError> {
    let admitted = transaction.admit(&[(after.slot, epoch)], Access::Read).await?;
    if let Some(Err(refused)) = admitted.into_iter().next() {
        return Err(StoreError::FenceRefused {
            database: transaction.database.name().clone(),
            slot: after.slot,
            refused,
        });
    }
    let text = format!(
        "SELECT slot, account, credential FROM tim_account \
         WHERE slot >= ? AND slot < ? AND (slot > ? OR account > ?) ORDER BY slot, account LIMIT {limit}"
    );
    let values = params![after.slot, until, after.slot, after.key];
    let rows: Vec<(Slot, RowKey, Sealed)> = transaction.query(ACCOUNT.select(), &text, values).await?;
    let mut scanned = Vec::with_capacity(rows.len());
    for (slot, key, credential) in rows {
        let opened = unless_damaged(account_row::decrypt_credential(
            &transaction.database,
            &key,
            credential,
        ))?
        .flatten();
        let (id, domain) = opened
            .map(|(credential, .., domain, _)| (credential.id, domain))
            .unzip();
        scanned.push(ScannedAccount {
            position: AccountPosition { slot, key },
            id,
            domain: domain.flatten(),
        });
    }
    Ok(scanned)
}
