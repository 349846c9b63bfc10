//! An account's conversations, in a form that a caller can cache. Each use compares the cached keys with the
//! stored ones.

use std::collections::HashMap;
use std::sync::Arc;

use sea_orm::QueryResult;
use tim_core::id::{AccountId, ConversationId, DeviceClass, Epoch, MAX_NAME_BYTES, RoomId, Slot};
use tim_core::inbox::Key;
use tim_core::placement;

use crate::sql::entity::{ACCOUNT_CONVERSATION, AccountConversation};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::packed::{Packed, Unpacked, take, take_key};
use crate::sql::param::params;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::roster::{AccountList, CONVERSATION, DEVICE_CLASS, Listed, ListedConversation};

/// A cached list up to this length is read whole, which costs less than a second round trip if it has
/// changed.
const SHORT_ROWS_MAX: usize = 256;
/// The most rows that are read by their keys. If a cached list lacks more, it is read whole.
const MISSING_ROWS_MAX: usize = 256;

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

#[derive(Debug, PartialEq, Eq)]
struct Row {
    conversation: ConversationId,
    row: RowKey,
    is_room: bool,
    /// The length of the peer's or the room's ID.
    name_bytes: u8,
}

const _: () = assert!(MAX_NAME_BYTES <= u8::MAX as usize);

/// The decrypted list of an account, packed because a node keeps one for each session that syncs.
#[derive(Debug, PartialEq, Eq)]
pub struct InboxList {
    /// The hash of the keys of all stored rows, if it is known. A row's key determines its content.
    stored: Option<u64>,
    /// In the order of the conversations' rows, so that reading those visits each index page once.
    rows: Box<[Row]>,
    /// The IDs of the rows' peers and rooms, concatenated.
    names: Box<str>,
    /// The device classes that have logged in.
    classes: Box<[DeviceClass]>,
}

impl InboxList {
    fn new(
        stored: Option<u64>,
        mut conversations: Vec<(InboxKey, ListedConversation)>,
        classes: &[DeviceClass],
    ) -> Self {
        conversations.sort_unstable_by_key(|(key, _)| (key.slot, key.row));
        let mut rows = Vec::with_capacity(conversations.len());
        let mut names = String::new();
        for (key, listed) in &conversations {
            let (is_room, name) = match &listed.what {
                Listed::Direct(peer) => (false, peer.as_str()),
                Listed::Room(room) => (true, room.as_str()),
            };
            names.push_str(name);
            rows.push(Row {
                conversation: key.conversation,
                row: key.row,
                is_room,
                name_bytes: name.len() as u8,
            });
        }
        Self {
            stored,
            rows: rows.into(),
            names: names.as_str().into(),
            classes: classes.into(),
        }
    }

    /// Returns the IDs of the conversations.
    pub fn ids(&self) -> impl ExactSizeIterator<Item = &ConversationId> {
        self.rows.iter().map(|row| &row.conversation)
    }

    /// Returns the IDs whose databases hold the list of `account` and its conversations.
    pub fn placed_ids<'a>(&'a self, account: &'a AccountId) -> impl Iterator<Item = &'a [u8]> {
        std::iter::once(account.as_bytes()).chain(self.ids().map(|id| &id.0[..]))
    }

    /// Returns whether a conversation is in the list.
    #[must_use]
    pub fn contains(&self, key: &InboxKey) -> bool {
        let order = |row: &Row| (placement::slot(&row.conversation.0), row.row);
        self.rows
            .binary_search_by_key(&(key.slot, key.row), order)
            .is_ok()
    }

    /// Unpacks the conversations and the device classes.
    #[must_use]
    pub fn unpack(&self) -> AccountList {
        AccountList {
            conversations: Vec::from_iter(self.conversations().into_iter().map(|(_, listed)| listed)),
            classes: self.classes.to_vec(),
        }
    }

    /// Unpacks all conversations.
    #[must_use]
    pub fn conversations(&self) -> Vec<(InboxKey, ListedConversation)> {
        self.select(&mut |_| true)
    }

    /// Unpacks some conversations.
    pub fn select(
        &self,
        is_wanted: &mut dyn FnMut(&InboxKey) -> bool,
    ) -> Vec<(InboxKey, ListedConversation)> {
        let mut selected = Vec::new();
        let mut names = &*self.names;
        for &Row {
            conversation,
            row,
            is_room,
            name_bytes,
        } in &self.rows
        {
            let (name, rest) = names.split_at(name_bytes.into());
            names = rest;
            let key = InboxKey {
                conversation,
                slot: placement::slot(&conversation.0),
                row,
            };
            if is_wanted(&key) {
                // Each name was valid when it was packed.
                let what = if is_room {
                    RoomId::new(name).map(Listed::Room)
                } else {
                    AccountId::new(name).map(Listed::Direct)
                };
                selected.extend(what.map(|what| (key, ListedConversation { conversation, what })));
            }
        }
        selected
    }

    /// Returns the memory that the list takes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&*self.rows) + self.names.len() + size_of_val(&*self.classes)
    }
}

/// Returns the key for [`crate::inbox::summaries`].
#[must_use]
pub fn key(database: &Database, conversation: ConversationId) -> InboxKey {
    InboxKey {
        conversation,
        slot: placement::slot(&conversation.0),
        row: database.keys().conversation(&conversation),
    }
}

/// Packs a list that another query has read.
#[must_use]
pub fn to_list(database: &Database, list: &AccountList) -> InboxList {
    let keyed = |listed: &ListedConversation| (key(database, listed.conversation), listed.clone());
    InboxList::new(
        None,
        list.conversations.iter().map(keyed).collect(),
        &list.classes,
    )
}

