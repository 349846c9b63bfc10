//! Deleting an account: the steps, each one transaction at one database, each of which may be done again.
//!
//! ```text
//! begin_deletion          the account's partition: the durable task, and from then on nobody logs in
//! detach_from_chat,       each conversation of its list: no relation, no membership, no rank
//!   detach_from_room
//! erase_entries           what it has sent, with its edits and reactions, page by page
//! remove_grants           its key material
//! remove_traces           its cursors, its member state and its row in the room
//! hide_history            if the id becomes free: what it has received, from the next owner
//! remove_listing          the entry in its own list; that of the other account leads to what that one has said
//! remove_conversation     its conversations with the system and with itself
//! finish_deletion         its block, its keys, and the task itself
//! ```
//!
//! What remains of the account is one row: its keyed id with an empty credential, so that nobody else gets the id. Of
//! users of another system only the rows of `hide_history` remain ([`DeletedId::Free`]).
//!
//! Rows cannot simply go while a repartition copies their range: the other side would keep them. Steps that remove rows
//! say [`Removal::Copying`] there and are done again later; what hides or overwrites content is done at once.

mod entries;
mod freed_id;
mod removal;
mod room;

use sea_orm::QueryResult;
use serde::{Deserialize, Serialize};
use tim_core::conversation::{ConversationState, Relations, Room, SentMessages, next_key_epoch};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, Epoch};
use tim_core::placement;

use crate::contents::Fields;
use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::grant::key_epoch_row;
use crate::keys::RowKey;
use crate::read;
use crate::schema::{ACCOUNT, ACCOUNT_DELETION, CONVERSATION, KEY_EPOCH, REPLICA};
use crate::seal::Place;
use crate::statement::Cell;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

pub use removal::Removal;
pub use room::Detached;

/// Most deletions that one list names; the others come when those are done.
pub const MAX_LISTED_DELETIONS: u32 = 1_000;

/// What becomes of the id of an account when the deletion ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletedId {
    /// Nobody gets it again: its row stays, with an empty credential.
    Taken,
    /// It is not ours to keep: the row goes, and whoever it belongs to may come back as somebody new.
    Free,
}

/// An account that is being deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deletion {
    /// Which account.
    pub account: AccountId,
    /// Since when, in Unix milliseconds by the clock of whoever has begun it.
    pub begun_ms: i64,
    /// What becomes of what it has sent.
    pub sent: SentMessages,
    /// Whether another data centre began it. Only that one sends webhooks.
    pub foreign: bool,
}

/// The sealed part of the task. `foreign` follows it if it is true.
#[derive(Serialize, Deserialize)]
struct Task {
    account: AccountId,
    sent: SentMessages,
}

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ACCOUNT_DELETION,
        column: "sealed",
        keys,
    }
}

impl Database {
    /// Begins to delete an account: what is needed to log in and the profile go, the task is written. Of one that is
    /// begun already, the task as it stands; to erase what was to be kept counts. Nothing where there is no such account
    /// (any more), unless `unknown_too`: of users of another system, only what they left is here.
    ///
    /// # Errors
    /// [`StoreError::FenceRefused`], or any of the database. After [`StoreError::CommitInDoubt`] it is done again.
    pub async fn begin_deletion(
        &self,
        epoch: Epoch,
        wanted: &Deletion,
        unknown_too: bool,
    ) -> Result<Option<Deletion>, StoreError> {
        self.transact(Access::Write, &move |mut transaction| {
            Box::pin(async move {
                let id = &wanted.account;
                transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
                let begun = transaction.begin_deletion(wanted, unknown_too, None).await?;
                Ok((transaction, begun))
            })
        })
        .await
    }

    /// The accounts of this database that are being deleted, at most [`MAX_LISTED_DELETIONS`].
    ///
    /// # Errors
    /// Any of the database.
    pub async fn deletions(&self) -> Result<Vec<Deletion>, StoreError> {
        self.transact(Access::Read, &|transaction| {
            Box::pin(async move {
                let listed = transaction.deletions().await?;
                Ok((transaction, listed))
            })
        })
        .await
    }

    /// Ends what two accounts are to each other, blocks included.
    ///
    /// # Errors
    /// [`StoreError::FenceRefused`], or any of the database. After [`StoreError::CommitInDoubt`] it is done again.
    pub async fn detach_from_chat(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
    ) -> Result<(), StoreError> {
        self.transact(Access::Write, &move |mut transaction| {
            Box::pin(async move {
                transaction
                    .admit_one(&conversation.0, epoch, Access::Write)
                    .await?;
                transaction.detach_from_chat(conversation).await?;
                Ok((transaction, ()))
            })
        })
        .await
    }

