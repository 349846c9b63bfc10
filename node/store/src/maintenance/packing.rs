//! Packs old entries into blocks; see `docs/design/packed-history.md`.
//!
//! A scan reads the conversations in key order, page by page, and only the oldest row of each. One
//! transaction per block then writes it and deletes its rows. A range that is being copied is left to a later
//! scan.

use tim_core::id::{Seq, Slot};
use tim_core::placement::SLOT_COUNT;

use crate::sql::admit::ConversationKey;
use crate::sql::decode::result_columns;
use crate::sql::entity::{self, CONVERSATION};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState};
use crate::sql::log::{self, Packable};
use crate::sql::rows::{Behind, SlotRange, condition};
use crate::sql::schema::REPLICATED;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::job::KeyCursor;
use crate::system::migration::data_center_record_in;

pub use crate::sql::log::{BLOCK_BYTES, BLOCK_ENTRIES, Block, BlockEntry, Packed};

/// Conversations in one page of a scan.
const PAGE_CONVERSATIONS: usize = 200;
/// A conversation list previews and counts this many newest entries at first.
const KEPT_ROWS: u64 = 4;

/// Which entries are packed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// Entries from before this time, in Unix nanoseconds.
    pub before_ns: i64,
    /// This many newest entries of a conversation stay rows, and at least one.
    pub kept_rows: u64,
    /// The most entries in a block, up to [`BLOCK_ENTRIES`].
    pub block_entries: u64,
}

impl Policy {
    #[must_use]
    pub fn before(before_ns: i64) -> Self {
        Self {
            before_ns,
            kept_rows: KEPT_ROWS,
            block_entries: BLOCK_ENTRIES,
        }
    }

    /// Returns the last position of a conversation that may be packed. Events refer to their entries' rows.
    fn last_packable(&self, head: u64, relations: i16) -> Seq {
        match relations & REPLICATED {
            0 => Seq(head.saturating_sub(self.kept_rows.max(1))),
            _ => Seq(0),
        }
    }
}

/// One page of a scan.
#[derive(Debug, Default)]
pub struct Page {
    /// The conversations that have entries to pack.
    pub due: Vec<KeyCursor>,
    /// The entries of all its conversations that are in blocks.
    pub packed: u64,
    /// The entries of all its conversations that are rows.
    pub unpacked: u64,
    /// Whether a range of the database is being repartitioned, and so left out.
    pub is_paused: bool,
    /// Where the next page begins; `None` after the last.
    pub next: Option<KeyCursor>,
}

result_columns! {
    /// A conversation, the position and time of its oldest row, and the position of its oldest packed entry.
    struct Scanned {
        key: ConversationKey,
        head: u64,
        relations: i16,
        oldest_row: Option<(u64, i64)>,
        oldest_packed: Option<u64>,
    }
}

/// Returns whether this node may write blocks. With several data centres it does not, because a joining one
/// copies a conversation in several transactions.
fn may_pack(database: &Database) -> bool {
    database.topology().is_none()
}

/// Reads the page of the served conversations that follows `behind`.
pub async fn page(
    database: &Database,
    policy: &Policy,
    behind: Option<KeyCursor>,
) -> Result<Page, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            page_in(transaction, policy, behind).await
        })
        .await
}

async fn page_in(
    transaction: &mut Transaction,
    policy: &Policy,
    behind: Option<KeyCursor>,
) -> Result<Page, StoreError> {
    let all = SlotRange {
        from: Slot(0),
        until: Slot(SLOT_COUNT),
    };
    let behind = Behind::key::<entity::Conversation>(behind.map(|cursor| cursor.0));
    let (condition, values) = condition(transaction.engine(), &CONVERSATION, all, &behind);
    let text = format!(
        "SELECT page.slot, page.conversation, page.head, page.relations, m.seq, m.timestamp_ns, b.first_seq FROM \
         (SELECT slot, conversation, head, relations FROM tim_conversation \
         WHERE {condition} ORDER BY slot, conversation LIMIT {PAGE_CONVERSATIONS}) page {} \
         ORDER BY page.slot, page.conversation",
        log::oldest_joins()
    );
    let rows: Vec<Scanned> = transaction.query(CONVERSATION.select(), &text, values).await?;
    let fences = transaction.all_fences().await?;
    let is_on = may_pack(&transaction.database) && data_center_record_in(transaction).await?.is_none();
    let is_quiet = |fence: &Fence| fence.state == FenceState::Open && !fence.copying;
    let mut page = Page {
        next: rows.get(PAGE_CONVERSATIONS - 1).map(|row| KeyCursor(row.key)),
        is_paused: is_on && fences.iter().any(|fence| fence.is_serving() && !is_quiet(fence)),
        ..Page::default()
    };
    for row in rows {
        let fence = fences
            .iter()
            .find(|fence| fence.covers(row.key.0) && fence.is_serving());
        let (Some(fence), Some((seq, timestamp_ns))) = (fence, row.oldest_row) else {
            continue;
        };
        page.packed += seq.saturating_sub(row.oldest_packed.unwrap_or(seq));
        page.unpacked += (row.head + 1).saturating_sub(seq);
        let is_due =
            timestamp_ns < policy.before_ns && Seq(seq) <= policy.last_packable(row.head, row.relations);
        if is_on && is_due && is_quiet(fence) {
            page.due.push(KeyCursor(row.key));
        }
    }
    Ok(page)
}

/// Packs a conversation's next block, unless its range is being repartitioned. Safe to repeat.
pub async fn pack(
    database: &Database,
    policy: &Policy,
    KeyCursor(key): KeyCursor,
) -> Result<Packed, StoreError> {
    if !may_pack(database) {
        return Ok(Packed::default());
    }
    database
        .transact(Access::Write, async |transaction| {
            transaction.take(&[key.0]).await?;
            if !transaction.is_quiet(key.0) {
                return Ok(Packed::default());
            }
            let Some(row) = transaction.lock::<entity::Conversation>(key).await? else {
                return Ok(Packed::default());
            };
            transaction.written.report_nothing();
            let packable = Packable {
                until: policy.last_packable(row.head.unsigned_abs(), row.relations),
                before_ns: policy.before_ns,
                block_entries: policy.block_entries.max(1),
                version: row.version,
            };
            log::pack(transaction, key, packable).await
        })
        .await
}

/// Runs a whole scan without a pause, and returns the number of entries that it has packed.
#[tim_macros::boxed]
pub async fn pack_all(database: &Database, policy: &Policy) -> Result<u64, StoreError> {
    let mut total = 0;
    let mut behind = None;
    loop {
        let page = page(database, policy, behind).await?;
        for conversation in page.due {
            let mut has_more = true;
            while has_more {
                let packed = pack(database, policy, conversation).await?;
                total += packed.entries;
                has_more = packed.has_more;
            }
        }
        behind = page.next;
        if behind.is_none() {
            return Ok(total);
        }
    }
}
