//! Retention: deletes entries that exceed an age or a count, oldest first, in small transactions.
//!
//! A scan reads the conversations in key order, page by page, and only the oldest entry of each. It deletes a
//! prefix of a conversation, and records its end in `tim_trimmed`. A device whose cursor is earlier skips to
//! there, so any other gap still means loss.
//!
//! An entry stays while it is owed to another data centre. Its event is deleted with it and raises the
//! replica's floor.
//!
//! In a conversation between addresses, the event stays without its content, and waits at most 30 days for
//! another cluster. Only the addresses that this cluster hosts confirm here, and their rows may lie in other
//! databases; see [`TrimmedPage::addresses`].
//!
//! A grant stays until the oldest retained entry is 8 days younger, because its session may still have
//! messages.
//!
//! A range that allows no deletion at the moment is left to a later scan.

mod batch;
mod count;
mod sql;

use tim_core::conversation::EntryKind;
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;
use tim_federation::Address;

use crate::sql::decode::result_columns;
use crate::sql::entity::{self, CONVERSATION};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log;
use crate::sql::rows::{Behind, SlotRange, condition};
use crate::sql::schema::{ENCRYPTED, REPLICATED, ROOM_RELATIONS, SIGNED};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::job::KeyCursor;
use crate::tables::grant::{self, Retained};
use crate::tables::replica;
use batch::trim;
use count::{Count, count_kept};

/// Conversations in one page of a scan.
pub const PAGE_CONVERSATIONS: u32 = 200;

/// The retention policy of one kind of conversation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Keep {
    /// Older entries are deleted. `None` is no age limit.
    pub age_ns: Option<i64>,
    /// Entries that some device has not confirmed are kept until this age. `None` ignores confirmations. It
    /// does not apply to rooms.
    pub undelivered_ns: Option<i64>,
    /// The most entries [written by participants](EntryKind::is_by_participant) that are kept, with the other
    /// entries between them.
    pub entries_max: Option<u64>,
}

/// The retention policy of each kind of conversation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retention {
    pub direct: Keep,
    pub room: Keep,
    /// The conversations of accounts with the system.
    pub system: Keep,
}

impl Retention {
    /// Returns whether any policy deletes entries.
    #[must_use]
    pub fn is_on(&self) -> bool {
        let removes = |keep: &Keep| keep.age_ns.is_some() || keep.entries_max.is_some();
        [self.direct, self.room, self.system].iter().any(removes)
    }
}

/// One page of a scan: the work that is left in it, and the result so far.
#[derive(Debug, Default)]
pub struct TrimmedPage {
    /// The number of deleted entries.
    pub removed: u64,
    /// Where the next page begins; `None` after the last.
    pub next: Option<KeyCursor>,
    /// The slots of the conversations that failed, and their errors.
    pub skipped: Vec<(Slot, StoreError)>,
    /// The participants whose confirmations [`Keep::undelivered_ns`] waits for in conversations between
    /// addresses. The caller removes those that this cluster does not host.
    pub addresses: Vec<Address>,
    candidates: Vec<Candidate>,
    grants: Vec<Retained>,
    now_ns: i64,
}

/// A conversation whose oldest entries may have expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Candidate {
    key: (Slot, RowKey),
    head: u64,
    /// No entry before this one is left.
    oldest: u64,
    /// Earlier entries exceed [`Keep::entries_max`]. An upper bound while `count` is set.
    kept_from: u64,
    /// The time of the oldest message from `kept_from` on.
    kept_since_ns: Option<i64>,
    count: Option<Count>,
    keep: Keep,
    is_direct: bool,
    is_replicated: bool,
    is_signed: bool,
    /// Whether a batch that it shared with others has failed.
    is_suspect: bool,
    /// Set for a direct conversation between addresses that [`Keep::undelivered_ns`] applies to.
    addresses: Option<[Address; 2]>,
}

impl TrimmedPage {
    /// Returns whether [`trim_batch`] has nothing left to do.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.candidates.is_empty() && self.grants.is_empty()
    }

    /// Takes the next conversations that can share their statements. All counts come before the deletions.
    fn take_batch(&mut self) -> Vec<Candidate> {
        // A replicated conversation is locked while it is trimmed.
        let stage = |one: &Candidate| {
            (
                one.count.is_none(),
                one.is_suspect || (one.is_replicated && one.count.is_none()),
            )
        };
        self.candidates.sort_by_key(stage);
        let size = match self.candidates.first().map(stage) {
            None => 0,
            Some((_, true)) => 1,
            Some(first) => self.candidates.partition_point(|one| stage(one) == first),
        };
        self.candidates
            .drain(..size.min(sql::BATCH_CONVERSATIONS))
            .collect()
    }
}

