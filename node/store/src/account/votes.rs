//! This data centre's votes on the owners of new account IDs. An account's row replaces the vote on its ID.

use tim_core::border::registration::{Reply, Request, Vote};
use tim_core::feature::Feature;
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use crate::column::{KeyedId, RowSlot};
use crate::entity::{self, NAME_VOTE};
use crate::error::StoreError;
use crate::fence::Access;
use crate::replication::rows::place;
use crate::store::Database;
use crate::transaction::Transaction;

impl Database {
    /// Handles a proposer's request durably. Safe to repeat.
    ///
    /// # Errors
    /// [`StoreError::RepairPending`] while the ID may be that of a lost account.
    pub async fn vote(&self, epoch: Epoch, id: &AccountId, request: &Request) -> Result<Reply, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            if transaction.rewind_epoch() > 0 {
                transaction.check_repaired().await?;
            }
            let (mut vote, version) = transaction.read_vote(id, transaction.row_lock()).await?;
            let reply = vote.handle(request);
            transaction.write_vote(id, &vote, version + 1).await?;
            // Read after the write: until then, a new account could have erased a vote that this transaction never saw.
            let Some((record, _)) = transaction.record(id, "").await? else {
                return Ok(reply);
            };
            transaction.erase_vote(id).await?;
            Ok(Reply::Taken(record.to_claim()))
        })
        .await
    }

    /// Returns whether this data centre has accepted a claim to the ID, and still lacks the account.
    pub async fn is_claimed(&self, epoch: Epoch, id: &AccountId) -> Result<bool, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Read).await?;
            Ok(transaction.read_vote(id, "").await?.0.is_claimed())
        })
        .await
    }
}

impl Transaction {
    /// Erases the vote on an ID that has an account or a tombstone, because a claim holds a password hash and a profile.
    #[tim_macros::boxed]
    pub(super) async fn erase_vote(&mut self, id: &AccountId) -> Result<(), StoreError> {
        if self.database.account_writer().is_none() || !self.database.features().enables(Feature::NameVotes) {
            return Ok(());
        }
        let (slot, key) = (placement::slot(id.as_bytes()), self.database.keys().account(id));
        if self.is_quiet(slot) {
            return self.delete_by_key::<entity::NameVote>((slot, key)).await;
        }
        match self.lock::<entity::NameVote>((slot, key)).await? {
            Some(row) => self.write_vote(id, &Vote::default(), row.version + 1).await,
            None => Ok(()),
        }
    }

    /// Returns the vote and its row's version, which is 0 without a row.
    async fn read_vote(&self, id: &AccountId, lock: &str) -> Result<(Vote, i64), StoreError> {
        let (slot, key) = (placement::slot(id.as_bytes()), self.database.keys().account(id));
        let Some(row) = self.find_with::<entity::NameVote>((slot, key), lock).await? else {
            return Ok((Vote::default(), 0));
        };
        let vote = self.database.decrypt(place(&NAME_VOTE, &[&key]), row.sealed)?;
        Ok((vote, row.version))
    }

    async fn write_vote(&mut self, id: &AccountId, vote: &Vote, version: i64) -> Result<(), StoreError> {
        let key = self.database.keys().account(id);
        let row = entity::NameVote {
            slot: RowSlot(placement::slot(id.as_bytes())),
            account: KeyedId(key),
            sealed: self.database.encrypt(place(&NAME_VOTE, &[&key]), vote)?,
            version,
        };
        match version {
            1 => self.insert_new(vec![row]).await,
            _ => self.upsert(vec![row]).await,
        }
    }
}
