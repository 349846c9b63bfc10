//! Creates many accounts in one transaction, for an import.

use tim_core::id::Epoch;
use tim_core::placement;

use super::Account;
use crate::admit::Admitted;
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::ACCOUNT;
use crate::store::Database;

impl Database {
    /// Creates those of the distinct `accounts` that have no row. Other data centres are not notified. Safe to repeat.
    ///
    /// # Errors
    /// As [`Self::create_account`].
    pub async fn create_accounts(
        &self,
        accounts: &[(Account, Epoch)],
    ) -> Result<Vec<Admitted<()>>, StoreError> {
        let (mut uses, mut rows) = (Vec::new(), Vec::new());
        for (account, epoch) in accounts {
            uses.push((placement::slot(account.id.as_bytes()), *epoch));
            rows.push(self.account_row(account, None, 1)?);
        }
        let (uses, rows) = (&uses, &rows);
        self.transact(Access::Write, async |transaction| {
            let admitted = transaction.admit(uses, Access::Write).await?;
            transaction
                .written
                .narrow(accounts.iter().map(|(account, _)| account.id.as_bytes()));
            if transaction.rewind_epoch() > 0 {
                transaction.check_repaired().await?;
                for (account, _) in accounts {
                    // An import would go on to attach its rows to the lost account.
                    if transaction.is_reserved(&account.id).await? {
                        transaction.check_absence_trusted()?;
                        return Err(StoreError::RepairPending);
                    }
                }
            }
            let (mut new, mut indexed) = (Vec::new(), Vec::new());
            for (((account, _), row), admitted) in accounts.iter().zip(rows).zip(&admitted) {
                if admitted.is_ok() {
                    new.push(row.clone());
                    indexed.extend(self.index_row_of(account, 1));
                }
            }
            let keys = Vec::from_iter(new.iter().map(|row| row[..ACCOUNT.key_columns].to_vec()));
            if transaction.insert_absent(&ACCOUNT, new).await? < keys.len() as u64 {
                // Those that exist may have another domain, or be deleted.
                indexed = self.index_rows_of(&ACCOUNT, &transaction.rows_by_key(&ACCOUNT, &keys).await?)?;
            }
            transaction.write_index(&indexed).await?;
            Ok(admitted)
        })
        .await
    }
}
