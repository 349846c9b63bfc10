//! Counts what one account has stored in a conversation. Senders are encrypted, so it reads everybody's rows. A damaged row is free.

use std::collections::BTreeSet;

use sea_orm::Value;
use tim_core::budget::{ROW_BYTES, entry_bytes};
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, Epoch, Seq};
use tim_federation::{Address, Body};

use crate::entity::{self, GRANT, ROOM};
use crate::entry::StoredEntry;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::replication::rows::signed;
use crate::schema::LANE;
use crate::store::Database;
use crate::transaction::Transaction;

/// Where the next page of a count begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CountPosition {
    /// After this entry.
    Entries(Seq),
    /// After this signed event. Only addresses have any.
    Events(Option<[u8; 16]>),
}

impl CountPosition {
    pub const START: Self = Self::Entries(Seq(0));
}

/// The bytes of a page, and the position of the next.
type Counted = (u64, Option<CountPosition>);

impl Database {
    /// Returns the bytes that an account pays for in one page of a conversation, and the position of the next page.
    pub async fn count_storage(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        account: &AccountId,
        position: CountPosition,
    ) -> Result<(u64, Option<CountPosition>), StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            transaction.order_by_index().await?;
            match position {
                CountPosition::Entries(after) => {
                    transaction.count_entries(conversation, account, after).await
                }
                CountPosition::Events(after) => transaction.count_signed(conversation, account, after).await,
            }
        })
        .await
    }

    fn counted_entry(&self, conversation: &RowKey, row: &entity::Message) -> Option<Entry> {
        let stored = StoredEntry {
            seq: seq_of(row),
            key: row.message.0,
            code: row.kind,
            timestamp_ns: 0,
            sealed: row.sealed.clone(),
        };
        self.decrypt_entry(conversation, stored).ok()
    }
}

fn seq_of(row: &entity::Message) -> Seq {
    Seq(row.seq.unsigned_abs())
}

impl Transaction {
    async fn count_entries(
        &self,
        conversation: &ConversationId,
        account: &AccountId,
        after: Seq,
    ) -> Result<Counted, StoreError> {
        let key = self.database.keys().conversation(conversation);
        let mut values = self.conversation_key(conversation);
        values.push(signed(after.0).into());
        let condition = format!("slot = ? AND conversation = ? AND lane = {LANE} AND seq > ?");
        let piece = self.find_piece(&condition, "seq", values).await?;
        let (mut bytes, mut silent) = (0, BTreeSet::new());
        for row in &piece.rows {
            let entry = self.database.counted_entry(&key, row);
            if let Some(entry) = entry.filter(|entry| entry.sender == *account) {
                bytes += entry_bytes(entry.kind, row.sealed.len() as u64);
                if !entry.kind.has_content() {
                    silent.insert(entry.seq.0);
                }
            }
        }
        // The first entry of a room creates it. Its founder does not pay, because a member can become that without consent.
        if silent.contains(&1) {
            let length = self.as_integer("LENGTH(sealed)");
            let text = format!("SELECT {length} FROM tim_room WHERE slot = ? AND conversation = ?");
            bytes += self
                .number(&ROOM, &text, self.conversation_key(conversation))
                .await?;
        }
        bytes += self.count_key_material(&key, &silent).await?;
        let next = match piece.rows.last().filter(|_| !piece.last) {
            Some(row) => Some(CountPosition::Entries(seq_of(row))),
            None => Address::of(account).map(|_| CountPosition::Events(None)),
        };
        Ok((bytes, next))
    }

    /// Counts the rows that these entries have brought. The sender in a row may be another account, whose session was passed on.
    async fn count_key_material(
        &self,
        conversation: &RowKey,
        entries: &BTreeSet<u64>,
    ) -> Result<u64, StoreError> {
        let (Some(&first), Some(&last)) = (entries.first(), entries.last()) else {
            return Ok(0);
        };
        let sum = self.as_integer(&format!("SUM(LENGTH(sealed)) + {ROW_BYTES} * COUNT(*)"));
        let text = format!(
            "SELECT seq, {sum} FROM tim_grant WHERE conversation = ? AND seq >= ? AND seq <= ? GROUP BY seq"
        );
        let values: Vec<Value> = vec![
            conversation.to_vec().into(),
            signed(first).into(),
            signed(last).into(),
        ];
        let sums: Vec<(u64, u64)> = self.query(GRANT.select(), &text, values).await?;
        let brought = sums.iter().filter(|(seq, _)| entries.contains(seq));
        Ok(brought.map(|(_, bytes)| bytes).sum())
    }

    /// Counts the signed copies of an address's content. They include replaced edits.
    async fn count_signed(
        &self,
        conversation: &ConversationId,
        account: &AccountId,
        after: Option<RowKey>,
    ) -> Result<Counted, StoreError> {
        let mut values = self.conversation_key(conversation);
        values.push(after.map_or_else(Vec::new, |key| key.to_vec()).into());
        let condition = "slot = ? AND conversation = ? AND event > ?";
        let piece = self.find_piece(condition, "event", values).await?;
        let (address, mut bytes) = (Address::of(account), 0);
        for row in &piece.rows {
            if let Ok(event) = self.database.signed_row(row)
                && let Body::Present(body) = &event.transfer.body
                && let Ok(header) = event.transfer.stored_header()
                && Some(header.sender) == address
            {
                bytes += body.len() as u64;
            }
        }
        let last = piece.rows.last().filter(|_| !piece.last);
        let next = last.map(|row| CountPosition::Events(Some(row.event.0)));
        Ok((bytes, next))
    }
}