/// Reads one page of this database's conversations, and finds those that may have expired entries. `now_ns`
/// is the wall clock in Unix nanoseconds.
pub async fn page(
    database: &Database,
    retention: &Retention,
    behind: Option<KeyCursor>,
    now_ns: i64,
) -> Result<TrimmedPage, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            candidates(transaction, retention, behind, now_ns).await
        })
        .await
}

/// Does a bounded part of a page's work. The conversations of a batch that fails are tried one by one, and
/// one that fails alone is skipped.
#[tim_macros::boxed]
pub async fn trim_batch(database: &Database, page: &mut TrimmedPage) {
    let batch = &page.take_batch();
    let hosted = &page.addresses;
    let now_ns = page.now_ns;
    let Some(first) = batch.first() else {
        if let Some(retained) = page.grants.pop()
            && let Err(error) = grant::trim(database, &retained).await
        {
            page.skipped.push((retained.slot, error));
        }
        return;
    };
    let result = if first.count.is_some() {
        let counted = database.transact(Access::Read, async |transaction| {
            count_kept(transaction, batch).await
        });
        counted.await.map(|left| (left, 0))
    } else {
        database
            .transact(Access::Write, async |transaction| {
                trim(transaction, batch, hosted, now_ns).await
            })
            .await
    };
    match result {
        Ok((left, removed)) => {
            page.candidates.extend(left);
            page.removed += removed;
        }
        Err(error) if batch.len() == 1 => page.skipped.push((first.key.0, error)),
        Err(_) => {
            let suspects = batch.iter().map(|one| Candidate {
                is_suspect: true,
                ..*one
            });
            page.candidates.extend(suspects);
        }
    }
}

/// Runs [`page`] and all its batches without a pause, and then fails if a conversation was skipped. Safe to
/// repeat.
pub async fn trim_page(
    database: &Database,
    retention: &Retention,
    behind: Option<KeyCursor>,
    now_ns: i64,
) -> Result<TrimmedPage, StoreError> {
    let mut page = page(database, retention, behind, now_ns).await?;
    while !page.is_done() {
        trim_batch(database, &mut page).await;
    }
    page.skipped.pop().map_or(Ok(page), |(_, error)| Err(error))
}

impl Candidate {
    /// Returns whether an entry has expired. `confirmed` is the position that every device has confirmed.
    fn goes(&self, seq: u64, timestamp_ns: i64, confirmed: Option<u64>, now_ns: i64) -> bool {
        let is_older = |age_ns: i64| timestamp_ns < now_ns.saturating_sub(age_ns);
        let is_old = self.keep.age_ns.is_some_and(is_older);
        let is_many = seq < self.kept_from;
        let waits = match (confirmed, self.keep.undelivered_ns) {
            (Some(confirmed), Some(undelivered_ns)) => seq > confirmed && !is_older(undelivered_ns),
            _ => false,
        };
        (is_old || is_many) && !waits
    }
}

async fn candidates(
    transaction: &Transaction,
    retention: &Retention,
    behind: Option<KeyCursor>,
    now_ns: i64,
) -> Result<TrimmedPage, StoreError> {
    let all = SlotRange {
        from: Slot(0),
        until: Slot(SLOT_COUNT),
    };
    let behind = behind.map(|cursor| cursor.0);
    let behind = Behind::key::<entity::Conversation>(behind);
    let (condition, values) = condition(transaction.engine(), &CONVERSATION, all, &behind);
    let text = format!(
        "SELECT page.slot, page.conversation, page.head, page.relations, COALESCE(b.first_seq, m.seq), \
         COALESCE(b.timestamp_ns, m.timestamp_ns), COALESCE(b.kind, m.kind) FROM \
         (SELECT slot, conversation, head, relations FROM tim_conversation \
         WHERE {condition} ORDER BY slot, conversation LIMIT {PAGE_CONVERSATIONS}) page {} \
         ORDER BY page.slot, page.conversation",
        log::oldest_joins()
    );
    let rows: Vec<Scanned> = transaction.query(CONVERSATION.select(), &text, values).await?;
    let encrypted = Vec::from_iter(rows.iter().filter_map(|row| retained(row, now_ns)));
    let mut page = TrimmedPage {
        next: rows
            .get(PAGE_CONVERSATIONS as usize - 1)
            .map(|row| KeyCursor(row.key)),
        grants: grant::with_expired(transaction, &encrypted).await?,
        now_ns,
        ..TrimmedPage::default()
    };
    for row in &rows {
        if let Some(mut candidate) = candidate(row, retention, now_ns) {
            candidate.addresses = waiting_addresses(transaction, &candidate).await;
            page.addresses.extend(candidate.addresses.into_iter().flatten());
            page.candidates.push(candidate);
        }
    }
    Ok(page)
}

