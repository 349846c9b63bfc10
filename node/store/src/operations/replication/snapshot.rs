//! The row-level copy that fills a joining data centre.
//!
//! The source keeps no state: it answers a [`Position`] with a [`Page`] that names the next position. Each
//! page is read from one database snapshot and lies within one range of both partition maps. Encrypted values
//! travel decrypted, because each data centre rotates its storage key on its own.
//!
//! Accounts are copied first, so the copy includes the task of every deletion that may not have reached all
//! conversations. A page holds as many whole conversations as fit. A conversation that fits in no page is
//! copied in the parts of `Part`.

mod checkpoint;
mod read;
mod write;

use serde::{Deserialize, Serialize};
use tim_core::device::sign_on::SignOns;
use tim_core::id::{AccountId, Slot};
use tim_core::placement::SLOT_COUNT;

use crate::sql::entity::{
    ACCOUNT, ACCOUNT_BLOCK, ACCOUNT_CONVERSATION, ACCOUNT_DELETION, ACCOUNT_KEYS, ANNOTATION, CONVERSATION,
    EVENT, GRANT, KEY_EPOCH, MEMBER, MEMBER_STATE, MESSAGE, MESSAGE_BLOCK, REACTION, REPLICA, ROOM,
    ROOM_MEMBER, TRIMMED,
};
use crate::sql::keys::RowKey;
use crate::sql::schema::{Kind, Table};
use crate::sql::statement::{Cell, Row};
use crate::tables::device;
use crate::tables::roster::DEVICES;

pub use checkpoint::{Checkpoint, CopyToken, claim_copy};
pub(super) use read::only_row;
pub use read::read;
pub use write::{discard_partial_copy, merge_lists, write};

/// The tables whose key begins with a conversation. The largest come first, because they shorten the page.
static CONVERSATION_TABLES: [&Table; 14] = [
    &MESSAGE_BLOCK,
    &MESSAGE,
    &EVENT,
    &GRANT,
    &ROOM_MEMBER,
    &MEMBER,
    &MEMBER_STATE,
    &ANNOTATION,
    &REACTION,
    &REPLICA,
    &ROOM,
    &KEY_EPOCH,
    &TRIMMED,
    &CONVERSATION,
];

/// One pass over all slots. The order is stored in checkpoints and sent over the link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    /// Account records.
    Accounts,
    /// Account blocks.
    Blocks,
    /// Deletion tasks.
    Deletions,
    /// Accounts' end-to-end encryption keys.
    Keys,
    /// Accounts' lists. The sweep adds the entries that are created later.
    Lists,
    /// Conversations.
    Conversations,
    /// The copy is complete.
    Done,
}

impl Stage {
    const ALL: [Self; 7] = [
        Self::Accounts,
        Self::Blocks,
        Self::Deletions,
        Self::Keys,
        Self::Lists,
        Self::Conversations,
        Self::Done,
    ];

    /// Returns the only table of a stage that copies one.
    fn table(self) -> Option<&'static Table> {
        match self {
            Self::Accounts => Some(&ACCOUNT),
            Self::Blocks => Some(&ACCOUNT_BLOCK),
            Self::Deletions => Some(&ACCOUNT_DELETION),
            Self::Keys => Some(&ACCOUNT_KEYS),
            Self::Lists => Some(&ACCOUNT_CONVERSATION),
            Self::Conversations | Self::Done => None,
        }
    }
}

/// Where a page begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub stage: Stage,
    /// The first slot that is not completely copied in this stage.
    pub slot: Slot,
    within: Within,
}

/// A position within a slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Within {
    Start,
    /// After the rows whose keys begin with these cells, the slot first.
    After(Row),
    /// Inside a conversation that fits in no page.
    Conversation(RowKey, Part),
}

/// The parts of a large conversation, in order. They yield the conversation at one version without a long
/// transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Part {
    /// The cursors, from this account on. They are read before the head, so none lies beyond it.
    Cursors(RowKey),
    /// The state rows and the members that changed after this version, if they fit in one page. This fixes
    /// the version.
    State(i64),
    /// The members that did not fit. Those that change after version `began_at` are left to the next
    /// [`Part::State`].
    Members {
        changed_after: i64,
        began_at: i64,
        after: RowKey,
    },
    /// The entries, events, grants and annotations up to the head in `row`, which is the conversation's own
    /// row and is written last.
    Log { row: Row, trimmed: i64, after: i64 },
    /// The member states after this account. They are copied between the cursors and the state.
    MemberStates(RowKey),
    /// The blocks after this position, if there are any. They are copied between the state and the log. An
    /// edit can divide a block meanwhile, but never moves the end of one.
    Blocks { row: Row, trimmed: i64, after: i64 },
}

impl Position {
    /// Returns the position before a slot. The end of the last slot is the start of the next stage.
    #[must_use]
    pub fn at(stage: Stage, slot: Slot) -> Self {
        let (stage, slot) = match Stage::ALL.get(stage as usize + 1) {
            Some(next) if slot.0 >= SLOT_COUNT => (*next, Slot(0)),
            _ => (stage, slot),
        };
        Self {
            stage,
            slot,
            within: Within::Start,
        }
    }

    /// Returns whether the position is in `stage` and before `until`.
    #[must_use]
    pub fn is_before(&self, stage: Stage, until: Slot) -> bool {
        self.stage == stage && self.slot < until
    }

