//! An upper bound on an account's use of its quota, which spares an upload the sum of all its files.
//!
//! Only reservations raise the bound, so sending or releasing a file does not write it. A reservation that it
//! would refuse sums up the files, and continues from that sum. A missing or damaged row has the same effect.

use tim_core::feature::FeatureLevel;
use tim_core::id::Slot;

use super::{FIRST_SETTLED_VERSION, Usage};
use crate::sql::entity::{self, ATTACHMENT, FILE_USAGE};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::place;
use crate::sql::transaction::Transaction;

/// Nodes of 0.8.0 would reserve files without raising the bound.
const STORED_FROM: FeatureLevel = FeatureLevel(8);
/// The most uploads that a row lists. It exceeds the unsent uploads that a client may have.
const LISTED_MAX: usize = 64;

/// The slot and the key of an account.
type Owner = (Slot, RowKey);

pub(super) struct Estimate {
    /// Its `pending` leaves out `listed`.
    bound: Usage,
    /// Unsent uploads. Their limit is low, so a bound that only rises would reach it every few uploads.
    listed: Vec<RowKey>,
}

impl Estimate {
    pub(super) fn exact(usage: Usage) -> Self {
        Self {
            bound: usage,
            listed: Vec::new(),
        }
    }

    /// Decodes a row, and drops the listed uploads that have been sent or released since.
    pub(super) async fn read(
        transaction: &Transaction,
        row: entity::FileUsage,
    ) -> Result<Option<Self>, StoreError> {
        let slot = row.slot.0;
        let account = row.account.0;
        let listed: Option<Vec<RowKey>> = transaction
            .database
            .decrypt(place(&FILE_USAGE, &[&account]), row.sealed)
            .ok();
        let Some(mut listed) = listed else {
            return Ok(None);
        };
        if !listed.is_empty() {
            let keys = Vec::from_iter(listed.iter().map(|upload| (slot, account, *upload)));
            let records = transaction.find_all::<entity::Attachment>(&keys).await?;
            let pending = records.into_values().filter(is_pending);
            listed = pending.map(|record| record.attachment.0).collect();
        }
        let bound = Usage {
            bytes: row.bytes.cast_unsigned(),
            files: row.files.cast_unsigned(),
            pending: row.other_pending.cast_unsigned(),
        };
        Ok(Some(Self { bound, listed }))
    }

    pub(super) fn usage(&self) -> Usage {
        Usage {
            pending: self.bound.pending.saturating_add(self.listed.len() as u64),
            ..self.bound
        }
    }

    /// Adds a new record, and writes the row. `version` is that of the locked row, if there is one.
    pub(super) async fn raise(
        mut self,
        transaction: &mut Transaction,
        record: &entity::Attachment,
        version: Option<i64>,
    ) -> Result<(), StoreError> {
        // An existing row proves the level, even if this node has not learnt of it yet.
        if version.is_none() && transaction.database.features().level() < STORED_FROM {
            return Ok(());
        }
        if is_pending(record) {
            if self.listed.len() < LISTED_MAX {
                self.listed.push(record.attachment.0);
            } else {
                self.bound.pending = self.bound.pending.saturating_add(1);
            }
        }
        let account = record.account.0;
        let row = entity::FileUsage {
            slot: record.slot,
            account: record.account,
            bytes: self
                .bound
                .bytes
                .saturating_add(record.size.cast_unsigned())
                .cast_signed(),
            files: self.bound.files.saturating_add(1).cast_signed(),
            other_pending: self.bound.pending.cast_signed(),
            sealed: transaction
                .database
                .encrypt(place(&FILE_USAGE, &[&account]), &self.listed)?,
            version: version.unwrap_or(0),
        };
        transaction.update(vec![row]).await
    }
}

fn is_pending(record: &entity::Attachment) -> bool {
    record.version < FIRST_SETTLED_VERSION
}

/// Deletes an account's row once it has no files, so that nothing is left of an erased account. The caller
/// has checked [`Transaction::may_delete`].
pub(super) async fn delete_if_unused(transaction: &Transaction, owner: Owner) -> Result<(), StoreError> {
    // Of two transactions that delete the last files, the one that waits for this lock sees both deletions.
    if transaction.lock::<entity::FileUsage>(owner).await?.is_none() {
        return Ok(());
    }
    let text =
        "SELECT attachment FROM tim_attachment WHERE slot = ? AND account = ? ORDER BY attachment LIMIT 1";
    let values = params![owner.0, owner.1];
    if transaction
        .rows(ATTACHMENT.select(), text, values)
        .await?
        .is_empty()
    {
        transaction.delete_by_key::<entity::FileUsage>(owner).await?;
    }
    Ok(())
}