/// Returns [`Candidate::addresses`]. A conversation whose replica is unreadable waits for both, like a local
/// one.
#[tim_macros::boxed]
async fn waiting_addresses(transaction: &Transaction, candidate: &Candidate) -> Option<[Address; 2]> {
    if !candidate.is_signed || candidate.keep.undelivered_ns.is_none() {
        return None;
    }
    let stored = replica::find(transaction, candidate.key.0, &candidate.key.1)
        .await
        .ok()??;
    let (one, other) = stored.replica.parties?;
    Some([Address::of(&one)?, Address::of(&other)?])
}

/// Returns where the log of an encrypted conversation begins, once it has lost entries.
fn retained(row: &Scanned, now_ns: i64) -> Option<Retained> {
    let (seq, timestamp_ns) = row.oldest.map_or((row.head + 1, now_ns), |(oldest, _)| oldest);
    (row.relations & ENCRYPTED != 0 && seq > 1).then_some(Retained {
        slot: row.key.0,
        conversation: row.key.1,
        seq: seq.cast_signed(),
        timestamp_ns,
    })
}

result_columns! {
    /// A conversation in a page of the scan, with its first entry and that entry's kind.
    struct Scanned {
        key: (Slot, RowKey),
        head: u64,
        relations: i16,
        oldest: Option<(Oldest, i16)>,
    }
}

/// The `seq` and the timestamp of a conversation's oldest entry.
type Oldest = (u64, i64);

fn candidate(row: &Scanned, retention: &Retention, now_ns: i64) -> Option<Candidate> {
    let head = row.head;
    let relations = row.relations;
    let (oldest, kind) = row.oldest?;
    let is_room = relations & ROOM_RELATIONS != 0;
    // Only the system writes to its conversations.
    let is_system = kind == EntryKind::System.to_code();
    let keep = match (is_room, is_system) {
        (true, _) => Keep {
            undelivered_ns: None,
            ..retention.room
        },
        (false, true) => retention.system,
        (false, false) => retention.direct,
    };
    let kept_from = keep.entries_max.map_or(0, |max| (head + 1).saturating_sub(max));
    let candidate = Candidate {
        key: row.key,
        head,
        oldest: oldest.0,
        kept_from,
        kept_since_ns: None,
        count: (oldest.0 < kept_from).then(|| Count::back_from(head)),
        is_suspect: false,
        keep,
        is_direct: !is_room && !is_system,
        is_replicated: relations & REPLICATED != 0,
        is_signed: relations & SIGNED != 0,
        addresses: None,
    };
    let goes = candidate.goes(oldest.0, oldest.1, None, now_ns);
    goes.then_some(candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_expires_by_age_or_count_unless_undelivered() {
        let with = |keep: Keep| Candidate {
            key: (Slot(0), RowKey::default()),
            oldest: 1,
            kept_since_ns: None,
            count: None,
            is_suspect: false,
            head: 10,
            kept_from: keep.entries_max.map_or(0, |max| 11 - max),
            keep,
            is_direct: true,
            is_replicated: false,
            is_signed: false,
            addresses: None,
        };
        let old = with(Keep {
            age_ns: Some(100),
            ..Keep::default()
        });
        assert!(old.goes(1, 899, None, 1_000) && !old.goes(1, 900, None, 1_000));
        let many = with(Keep {
            entries_max: Some(4),
            ..Keep::default()
        });
        assert!(many.goes(6, 999, None, 1_000) && !many.goes(7, 0, None, 1_000));
        let waiting = with(Keep {
            age_ns: Some(100),
            undelivered_ns: Some(500),
            entries_max: None,
        });
        assert!(waiting.goes(3, 600, Some(3), 1_000), "all have it");
        assert!(!waiting.goes(4, 600, Some(3), 1_000), "it is undelivered");
        assert!(waiting.goes(4, 499, Some(3), 1_000), "but not for ever");
        assert!(!with(Keep::default()).goes(1, 0, None, i64::MAX));
    }

    #[test]
    fn retention_is_off_without_a_limit() {
        assert!(!Retention::default().is_on());
        let mut retention = Retention::default();
        retention.room.entries_max = Some(1_000);
        assert!(retention.is_on());
    }
}
