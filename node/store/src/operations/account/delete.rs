//! Begins an account's deletion. [`crate::erase`] has the later steps.

use tim_core::id::{DataCenterNumber, Epoch};
use tim_core::placement;

use super::record::{local_writer, write_tombstone};
use crate::sql::decode::Length;
use crate::sql::entity::{self, ACCOUNT};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::{Deleted, Withdrawal};
use crate::tables::deletion::{self, Deletion};
use crate::tables::outbox::announce_deletion;

/// Begins to delete an account: removes its credential and profile, and stores the task. Safe to repeat.
///
/// If a task exists, it is returned; a request to erase sent messages overrides one to keep them. Returns
/// `None` if the account does not exist, unless `unknown_too` is set, which is for external users, who have
/// no account row.
pub async fn begin_deletion(
    database: &Database,
    epoch: Epoch,
    wanted: &Deletion,
    unknown_too: bool,
) -> Result<Option<Deletion>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let id = &wanted.account;
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            begin_deletion_in(transaction, wanted, unknown_too, None).await
        })
        .await
}

/// `informed` is a data centre that already has the deletion.
pub(crate) async fn begin_deletion_in(
    transaction: &mut Transaction,
    wanted: &Deletion,
    unknown_too: bool,
    informed: Option<DataCenterNumber>,
) -> Result<Option<Deletion>, StoreError> {
    let key = transaction.database.keys().account(&wanted.account);
    let slot = placement::slot(wanted.account.as_bytes());
    let lock = transaction.row_lock();
    let text =
        format!("SELECT version, LENGTH(credential) FROM tim_account WHERE slot = ? AND account = ?{lock}");
    let values = params![slot, key];
    let account: Option<(i64, Length)> = transaction.first(ACCOUNT.select(), &text, values).await?;
    let row: Option<entity::AccountDeletion> = transaction.lock((slot, key)).await?;
    let task_version = row.as_ref().map_or(0, |row| row.version) + 1;
    let task = row
        .map(|row| deletion::decode(&transaction.database, (key, row.begun_ms, row.sealed)))
        .transpose()?;
    if let Some(mut begun) = task.flatten() {
        if wanted.sent > begun.sent {
            begun.sent = wanted.sent;
            transaction
                .withdrawals
                .push(Withdrawal::Deletion(Deleted::of(&begun)));
            deletion::write(transaction, slot, &key, &begun, task_version).await?;
            announce_deletion(transaction, wanted, task_version).await?;
            if local_writer(&transaction.database).is_some() {
                let version = account.map_or(1, |(version, _)| version + 1);
                write_tombstone(transaction, &begun, version, informed).await?;
            }
        }
        return Ok(Some(begun));
    }
    let version = match account {
        Some((_, Length(0))) if !unknown_too => return Ok(None),
        None if !unknown_too => return Ok(None),
        None => 1,
        Some((version, _)) => version + 1,
    };
    transaction
        .withdrawals
        .push(Withdrawal::Deletion(Deleted::of(wanted)));
    write_tombstone(transaction, wanted, version, informed).await?;
    deletion::write(transaction, slot, &key, wanted, task_version).await?;
    announce_deletion(transaction, wanted, task_version).await?;
    Ok(Some(wanted.clone()))
}
