//! Finds the conversations that changed since a time, and their accounts. The repair after a rewind checks
//! those.

use std::collections::BTreeSet;

use tim_core::conversation::{Entry, RoomMember};
use tim_core::id::{AccountId, Epoch, Seq, Slot};
use tim_core::placement;

use crate::sql::entity::{self, CONVERSATION, ROOM_MEMBER};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Content, Piece};
use crate::sql::param::params;
use crate::sql::read;
use crate::sql::rows::{Behind, SlotRange};
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::room;
use crate::tables::roster::{Listed, ListedConversation};

/// A page ends once it has this many changed conversations.
const CHANGED_MAX: usize = 64;
/// A page also ends once it has this many accounts.
const ACCOUNTS_MAX: usize = 4_096;
/// A direct conversation's row does not name its accounts. This many of its oldest entries are searched for
/// them.
const ENTRIES_MAX: usize = 64;
const ENTRIES_PER_QUERY: usize = 2;

/// Where the next page of a scan begins.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ScanPosition {
    slot: Slot,
    behind: Behind,
}

impl ScanPosition {
    /// Returns the position before a slot's first conversation.
    #[must_use]
    pub fn at(slot: Slot) -> Self {
        let behind = Behind::default();
        Self { slot, behind }
    }

    #[must_use]
    pub fn slot(&self) -> Slot {
        self.slot
    }
}

/// An account's part in a conversation that has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedConversation {
    pub account: AccountId,
    /// The entry that its list should have; `None` for its conversation with the system.
    pub listed: Option<ListedConversation>,
}

/// One page of a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScannedPage {
    pub found: Vec<ChangedConversation>,
    /// The number of conversations whose accounts are unknown, because their rows are damaged or name none.
    pub unidentified: u64,
    /// After a range's last page, the first slot of the next range.
    pub next: ScanPosition,
}

/// Returns the account to which an entry is addressed. The store does not know the format of bodies.
type Addressee = fn(&Entry) -> Option<AccountId>;

/// Returns the next page of the conversations that have an entry from `since_ns` on.
pub async fn changed_conversations(
    database: &Database,
    epoch: Epoch,
    position: &ScanPosition,
    since_ns: i64,
    addressee: Addressee,
) -> Result<ScannedPage, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            if let Some(Err(refused)) = transaction
                .admit(&[(position.slot, epoch)], Access::Read)
                .await?
                .pop()
            {
                return Err(StoreError::FenceRefused {
                    database: database.name().clone(),
                    slot: position.slot,
                    refused,
                });
            }
            changed_conversations_in(transaction, position, since_ns, addressee).await
        })
        .await
}

#[tim_macros::boxed]
async fn changed_conversations_in(
    transaction: &Transaction,
    position: &ScanPosition,
    since_ns: i64,
    addressee: Addressee,
) -> Result<ScannedPage, StoreError> {
    let from = position.slot;
    let until = transaction.held_fence(from).map_or(from, |fence| fence.to);
    let piece = transaction
        .read_piece(&CONVERSATION, SlotRange { from, until }, &position.behind)
        .await?;
    let rows: Vec<entity::Conversation> = transaction.database.models(piece.rows)?;
    let after = |row: &entity::Conversation| ScanPosition {
        slot: row.slot.0,
        behind: Behind::key::<entity::Conversation>(Some((row.slot.0, row.conversation.0))),
    };
    let mut page = ScannedPage {
        found: Vec::new(),
        unidentified: 0,
        next: rows
            .last()
            .filter(|_| !piece.last)
            .map_or(ScanPosition::at(until), after),
    };
    let changed = rows.iter().filter(|row| row.last_timestamp_ns >= since_ns);
    for (count, row) in (1..).zip(changed) {
        match accounts_of(transaction, row, addressee).await {
            Ok(Some(found)) => page.found.extend(found),
            Ok(None) | Err(StoreError::DamagedRow { .. } | StoreError::RowTooNew { .. }) => {
                page.unidentified += 1
            }
            Err(error) => return Err(error),
        }
        if count == CHANGED_MAX || page.found.len() >= ACCOUNTS_MAX {
            page.next = after(row);
            break;
        }
    }
    Ok(page)
}

