//! Retention: deletes entries that exceed an age or a count, oldest first, in small transactions.
//!
//! A scan reads the conversations in key order, page by page, and only the oldest entry of each. It deletes a prefix of
//! a conversation, and records its end in `tim_trimmed`. A device whose cursor is earlier skips to there, so any other
//! gap still means loss.
//!
//! An entry stays while it is owed to another data centre. Its event is deleted with it and raises the replica's floor.
//!
//! In a conversation between addresses, the event stays without its content, and waits at most 30 days for another
//! cluster. Only the addresses that this cluster hosts confirm here, and their rows may lie in other databases; see
//! [`Waiting`].
//!
//! A grant stays until the oldest retained entry is 8 days younger, because its session may still have messages.
//!
//! Nothing is deleted in a range that a repartition is copying, because the target would keep the rows. A later scan
//! deletes them.

use std::collections::BTreeMap;

use tim_core::conversation::EntryKind;
use tim_core::feature::Feature;
use tim_core::id::{ConversationId, Epoch, Mid, Seq, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_federation::{Address, OWED_FOR_NS};

use crate::column::{KeyedId, RowSlot};
use crate::decode::from_columns;
use crate::entity::{self, CONVERSATION, EVENT, MEMBER, MESSAGE, TRIMMED};
use crate::error::StoreError;
use crate::fence::Access;
use crate::grant::Retained;
use crate::keys::RowKey;
use crate::read;
use crate::schema::{ENCRYPTED, LANE, REPLICATED, ROOM_RELATIONS, SIGNED};
use crate::sql::rows::{Behind, SlotRange, condition};
use crate::store::Database;
use crate::transaction::Transaction;

/// Conversations in one page of a scan.
pub const PAGE_CONVERSATIONS: u32 = 200;

/// Most entries that one transaction removes.
pub const MAX_REMOVED_ENTRIES: usize = 500;

/// Application messages, such as call signals, count only towards this multiple of [`Keep::entries_max`].
const TOTAL_FACTOR: u64 = 10;
/// The lowest value of that limit.
const TOTAL_MIN: u64 = 10_000;

/// The retention policy of one kind of conversation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Keep {
    /// Older entries are deleted. `None` is no age limit.
    pub age_ns: Option<i64>,
    /// Entries that some device has not confirmed are kept until this age. `None` ignores confirmations. It does not
    /// apply to rooms.
    pub undelivered_ns: Option<i64>,
    /// The most entries [written by participants](EntryKind::is_by_participant) that are kept, with the other entries
    /// between them.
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

/// Where the next page of a scan begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionCursor {
    slot: i32,
    conversation: RowKey,
}

/// The result of one page of a scan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrimmedPage {
    /// The number of deleted entries.
    pub removed: u64,
    /// Where the next page begins; `None` after the last.
    pub next: Option<RetentionCursor>,
    /// The conversations that are left to [`Database::trim_waiting`].
    pub waiting: Vec<Waiting>,
}

/// A direct conversation between addresses that [`Keep::undelivered_ns`] applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting {
    /// Its participants.
    pub addresses: [Address; 2],
    candidate: Candidate,
}

/// A conversation whose oldest entries may have expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Candidate {
    slot: i32,
    conversation: RowKey,
    head: u64,
    /// Earlier entries exceed [`Keep::entries_max`]. An upper bound until [`Transaction::count`] has run.
    kept_from: u64,
    keep: Keep,
    is_direct: bool,
    is_replicated: bool,
    is_signed: bool,
    /// Set for a [`Waiting`] conversation.
    addresses: Option<[Address; 2]>,
}

