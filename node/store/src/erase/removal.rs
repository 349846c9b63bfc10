//! Deletes rows, unless a repartition is copying their range.

use tim_core::id::{AccountId, ConversationId, Epoch, Seq, Slot};
use tim_core::placement;

use crate::entity::{
    self, ACCOUNT, ACCOUNT_BLOCK, ACCOUNT_CONVERSATION, ACCOUNT_DELETION, ACCOUNT_KEYS, CONVERSATION,
    KEY_EPOCH, LOGGED_RECORD, MEMBER, MEMBER_STATE, MESSAGE, OWED, PUSH, REMOTE_USAGE, REPLICA, REPORT, ROOM,
    ROOM_MEMBER, SEGMENT_ACCOUNT, SEGMENT_PROGRESS, TRIMMED,
};
use crate::erase::DeletedId;
use crate::error::StoreError;
use crate::fence::{Access, FenceState};
use crate::roster::{DEVICE_CLASS, DEVICES};
use crate::schema::LANE;
use crate::store::Database;
use crate::transaction::Transaction;

/// Most entries that one step removes.
const PAGE_ENTRIES: u32 = 500;

/// The result of a step that deletes rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// All rows are deleted.
    Done,
    /// One page is deleted. There may be more.
    Some,
    /// A repartition is copying the range. Retry later.
    Copying,
}

impl Database {
    /// Removes the cursors, member state and room membership that an account has in a conversation. Safe to repeat.
    pub async fn remove_traces(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        account: &AccountId,
    ) -> Result<Removal, StoreError> {
        let key = &self.keys().account(account);
        self.transact(Access::Write, async |transaction| {
            if !transaction.may_remove(&conversation.0, epoch).await? {
                return Ok(Removal::Copying);
            }
            for table in [&MEMBER, &MEMBER_STATE, &ROOM_MEMBER] {
                let text = format!(
                    "DELETE FROM {} WHERE slot = ? AND conversation = ? AND account = ?",
                    table.name
                );
                let mut values = transaction.conversation_key(conversation);
                values.push(key.to_vec().into());
                let deleted = transaction.run(table.delete(), &text, values).await?;
                if deleted > 0 && table.code == ROOM_MEMBER.code {
                    transaction
                        .written
                        .report(&[])
                        .add_delivery(*conversation, Seq(0), [account]);
                }
            }
            Ok(Removal::Done)
        })
        .await
    }

    /// Removes a conversation from an account's list. Safe to repeat.
    pub async fn remove_listing(
        &self,
        epoch: Epoch,
        account: &AccountId,
        conversation: &ConversationId,
    ) -> Result<Removal, StoreError> {
        let keys = self.keys();
        let (owner, listed) = (&keys.account(account), &keys.conversation(conversation));
        self.transact(Access::Write, async |transaction| {
            if !transaction.may_remove(account.as_bytes(), epoch).await? {
                return Ok(Removal::Copying);
            }
            let key = (placement::slot(account.as_bytes()), *owner, *listed);
            transaction
                .delete_by_key::<entity::AccountConversation>(key)
                .await?;
            Ok(Removal::Done)
        })
        .await
    }

    /// Removes a whole conversation, a page at a time. Of rooms, it removes only those between addresses. Safe to
    /// repeat.
    pub async fn remove_conversation(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
    ) -> Result<Removal, StoreError> {
        self.transact(Access::Write, async |transaction| {
            if !transaction.may_remove(&conversation.0, epoch).await? {
                return Ok(Removal::Copying);
            }
            transaction.remove_conversation(conversation).await
        })
        .await
    }

    /// Removes the devices, push registrations and reports of an address whose hosting has ended. Safe to repeat.
    pub async fn remove_devices(&self, epoch: Epoch, account: &AccountId) -> Result<Removal, StoreError> {
        let key = &self.keys().account(account);
        self.transact(Access::Write, async |transaction| {
            if !transaction.may_remove(account.as_bytes(), epoch).await? {
                return Ok(Removal::Copying);
            }
            let devices = format!(" AND listed IN ({DEVICE_CLASS}, {DEVICES})");
            for (table, only) in [
                (&ACCOUNT_CONVERSATION, devices.as_str()),
                (&PUSH, ""),
                (&REPORT, ""),
            ] {
                let text = format!("DELETE FROM {} WHERE slot = ? AND account = ?{only}", table.name);
                let values = vec![slot_of(account.as_bytes()).into(), key.to_vec().into()];
                transaction.run(table.delete(), &text, values).await?;
            }
            Ok(Removal::Done)
        })
        .await
    }