    /// Encodes it for the link.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok().filter(Self::is_valid)
    }

    fn is_valid(&self) -> bool {
        let is_whole = match &self.within {
            Within::After(key) => key.len() >= 2 && key[0] == slot_cell(self.slot),
            Within::Conversation(_, Part::Log { row, .. } | Part::Blocks { row, .. }) => {
                fits(&CONVERSATION, row)
            }
            Within::Start | Within::Conversation(..) => true,
        };
        is_whole && self.slot.0 < SLOT_COUNT
    }
}

/// Decrypted rows, and the position after them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// Rows by table code. An encrypted column that is empty in the database is [`Cell::Nothing`].
    tables: Vec<(i16, Vec<Row>)>,
    next: Position,
}

impl std::fmt::Debug for Page {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Page({} rows, next {:?})", self.n_rows(), self.next)
    }
}

impl Page {
    /// Returns where the next page begins.
    #[must_use]
    pub fn next(&self) -> &Position {
        &self.next
    }

    /// Returns the sign-on data in the page, from which the receiver builds its index of identities.
    #[must_use]
    pub fn sign_ons(&self) -> Vec<(AccountId, SignOns)> {
        let lists = self
            .tables()
            .filter(|(table, _)| table.code == ACCOUNT_CONVERSATION.code);
        let mut found = Vec::new();
        for row in lists.flat_map(|(_, rows)| rows) {
            if let [_, _, _, Cell::Number(listed), Cell::Bytes(plain), ..] = &row[..]
                && *listed == i64::from(DEVICES)
                && let Ok((list, Some(account))) = device::decode(plain)
            {
                found.push((account, list.sign_ons));
            }
        }
        found
    }

    /// Returns the number of rows.
    #[must_use]
    pub fn n_rows(&self) -> usize {
        self.tables.iter().map(|(_, rows)| rows.len()).sum()
    }

    /// Encodes it for the link.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` if it is malformed or has rows that this
    /// version does not know.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let page: Self = postcard::from_bytes(bytes).ok()?;
        let is_known = |(code, rows): &(i16, Vec<Row>)| {
            Table::of_code(*code).is_some_and(|table| rows.iter().all(|row| fits(table, row)))
        };
        (page.next.is_valid() && page.tables.iter().all(is_known)).then_some(page)
    }

    fn tables(&self) -> impl Iterator<Item = (&'static Table, &Vec<Row>)> {
        let tables = self.tables.iter();
        tables.filter_map(|(code, rows)| Some((Table::of_code(*code)?, rows)))
    }
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    // These types always serialise; an empty result would be refused as malformed.
    postcard::to_stdvec(value).unwrap_or_default()
}

fn fits(table: &Table, row: &[Cell]) -> bool {
    let mut cells = table.columns.iter().zip(row);
    row.len() == table.columns.len()
        && cells.all(|(column, cell)| match (column.kind, cell) {
            (Kind::Int | Kind::Small | Kind::Big, Cell::Number(_))
            | (Kind::Sealed, Cell::Bytes(_))
            | (Kind::Sealed | Kind::KeyOptional, Cell::Nothing) => true,
            (Kind::Key | Kind::KeyOptional, Cell::Bytes(key)) => key.len() == size_of::<RowKey>(),
            _ => false,
        })
}

fn slot_cell(slot: Slot) -> Cell {
    Cell::Number(i64::from(slot.0))
}

fn slot_of(row: &[Cell]) -> Slot {
    Slot(row[0].as_number() as u32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::entity::MOVING;

    #[test]
    fn only_local_tables_are_left_out() {
        let copied = Stage::ALL.into_iter().filter_map(Stage::table);
        let copied: Vec<i16> = copied
            .chain(CONVERSATION_TABLES)
            .map(|table| table.code)
            .collect();
        let left_out = MOVING.into_iter().filter(|table| !copied.contains(&table.code));
        let mut left_out: Vec<&str> = left_out.map(|table| table.name).collect();
        left_out.sort_unstable();
        assert_eq!(
            left_out,
            [
                "tim_attachment",
                "tim_bot_webhook",
                "tim_directory",
                "tim_expiring_record",
                "tim_file_usage",
                "tim_host",
                "tim_hosting_task",
                "tim_invitation_code",
                "tim_linked_identity",
                "tim_logged_record",
                "tim_mailbox",
                "tim_mailbox_entry",
                "tim_name_scan",
                "tim_name_term",
                "tim_name_vote",
                "tim_outbox",
                "tim_owed",
                "tim_peer",
                "tim_push",
                "tim_remote_usage",
                "tim_report",
                "tim_routing_table",
                "tim_search_filter",
                "tim_segment_account",
                "tim_segment_progress",
                "tim_signed_event",
                "tim_storage_budget",
                "tim_token"
            ]
        );
    }

    #[test]
    fn page_with_an_unknown_table_or_row_format_is_refused() {
        let decodes = |code, row| {
            let page = Page {
                tables: vec![(code, vec![row])],
                next: Position::at(Stage::Lists, Slot(0)),
            };
            Page::decode(&page.encode()).is_some()
        };
        let row = |key: &[u8]| {
            vec![
                Cell::Number(1),
                Cell::bytes(key),
                Cell::Number(2),
                Cell::Number(2),
            ]
        };
        assert!(decodes(TRIMMED.code, row(&[0; 16])));
        assert!(!decodes(TRIMMED.code, row(&[0; 15])));
        assert!(!decodes(CONVERSATION.code, row(&[0; 16])));
        assert!(!decodes(999, row(&[0; 16])));
    }
}