impl Database {
    /// Applies retention to one page of this database's conversations, each in its own transactions. `now_ns` is the
    /// wall clock in Unix nanoseconds. After an error some entries may be deleted. Safe to repeat.
    pub async fn trim_page(
        &self,
        retention: &Retention,
        behind: Option<RetentionCursor>,
        now_ns: i64,
    ) -> Result<TrimmedPage, StoreError> {
        let (candidates, expired, next) = self
            .transact(Access::Read, async |transaction| {
                transaction.candidates(retention, behind, now_ns).await
            })
            .await?;
        let mut walked = TrimmedPage {
            next,
            ..TrimmedPage::default()
        };
        for candidate in candidates {
            match candidate.addresses {
                Some(addresses) => walked.waiting.push(Waiting { addresses, candidate }),
                None => walked.removed += self.trim(&candidate, &[], now_ns).await?,
            }
        }
        for retained in &expired {
            self.trim_grants(retained).await?;
        }
        Ok(walked)
    }

    /// Trims a conversation, and waits only for its participants among `hosted`. Returns the number of deleted entries.
    /// Safe to repeat.
    pub async fn trim_waiting(
        &self,
        waiting: &Waiting,
        hosted: &[Address],
        now_ns: i64,
    ) -> Result<u64, StoreError> {
        self.trim(&waiting.candidate, hosted, now_ns).await
    }

    async fn trim(&self, candidate: &Candidate, hosted: &[Address], now_ns: i64) -> Result<u64, StoreError> {
        let mut total = 0;
        loop {
            let removed = self
                .transact(Access::Write, async |transaction| {
                    transaction.trim(candidate, hosted, now_ns).await
                })
                .await?;
            total += removed;
            if removed < MAX_REMOVED_ENTRIES as u64 {
                return Ok(total);
            }
        }
    }

    /// Returns the last position that retention has deleted in a conversation, or 0.
    pub async fn trimmed_up_to(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
    ) -> Result<Seq, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            transaction.trimmed_up_to(conversation).await
        })
        .await
    }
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

impl Transaction {
    /// Returns the last position that retention has deleted in a conversation, or 0.
    pub(crate) async fn trimmed_up_to(&self, conversation: &ConversationId) -> Result<Seq, StoreError> {
        let text = "SELECT up_to FROM tim_trimmed WHERE slot = ? AND conversation = ?";
        let values = self.conversation_key(conversation);
        let up_to = self.first(TRIMMED.select(), text, values).await?;
        Ok(up_to.unwrap_or(Seq(0)))
    }

    /// Returns the conversations of the next page whose oldest entry has expired, those with expired grants, and the
    /// cursor for the page after it.
    async fn candidates(
        &self,
        retention: &Retention,
        behind: Option<RetentionCursor>,
        now_ns: i64,
    ) -> Result<(Vec<Candidate>, Vec<Retained>, Option<RetentionCursor>), StoreError> {
        let all = SlotRange {
            from: Slot(0),
            until: Slot(SLOT_COUNT),
        };
        let behind = behind.map(|cursor| (Slot(cursor.slot.cast_unsigned()), cursor.conversation));
        let behind = Behind::key::<entity::Conversation>(behind);
        let (condition, values) = condition(self.engine(), &CONVERSATION, all, &behind);
        // Selects the page and then the first entry of each conversation, both by primary key.
        let text = format!(
            "SELECT page.slot, page.conversation, page.head, page.relations, m.seq, m.timestamp_ns, m.kind FROM \
             (SELECT slot, conversation, head, relations FROM tim_conversation \
             WHERE {condition} ORDER BY slot, conversation LIMIT {PAGE_CONVERSATIONS}) page \
             LEFT JOIN tim_message m ON m.slot = page.slot AND m.conversation = page.conversation AND m.lane = {LANE} \
             AND m.seq = (SELECT o.seq FROM tim_message o WHERE o.slot = page.slot \
             AND o.conversation = page.conversation AND o.lane = {LANE} ORDER BY o.seq LIMIT 1) \
             ORDER BY page.slot, page.conversation"
        );
        let rows: Vec<Scanned> = self.query(CONVERSATION.select(), &text, values).await?;
        let (mut candidates, mut encrypted) = (Vec::new(), Vec::new());
        let mut last = None;
        let expires_signed = self.database.features().enables(Feature::FederatedStorage);
        for row in &rows {
            let candidate = candidate(row, retention, now_ns);
            last = Some(row.cursor);
            let candidate = candidate.filter(|(candidate, _)| expires_signed || !candidate.is_signed);
            if let Some((mut candidate, (seq, timestamp_ns))) = candidate {
                candidate.kept_from = self.count(&candidate).await?;
                candidate.kept_from = Box::pin(self.by_time(&candidate)).await?;
                if candidate.goes(seq, timestamp_ns, None, now_ns) {
                    candidate.addresses = Box::pin(self.waiting_addresses(&candidate)).await;
                    candidates.push(candidate);
                }
            }
            encrypted.extend(retained(row, now_ns));
        }
        let is_full = rows.len() == PAGE_CONVERSATIONS as usize;
        let expired = self.with_expired_grants(&encrypted).await?;
        Ok((candidates, expired, last.filter(|_| is_full)))
    }

