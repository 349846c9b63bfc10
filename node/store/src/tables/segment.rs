//! The index that leads from an account to the parts of a conversation's log that name it.
//!
//! A background job indexes each *segment* of a log once it is complete, so a message's commit does not pay
//! for that. Only a reaction can add an account to a complete segment, and its commit writes the row. A
//! needless row only costs a read.
//!
//! A notice in a direct conversation does not name its recipient. Its segment is listed under the system's
//! account, and every deletion reads it. The same goes for a segment with a damaged row, in a room too.

use std::collections::BTreeSet;

use tim_core::conversation::ConversationState;
use tim_core::id::{AccountId, Seq, Slot};
use tim_core::placement::SLOT_COUNT;

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::damage::Damage;
use crate::sql::decode::result_columns;
use crate::sql::entity::{self, CONVERSATION, SEGMENT_ACCOUNT};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Content, Piece};
use crate::sql::param::{param, params};
use crate::sql::rows::{Behind, SlotRange, condition};
use crate::sql::schema::{REPLICATED, ROOM_RELATIONS, SIGNED};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::job::KeyCursor;
use crate::tables::annotation::separate::{self, Whose};
use crate::tables::{annotation, replica};

/// The most encrypted bytes that one step scans. A single larger entry gets a step of its own.
const PAGE_BYTES: i64 = 4 << 20;

/// The entries in a segment. Stored rows depend on it.
pub(crate) const SEGMENT: u64 = 256;
const PAGE_CONVERSATIONS: usize = 500;

const LOG_COLUMNS: &str = "page.slot, page.conversation, page.head, page.relations, p.up_to";
const WITH_PROGRESS: &str =
    "LEFT JOIN tim_segment_progress p ON p.slot = page.slot AND p.conversation = page.conversation";

result_columns! {
    /// A conversation's log, and the position up to which it is indexed.
    pub(crate) struct Log {
        key: (Slot, RowKey),
        head: u64,
        relations: i16,
        indexed: Option<u64>,
    }
}

impl Log {
    pub(crate) fn is_room(&self) -> bool {
        self.relations & ROOM_RELATIONS != 0
    }

    /// A deletion removes a conversation between addresses in another way. It changes all of a replicated
    /// direct one, whose events name their recipients.
    pub(crate) fn has_index(&self) -> bool {
        self.relations & SIGNED == 0 && (self.is_room() || self.relations & REPLICATED == 0)
    }

    pub(crate) fn needs_indexing(&self) -> bool {
        let has_segment = self.indexed.unwrap_or(0) + SEGMENT <= self.head;
        has_segment && self.has_index()
    }
}

/// Returns the parameters of `slot = ? AND conversation = ?`, followed by positions.
pub(crate) fn key_values((slot, conversation): (Slot, RowKey), positions: &[u64]) -> Vec<sea_orm::Value> {
    let mut values = params![slot, conversation];
    values.extend(
        positions
            .iter()
            .map(|seq| sea_orm::Value::from(seq.cast_signed())),
    );
    values
}

/// Returns the conversations of the next page that have segments to index, and the cursor for the page after
/// it.
pub async fn unindexed_logs(
    database: &Database,
    after: Option<KeyCursor>,
) -> Result<(Vec<KeyCursor>, Option<KeyCursor>), StoreError> {
    let all = SlotRange {
        from: Slot(0),
        until: Slot(SLOT_COUNT),
    };
    let behind = &Behind::key::<entity::Conversation>(after.map(|cursor| cursor.0));
    let logs = database.transact(Access::Read, async |transaction| {
        let (condition, values) = condition(database.engine(), &CONVERSATION, all, behind);
        let text = format!(
            "SELECT {LOG_COLUMNS} FROM (SELECT slot, conversation, head, relations FROM tim_conversation \
             WHERE {condition} ORDER BY slot, conversation LIMIT {PAGE_CONVERSATIONS}) page {WITH_PROGRESS} \
             ORDER BY page.slot, page.conversation"
        );
        transaction
            .query::<Log>(CONVERSATION.select(), &text, values)
            .await
    });
    let logs = logs.await?;
    let unindexed = logs.iter().filter(|log| log.needs_indexing());
    let cursor = |log: &Log| KeyCursor(log.key);
    Ok((unindexed.map(cursor).collect(), logs.last().map(cursor)))
}

