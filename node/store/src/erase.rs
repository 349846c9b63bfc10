//! Account deletion. Each step is one transaction on one database, and is safe to repeat.
//!
//! ```text
//! begin_deletion          stores the task in the account's partition, and disables logins
//! detach_from_chat,       removes relations, membership and rank in each listed conversation
//!   detach_from_room
//! erase_entries           erases its messages, edits and reactions page by page, and changes the erasure marker
//! remove_grants           removes its key material
//! remove_traces           removes its cursors, its member state and its row in the room
//! hide_history            if the ID becomes free, hides received messages from the next owner
//! remove_listing          removes the entry in its own list; the peer's entry stays, for the peer's messages
//! remove_conversation     removes its conversations with the system and with itself
//! finish_deletion         removes its block, its keys, its reports and the task
//! ```
//!
//! One row remains: the keyed ID with an empty credential, which keeps the ID from being reused. Of an external user,
//! only the rows of `hide_history` remain ([`DeletedId::Free`]).
//!
//! Rows cannot be deleted while a repartition copies their range, because the target would keep them. Steps that delete
//! rows then return [`Removal::Copying`] and are retried later. Steps that hide or overwrite content run at once.

mod cursors;
mod details;
mod entries;
mod freed_id;
mod lost;
mod marker;
mod removal;
mod room;
mod segments;
mod stage;

use tim_core::conversation::{ConversationState, Relations, Room, SentMessages, next_key_epoch};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, Epoch, Slot};
use tim_core::placement;

use crate::column::{KeyedId, RowSlot, Sealed};
use crate::contents::Fields;
use crate::decode::Length;
use crate::entity::{self, ACCOUNT, ACCOUNT_DELETION, CONVERSATION, REPLICA};
use crate::error::StoreError;
use crate::fence::Access;
use crate::grant::key_epoch_row;
use crate::keys::RowKey;
use crate::read;
use crate::read::StoredState;
use crate::seal::Place;
use crate::store::Database;
use crate::transaction::Transaction;

pub use removal::Removal;
pub use room::Detached;
pub(crate) use segments::SEGMENT;
pub(crate) use stage::IS_BEGUN;
use stage::Stage;

/// The most deletions that one call lists. The others follow when these are done.
pub const MAX_LISTED_DELETIONS: u32 = 1_000;

/// Whether a deleted account's ID can be reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletedId {
    /// The ID is never reused. Its row stays, with an empty credential.
    Taken,
    /// The ID belongs to an external user database. The row is deleted, and the ID may return as a new account.
    Free,
}

/// An account that is being deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deletion {
    pub account: AccountId,
    /// The start of the deletion in Unix milliseconds, by the clock of the node that began it.
    pub begun_ms: i64,
    /// The policy for the account's sent messages.
    pub sent: SentMessages,
    /// Whether another data centre began it. Only that one sends webhooks.
    pub foreign: bool,
    /// Whether a rewind has lost the account, and only its traces are left. Its ID becomes free again.
    pub is_lost: bool,
}

/// The encrypted part of a row.
struct Task {
    account: AccountId,
    sent: SentMessages,
    foreign: bool,
    is_lost: bool,
}

impl Task {
    fn begun_at(self, begun_ms: i64) -> Deletion {
        Deletion {
            account: self.account,
            begun_ms,
            sent: self.sent,
            foreign: self.foreign,
            is_lost: self.is_lost,
        }
    }
}

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ACCOUNT_DELETION,
        column: "sealed",
        keys,
    }
}

impl Database {
    /// Begins to delete an account: removes its credential and profile, and stores the task. Safe to repeat.
    ///
    /// If a task exists, it is returned; a request to erase sent messages overrides one to keep them. Returns `None` if
    /// the account does not exist, unless `unknown_too` is set, which is for external users, who have no account row.
    pub async fn begin_deletion(
        &self,
        epoch: Epoch,
        wanted: &Deletion,
        unknown_too: bool,
    ) -> Result<Option<Deletion>, StoreError> {
        self.transact(Access::Write, async |transaction| {
            let id = &wanted.account;
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            transaction.begin_deletion(wanted, unknown_too, None).await
        })
        .await
    }

    /// Returns up to [`MAX_LISTED_DELETIONS`] pending deletions of this database.
    pub async fn deletions(&self) -> Result<Vec<Deletion>, StoreError> {
        self.transact(Access::Read, async |transaction| transaction.deletions().await)
            .await
    }