    fn deletion(&self, row: &QueryResult, column: usize) -> Result<Deletion, StoreError> {
        let error = |error| self.error(error);
        let key = read::key(row, column).map_err(error)?;
        let begun_ms = row.try_get_by_index::<i64>(column + 1).map_err(error)?;
        let sealed = row.try_get_by_index::<Vec<u8>>(column + 2).map_err(error)?;
        let plain = self.open_sealed(place(&[&key]), sealed)?;
        let mut fields = Fields(&plain);
        let undecodable = |_| self.undecodable(&ACCOUNT_DELETION);
        let task: Task = fields.required().map_err(undecodable)?;
        Ok(Deletion {
            account: task.account,
            begun_ms,
            sent: task.sent,
            foreign: fields.added().map_err(undecodable)?,
        })
    }
}

impl Transaction {
    /// `informed` is a data centre that already has the deletion.
    pub(crate) async fn begin_deletion(
        &mut self,
        wanted: &Deletion,
        unknown_too: bool,
        informed: Option<DataCenterNumber>,
    ) -> Result<Option<Deletion>, StoreError> {
        let key = self.database.keys().account(&wanted.account);
        let slot = placement::slot(wanted.account.as_bytes()).0 as i32;
        let lock = self.row_lock();
        let text = format!(
            "SELECT version, LENGTH(credential) FROM tim_account WHERE slot = ? AND account = ?{lock}"
        );
        let values = vec![slot.into(), key.to_vec().into()];
        let rows = self
            .rows(summary("SELECT", ACCOUNT.name), &text, values.clone())
            .await?;
        let error = |error| self.database.error(error);
        let account = match rows.first() {
            None => None,
            Some(row) => {
                let version = row.try_get_by_index::<i64>(0).map_err(error)?;
                Some((version, self.length(row, 1)?))
            }
        };
        let text = format!(
            "SELECT account, begun_ms, sealed, version FROM tim_account_deletion WHERE slot = ? AND account = ?{lock}"
        );
        let rows = self
            .rows(summary("SELECT", ACCOUNT_DELETION.name), &text, values)
            .await?;
        if let Some(row) = rows.first() {
            let mut begun = self.database.deletion(row, 0)?;
            let version = row.try_get_by_index::<i64>(3).map_err(error)?;
            if wanted.sent > begun.sent {
                begun.sent = wanted.sent;
                self.write_deletion(slot, &key, &begun, version + 1).await?;
                if self.database.account_writer().is_some() {
                    let version = account.map_or(1, |(version, _)| version + 1);
                    self.write_tombstone(&begun, version, informed).await?;
                }
            }
            return Ok(Some(begun));
        }
        let version = match account {
            Some((_, 0)) if !unknown_too => return Ok(None),
            None if !unknown_too => return Ok(None),
            None => 1,
            Some((version, _)) => version + 1,
        };
        self.write_tombstone(wanted, version, informed).await?;
        self.write_deletion(slot, &key, wanted, 1).await?;
        Ok(Some(wanted.clone()))
    }

    async fn detach_from_chat(&mut self, conversation: &ConversationId) -> Result<(), StoreError> {
        let Some((state, false)) = self.lock_conversation(conversation).await? else {
            return Ok(());
        };
        if state.relations != Relations::default() {
            let row = self.conversation_row(conversation, &state, 0);
            self.upsert(&CONVERSATION, vec![row]).await?;
            // An external user database may give the ID to a new account.
            self.change_key_epoch(conversation, &state, &conversation.0)
                .await?;
        }
        // The registers of a direct conversation are reset whichever account is deleted.
        self.scrub_replica(conversation, &state, &AccountId::system(), None)
            .await?;
        Ok(())
    }

    /// Changes the key epoch of a locked conversation, if it is encrypted. It accompanies a [`Self::conversation_row`].
    async fn change_key_epoch(
        &mut self,
        conversation: &ConversationId,
        state: &ConversationState,
        cause: &[u8],
    ) -> Result<(), StoreError> {
        if state.key_epoch == 0 {
            return Ok(());
        }
        let next = ConversationState {
            version: state.version.next(),
            key_epoch: next_key_epoch(state.key_epoch, cause),
            ..ConversationState::default()
        };
        let key = self.database.keys().conversation(conversation);
        let row = key_epoch_row((placement::slot(&conversation.0), key), &next);
        self.upsert(&KEY_EPOCH, vec![row]).await
    }

