//! Deletes the rows of an account or a conversation.

use tim_core::id::{AccountId, ConversationId, Epoch, Seq};
use tim_core::placement;

use super::DeletedId;
use crate::operations::signed_content;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{
    self, ACCOUNT, ACCOUNT_BLOCK, ACCOUNT_CONVERSATION, ACCOUNT_DELETION, ACCOUNT_KEYS, CONVERSATION,
    KEY_EPOCH, LOGGED_RECORD, MEMBER, MEMBER_STATE, OWED, PUSH, REMOTE_USAGE, REPLICA, REPORT, ROOM,
    ROOM_MEMBER, SEARCH_FILTER, SEGMENT_ACCOUNT, SEGMENT_PROGRESS, TRIMMED,
};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Removal};
use crate::sql::log::{self, Content, Piece};
use crate::sql::model::Model as _;
use crate::sql::param::{param, params};
use crate::sql::statement::Cell;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::roster::{DEVICE_CLASS, DEVICES};
use crate::tables::{
    account_index, annotation, budget, conversation, erasure_marker, grant, replica, signed_event,
};

/// Most entries that one step removes.
const PAGE_ENTRIES: u32 = 500;

/// Removes the cursors, member state and room membership that an account has in a conversation. Safe to
/// repeat.
pub async fn remove_traces(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    account: &AccountId,
) -> Result<Removal, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            if !transaction.may_remove(&conversation.0, epoch).await? {
                return Ok(Removal::Copying);
            }
            remove_traces_in(transaction, &[*conversation], account).await?;
            Ok(Removal::Done)
        })
        .await
}

/// [`remove_traces`] for a few conversations, whose rows may be deleted.
pub(super) async fn remove_traces_in(
    transaction: &mut Transaction,
    conversations: &[ConversationId],
    account: &AccountId,
) -> Result<(), StoreError> {
    if conversations.is_empty() {
        return Ok(());
    }
    let key = transaction.database.keys().account(account);
    let mut values = Vec::new();
    for conversation in conversations {
        // The erasure waits until a copy has this record, and with it the erased entries of its slot.
        let slot = Cell::Number(placement::slot(&conversation.0).0.into());
        let conversation_key = Cell::bytes(&transaction.database.keys().conversation(conversation));
        transaction.note_deletions(&ROOM_MEMBER, &[vec![slot, conversation_key, Cell::bytes(&key)]]);
        values.extend(transaction.conversation_key(conversation));
        values.push(param(key));
    }
    // A join with the keys could delete only one of an account's cursors on PostgreSQL.
    let condition = vec!["slot = ? AND conversation = ? AND account = ?"; conversations.len()].join(" OR ");
    // States before cursors, as `cursor::save_positions` locks them.
    for table in [&MEMBER_STATE, &MEMBER, &ROOM_MEMBER] {
        let deleted = transaction
            .delete_where(table, &condition, values.clone())
            .await?;
        if deleted > 0 && table.code == ROOM_MEMBER.code {
            let record = transaction.written.report(&[]);
            for conversation in conversations {
                record.add_delivery(*conversation, Seq(0), [account]);
            }
        }
    }
    Ok(())
}

/// Removes a conversation from an account's list. Safe to repeat.
pub async fn remove_listing(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    conversation: &ConversationId,
) -> Result<Removal, StoreError> {
    remove_listings(database, epoch, account, std::slice::from_ref(conversation)).await
}

/// [`remove_listing`] for several conversations.
pub async fn remove_listings(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    conversations: &[ConversationId],
) -> Result<Removal, StoreError> {
    let slot = placement::slot(account.as_bytes());
    let owner = database.keys().account(account);
    let mut keys = Vec::with_capacity(conversations.len());
    for conversation in conversations {
        let listed = database.keys().conversation(conversation);
        keys.push(entity::AccountConversation::key_cells((slot, owner, listed)));
    }
    let keys = &keys;
    database
        .transact(Access::Write, async |transaction| {
            if !transaction.may_remove(account.as_bytes(), epoch).await? {
                return Ok(Removal::Copying);
            }
            transaction
                .delete_keys(&ACCOUNT_CONVERSATION, keys.clone())
                .await?;
            Ok(Removal::Done)
        })
        .await
}

/// Removes a whole conversation, a page at a time. Of rooms, it removes only those between addresses. Safe to
/// repeat.
pub async fn remove_conversation(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
) -> Result<Removal, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            if !transaction.may_remove(&conversation.0, epoch).await? {
                return Ok(Removal::Copying);
            }
            remove_conversation_in(transaction, conversation).await
        })
        .await
}