    /// Returns the participants of a [`Waiting`] conversation. One whose replica is unreadable waits for both, like a local one.
    async fn waiting_addresses(&self, candidate: &Candidate) -> Option<[Address; 2]> {
        if !candidate.is_signed || candidate.keep.undelivered_ns.is_none() {
            return None;
        }
        let slot = Slot(candidate.slot.cast_unsigned());
        let stored = self.replica_of(slot, &candidate.conversation).await.ok()??;
        let (one, other) = stored.replica.parties?;
        Some([Address::of(&one)?, Address::of(&other)?])
    }

    /// Returns the oldest entry that [`Keep::entries_max`] keeps, or 0. Notices do not count, or any account could push a
    /// conversation's messages out with them.
    async fn count(&self, candidate: &Candidate) -> Result<u64, StoreError> {
        let Some(max) = candidate.keep.entries_max.filter(|_| candidate.kept_from > 1) else {
            return Ok(0);
        };
        let shown = self.nth_newest(candidate, max, false).await?;
        let total_max = max.saturating_mul(TOTAL_FACTOR).max(TOTAL_MIN);
        if candidate.head <= total_max {
            return Ok(shown);
        }
        Ok(shown.max(self.nth_newest(candidate, total_max, true).await?))
    }

    /// Returns the oldest of the newest `max` entries by participants, or 0 if there are fewer.
    async fn nth_newest(
        &self,
        candidate: &Candidate,
        max: u64,
        with_signals: bool,
    ) -> Result<u64, StoreError> {
        let is_signal = |kind| matches!(kind, EntryKind::Application | EntryKind::RoomApplication);
        let kinds =
            EntryKind::all().filter(|kind| kind.is_by_participant() && (with_signals || !is_signal(*kind)));
        let kinds: Vec<String> = kinds.map(|kind| kind.to_code().to_string()).collect();
        let text = format!(
            "SELECT seq FROM tim_message WHERE slot = ? AND conversation = ? AND lane = {LANE} AND kind IN ({}) \
             ORDER BY seq DESC LIMIT 1 OFFSET {}",
            kinds.join(", "),
            max.saturating_sub(1),
        );
        let values = vec![candidate.slot.into(), candidate.conversation.to_vec().into()];
        self.number(&MESSAGE, &text, values).await
    }

    /// Lowers `kept_from` to the first message that is newer than a kept one. An import can have appended old messages before
    /// the limit was set, and they must not displace it.
    async fn by_time(&self, candidate: &Candidate) -> Result<u64, StoreError> {
        // Events are stored as they arrive, and another cluster chooses their times.
        if candidate.kept_from <= 1 || candidate.is_replicated {
            return Ok(candidate.kept_from);
        }
        let messages = format!(
            "FROM tim_message WHERE slot = ? AND conversation = ? AND lane = {LANE} AND kind IN ({})",
            read::kinds(EntryKind::is_message),
        );
        let text = format!(
            "SELECT seq {messages} AND seq < ? AND timestamp_ns > (SELECT MIN(timestamp_ns) {messages} AND seq >= ?) \
             ORDER BY seq LIMIT 1"
        );
        let mut values: Vec<sea_orm::Value> = vec![
            candidate.slot.into(),
            candidate.conversation.to_vec().into(),
            candidate.kept_from.cast_signed().into(),
        ];
        values.extend_from_within(..);
        let seq = self.first(MESSAGE.select(), &text, values).await?;
        Ok(seq.unwrap_or(candidate.kept_from))
    }

