//! Checks that each conversation's row agrees with its entries.
//!
//! A conversation's entries run from just after its trimmed position to its head. The check compares both
//! ends, at the cost of a few index lookups per conversation. It does not find a gap between them.

use std::fmt;

use tim_catalogue::{Report, storage};
use tim_core::id::{Seq, Slot};

use super::restore::{ALL_SLOTS, Change, Writer, report};
use super::view::View;
use crate::sql::damage::shown_conversation;
use crate::sql::entity::{self, CONVERSATION, MESSAGE, SEARCH_FILTER};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::filter;
use crate::sql::model::cells;
use crate::sql::rows::{Behind, SlotRange, condition};
use crate::sql::schema::{LANE, Table};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::head::rebuilt_row;

const PAGE_CONVERSATIONS: usize = 1_024;
const PAGE_ENTRIES: usize = 4_096;
/// The most rows that one transaction of a restore rebuilds. It holds the lease's row meanwhile.
const REBUILT_AT_ONCE: usize = 64;
/// A restore logs this many conversations per database.
const LOGGED_MAX: u64 = 100;
/// Matches the rows `o` of the conversation `p`.
const SAME_KEY: &str = "o.slot = p.slot AND o.conversation = p.conversation";

type Key = (Slot, RowKey);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Problem {
    RowMissing,
    HeadBehind,
    EntriesMissing,
}

/// A conversation whose row disagrees with its entries.
#[derive(Debug)]
pub struct Disagreement {
    key: Key,
    problem: Problem,
}

impl fmt::Display for Disagreement {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problem = match self.problem {
            Problem::RowMissing => "its row is missing",
            Problem::HeadBehind => "its head is behind its messages",
            Problem::EntriesMissing => "its oldest or newest messages are missing",
        };
        let key = shown_conversation(self.key);
        write!(formatter, "{} ({problem}) at {key}", CONVERSATION.name)
    }
}

/// Where the check continues. In each range it reads the conversations, and then the entries.
#[derive(Debug, Default)]
pub struct CheckPosition {
    range: usize,
    is_in_entries: bool,
    behind: Behind,
}

/// The result of one step of the check.
#[derive(Debug, Default)]
pub struct CheckedPage {
    pub found: Vec<Disagreement>,
    /// `None` at the end.
    pub next: Option<CheckPosition>,
}

impl View {
    /// Checks some of the served conversations, beginning at the default position.
    pub async fn check_conversations(&self, position: &CheckPosition) -> Result<CheckedPage, StoreError> {
        check_page(&self.transaction, &self.ranges, position).await
    }
}

impl Writer<'_> {
    /// Logs the restored conversations that disagree, and rebuilds the rows that would accept no message.
    #[tim_macros::boxed]
    pub(super) async fn repair_conversations(&self, database: &Database) -> Result<(), Report> {
        let code = storage::CONVERSATION_DAMAGED.code;
        let mut count = 0;
        let mut rebuilt = 0;
        let mut next = Some(CheckPosition::default());
        while let Some(position) = next.take() {
            let position = &position;
            let page = database.transact(Access::Read, async |transaction| {
                check_page(transaction, &[ALL_SLOTS], position).await
            });
            let page = page.await.map_err(report)?;
            let mut keys = Vec::new();
            for found in &page.found {
                count += 1;
                if count <= LOGGED_MAX {
                    tracing::warn!(code, database = %database.name(), "damaged row in {found}");
                }
                if found.problem != Problem::EntriesMissing {
                    keys.push(found.key);
                }
            }
            for keys in keys.chunks(REBUILT_AT_ONCE) {
                self.change(database, Change::RebuildHeads(keys))
                    .await
                    .map_err(report)?;
            }
            rebuilt += keys.len();
            next = page.next;
        }
        if count > 0 {
            let name = database.name();
            tracing::warn!(
                code,
                "damaged conversations in database {name}: {count}; rebuilt heads: {rebuilt}"
            );
        }
        self.delete_orphaned_filters(database).await
    }

    /// Skipped damage may leave nothing else of a conversation. New messages would then reuse the positions
    /// that its search filters cover.
    #[tim_macros::boxed]
    async fn delete_orphaned_filters(&self, database: &Database) -> Result<(), Report> {
        let mut last = None;
        loop {
            let behind = &Behind::key::<entity::Conversation>(last);
            let page = database.transact(Access::Read, async |transaction| {
                check_owners(transaction, &SEARCH_FILTER, ALL_SLOTS, behind).await
            });
            let page = page.await.map_err(report)?;
            let orphans = Vec::from_iter(
                page.iter()
                    .filter_map(|(key, problem)| problem.as_ref().map(|_| *key)),
            );
            for keys in orphans.chunks(REBUILT_AT_ONCE) {
                self.change(database, Change::RebuildHeads(keys))
                    .await
                    .map_err(report)?;
            }
            last = page.last().map(|(key, _)| *key);
            if last.is_none() {
                return Ok(());
            }
        }
    }
}