/// Removes the devices, push registrations and reports of an address whose hosting has ended. Safe to repeat.
pub async fn remove_devices(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
) -> Result<Removal, StoreError> {
    let key = &database.keys().account(account);
    database
        .transact(Access::Write, async |transaction| {
            if !transaction.may_remove(account.as_bytes(), epoch).await? {
                return Ok(Removal::Copying);
            }
            let devices = format!(" AND listed IN ({DEVICE_CLASS}, {DEVICES})");
            for (table, only) in [
                (&ACCOUNT_CONVERSATION, devices.as_str()),
                (&PUSH, ""),
                (&REPORT, ""),
            ] {
                let condition = format!("slot = ? AND account = ?{only}");
                let values = params![placement::slot(account.as_bytes()), key];
                transaction.delete_where(table, &condition, values).await?;
            }
            Ok(Removal::Done)
        })
        .await
}

/// Removes an account's remaining rows and its deletion task. Safe to repeat.
pub async fn finish_deletion(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    id: DeletedId,
) -> Result<Removal, StoreError> {
    let key = &database.keys().account(account);
    database
        .transact(Access::Write, async |transaction| {
            if !transaction.may_remove(account.as_bytes(), epoch).await? {
                return Ok(Removal::Copying);
            }
            for table in [
                &ACCOUNT_CONVERSATION,
                &ACCOUNT_BLOCK,
                &ACCOUNT_KEYS,
                &PUSH,
                &REPORT,
                &ACCOUNT_DELETION,
            ] {
                let values = params![placement::slot(account.as_bytes()), key];
                transaction
                    .delete_where(table, "slot = ? AND account = ?", values)
                    .await?;
            }
            budget::delete_counter(transaction, account).await?;
            account_index::delete(transaction, params![placement::slot(account.as_bytes()), key]).await?;
            if id == DeletedId::Free {
                let condition = "slot = ? AND account = ? AND LENGTH(credential) = 0";
                let values = params![placement::slot(account.as_bytes()), key];
                transaction.delete_where(&ACCOUNT, condition, values).await?;
            }
            Ok(Removal::Done)
        })
        .await
}

async fn remove_conversation_in(
    transaction: &mut Transaction,
    conversation: &ConversationId,
) -> Result<Removal, StoreError> {
    let database = &transaction.database;
    // A concurrent writer waits for this lock, and then finds no row.
    let Some((state, _)) = conversation::lock(transaction, conversation).await? else {
        return Ok(Removal::Done);
    };
    let is_signed = state.replica.as_ref().is_some_and(|replica| replica.is_signed);
    // A signed log has more events than entries.
    if is_signed
        && signed_content::delete_oldest_events(transaction, database.key_of(conversation), PAGE_ENTRIES)
            .await?
    {
        return Ok(Removal::Some);
    }
    let (slot, key) = database.key_of(conversation);
    let all = Piece::all_after(Seq(0));
    if let Some(last) = log::list(transaction, (slot, key), all, PAGE_ENTRIES, Content::None)
        .await?
        .pop()
    {
        log::delete_through(transaction, (slot, key), last.seq).await?;
        let last = last.seq.0.cast_signed();
        annotation::delete(transaction, slot, &key, last).await?;
        if state.replica.is_some() {
            replica::delete_events(transaction, slot, &key, last).await?;
        }
        // Otherwise a backup between two steps would take the entries for lost.
        let trimmed = entity::Trimmed {
            slot: RowSlot(slot),
            conversation: KeyedId(key),
            up_to: last,
            version: last,
        };
        transaction.upsert(vec![trimmed]).await?;
        return Ok(Removal::Some);
    }
    let key = || transaction.conversation_key(conversation);
    if is_signed && signed_event::delete(transaction, conversation).await? == Removal::Some {
        return Ok(Removal::Some);
    }
    if state.key_epoch != 0 {
        let of = transaction.database.key_of(conversation);
        if grant::delete(transaction, of, "1 = 1", Vec::new()).await? == Removal::Some {
            return Ok(Removal::Some);
        }
    }
    if state.replica.is_some() {
        for (table, column) in [
            (&REPLICA, "conversation"),
            (&OWED, "subject"),
            (&REMOTE_USAGE, "subject"),
        ] {
            let condition = format!("slot = ? AND {column} = ?");
            transaction.delete_where(table, &condition, key()).await?;
        }
    }
    erasure_marker::delete(transaction, conversation).await?;
    if is_signed {
        account_index::delete(transaction, key()).await?;
    }
    let of_addresses = [&LOGGED_RECORD, &ROOM].into_iter().filter(|_| is_signed);
    for table in of_addresses.chain([
        &ROOM_MEMBER,
        &MEMBER_STATE,
        &MEMBER,
        &TRIMMED,
        &SEARCH_FILTER,
        &SEGMENT_ACCOUNT,
        &SEGMENT_PROGRESS,
        &KEY_EPOCH,
        &CONVERSATION,
    ]) {
        transaction
            .delete_where(table, "slot = ? AND conversation = ?", key())
            .await?;
    }
    Ok(Removal::Done)
}
