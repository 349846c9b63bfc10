//! Creates many accounts in one transaction, for an import.

use tim_core::conversation::SentMessages;
use tim_core::id::Epoch;
use tim_core::placement;

use super::record::tombstone_place;
use crate::sql::admit::Admitted;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::model::Model;
use crate::sql::store::Database;
use crate::tables::account_row::{self, Account};
use crate::tables::block::{self, Block};
use crate::tables::{account_index, deletion};

/// Reserves the IDs of accounts that an import's source has deleted, unless they have a row. Safe to repeat.
pub async fn create_deleted(
    database: &Database,
    accounts: &[(Account, Epoch)],
) -> Result<Vec<Admitted<()>>, StoreError> {
    let mut uses = Vec::new();
    let mut rows = Vec::new();
    for (Account { id, domain, .. }, epoch) in accounts {
        let slot = placement::slot(id.as_bytes());
        let key = database.keys().account(id);
        let tombstone = database.encrypt(tombstone_place(&[&key]), &(id, SentMessages::Kept, domain))?;
        uses.push((slot, *epoch));
        rows.push(entity::Account {
            slot: RowSlot(slot),
            account: KeyedId(key),
            credential: Vec::new(),
            profile: tombstone,
            version: 1,
        });
    }
    let uses = &uses;
    let rows = &rows;
    database
        .transact(Access::Write, async |transaction| {
            let admitted = transaction.admit(uses, Access::Write).await?;
            let mut new = Vec::new();
            if transaction.rewind_epoch() > 0 {
                transaction.check_absence_trusted()?;
            }
            for (row, admitted) in rows.iter().zip(&admitted) {
                new.extend(admitted.is_ok().then(|| row.clone()));
            }
            transaction.insert_absent(new).await?;
            Ok(admitted)
        })
        .await
}

/// Blocks accounts before they are created. Other data centres are not notified. Safe to repeat.
pub async fn block_new(
    database: &Database,
    blocks: &[(Block, Epoch)],
    now_ms: i64,
) -> Result<Vec<Admitted<()>>, StoreError> {
    let uses = &Vec::from_iter(
        blocks
            .iter()
            .map(|(block, epoch)| (placement::slot(block.account.as_bytes()), *epoch)),
    );
    database
        .transact(Access::Write, async |transaction| {
            let admitted = transaction.admit(uses, Access::Write).await?;
            for ((block, _), admitted) in blocks.iter().zip(&admitted) {
                if admitted.is_ok() {
                    block::write(transaction, &block.account, block.until_ms, now_ms).await?;
                }
            }
            Ok(admitted)
        })
        .await
}

/// Creates those of the distinct `accounts` that have no row. Other data centres are not notified. Safe to
/// repeat.
///
/// # Errors
/// As [`crate::account::create`].
pub async fn create_many(
    database: &Database,
    accounts: &[(Account, Epoch)],
) -> Result<Vec<Admitted<()>>, StoreError> {
    let mut uses = Vec::new();
    let mut rows = Vec::new();
    for (account, epoch) in accounts {
        uses.push((placement::slot(account.id.as_bytes()), *epoch));
        rows.push(account_row::encode(database, account, None, 1)?);
    }
    let uses = &uses;
    let rows = &rows;
    database
        .transact(Access::Write, async |transaction| {
            let admitted = transaction.admit(uses, Access::Write).await?;
            transaction
                .written
                .narrow(accounts.iter().map(|(account, _)| account.id.as_bytes()));
            if transaction.rewind_epoch() > 0 {
                transaction.check_repaired().await?;
                for (account, _) in accounts {
                    // An import would go on to attach its rows to the lost account.
                    if deletion::is_reserved(transaction, &account.id).await? {
                        transaction.check_absence_trusted()?;
                        return Err(StoreError::RepairPending);
                    }
                }
            }
            let mut new = Vec::new();
            let mut indexed = Vec::new();
            for (((account, _), row), admitted) in accounts.iter().zip(rows).zip(&admitted) {
                if admitted.is_ok() {
                    new.push(row.clone());
                    indexed.extend(account_index::row_of(database, account, 1));
                }
            }
            let keys = Vec::from_iter(new.iter().map(Model::key));
            if transaction.insert_absent(new).await? < keys.len() as u64 {
                // Those that existed keep their index rows.
                let stored = transaction.find_all::<entity::Account>(&keys).await?;
                indexed.clear();
                for ((account, _), row) in accounts.iter().zip(rows) {
                    if stored.get(&row.key()) == Some(row) {
                        indexed.extend(account_index::row_of(database, account, 1));
                    }
                }
            }
            account_index::write_subjects(transaction, indexed).await?;
            Ok(admitted)
        })
        .await
}
