//! Account deletion. Each step is one transaction on one database, and is safe to repeat.
//!
//! ```text
//! account::begin_deletion stores the task in the account's partition, and disables logins
//! detach_from_chat,       removes relations, membership and rank in each listed conversation
//!   detach_from_room
//! entries                 erases its messages, edits and reactions in pages, and changes the erasure marker
//! grant::remove           removes its key material
//! remove_traces           removes its cursors, its member state and its row in the room
//! hide_history            if the ID becomes free, hides received messages from the next owner
//! remove_listing          removes the entry in its own list; the peer's entry stays, for the peer's messages
//! remove_conversation     removes its conversations with the system and with itself
//! finish_deletion         removes its block, its keys, its reports and the task
//! ```
//!
//! [`detach_all`] and [`erase_all`] take the steps within a conversation for many short ones at once. A
//! table that refers to entries must be erased there too, or exclude its conversations from them.
//!
//! One row remains: the keyed ID with an empty credential, which keeps the ID from being reused. Of an
//! external user, only the rows of `hide_history` remain ([`DeletedId::Free`]).
//!
//! A step that deletes rows returns [`crate::Removal::Copying`] while a repartition prevents that, and is
//! retried later. Steps that hide or overwrite content run at once.

mod batch;
mod cursors;
mod deleted_room;
mod details;
mod entries;
mod freed_id;
mod lost;
mod removal;
mod room;

use tim_core::conversation::{ConversationState, Relations, Room, next_key_epoch};
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{conversation, key_epoch, replica};

pub use batch::{BATCH_MAX, detach_all, erase_all};
pub use cursors::remove_cursors;
pub use deleted_room::{RoomErasure, count_earlier_rooms, queue_earlier_rooms, room_content};
pub use details::room_details;
pub use entries::{ErasedPage, entries};
pub use freed_id::hide_history;
pub use lost::{count_lost, delete_lost, lost_accounts, reserve_lost, reserved_accounts};
pub use removal::{
    finish_deletion, remove_conversation, remove_devices, remove_listing, remove_listings, remove_traces,
};
pub(crate) use room::replace_room;
pub use room::{Detached, detach_from_room, detach_with_successor, heirs};

/// Whether a deleted account's ID can be reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletedId {
    /// The ID is never reused. Its row stays, with an empty credential.
    Taken,
    /// The ID belongs to an external user database. The row is deleted, and the ID may return as a new
    /// account.
    Free,
}

/// Resets the relations of a direct conversation, including blocks. Safe to repeat.
pub async fn detach_from_chat(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Write)
                .await?;
            detach_from_chat_in(transaction, conversation).await
        })
        .await
}

async fn detach_from_chat_in(
    transaction: &mut Transaction,
    conversation: &ConversationId,
) -> Result<(), StoreError> {
    let Some((state, false)) = conversation::lock(transaction, conversation).await? else {
        return Ok(());
    };
    if state.relations != Relations::default() {
        let row = conversation::row(transaction, conversation, &state, 0);
        transaction.upsert(vec![row]).await?;
        // An external user database may give the ID to a new account.
        change_key_epoch(transaction, conversation, &state, &conversation.0).await?;
    }
    // The registers of a direct conversation are reset whichever account is deleted.
    scrub_replica(transaction, conversation, &state, &AccountId::system(), None).await?;
    Ok(())
}

/// Changes the key epoch of a locked conversation, if it is encrypted. It accompanies a `conversation::row`.
async fn change_key_epoch(
    transaction: &mut Transaction,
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
    let key = transaction.database.keys().conversation(conversation);
    let row = key_epoch::row((placement::slot(&conversation.0), key), &next);
    key_epoch::write(transaction, vec![row]).await
}

/// Removes an account from the replica of a locked conversation. Returns whether the room's leaders must be
/// restated.
async fn scrub_replica(
    transaction: &mut Transaction,
    conversation: &ConversationId,
    state: &ConversationState,
    account: &AccountId,
    room: Option<&Room>,
) -> Result<bool, StoreError> {
    if state.replica.is_none() {
        return Ok(false);
    }
    let slot = placement::slot(&conversation.0);
    let key = transaction.database.keys().conversation(conversation);
    let differs = replica::update(transaction, slot, &key, |replica| {
        replica.remove_account(account, room)
    });
    Ok(differs.await?.unwrap_or(false))
}