/// Indexes a conversation's next segment without locking it. Returns `false` if there was none, or if its
/// range accepts no writes here. Safe to repeat.
pub async fn index(database: &Database, KeyCursor(key): KeyCursor) -> Result<bool, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.take(&[key.0]).await?;
            let log = read_log(transaction, key).await?;
            let is_writable = transaction.writable_fence(key.0).is_some();
            let Some(log) = log.filter(|log| is_writable && log.needs_indexing()) else {
                return Ok(false);
            };
            index_in(transaction, &log).await.map(|()| true)
        })
        .await
}

/// Returns the row for an account's reaction to the message at `seq`, if its segment is complete in `state`.
pub(crate) fn reaction_row(
    database: &Database,
    key: (Slot, RowKey),
    account: &AccountId,
    seq: Seq,
    state: &ConversationState,
) -> Option<entity::SegmentAccount> {
    let last_seq = seq.0.next_multiple_of(SEGMENT);
    let has_index = state
        .replica
        .as_ref()
        .is_none_or(|replica| state.room.is_some() && !replica.is_signed);
    (has_index && last_seq <= state.head.0).then(|| segment_row(database, key, account, last_seq))
}

fn segment_row(
    database: &Database,
    key: (Slot, RowKey),
    account: &AccountId,
    last_seq: u64,
) -> entity::SegmentAccount {
    entity::SegmentAccount {
        slot: RowSlot(key.0),
        conversation: KeyedId(key.1),
        pseudonym: KeyedId(database.keys().pseudonym(&key.1, account)),
        last_seq: last_seq.cast_signed(),
        version: 1,
    }
}

pub(crate) async fn read_log(
    transaction: &Transaction,
    key: (Slot, RowKey),
) -> Result<Option<Log>, StoreError> {
    let text = format!(
        "SELECT {LOG_COLUMNS} FROM tim_conversation page {WITH_PROGRESS} WHERE page.slot = ? AND page.conversation = ?"
    );
    transaction
        .first(CONVERSATION.select(), &text, key_values(key, &[]))
        .await
}

async fn index_in(transaction: &mut Transaction, log: &Log) -> Result<(), StoreError> {
    let complete = log.head - log.head % SEGMENT;
    let mut behind = log.indexed.unwrap_or(0);
    let mut up_to = complete;
    let mut accounts = BTreeSet::new();
    // The first entry decides the segment, because retention may have removed earlier ones.
    while behind < up_to
        && let Some(Seq(until)) = end_of_piece(transaction, log.key, Seq(behind)).await?
        && until <= up_to
    {
        accounts.append(&mut accounts_in(transaction, log, behind, until).await?);
        up_to = until.next_multiple_of(SEGMENT);
        behind = until;
    }
    let rows = accounts
        .iter()
        .map(|account| segment_row(&transaction.database, log.key, account, up_to));
    let rows = rows.collect();
    transaction.insert_absent(rows).await?;
    let progress = entity::SegmentProgress {
        slot: RowSlot(log.key.0),
        conversation: KeyedId(log.key.1),
        up_to: up_to.cast_signed(),
        // It works as a version because it only grows.
        version: up_to.cast_signed(),
    };
    transaction.upsert(vec![progress]).await
}