    /// Removes an account's remaining rows and its deletion task. Safe to repeat.
    pub async fn finish_deletion(
        &self,
        epoch: Epoch,
        account: &AccountId,
        id: DeletedId,
    ) -> Result<Removal, StoreError> {
        let key = &self.keys().account(account);
        self.transact(Access::Write, async |transaction| {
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
                let text = format!("DELETE FROM {} WHERE slot = ? AND account = ?", table.name);
                let values = vec![slot_of(account.as_bytes()).into(), key.to_vec().into()];
                transaction.run(table.delete(), &text, values).await?;
            }
            transaction.delete_counter(account).await?;
            transaction
                .delete_indexed(vec![slot_of(account.as_bytes()).into(), key.to_vec().into()])
                .await?;
            if id == DeletedId::Free {
                let text =
                    "DELETE FROM tim_account WHERE slot = ? AND account = ? AND LENGTH(credential) = 0";
                let values = vec![slot_of(account.as_bytes()).into(), key.to_vec().into()];
                transaction.run(ACCOUNT.delete(), text, values).await?;
            }
            Ok(Removal::Done)
        })
        .await
    }
}

fn slot_of(id: &[u8]) -> i32 {
    placement::slot(id).0 as i32
}

impl Transaction {
    /// Takes the fence of an ID for writing, and returns whether rows of its range may be deleted.
    pub(crate) async fn may_remove(&mut self, id: &[u8], epoch: Epoch) -> Result<bool, StoreError> {
        self.admit_one(id, epoch, Access::Write).await?;
        Ok(self.is_quiet(placement::slot(id)))
    }

    /// Returns whether no repartition is in progress in a slot's range, whose fence must be held.
    pub(crate) fn is_quiet(&self, slot: Slot) -> bool {
        let fence = self.fences.iter().find(|fence| fence.covers(slot));
        fence.is_some_and(|fence| fence.state == FenceState::Open && !fence.copying)
    }

    async fn remove_conversation(&self, conversation: &ConversationId) -> Result<Removal, StoreError> {
        // A concurrent writer waits for this lock, and then finds no row.
        let Some((state, _)) = self.lock_conversation(conversation).await? else {
            return Ok(Removal::Done);
        };
        let is_signed = state.replica.as_ref().is_some_and(|replica| replica.is_signed);
        // A signed log has more events than entries.
        if is_signed
            && self
                .delete_oldest_events(self.database.key_of(conversation), PAGE_ENTRIES)
                .await?
        {
            return Ok(Removal::Some);
        }
        let key = || self.conversation_key(conversation);
        let text = format!(
            "SELECT MAX(seq) FROM (SELECT seq FROM tim_message WHERE slot = ? AND conversation = ? AND lane = {LANE} \
             ORDER BY seq LIMIT {PAGE_ENTRIES}) oldest"
        );
        let last: Option<Option<i64>> = self.first(MESSAGE.select(), &text, key()).await?;
        if let Some(last) = last.flatten() {
            self.delete_entries(conversation, last).await?;
            let slot = placement::slot(&conversation.0);
            let key = self.database.keys().conversation(conversation);
            self.delete_annotations(slot, &key, last).await?;
            if state.replica.is_some() {
                self.delete_events(slot, &key, last).await?;
            }
            return Ok(Removal::Some);
        }
        if is_signed && self.delete_signed_events(conversation).await? == Removal::Some {
            return Ok(Removal::Some);
        }
        if state.key_epoch != 0 {
            let of = (
                placement::slot(&conversation.0),
                self.database.keys().conversation(conversation),
            );
            if self.delete_grants(of, "1 = 1", Vec::new()).await? == Removal::Some {
                return Ok(Removal::Some);
            }
        }
        if state.replica.is_some() {
            for (table, column) in [
                (&REPLICA, "conversation"),
                (&OWED, "subject"),
                (&REMOTE_USAGE, "subject"),
            ] {
                let text = format!("DELETE FROM {} WHERE slot = ? AND {column} = ?", table.name);
                self.run(table.delete(), &text, key()).await?;
            }
        }
        self.delete_erasure_marker(conversation).await?;
        if is_signed {
            self.delete_indexed(key()).await?;
        }
        let of_addresses = [&LOGGED_RECORD, &ROOM].into_iter().filter(|_| is_signed);
        for table in of_addresses.chain([
            &ROOM_MEMBER,
            &MEMBER,
            &MEMBER_STATE,
            &TRIMMED,
            &SEGMENT_ACCOUNT,
            &SEGMENT_PROGRESS,
            &KEY_EPOCH,
            &CONVERSATION,
        ]) {
            let text = format!("DELETE FROM {} WHERE slot = ? AND conversation = ?", table.name);
            self.run(table.delete(), &text, key()).await?;
        }
        Ok(Removal::Done)
    }

    /// Deletes the entries up to a position, and returns their number.
    pub(crate) async fn delete_entries(
        &self,
        conversation: &ConversationId,
        up_to: i64,
    ) -> Result<u64, StoreError> {
        let text = format!(
            "DELETE FROM tim_message WHERE slot = ? AND conversation = ? AND lane = {LANE} AND seq <= ?"
        );
        let mut values = self.conversation_key(conversation);
        values.push(up_to.into());
        self.run(MESSAGE.delete(), &text, values).await
    }
}
