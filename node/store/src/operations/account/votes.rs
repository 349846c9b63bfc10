//! This data centre's votes on the owners of new account IDs. An account's row replaces the vote on its ID.

use tim_core::border::registration::{Reply, Request, Vote};
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use super::record::{local_writer, record_in};
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, NAME_VOTE};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// Handles a proposer's request durably. Safe to repeat.
///
/// # Errors
/// [`StoreError::RepairPending`] while the ID may be that of a lost account.
pub async fn vote(
    database: &Database,
    epoch: Epoch,
    id: &AccountId,
    request: &Request,
) -> Result<Reply, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            if transaction.rewind_epoch() > 0 {
                transaction.check_repaired().await?;
            }
            let (mut vote, version) = read_vote(transaction, id, transaction.row_lock()).await?;
            let reply = vote.handle(request);
            write_vote(transaction, id, &vote, version + 1).await?;
            // Read after the write: until then, a new account could have erased a vote that this transaction
            // never saw.
            let Some((record, _)) = record_in(transaction, id, "").await? else {
                return Ok(reply);
            };
            erase_vote(transaction, id).await?;
            Ok(Reply::Taken(record.to_claim()))
        })
        .await
}

/// Returns whether this data centre has accepted a claim to the ID, and still lacks the account.
pub async fn is_claimed(database: &Database, epoch: Epoch, id: &AccountId) -> Result<bool, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Read).await?;
            Ok(read_vote(transaction, id, "").await?.0.is_claimed())
        })
        .await
}

/// Erases the vote on an ID that has an account or a tombstone, because a claim holds a password hash and a
/// profile.
#[tim_macros::boxed]
pub(super) async fn erase_vote(transaction: &mut Transaction, id: &AccountId) -> Result<(), StoreError> {
    if local_writer(&transaction.database).is_none() {
        return Ok(());
    }
    let slot = placement::slot(id.as_bytes());
    let key = transaction.database.keys().account(id);
    if transaction.may_delete(slot) {
        return transaction.delete_by_key::<entity::NameVote>((slot, key)).await;
    }
    match transaction.lock::<entity::NameVote>((slot, key)).await? {
        Some(row) => write_vote(transaction, id, &Vote::default(), row.version + 1).await,
        None => Ok(()),
    }
}

/// Returns the vote and its row's version, which is 0 without a row.
async fn read_vote(transaction: &Transaction, id: &AccountId, lock: &str) -> Result<(Vote, i64), StoreError> {
    let slot = placement::slot(id.as_bytes());
    let key = transaction.database.keys().account(id);
    let Some(row) = transaction
        .find_with::<entity::NameVote>((slot, key), lock)
        .await?
    else {
        return Ok((Vote::default(), 0));
    };
    let vote = transaction
        .database
        .decrypt(place(&NAME_VOTE, &[&key]), row.sealed)?;
    Ok((vote, row.version))
}

async fn write_vote(
    transaction: &mut Transaction,
    id: &AccountId,
    vote: &Vote,
    version: i64,
) -> Result<(), StoreError> {
    let key = transaction.database.keys().account(id);
    let row = entity::NameVote {
        slot: RowSlot(placement::slot(id.as_bytes())),
        account: KeyedId(key),
        sealed: transaction.database.encrypt(place(&NAME_VOTE, &[&key]), vote)?,
        version,
    };
    match version {
        1 => transaction.insert_new(vec![row]).await,
        _ => transaction.upsert(vec![row]).await,
    }
}
