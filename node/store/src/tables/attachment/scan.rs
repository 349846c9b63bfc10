//! The queries that find attachments to delete or to copy.

use sea_orm::QueryResult;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, ConversationId, Epoch, MessageKey, Seq, Slot};
use tim_core::placement::SLOT_COUNT;

use super::{Attachment, COLUMNS, Carrier, FIRST_SETTLED_VERSION, Key, attachment_key, attachment_of};
use crate::sql::column::Sealed;
use crate::sql::dsn::Engine;
use crate::sql::entity::{self, ATTACHMENT, MESSAGE};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log;
use crate::sql::param::params;
use crate::sql::rows::{Behind, SlotRange, condition};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::message;

const PAGE_ROWS: usize = 100;

/// Where the next page of a scan begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScanCursor(Key);

impl ScanCursor {
    /// Returns the position before a slot's records.
    #[must_use]
    pub fn before(slot: Slot) -> Self {
        Self(Key {
            slot: slot.0.cast_signed(),
            account: RowKey::default(),
            attachment: RowKey::default(),
        })
    }

    /// Returns the slot in which the next page begins.
    #[must_use]
    pub fn slot(&self) -> Slot {
        Slot(self.0.slot.cast_unsigned())
    }

    /// Encodes it for another data centre.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        [
            &self.0.slot.to_be_bytes()[..],
            &self.0.account,
            &self.0.attachment,
        ]
        .concat()
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (slot, keys) = bytes.split_first_chunk()?;
        let (account, attachment) = keys.split_first_chunk()?;
        let cursor = Self(Key {
            slot: i32::from_be_bytes(*slot),
            account: *account,
            attachment: attachment.try_into().ok()?,
        });
        (cursor.slot().0 < SLOT_COUNT).then_some(cursor)
    }
}

/// The state of a submitted message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MessageState {
    /// It was refused, is still in flight, or was removed by retention.
    Absent,
    /// It was revoked, burnt or deleted.
    Erased,
    /// It is stored with its content.
    Live,
}

/// Returns a page of this database's records, and the cursor for the next one. It ignores fences, so it may
/// return stale copies from a moving range; [`crate::attachment::replace`] rejects those.
pub async fn scan(
    database: &Database,
    after: Option<ScanCursor>,
) -> Result<(Vec<Attachment>, Option<ScanCursor>), StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            attachment_page(database, transaction, after, Slot(SLOT_COUNT)).await
        })
        .await
}

/// Returns a page of the records in the cursor's range, and the cursor for the next one, which may be in the
/// next range. It takes the fence, so a range that has moved away never appears empty.
pub async fn list(
    database: &Database,
    epoch: Epoch,
    after: ScanCursor,
) -> Result<(Vec<Attachment>, Option<ScanCursor>), StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let range = transaction.admit_range(after.slot(), Slot(SLOT_COUNT), epoch);
            let until = range.await?.until;
            let (records, next) = attachment_page(database, transaction, Some(after), until).await?;
            let next_range = (until.0 < SLOT_COUNT).then(|| ScanCursor::before(until));
            Ok((records, next.or(next_range)))
        })
        .await
}

async fn attachment_page(
    database: &Database,
    transaction: &Transaction,
    after: Option<ScanCursor>,
    until: Slot,
) -> Result<(Vec<Attachment>, Option<ScanCursor>), StoreError> {
    let all = SlotRange { from: Slot(0), until };
    let behind = Behind::key::<entity::Attachment>(after.map(|cursor| cursor.0.primary()));
    let (condition, values) = condition(database.engine(), &ATTACHMENT, all, &behind);
    let text = format!(
        "SELECT {COLUMNS}, slot FROM tim_attachment WHERE {condition} \
         ORDER BY slot, account, attachment LIMIT {PAGE_ROWS}"
    );
    let rows = transaction.rows(ATTACHMENT.select(), &text, values).await?;
    let last = rows.get(PAGE_ROWS - 1).map(|row| database.decode(row));
    let cursor = |(account, attachment, _, _, slot): (_, _, Sealed, i64, _)| {
        ScanCursor(Key {
            slot,
            account,
            attachment,
        })
    };
    Ok((readable(database, &rows), last.transpose()?.map(cursor)))
}