    /// Deletes a batch of a conversation's expired entries, and returns their number.
    async fn trim(
        &mut self,
        candidate: &Candidate,
        hosted: &[Address],
        now_ns: i64,
    ) -> Result<u64, StoreError> {
        let slot = Slot(candidate.slot.max(0) as u32);
        self.take(&[slot]).await?;
        // A range that is moving or has moved is trimmed later, by the database that serves it.
        if !self.is_quiet(slot) {
            return Ok(0);
        }
        let last = self.last_removable(slot, candidate).await?;
        let key = || vec![candidate.slot.into(), candidate.conversation.to_vec().into()];
        let text = format!(
            "SELECT seq, timestamp_ns FROM tim_message WHERE slot = ? AND conversation = ? AND lane = {LANE} \
             ORDER BY seq LIMIT {MAX_REMOVED_ENTRIES}"
        );
        let rows: Vec<(u64, i64)> = self.query(MESSAGE.select(), &text, key()).await?;
        let confirmed = match candidate.keep.undelivered_ns {
            Some(_) => Some(self.confirmed_by_all(candidate, hosted).await?),
            None => None,
        };
        let (mut first, mut up_to) = (None, None);
        for (seq, timestamp_ns) in rows {
            // Otherwise another cluster could suspend the policy by never acknowledging.
            let is_overdue = candidate.is_signed && timestamp_ns < now_ns.saturating_sub(OWED_FOR_NS);
            if (seq > last && !is_overdue) || !candidate.goes(seq, timestamp_ns, confirmed, now_ns) {
                break;
            }
            (first, up_to) = (first.or(Some(seq as i64)), Some(seq as i64));
        }
        let Some((first, up_to)) = first.zip(up_to) else {
            return Ok(0);
        };
        let text = format!(
            "DELETE FROM tim_message WHERE slot = ? AND conversation = ? AND lane = {LANE} AND seq <= ?"
        );
        let mut values = key();
        values.push(up_to.into());
        let removed = self.run(MESSAGE.delete(), &text, values).await?;
        self.delete_annotations(slot, &candidate.conversation, up_to)
            .await?;
        let trimmed = entity::Trimmed {
            slot: RowSlot(slot),
            conversation: KeyedId(candidate.conversation),
            up_to,
            // It works as a version because it only grows.
            version: up_to,
        };
        self.upsert(vec![trimmed]).await?;
        if candidate.is_signed {
            Box::pin(self.expire_events((slot, &candidate.conversation), (first, up_to))).await?;
        } else if candidate.is_replicated {
            self.trim_events(slot, &candidate.conversation, up_to).await?;
        }
        Ok(removed)
    }

    /// Returns the last entry that is not owed to a peer, and locks the conversation if it is replicated.
    async fn last_removable(&self, slot: Slot, candidate: &Candidate) -> Result<u64, StoreError> {
        // Entries that were appended since the scan may be the conversation's first events.
        if !candidate.is_replicated {
            return Ok(candidate.head);
        }
        let text = format!(
            "SELECT head FROM tim_conversation WHERE slot = ? AND conversation = ?{}",
            self.row_lock()
        );
        let values = vec![candidate.slot.into(), candidate.conversation.to_vec().into()];
        self.rows(CONVERSATION.select(), &text, values).await?;
        let first = self.first_owed(slot, &candidate.conversation).await?;
        Ok(first.map_or(u64::MAX, |first| first.unsigned_abs().saturating_sub(1)))
    }