/// Returns an account's current list. `known` is an earlier result for that account, from any database. It is
/// returned if it is still current, and otherwise only the new rows are decrypted. Of a long list, only the
/// keys and the new rows are read.
pub async fn list(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    known: Option<&Arc<InboxList>>,
) -> Result<Arc<InboxList>, StoreError> {
    let error = |error| database.error(error);
    database
        .read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            let engine = database.engine();
            if let Some(known) = known
                && known.rows.len() > SHORT_ROWS_MAX
                && let Some(list) = Box::pin(update(database, transaction, account, known)).await?
            {
                return Ok(list);
            }
            let rows = list_rows(transaction, account, &ROWS.list(engine)).await?;
            let rows = ROWS.read(engine, &rows).map_err(error)?;
            if let Some(known) = known.filter(|known| known.stored == Some(placement::hash(&rows.bytes[0]))) {
                return Ok(Arc::clone(known));
            }
            let list = decrypt_list(database, account, rows, known.map(Arc::as_ref))?;
            Ok(Arc::new(list))
        })
        .await
}

/// Returns the current list from the stored keys and the rows that `known` lacks, or `None` if it must be
/// read whole.
async fn update(
    database: &Database,
    transaction: &Transaction,
    account: &AccountId,
    known: &Arc<InboxList>,
) -> Result<Option<Arc<InboxList>>, StoreError> {
    let error = |error| database.error(error);
    let engine = database.engine();
    let rows = list_rows(transaction, account, &KEYS.list(engine)).await?;
    let [stored] = KEYS.read(engine, &rows).map_err(error)?.bytes;
    if known.stored == Some(placement::hash(&stored)) {
        return Ok(Some(Arc::clone(known)));
    }
    let slot = placement::slot(account.as_bytes());
    let mut list = ListBuilder::new(database, account, Some(known.as_ref()));
    let mut missing = Vec::new();
    let mut keys = &stored[..];
    while !keys.is_empty() {
        let row = take_key(&mut keys).map_err(error)?;
        if !list.add_known(&row) {
            missing.push((slot, list.owner, row));
        }
    }
    if missing.len() > MISSING_ROWS_MAX {
        return Ok(None);
    }
    if !missing.is_empty() {
        let found = transaction.find_all::<AccountConversation>(&missing).await?;
        // A row has been deleted since the keys were read. If it returned, their hash would confirm a list
        // without it.
        if found.len() != missing.len() {
            return Ok(None);
        }
        for ((_, _, row), found) in found {
            list.add_stored(&row, found.listed.into(), found.sealed)?;
        }
    }
    Ok(Some(Arc::new(list.finish(&stored))))
}

fn decrypt_list(
    database: &Database,
    account: &AccountId,
    Unpacked { rows, bytes }: Unpacked<2, 2>,
    known: Option<&InboxList>,
) -> Result<InboxList, StoreError> {
    let error = |error| database.error(error);
    let [stored, sealed] = bytes;
    let mut keys = &stored[..];
    let mut sealed = &sealed[..];
    let mut list = ListBuilder::new(database, account, known);
    for [listed, length] in rows {
        let row = take_key(&mut keys).map_err(error)?;
        let sealed = take(&mut sealed, length).map_err(error)?;
        if !list.add_known(&row) {
            list.add_stored(&row, listed, sealed.to_vec())?;
        }
    }
    Ok(list.finish(&stored))
}

/// Collects a list from an earlier one and from stored rows.
struct ListBuilder<'a> {
    database: &'a Database,
    owner: RowKey,
    /// The conversations of the earlier list that have not been added.
    known: HashMap<RowKey, (InboxKey, ListedConversation)>,
    conversations: Vec<(InboxKey, ListedConversation)>,
    classes: Vec<DeviceClass>,
}

impl<'a> ListBuilder<'a> {
    fn new(database: &'a Database, account: &AccountId, known: Option<&InboxList>) -> Self {
        let known = known.map(InboxList::conversations).unwrap_or_default();
        Self {
            database,
            owner: database.keys().account(account),
            conversations: Vec::with_capacity(known.len()),
            known: known.into_iter().map(|one| (one.0.row, one)).collect(),
            classes: Vec::new(),
        }
    }

    /// Adds a row's conversation if the earlier list has it, and returns whether it does.
    fn add_known(&mut self, row: &RowKey) -> bool {
        let Some(known) = self.known.remove(row) else {
            return false;
        };
        self.conversations.push(known);
        true
    }

    fn add_stored(&mut self, row: &RowKey, listed: i64, sealed: Vec<u8>) -> Result<(), StoreError> {
        let database = self.database;
        let place = Place {
            table: &ACCOUNT_CONVERSATION,
            column: "sealed",
            keys: &[&self.owner, row],
        };
        if listed == i64::from(CONVERSATION) {
            let listed: ListedConversation = database.decrypt(place, sealed)?;
            self.conversations
                .push((key(database, listed.conversation), listed));
        } else if listed == i64::from(DEVICE_CLASS) {
            self.classes.push(database.decrypt(place, sealed)?);
        }
        Ok(())
    }

    /// `stored` holds the keys of all stored rows.
    fn finish(self, stored: &[u8]) -> InboxList {
        InboxList::new(Some(placement::hash(stored)), self.conversations, &self.classes)
    }
}

/// Rows come in index order. In any other order, the list would only be read again.
async fn list_rows(
    transaction: &Transaction,
    account: &AccountId,
    columns: &str,
) -> Result<Vec<QueryResult>, StoreError> {
    let text = format!("SELECT {columns} FROM tim_account_conversation WHERE slot = ? AND account = ?");
    let slot = placement::slot(account.as_bytes());
    let owner = transaction.database.keys().account(account).to_vec();
    let values = params![slot, owner];
    transaction
        .rows(ACCOUNT_CONVERSATION.select(), &text, values)
        .await
}