#[tim_macros::boxed]
pub(super) async fn rebuild_heads(transaction: &Transaction, keys: &[Key]) -> Result<(), StoreError> {
    let mut rows = Vec::new();
    for &key in keys {
        // The new head may be below the positions that they cover.
        filter::delete_through(transaction, key, Seq(u64::MAX)).await?;
        let stored = transaction.find::<entity::Conversation>(key).await?;
        match rebuilt_row(transaction, key, stored.as_ref()).await {
            Ok(row) => rows.extend(row),
            // One conversation must not prevent the restore of the others.
            Err(error @ StoreError::DamagedRow { .. }) => {
                let conversation = shown_conversation(key);
                tracing::warn!(
                    code = error.cause().code,
                    "failed to rebuild {conversation}: {error}"
                );
            }
            Err(error) => return Err(error),
        }
    }
    transaction.upsert_unrecorded(&CONVERSATION, cells(rows)).await
}

#[tim_macros::boxed]
async fn check_page(
    transaction: &Transaction,
    ranges: &[SlotRange],
    position: &CheckPosition,
) -> Result<CheckedPage, StoreError> {
    let Some(&range) = ranges.get(position.range) else {
        return Ok(CheckedPage::default());
    };
    let checked = if position.is_in_entries {
        check_owners(transaction, &MESSAGE, range, &position.behind).await?
    } else {
        check_rows(transaction, range, &position.behind).await?
    };
    let next = match checked.last() {
        Some(&(key, _)) => CheckPosition {
            range: position.range,
            is_in_entries: position.is_in_entries,
            behind: Behind::key::<entity::Conversation>(Some(key)),
        },
        None => CheckPosition {
            range: position.range + usize::from(position.is_in_entries),
            is_in_entries: !position.is_in_entries,
            behind: Behind::default(),
        },
    };
    let mut found = Vec::new();
    for (key, problem) in checked {
        found.extend(problem.map(|problem| Disagreement { key, problem }));
    }
    Ok(CheckedPage {
        found,
        next: Some(next),
    })
}

/// Compares the next conversation rows with their first and last entries.
async fn check_rows(
    transaction: &Transaction,
    range: SlotRange,
    behind: &Behind,
) -> Result<Vec<(Key, Option<Problem>)>, StoreError> {
    let (condition, values) = condition(transaction.engine(), &CONVERSATION, range, behind);
    let entries =
        format!("SELECT o.seq FROM tim_message o WHERE {SAME_KEY} AND o.lane = {LANE} ORDER BY o.seq");
    let text = format!(
        "SELECT p.slot, p.conversation, p.head, (SELECT o.up_to FROM tim_trimmed o WHERE {SAME_KEY}), \
         COALESCE((SELECT o.first_seq FROM tim_message_block o WHERE {SAME_KEY} ORDER BY o.last_seq LIMIT 1), \
         ({entries} LIMIT 1)), ({entries} DESC LIMIT 1) \
         FROM (SELECT slot, conversation, head FROM tim_conversation \
         WHERE {condition} ORDER BY slot, conversation LIMIT {PAGE_CONVERSATIONS}) p \
         ORDER BY p.slot, p.conversation"
    );
    type Columns = (Key, i64, Option<i64>, Option<(i64, i64)>);
    let rows: Vec<Columns> = transaction.query(CONVERSATION.select(), &text, values).await?;
    let check =
        |(key, head, trimmed, entries): Columns| (key, problem_of(head, trimmed.unwrap_or(0), entries));
    Ok(rows.into_iter().map(check).collect())
}

/// `entries` are the positions of the first and the last stored entry.
fn problem_of(head: i64, trimmed: i64, entries: Option<(i64, i64)>) -> Option<Problem> {
    match entries {
        Some((_, last)) if last > head => Some(Problem::HeadBehind),
        _ if trimmed >= head => None,
        Some((first, last)) if first <= trimmed + 1 && last == head => None,
        _ => Some(Problem::EntriesMissing),
    }
}

/// Looks up the conversation rows of a table's next rows. The following page skips the rest of the last
/// conversation, so a long one costs at most one page.
async fn check_owners(
    transaction: &Transaction,
    table: &'static Table,
    range: SlotRange,
    behind: &Behind,
) -> Result<Vec<(Key, Option<Problem>)>, StoreError> {
    // The table's key begins with that of a conversation.
    let name = table.name;
    let (condition, values) = condition(transaction.engine(), &CONVERSATION, range, behind);
    let text = format!(
        "SELECT p.slot, p.conversation, (SELECT o.head FROM tim_conversation o WHERE {SAME_KEY}) \
         FROM (SELECT DISTINCT slot, conversation FROM (SELECT slot, conversation FROM {name} \
         WHERE {condition} ORDER BY slot, conversation LIMIT {PAGE_ENTRIES}) m) p \
         ORDER BY p.slot, p.conversation"
    );
    let rows: Vec<(Key, Option<i64>)> = transaction.query(table.select(), &text, values).await?;
    let check = |(key, head): (Key, Option<i64>)| (key, head.is_none().then_some(Problem::RowMissing));
    Ok(rows.into_iter().map(check).collect())
}