/// Returns an account's uploads that have not been sent.
pub async fn pending(
    database: &Database,
    epoch: Epoch,
    owner: &AccountId,
) -> Result<Vec<Attachment>, StoreError> {
    let key = attachment_key(database, owner, MessageKey::default());
    database
        .read(async |transaction| {
            transaction
                .admit_one(owner.as_bytes(), epoch, Access::Read)
                .await?;
            let text = format!(
                "SELECT {COLUMNS} FROM tim_attachment WHERE slot = ? AND account = ? \
                 AND version < {FIRST_SETTLED_VERSION} LIMIT {PAGE_ROWS}"
            );
            let values = params![key.slot, key.account];
            let rows = transaction.rows(ATTACHMENT.select(), &text, values).await?;
            Ok(readable(database, &rows))
        })
        .await
}

/// Returns a page of an account's records, and the value of `after` for the next one.
pub async fn owned_by(
    database: &Database,
    epoch: Epoch,
    owner: &AccountId,
    after: Option<[u8; 16]>,
) -> Result<(Vec<Attachment>, Option<[u8; 16]>), StoreError> {
    let key = Key {
        attachment: after.unwrap_or_default(),
        ..attachment_key(database, owner, MessageKey::default())
    };
    database
        .read(async |transaction| {
            transaction
                .admit_one(owner.as_bytes(), epoch, Access::Read)
                .await?;
            let text = format!(
                "SELECT {COLUMNS} FROM tim_attachment WHERE slot = ? AND account = ? AND attachment > ? \
                 ORDER BY attachment LIMIT {PAGE_ROWS}"
            );
            let rows = transaction.rows(ATTACHMENT.select(), &text, key.values()).await?;
            let last = rows.get(PAGE_ROWS - 1).map(|row| database.decode(row));
            let next = last.transpose()?.map(|(_, key): (RowKey, RowKey)| key);
            Ok((readable(database, &rows), next))
        })
        .await
}

/// Looks up the entry of a message that was submitted with an attachment.
pub async fn message_state(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    carrier: Carrier,
) -> Result<MessageState, StoreError> {
    Ok(find_carrier(database, epoch, conversation, carrier).await?.0)
}

/// As [`message_state`], with the entry's position. That is 0 if the message is absent.
pub async fn find_carrier(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    carrier: Carrier,
) -> Result<(MessageState, Seq), StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            let key = database.keys().conversation(conversation);
            let mut values = params![key, carrier.key.0];
            // Except on MySQL, a message is indexed either by its key or by its client key, which begins with
            // the client's ID.
            let index = match (database.engine(), carrier.client_id) {
                (Engine::MySql, _) => "",
                (_, None) => " AND client_key IS NULL",
                (_, Some(id)) => {
                    values.extend([[0; 8], [0xff; 8]].map(|rest| [id.to_be_bytes(), rest].concat().into()));
                    " AND client_key BETWEEN ? AND ?"
                }
            };
            let text =
                format!("SELECT kind, seq FROM tim_message WHERE conversation = ? AND message = ?{index}");
            let mut row: Option<(i16, Seq)> = transaction.first(MESSAGE.select(), &text, values).await?;
            if row.is_none() {
                let wanted = [(database.key_of(conversation), carrier.key.0)];
                let packed = log::packed_by_key(transaction, &wanted).await?.pop().flatten();
                row = packed.map(|entry| (entry.code, entry.seq));
            }
            Ok(match row {
                None => (MessageState::Absent, Seq(0)),
                Some((kind, seq)) if kind == EntryKind::Tombstone.to_code() => (MessageState::Erased, seq),
                Some((_, seq)) => (MessageState::Live, seq),
            })
        })
        .await
}

/// Returns the entry at a position in a conversation's log, which may be a tombstone.
pub async fn entry_at(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    seq: Seq,
) -> Result<Option<Entry>, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            message::entry_at(transaction, conversation, seq).await
        })
        .await
}

/// Skips rows that cannot be decrypted, so that one of them does not stop every scan.
fn readable(database: &Database, rows: &[QueryResult]) -> Vec<Attachment> {
    let read = |row| {
        let warn = |error: &StoreError| {
            tracing::warn!(
                code = error.cause().code,
                "skipping an attachment: {}",
                error.report()
            );
        };
        attachment_of(database, row).inspect_err(warn).ok()
    };
    rows.iter().filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn cursor_is_decoded_only_from_its_own_encoding(slot in 0..2 * SLOT_COUNT, keys in prop::collection::vec(any::<u8>(), 30..35)) {
            let bytes = [&slot.to_be_bytes()[..], &keys].concat();
            let is_valid = slot < SLOT_COUNT && keys.len() == 32;
            let encoded = ScanCursor::decode(&bytes).map(|cursor| cursor.encode());
            prop_assert_eq!(encoded, is_valid.then_some(bytes));
        }
    }
}