    async fn trim_events(&mut self, slot: Slot, conversation: &RowKey, up_to: i64) -> Result<(), StoreError> {
        let text = "SELECT mid FROM tim_event WHERE slot = ? AND conversation = ? AND seq <= ?";
        let values = vec![(slot.0 as i32).into(), conversation.to_vec().into(), up_to.into()];
        let mids: Vec<Mid> = self.query(EVENT.select(), text, values).await?;
        self.delete_events(slot, conversation, up_to).await?;
        self.update_replica(slot, conversation, |replica| {
            mids.into_iter().for_each(|mid| replica.floor.raise(mid))
        })
        .await?;
        Ok(())
    }

    /// Returns the position that every device has confirmed. An account that has confirmed nothing has no row.
    async fn confirmed_by_all(&self, candidate: &Candidate, hosted: &[Address]) -> Result<u64, StoreError> {
        let text = "SELECT account, position FROM tim_member WHERE slot = ? AND conversation = ?";
        let values = vec![candidate.slot.into(), candidate.conversation.to_vec().into()];
        let rows: Vec<(RowKey, u64)> = self.query(MEMBER.select(), text, values).await?;
        let mut lowest: BTreeMap<RowKey, u64> = BTreeMap::new();
        for (account, position) in rows {
            let known = lowest.entry(account).or_insert(position);
            *known = position.min(*known);
        }
        let Some(addresses) = candidate.addresses else {
            let is_complete = lowest.len() >= if candidate.is_direct { 2 } else { 1 };
            return Ok(lowest.into_values().min().filter(|_| is_complete).unwrap_or(0));
        };
        let confirmed = |address: &Address| {
            let account = self.database.keys().account(&address.account());
            lowest.get(&account).copied().unwrap_or(0)
        };
        let awaited = addresses.iter().filter(|address| hosted.contains(address));
        Ok(awaited.map(confirmed).min().unwrap_or(u64::MAX))
    }
}

/// Returns where the log of an encrypted conversation begins, once it has lost entries.
fn retained(row: &Scanned, now_ns: i64) -> Option<Retained> {
    let (seq, timestamp_ns) = row.oldest.map_or((row.head + 1, now_ns), |(oldest, _)| oldest);
    (row.relations & ENCRYPTED != 0 && seq > 1).then_some(Retained {
        slot: Slot(row.cursor.slot.cast_unsigned()),
        conversation: row.cursor.conversation,
        seq: seq.cast_signed(),
        timestamp_ns,
    })
}

/// A conversation in a page of the scan.
struct Scanned {
    cursor: RetentionCursor,
    head: u64,
    relations: i16,
    /// Its first entry, and that entry's kind.
    oldest: Option<(Oldest, i16)>,
}

from_columns! {
    Scanned: |(slot, conversation, head, relations, oldest)| as (i32, RowKey, u64, i16, Option<(Oldest, i16)>) =>
        Scanned { cursor: RetentionCursor { slot, conversation }, head, relations, oldest };
}

/// The `seq` and the timestamp of a conversation's oldest entry.
type Oldest = (u64, i64);

fn candidate(row: &Scanned, retention: &Retention, now_ns: i64) -> Option<(Candidate, Oldest)> {
    let (cursor, head, relations) = (row.cursor, row.head, row.relations);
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
    let candidate = Candidate {
        slot: cursor.slot,
        conversation: cursor.conversation,
        head,
        kept_from: keep.entries_max.map_or(0, |max| (head + 1).saturating_sub(max)),
        keep,
        is_direct: !is_room && !is_system,
        is_replicated: relations & REPLICATED != 0,
        is_signed: relations & SIGNED != 0,
        addresses: None,
    };
    let goes = candidate.goes(oldest.0, oldest.1, None, now_ns);
    goes.then_some((candidate, oldest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_expires_by_age_or_count_unless_undelivered() {
        let with = |keep: Keep| Candidate {
            slot: 0,
            conversation: RowKey::default(),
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