/// Returns the accounts whose deletion may change the entries in `(behind, until]`, their reactions or their
/// events. `until` comes from [`end_of_piece`].
pub(crate) async fn accounts_in(
    transaction: &Transaction,
    log: &Log,
    mut behind: u64,
    until: u64,
) -> Result<BTreeSet<AccountId>, StoreError> {
    let database = &transaction.database;
    let within = "slot = ? AND conversation = ? AND seq > ? AND seq <= ?";
    let values = |behind| key_values(log.key, &[behind, until]);
    let mut accounts = BTreeSet::new();
    let mut concerns_both = false;
    let mut damage = Damage::default();
    let piece = Piece {
        until: Seq(until),
        ..Piece::all_after(Seq(behind))
    };
    let entries = log::list(transaction, log.key, piece, SEGMENT as u32, Content::All).await?;
    for stored in entries.into_iter().filter_map(|entry| entry.small) {
        let Some((entry, _)) = damage.pass(database.hashed_entry(&log.key.1, stored))? else {
            continue;
        };
        concerns_both |= !log.is_room() && entry.kind.concerns_both_parties();
        accounts.insert(entry.sender);
        accounts.extend(entry.audience);
    }
    if log.relations & REPLICATED != 0 {
        for row in transaction
            .find_where::<entity::Event>(within, values(behind))
            .await?
        {
            let record = replica::event_record(database, &log.key.1, (row.event.0, row.sealed));
            if let Some(record) = damage.pass(record)? {
                accounts.extend(record.accounts().into_iter().cloned());
            }
        }
    }
    accounts.remove(&AccountId::system());
    accounts.extend(concerns_both.then(AccountId::system));
    loop {
        let piece = transaction
            .find_piece::<entity::Annotation>(within, "seq", values(behind))
            .await?;
        for row in piece.rows {
            behind = row.seq.unsigned_abs();
            if let Some(mut row) = damage.pass(annotation::decode_row(database, row))? {
                separate::load(transaction, &mut row, Whose::All, &mut damage).await?;
                accounts.extend(row.annotations.reactions.into_keys());
            }
        }
        if piece.last {
            accounts.extend(damage.report(database, log.key).map(|_| AccountId::system()));
            return Ok(accounts);
        }
    }
}

/// Advances `behind` past the indexed segments that do not name an account.
pub(crate) async fn skip_segments(
    transaction: &Transaction,
    log: &Log,
    account: &AccountId,
    behind: Seq,
) -> Result<Seq, StoreError> {
    let Some(indexed) = log.indexed.filter(|indexed| behind.0 < *indexed) else {
        return Ok(behind);
    };
    let text = "SELECT last_seq FROM tim_segment_account WHERE slot = ? AND conversation = ? AND last_seq > ? \
                AND pseudonym = ? ORDER BY last_seq LIMIT 1";
    let names = [account.clone(), AccountId::system()];
    let mut start = indexed;
    for name in &names {
        let mut values = key_values(log.key, &[behind.0]);
        let pseudonym = transaction.database.keys().pseudonym(&log.key.1, name);
        values.push(param(pseudonym));
        let last_seq: Option<u64> = transaction.first(SEGMENT_ACCOUNT.select(), text, values).await?;
        start = last_seq.map_or(start, |last_seq| start.min(last_seq.saturating_sub(SEGMENT)));
    }
    Ok(Seq(start.max(behind.0)))
}

/// Makes every deletion read the segment of `seq`, because it has a damaged row.
pub(crate) async fn mark_damaged(
    transaction: &mut Transaction,
    key: (Slot, RowKey),
    seq: Seq,
) -> Result<(), StoreError> {
    let last_seq = seq.0.next_multiple_of(SEGMENT);
    let row = segment_row(&transaction.database, key, &AccountId::system(), last_seq);
    transaction.insert_absent(vec![row]).await.map(drop)
}

/// Deletes an account's rows, once the conversation no longer names it.
pub(crate) async fn unindex(
    transaction: &Transaction,
    key: (Slot, RowKey),
    account: &AccountId,
) -> Result<(), StoreError> {
    let condition = "slot = ? AND conversation = ? AND pseudonym = ?";
    let mut values = key_values(key, &[]);
    values.push(param(transaction.database.keys().pseudonym(&key.1, account)));
    transaction
        .delete_where(&SEGMENT_ACCOUNT, condition, values)
        .await
        .map(drop)
}

/// Returns the last position of the next page, which lies within one segment. It reads only the entries'
/// lengths.
pub(crate) async fn end_of_piece(
    transaction: &Transaction,
    key: (Slot, RowKey),
    behind: Seq,
) -> Result<Option<Seq>, StoreError> {
    let entries = log::list(
        transaction,
        key,
        Piece::all_after(behind),
        SEGMENT as u32,
        Content::None,
    );
    let mut bytes = 0;
    let mut last = None;
    for entry in entries.await? {
        let Seq(seq) = entry.seq;
        bytes += entry.bytes as i64;
        if last.is_some_and(|Seq(last)| bytes > PAGE_BYTES || seq > last.next_multiple_of(SEGMENT)) {
            break;
        }
        last = Some(Seq(seq));
    }
    Ok(last)
}
