//! Flags changed subjects, and replaces their terms.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use sea_orm::Value;
use tim_core::id::{Epoch, Slot};

use super::{Named, Term};
use crate::sql::admit::Wanted;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, NAME_TERM};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::index_row::IndexRow;
use crate::sql::keys::RowKey;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The ordinal of a subject's flag. Its terms follow in the order of their hashes, which reveals nothing
/// about their lengths.
const FLAG: i16 = 0;

/// One subject's terms and their versions, by ordinal.
type Stored = BTreeMap<i16, (Term, i64)>;

fn row((slot, subject): (Slot, RowKey), ordinal: i16, term: Term, version: i64) -> entity::NameTerm {
    entity::NameTerm {
        slot: RowSlot(slot),
        subject: KeyedId(subject),
        ordinal,
        term: term.0,
        version,
    }
}

pub(crate) fn flags_changes(database: &Database) -> bool {
    database.inner.shared.flags_names.load(Ordering::Relaxed)
}

/// Replaces the terms of subjects in one range, and clears their flags. Skips those that have changed since
/// they were read. Safe to repeat.
pub async fn replace_terms(
    database: &Database,
    epoch: Epoch,
    subjects: &[(Named, BTreeSet<Term>)],
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            replace_terms_in(transaction, epoch, subjects).await
        })
        .await
}

/// Flags the subjects of rows that this transaction writes to the account index.
pub(crate) async fn flag(transaction: &mut Transaction, rows: &[IndexRow]) -> Result<(), StoreError> {
    if !flags_changes(&transaction.database) {
        return Ok(());
    }
    let mut flags = Vec::new();
    for indexed in rows {
        // The row without a subject holds the account index's progress.
        if indexed.subject != RowKey::default() {
            // The odd version is left for clearing the flag.
            flags.push(row(
                indexed.key(),
                FLAG,
                Term::CHANGED,
                indexed.version.saturating_mul(2),
            ));
        }
    }
    transaction.upsert(flags).await
}

/// Deletes the terms of a subject that has left the account index, given the values of its key.
pub(crate) async fn delete_terms(transaction: &Transaction, key: Vec<Value>) -> Result<(), StoreError> {
    let condition = "slot = ? AND subject = ? \
         AND NOT EXISTS (SELECT 1 FROM tim_directory d WHERE d.slot = ? AND d.subject = ?)";
    transaction
        .delete_where_later(&NAME_TERM, condition, [key.clone(), key].concat())
        .await
}

async fn replace_terms_in(
    transaction: &mut Transaction,
    epoch: Epoch,
    subjects: &[(Named, BTreeSet<Term>)],
) -> Result<(), StoreError> {
    let keys = Vec::from_iter(
        subjects
            .iter()
            .map(|(named, _)| (named.position.slot, named.position.key)),
    );
    let slots = Vec::from_iter(keys.iter().map(|key| key.0));
    transaction.admit_all(&slots, epoch, Access::Write).await?;
    let indexed = transaction.lock_all::<entity::AccountIndex>(&keys).await?;
    let stored = stored_terms(transaction, epoch, &keys).await?;
    let mut written = Vec::new();
    let mut deleted = Vec::new();
    for ((key, (named, terms)), mut stored) in keys.into_iter().zip(subjects).zip(stored) {
        if indexed.get(&key).map(|current| current.version) != named.version {
            continue;
        }
        for (ordinal, &term) in (FLAG + 1..).zip(terms) {
            let (present, version) = stored.remove(&ordinal).unwrap_or((Term::UNUSED, 0));
            if present != term {
                written.push(row(key, ordinal, term, version + 1));
            }
        }
        for (ordinal, (term, version)) in stored {
            if transaction.may_delete(key.0) {
                deleted.push(row(key, ordinal, term, version));
            } else if term != Term::UNUSED {
                written.push(row(key, ordinal, Term::UNUSED, version + 1));
            }
        }
    }
    transaction.delete_all(deleted).await?;
    transaction.upsert(written).await
}

async fn stored_terms(
    transaction: &mut Transaction,
    epoch: Epoch,
    keys: &[(Slot, RowKey)],
) -> Result<Vec<Stored>, StoreError> {
    let wanted = Vec::from_iter(keys.iter().map(|&(slot, key)| Wanted {
        slot,
        epoch,
        keys: [key],
    }));
    let (rows, _) = transaction
        .admit_rows::<(), (i16, i64, i64), 1>(&wanted, &NAME_TERM, "t.ordinal, t.term, t.version", "")
        .await?;
    let mut stored = vec![Stored::new(); keys.len()];
    for (place, (ordinal, term, version)) in rows {
        stored[place].insert(ordinal, (Term(term), version));
    }
    Ok(stored)
}