    /// Removes an account from the replica of a locked conversation. Returns whether the room's leaders must be restated.
    async fn scrub_replica(
        &mut self,
        conversation: &ConversationId,
        state: &ConversationState,
        account: &AccountId,
        room: Option<&Room>,
    ) -> Result<bool, StoreError> {
        if state.replica.is_none() {
            return Ok(false);
        }
        let (slot, key) = (
            placement::slot(&conversation.0),
            self.database.keys().conversation(conversation),
        );
        let differs = self.update_replica(slot, &key, |replica| replica.remove_account(account, room));
        Ok(differs.await?.unwrap_or(false))
    }

    async fn write_deletion(
        &mut self,
        slot: i32,
        key: &RowKey,
        deletion: &Deletion,
        version: i64,
    ) -> Result<(), StoreError> {
        let task = Task {
            account: deletion.account.clone(),
            sent: deletion.sent,
        };
        let sealed = match deletion.foreign {
            true => self.database.encrypt(place(&[key]), &(task, true))?,
            false => self.database.encrypt(place(&[key]), &task)?,
        };
        let row = vec![
            Cell::Number(i64::from(slot)),
            Cell::bytes(key),
            Cell::Number(deletion.begun_ms),
            Cell::Bytes(sealed),
            Cell::Number(version),
        ];
        self.upsert(&ACCOUNT_DELETION, vec![row]).await
    }

    async fn deletions(&self) -> Result<Vec<Deletion>, StoreError> {
        let mut values = Vec::new();
        let served = self.and_served(&mut values).await?;
        let text = format!(
            "SELECT slot, account, begun_ms, sealed FROM tim_account_deletion WHERE 1 = 1{served} \
             ORDER BY slot, account LIMIT {MAX_LISTED_DELETIONS}"
        );
        let rows = self
            .rows(summary("SELECT", ACCOUNT_DELETION.name), &text, values)
            .await?;
        rows.iter().map(|row| self.database.deletion(row, 1)).collect()
    }

    /// What a SELECT of rows that are about to be written ends with.
    pub(crate) fn row_lock(&self) -> &'static str {
        match self.engine() {
            Engine::Sqlite => "",
            Engine::Postgres | Engine::MySql => " FOR UPDATE",
        }
    }

    /// Locks the row of a conversation and reads it with its replica, but without its room; whether it is one.
    pub(crate) async fn lock_conversation(
        &self,
        conversation: &ConversationId,
    ) -> Result<Option<(ConversationState, bool)>, StoreError> {
        let text = format!(
            "SELECT head, version, last_timestamp_ns, relations FROM tim_conversation \
             WHERE slot = ? AND conversation = ?{}",
            self.row_lock()
        );
        let values = self.conversation_key(conversation);
        let rows = self
            .rows(summary("SELECT", CONVERSATION.name), &text, values)
            .await?;
        let Some(row) = rows.first() else {
            return Ok(None);
        };
        let error = |error| self.database.error(error);
        let (mut state, is_room) = read::conversation_state(row, 0).map_err(error)?;
        if read::is_replicated(row, 3).map_err(error)? {
            let key = self.database.keys().conversation(conversation);
            let stored = self.replica_of(placement::slot(&conversation.0), &key).await?;
            state.replica = Some(
                stored
                    .ok_or_else(|| self.database.damaged(REPLICA.name))?
                    .replica
                    .into(),
            );
        }
        if read::is_encrypted(row, 3).map_err(error)? {
            let key = self.database.keys().conversation(conversation);
            let epochs = self
                .key_epochs(&[(placement::slot(&conversation.0), key)])
                .await?;
            state.key_epoch = epochs[0];
        }
        Ok(Some((state, is_room)))
    }

    /// The next row of a conversation, with other relations: whoever is its home meets a conflict and reads it anew.
    fn conversation_row(
        &self,
        conversation: &ConversationId,
        state: &ConversationState,
        relations: i16,
    ) -> Vec<Cell> {
        vec![
            Cell::Number(i64::from(placement::slot(&conversation.0).0)),
            Cell::bytes(&self.database.keys().conversation(conversation)),
            Cell::Number(state.head.0 as i64),
            Cell::Number(state.last_timestamp_ns),
            Cell::Number(i64::from(relations | read::flags(state))),
            Cell::Number(state.version.next().0 as i64),
        ]
    }
}