async fn accounts_of(
    transaction: &Transaction,
    row: &entity::Conversation,
    addressee: Addressee,
) -> Result<Option<Vec<ChangedConversation>>, StoreError> {
    let Slot(slot) = row.slot.0;
    let key = row.conversation.0;
    let slot = i64::from(slot);
    let head = Seq(row.head.unsigned_abs());
    let members = all_members(transaction, slot, &key).await?;
    let relations = read::decode_relations(row.relations);
    if !matches!(relations, Ok(None)) {
        let mut found = accounts_of_chat(transaction, slot, &key, addressee).await?;
        // These rows hide a conversation from the next owner of an ID.
        let is_hidden = |account: &AccountId| {
            members
                .iter()
                .any(|one| one.account == *account && one.windows.floor() >= head)
        };
        found
            .iter_mut()
            .for_each(|found| found.retain(|one| !is_hidden(&one.account)));
        return Ok(found);
    }
    let mut keys = KeyRows::new();
    keys.row().number(0).number(slot).bytes(&key);
    let Some((_, room)) = room::find_by(transaction, keys, |_| key).await?.pop() else {
        return Ok(None);
    };
    let listed = ListedConversation {
        conversation: placement::room_conversation(&room.id),
        what: Listed::Room(room.id),
    };
    let related = members
        .into_iter()
        .filter(|one| *one != RoomMember::non_member(one.account.clone()));
    let found = related.map(|member| ChangedConversation {
        account: member.account,
        listed: Some(listed.clone()),
    });
    Ok(Some(found.collect()))
}

async fn all_members(
    transaction: &Transaction,
    slot: i64,
    key: &RowKey,
) -> Result<Vec<RoomMember>, StoreError> {
    let text = "SELECT account, standing, sealed FROM tim_room_member WHERE slot = ? AND conversation = ?";
    let values = params![slot as i32, key];
    let rows = transaction.rows(ROOM_MEMBER.select(), text, values).await?;
    Ok(rows
        .iter()
        .filter_map(|row| {
            room::decode_member(&transaction.database, key, transaction.database.decode(row).ok()?).ok()
        })
        .collect())
}

/// Tries the senders and addressees of the oldest entries, until some of them yield the conversation's key.
async fn accounts_of_chat(
    transaction: &Transaction,
    slot: i64,
    key: &RowKey,
    addressee: Addressee,
) -> Result<Option<Vec<ChangedConversation>>, StoreError> {
    let database = &transaction.database;
    let mut named = BTreeSet::new();
    let mut after = Seq(0);
    for _ in 0..ENTRIES_MAX / ENTRIES_PER_QUERY {
        let of = (Slot(slot as u32), *key);
        let piece = Piece::all_after(after);
        let rows = log::list(transaction, of, piece, ENTRIES_PER_QUERY as u32, Content::All).await?;
        let is_last = rows.len() < ENTRIES_PER_QUERY;
        for row in rows {
            after = row.seq;
            if let Some(Ok(entry)) = row.small.map(|stored| database.decrypt_entry(key, stored)) {
                named.extend(addressee(&entry).into_iter().chain([entry.sender]));
            }
        }
        let found = chat_among(database, &named, key);
        if found.is_some() || is_last {
            return Ok(found);
        }
    }
    Ok(None)
}

fn chat_among(
    database: &Database,
    named: &BTreeSet<AccountId>,
    key: &RowKey,
) -> Option<Vec<ChangedConversation>> {
    for one in named {
        if database.keys().conversation(&placement::system_conversation(one)) == *key {
            let account = one.clone();
            let listed = None;
            return Some(vec![ChangedConversation { account, listed }]);
        }
        for other in named.range(one..) {
            let conversation = placement::direct_conversation(one, other);
            if database.keys().conversation(&conversation) == *key {
                let side = |(account, peer): (&AccountId, &AccountId)| ChangedConversation {
                    account: account.clone(),
                    listed: Some(ListedConversation {
                        conversation,
                        what: Listed::Direct(peer.clone()),
                    }),
                };
                return Some([(one, other), (other, one)].map(side).into());
            }
        }
    }
    None
}
