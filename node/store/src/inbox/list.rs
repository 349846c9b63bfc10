//! An account's conversations, in a form that a caller can cache. Each use compares the cached keys with the stored ones.

use std::collections::HashMap;
use std::sync::Arc;

use sea_orm::{QueryResult, Value};
use tim_core::id::{AccountId, ConversationId, Epoch, Slot};
use tim_core::inbox::Key;
use tim_core::placement;

use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::roster::{CONVERSATION, ListedConversation};
use crate::schema::{ACCOUNT_CONVERSATION, KEY_BYTES};
use crate::seal::Place;
use crate::sql::packed::{Packed, Unpacked, take, take_key};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// The index alone answers this, because it includes the rows that are not conversations.
const KEYS: Packed<0, 1> = Packed {
    numbers: [],
    bytes: ["conversation"],
};
const ROWS: Packed<2, 2> = Packed {
    numbers: ["listed", "LENGTH(sealed)"],
    bytes: ["conversation", "sealed"],
};

/// A conversation and the key of its rows, which is the same in every database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InboxKey {
    pub conversation: ConversationId,
    pub slot: Slot,
    pub(super) row: RowKey,
}

impl InboxKey {
    /// Returns the conversation's key in the list.
    #[must_use]
    pub fn key(&self) -> Key {
        Key(std::array::from_fn(|index| self.row[index]))
    }
}

/// The decrypted list of an account. A row's key determines its content, so equal keys mean an equal list.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct InboxList {
    /// The keys of all rows, as they were read.
    stored: Vec<u8>,
    conversations: Vec<(InboxKey, ListedConversation)>,
}

impl InboxList {
    /// Returns the conversations in the order of their rows, so that reading those visits each index page once.
    #[must_use]
    pub fn conversations(&self) -> &[(InboxKey, ListedConversation)] {
        &self.conversations
    }

    /// Returns the number of stored rows, including those of devices. The list's memory is proportional to it.
    #[must_use]
    pub fn row_count(&self) -> usize {
        self.stored.len() / KEY_BYTES
    }
}

impl Database {
    /// Returns the key for [`Self::inbox_summaries`].
    #[must_use]
    pub fn inbox_key(&self, conversation: ConversationId) -> InboxKey {
        InboxKey {
            conversation,
            slot: placement::slot(&conversation.0),
            row: self.keys().conversation(&conversation),
        }
    }

    /// Returns an account's current list. `known` is an earlier result for that account, from any database. It is returned if
    /// it is still current, and otherwise only the new rows are decrypted.
    pub async fn inbox_list(
        &self,
        epoch: Epoch,
        account: &AccountId,
        known: Option<&Arc<InboxList>>,
    ) -> Result<Arc<InboxList>, StoreError> {
        let error = |error| self.error(error);
        self.read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            let engine = self.engine();
            if let Some(known) = known {
                let rows = transaction.list_rows(account, &KEYS.list(engine)).await?;
                let [stored] = KEYS.read(engine, &rows).map_err(error)?.bytes;
                if stored == known.stored {
                    return Ok(Arc::clone(known));
                }
            }
            let rows = transaction.list_rows(account, &ROWS.list(engine)).await?;
            let rows = ROWS.read(engine, &rows).map_err(error)?;
            let known = known.map(|known| known.conversations()).unwrap_or_default();
            let list = self.decrypt_list(account, rows, known)?;
            Ok(Arc::new(list))
        })
        .await
    }

    fn decrypt_list(
        &self,
        account: &AccountId,
        Unpacked { rows, bytes }: Unpacked<2, 2>,
        known: &[(InboxKey, ListedConversation)],
    ) -> Result<InboxList, StoreError> {
        let (owner, error) = (self.keys().account(account), |error| self.error(error));
        let known: HashMap<RowKey, _> = known.iter().map(|one| (one.0.row, one)).collect();
        let [stored, sealed] = bytes;
        let (mut keys, mut sealed) = (&stored[..], &sealed[..]);
        let mut conversations = Vec::with_capacity(rows.len());
        for [listed, length] in rows {
            let row = take_key(&mut keys).map_err(error)?;
            let sealed = take(&mut sealed, length).map_err(error)?;
            if let Some(&one) = known.get(&row) {
                conversations.push(one.clone());
            } else if listed == CONVERSATION {
                let place = Place {
                    table: &ACCOUNT_CONVERSATION,
                    column: "sealed",
                    keys: &[&owner, &row],
                };
                let listed: ListedConversation = self.decrypt(place, sealed.to_vec())?;
                conversations.push((self.inbox_key(listed.conversation), listed));
            }
        }
        conversations.sort_unstable_by_key(|(key, _)| (key.slot, key.row));
        Ok(InboxList {
            stored,
            conversations,
        })
    }
}

impl Transaction {
    /// Rows come in index order. In any other order, the list would only be read again.
    async fn list_rows(&self, account: &AccountId, columns: &str) -> Result<Vec<QueryResult>, StoreError> {
        let text = format!("SELECT {columns} FROM tim_account_conversation WHERE slot = ? AND account = ?");
        let slot = placement::slot(account.as_bytes()).0.cast_signed();
        let owner = self.database.keys().account(account).to_vec();
        let values = vec![Value::from(slot), Value::from(owner)];
        self.rows(summary("SELECT", ACCOUNT_CONVERSATION.name), &text, values)
            .await
    }
}
