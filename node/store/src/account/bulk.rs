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
            let mut new = Vec::new();
            for (row, admitted) in rows.iter().zip(&admitted) {
                if admitted.is_ok() {
                    new.push(row.clone());
                }
            }
            transaction.insert_absent(&ACCOUNT, new).await?;
            Ok(admitted)
        })
        .await
    }
}