    /// Returns an account's deletion, unless it has finished.
    pub async fn pending_deletion(
        &self,
        epoch: Epoch,
        account: &AccountId,
    ) -> Result<Option<Deletion>, StoreError> {
        let key = (placement::slot(account.as_bytes()), self.keys().account(account));
        let row = self.transact(Access::Read, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            transaction.find::<entity::AccountDeletion>(key).await
        });
        let task = row
            .await?
            .map(|row| self.deletion((key.1, row.begun_ms, row.sealed)));
        Ok(task.transpose()?.flatten())
    }

    /// Resets the relations of a direct conversation, including blocks. Safe to repeat.
    pub async fn detach_from_chat(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
    ) -> Result<(), StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Write)
                .await?;
            transaction.detach_from_chat(conversation).await
        })
        .await
    }

    /// Returns `None` for a reservation.
    fn deletion(&self, (key, stage, sealed): (RowKey, i64, Sealed)) -> Result<Option<Deletion>, StoreError> {
        match Stage::from_column(stage) {
            Stage::Reserved { .. } => Ok(None),
            Stage::Begun { unix_ms } => Ok(Some(self.deletion_task((key, sealed))?.begun_at(unix_ms))),
        }
    }

    fn deletion_task(&self, (key, sealed): (RowKey, Sealed)) -> Result<Task, StoreError> {
        let plain = self.open_sealed(place(&[&key]), sealed)?;
        let mut fields = Fields(&plain);
        let undecodable = |_| self.undecodable(&ACCOUNT_DELETION);
        let (account, sent): (AccountId, SentMessages) = fields.required().map_err(undecodable)?;
        Ok(Task {
            account,
            sent,
            foreign: fields.added().map_err(undecodable)?,
            is_lost: fields.added().map_err(undecodable)?,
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
        let account: Option<(i64, Length)> = self.first(ACCOUNT.select(), &text, values).await?;
        let row: Option<entity::AccountDeletion> = self.lock((Slot(slot.cast_unsigned()), key)).await?;
        let task_version = row.as_ref().map_or(0, |row| row.version) + 1;
        let task = row
            .map(|row| self.database.deletion((key, row.begun_ms, row.sealed)))
            .transpose()?;
        if let Some(mut begun) = task.flatten() {
            if wanted.sent > begun.sent {
                begun.sent = wanted.sent;
                self.write_deletion(slot, &key, &begun, task_version).await?;
                if self.database.account_writer().is_some() {
                    let version = account.map_or(1, |(version, _)| version + 1);
                    self.write_tombstone(&begun, version, informed).await?;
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
        self.write_tombstone(wanted, version, informed).await?;
        self.write_deletion(slot, &key, wanted, task_version).await?;
        Ok(Some(wanted.clone()))
    }

    async fn detach_from_chat(&mut self, conversation: &ConversationId) -> Result<(), StoreError> {
        let Some((state, false)) = self.lock_conversation(conversation).await? else {
            return Ok(());
        };
        if state.relations != Relations::default() {
            let row = self.conversation_row(conversation, &state, 0);
            self.upsert(vec![row]).await?;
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
        self.write_key_epochs(vec![row]).await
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
            foreign: deletion.foreign,
            is_lost: deletion.is_lost,
        };
        let stage = Stage::Begun {
            unix_ms: deletion.begun_ms,
        };
        self.write_deletion_task((slot, key), &task, stage, version).await
    }

    async fn write_deletion_task(
        &mut self,
        (slot, key): (i32, &RowKey),
        task: &Task,
        stage: Stage,
        version: i64,
    ) -> Result<(), StoreError> {
        let required = (&task.account, task.sent);
        let sealed = if task.foreign || task.is_lost {
            self.database
                .encrypt(place(&[key]), &(required, task.foreign, task.is_lost))?
        } else {
            self.database.encrypt(place(&[key]), &required)?
        };
        let row = entity::AccountDeletion {
            slot: RowSlot(Slot(slot.cast_unsigned())),
            account: KeyedId(*key),
            begun_ms: stage.to_column(),
            sealed,
            version,
        };
        self.upsert(vec![row]).await
    }

    async fn deletions(&self) -> Result<Vec<Deletion>, StoreError> {
        let mut values = Vec::new();
        let served = self.and_served(&mut values).await?;
        let text = format!(
            "SELECT account, begun_ms, sealed FROM tim_account_deletion WHERE {IS_BEGUN}{served} \
             ORDER BY slot, account LIMIT {MAX_LISTED_DELETIONS}"
        );
        let rows = self.query(ACCOUNT_DELETION.select(), &text, values).await?;
        rows.into_iter()
            .filter_map(|row| self.database.deletion(row).transpose())
            .collect()
    }

    /// Locks and reads a conversation's row with its replica, but without its room. Also returns whether it is a room.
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
        let Some(row) = self
            .first::<StoredState>(CONVERSATION.select(), &text, values)
            .await?
        else {
            return Ok(None);
        };
        let mut state = row.state();
        if row.relations.is_replicated {
            let key = self.database.keys().conversation(conversation);
            let stored = self.replica_of(placement::slot(&conversation.0), &key).await?;
            state.replica = Some(
                stored
                    .ok_or_else(|| self.database.damaged(REPLICA.name))?
                    .replica
                    .into(),
            );
        }
        if row.relations.is_encrypted {
            let key = self.database.keys().conversation(conversation);
            let epochs = self
                .key_epochs(&[(placement::slot(&conversation.0), key)])
                .await?;
            state.key_epoch = epochs[0];
        }
        Ok(Some((state, row.relations.is_room())))
    }

    /// Returns the next version of a conversation's row, with new relations. Its home then gets a conflict and reloads
    /// it.
    fn conversation_row(
        &self,
        conversation: &ConversationId,
        state: &ConversationState,
        relations: i16,
    ) -> entity::Conversation {
        entity::Conversation {
            slot: RowSlot(placement::slot(&conversation.0)),
            conversation: KeyedId(self.database.keys().conversation(conversation)),
            head: state.head.0 as i64,
            last_timestamp_ns: state.last_timestamp_ns,
            relations: relations | read::flags(state),
            version: state.version.next().0 as i64,
        }
    }
}
