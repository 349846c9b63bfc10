//! Reads the event logs of many conversations at once.
//!
//! Logs are dense, so a range becomes one key row per entry. MySQL would scan a whole conversation for a
//! range in a join.

use std::collections::{BTreeSet, HashMap};

use sea_orm::QueryResult;
use tim_core::border::shipping::{LogEvent, LogRange, Page};
use tim_core::conversation::{EventRef, KeyOperation, KnownEvent, Replica};
use tim_core::id::{ContentHash, ConversationId, Epoch, Seq, Slot};
use tim_core::placement;

use super::damaged::{self, record_of, unless_damaged};
use crate::sql::admit::{Admitted, BY_CONVERSATION, BY_SEQ, Wanted};
use crate::sql::column::Sealed;
use crate::sql::decode::{Length, Skip};
use crate::sql::dsn::Engine;
use crate::sql::entity::{CONVERSATION, EVENT, MESSAGE, SIGNED_EVENT};
use crate::sql::entry::StoredEntry;
use crate::sql::error::{Retry, StoreError};
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::SMALL_BYTES;
use crate::sql::param::params;
use crate::sql::queries::Query;
use crate::sql::schema::LANE;
use crate::sql::seal::MAX_SEALED_BYTES;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::replica::{self, KNOWN_COLUMNS, RECORD_COLUMNS};
use crate::tables::{grant, signed_event};

/// The most events in one read.
const MAX_EVENTS: u64 = 1_024;

/// A row of [`events_at`]: the index, the content, its length, the record and the event.
type EventRow = (
    usize,
    Skip<StoredEntry>,
    Skip<Length>,
    (RowKey, Sealed),
    KnownEvent,
);

/// The extent of a conversation's log.
#[derive(Debug)]
pub(super) struct Log {
    pub(super) slot: Slot,
    pub(super) key: RowKey,
    pub(super) head: Seq,
    /// Retention has deleted the entries up to here.
    trimmed: Seq,
    /// An error if its row is damaged.
    pub(super) replica: Result<Option<Replica>, StoreError>,
}

impl Log {
    /// Returns the last entry that is older than replication.
    pub(super) fn base(&self) -> Seq {
        match &self.replica {
            Ok(replica) => replica.as_ref().map_or(self.head, |replica| replica.base),
            Err(_) => Seq(0),
        }
    }

    /// Returns whether an event counts as present without a row.
    pub(super) fn covers(&self, event: &EventRef) -> bool {
        matches!(&self.replica, Ok(Some(replica)) if replica.floor.covers(event.mid))
    }

    /// Returns whether an event without a row may never arrive.
    pub(super) fn may_hide(&self, event: &EventRef) -> bool {
        matches!(&self.replica, Ok(Some(replica)) if replica.floor.may_hide(event.mid))
    }

    fn has_head(&self, event: &EventRef) -> bool {
        matches!(&self.replica, Ok(Some(replica)) if replica.heads.contains(event))
    }

    /// Adds the key row of an entry; see [`BY_SEQ`].
    pub(super) fn add_key<'a>(&self, keys: &'a mut KeyRows, index: usize, seq: u64) -> &'a mut KeyRows {
        let row = keys.row().number(index as i64).number(i64::from(self.slot.0));
        row.bytes(&self.key).number(signed(seq))
    }
}

/// An entry to read: the index of its range, its log, and its `seq`.
type Selected<'a> = (usize, &'a Log, u64);

/// Reads the first events of each range: at most 1,024 in all, and about `max_bytes`. The first event is
/// always read. With federation, each submission's body is the event's encoded [`tim_federation::Transfer`].
pub async fn read_logs(
    database: &Database,
    ranges: &[(LogRange, Epoch)],
    max_bytes: usize,
) -> Result<Vec<Page>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            read_logs_in(transaction, ranges, max_bytes).await
        })
        .await
}

/// Returns for each conversation whether all of the events are stored or were deleted by retention.
pub async fn has_events(
    database: &Database,
    wanted: &[((ConversationId, Vec<EventRef>), Epoch)],
) -> Result<Vec<Admitted<bool>>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            has_events_in(transaction, wanted).await
        })
        .await
}

/// Decodes an event, and puts its grants or member list back into its body. A signed event's body is its
/// encoded transfer.
async fn log_event(
    transaction: &Transaction,
    id: ConversationId,
    (log, seq): (&Log, Seq),
    row: &QueryResult,
) -> Result<LogEvent, StoreError> {
    let database = &transaction.database;
    // The content is decoded separately, because its damage must not hide the event.
    let (.., record, known): EventRow = database.decode(row)?;
    let record = replica::event_record(database, &log.key, record);
    if database.is_federated() {
        let (_, header, body): (usize, _, _) = database.decode(row)?;
        return signed_event::log_event(database, &log.key, record?, header, body);
    }
    let stored = database.decode::<(usize, StoredEntry)>(row);
    let entry = unless_damaged(stored.and_then(|(_, stored)| database.hashed_entry(&log.key, stored)))?;
    let (entry, hash) = entry.unwrap_or_else(|| (damaged::entry_of(known), ContentHash::default()));
    let record = match unless_damaged(record)? {
        Some(record) => record,
        None => record_of(transaction, log, seq, known, &entry).await?,
    };
    let mut submission = record.to_submission(id, &entry, hash);
    if let Some(KeyOperation::Grants | KeyOperation::MemberList) = record.operation.on_keys()
        && let Some(Some(material)) =
            unless_damaged(grant::key_material(transaction, &log.key, record.content).await)?
    {
        submission.body = material.to_body();
    }
    Ok(LogEvent {
        submission,
        seq: record.seq,
        heads: record.heads,
    })
}

/// Takes the fences of conversations for reading, and reads the extent of their logs.
pub(super) async fn load_logs(
    transaction: &mut Transaction,
    conversations: Vec<(ConversationId, Epoch)>,
) -> Result<Vec<Admitted<Log>>, StoreError> {
    let wanted = conversations.iter().map(|(id, epoch)| Wanted {
        slot: placement::slot(&id.0),
        epoch: *epoch,
        keys: [transaction.database.keys().conversation(id)],
    });
    let wanted: Vec<Wanted<1>> = wanted.collect();
    let (rows, admitted) = transaction.admit_each::<(), 1>(&wanted, log_query).await?;
    let empty = |wanted: &Wanted<1>| Log {
        slot: wanted.slot,
        key: wanted.keys[0],
        head: Seq(0),
        trimmed: Seq(0),
        replica: Ok(None),
    };
    let logs = admitted.into_iter().zip(&wanted);
    let mut logs: Vec<_> = logs
        .map(|(admitted, one)| admitted.map(|()| empty(one)))
        .collect();
    for row in &rows {
        let (index, head, trimmed, replica): (usize, Seq, Option<Seq>, _) =
            transaction.database.decode(row)?;
        let Ok(log) = &mut logs[index] else { continue };
        log.head = head;
        log.trimmed = trimmed.unwrap_or_default();
        if let Some((sealed, version)) = replica {
            let stored = replica::decode(&transaction.database, &log.key, sealed, version);
            log.replica = stored.map(|stored| Some(stored.replica));
        }
    }
    Ok(logs)
}

fn log_query(transaction: &Transaction, keys: KeyRows) -> Option<Query> {
    Query::over(keys, CONVERSATION.select(), || {
        format!(
            "SELECT k.place, c.head, t.up_to, r.sealed, r.version FROM {keys} \
             {join} tim_conversation c ON c.slot = k.slot AND c.conversation = k.conversation \
             LEFT JOIN tim_trimmed t ON t.slot = c.slot AND t.conversation = c.conversation \
             LEFT JOIN tim_replica r ON r.slot = c.slot AND r.conversation = c.conversation",
            keys = key_rows(transaction.engine(), &BY_CONVERSATION),
            join = join(transaction.engine()),
        )
    })
}

async fn read_logs_in(
    transaction: &mut Transaction,
    ranges: &[(LogRange, Epoch)],
    max_bytes: usize,
) -> Result<Vec<Page>, StoreError> {
    let conversations = ranges.iter().map(|(range, epoch)| (range.conversation, *epoch));
    let logs = load_logs(transaction, conversations.collect()).await?;
    let mut pages = Vec::with_capacity(ranges.len());
    let mut selected: Vec<Selected<'_>> = Vec::new();
    for (index, ((range, _), log)) in ranges.iter().zip(&logs).enumerate() {
        let Ok(log) = log else {
            pages.push(Page::Moved);
            continue;
        };
        // A signed log keeps its expired events.
        let trimmed = if transaction.database.is_federated() {
            Seq(0)
        } else {
            log.trimmed
        };
        let start = range.from.max(log.base().max(trimmed).next()).0;
        let count = range.to.0.saturating_sub(range.from.0).saturating_add(1);
        let count = count.min(MAX_EVENTS - selected.len() as u64);
        pages.push(match &log.replica {
            Err(error) => unreadable(error),
            Ok(_) if start > log.head.0 => end_of(log),
            Ok(_) => {
                let end = (start + count).min(log.head.0 + 1);
                selected.extend((start..end).map(|seq| (index, log, seq)));
                Page::Skipped
            }
        });
    }
    let mut rows = events_at(transaction, &selected, SMALL_BYTES).await?;
    // Baselines take a `seq` without being events, so a range can lie entirely between events.
    let found: BTreeSet<usize> = rows.iter().map(|(selected, _)| selected.0).collect();
    let mut lasts = selected.clone();
    lasts.reverse();
    lasts.dedup_by_key(|(index, ..)| *index);
    let mut next = Vec::new();
    for (index, log, last) in lasts.into_iter().filter(|(index, ..)| !found.contains(index)) {
        match event_after(transaction, log, last).await? {
            Some(seq) => next.push((index, log, seq)),
            None => pages[index] = end_of(log),
        }
    }
    rows.extend(events_at(transaction, &next, SMALL_BYTES).await?);
    // Key material is not part of an entry's length, so it is counted here.
    let mut bytes = 0;
    for ((index, log, seq), row) in within_bytes(transaction, rows, max_bytes).await? {
        let event = log_event(transaction, ranges[index].0.conversation, (log, Seq(seq)), &row).await;
        bytes += event.as_ref().map_or(0, |event| event.submission.body.len());
        match (&mut pages[index], event) {
            (_, Err(error)) if error.retry() == Retry::Soon => return Err(error),
            (Page::Unreadable, _) => {}
            (page, Err(error)) => *page = unreadable(&error),
            (Page::Events(events), Ok(event)) => events.push(event),
            (page, Ok(event)) => *page = Page::Events(vec![event]),
        }
        if bytes > max_bytes {
            break;
        }
    }
    Ok(pages)
}

/// Sorts rows, cuts them off at the byte limit, and reads the large entries among the rest.
async fn within_bytes<'a>(
    transaction: &Transaction,
    mut rows: Vec<(Selected<'a>, QueryResult)>,
    max_bytes: usize,
) -> Result<Vec<(Selected<'a>, QueryResult)>, StoreError> {
    let order = |((index, _, seq), _): &(Selected<'_>, QueryResult)| (*index, *seq);
    rows.sort_by_key(order);
    let mut kept = Vec::new();
    let mut large = Vec::new();
    let mut bytes = 0;
    for (selected, row) in rows {
        let (_, Length(length)): (Skip<(usize, StoredEntry)>, _) = transaction.database.decode(&row)?;
        if bytes > 0 && bytes + length > max_bytes {
            break;
        }
        bytes += length;
        if length > SMALL_BYTES {
            large.push(selected);
        } else {
            kept.push((selected, row));
        }
    }
    kept.extend(events_at(transaction, &large, 2 * MAX_SEALED_BYTES).await?);
    kept.sort_by_key(order);
    Ok(kept)
}

/// Reads events with the entries that hold their content. Of an entry above `inline_bytes` it reads only the
/// length.
async fn events_at<'a>(
    transaction: &Transaction,
    selected: &[Selected<'a>],
    inline_bytes: usize,
) -> Result<Vec<(Selected<'a>, QueryResult)>, StoreError> {
    let mut keys = KeyRows::new();
    for (position, (_, log, seq)) in selected.iter().enumerate() {
        log.add_key(&mut keys, position, *seq)
            .number(signed(log.trimmed.0));
    }
    let query = Query::over(keys, EVENT.select(), || {
        let columns = [&BY_SEQ[..], &[KeyColumn::Number("trimmed")]].concat();
        let (table, selected, holds_content) = content_source(transaction, inline_bytes);
        let entry = match transaction.engine() {
            // In a plain join, PostgreSQL reads the whole conversation for each event and then compares
            // `seq`.
            Engine::Postgres => {
                format!("CROSS JOIN LATERAL (SELECT * FROM {table} m WHERE {holds_content} LIMIT 1) m")
            }
            engine => format!("{} {table} m ON {holds_content}", join(engine)),
        };
        format!(
            "SELECT k.place, {selected}, {RECORD_COLUMNS}, {KNOWN_COLUMNS} \
             FROM {keys} {join} tim_event e ON e.slot = k.slot AND e.conversation = k.conversation AND e.seq = k.seq \
             {entry}",
            keys = key_rows(transaction.engine(), &columns),
            join = join(transaction.engine()),
        )
    });
    let rows = transaction.rows_found(query).await?.into_iter();
    rows.map(|row| Ok((selected[transaction.database.index_of(&row)?], row)))
        .collect()
}

/// Returns the table `m` with the content of an event `e`, its columns of an [`EventRow`], and the join
/// condition.
fn content_source(transaction: &Transaction, inline_bytes: usize) -> (&'static str, String, String) {
    let same_conversation = "m.slot = e.slot AND m.conversation = e.conversation";
    if transaction.database.is_federated() {
        let length = "LENGTH(m.header) + LENGTH(m.body)";
        let inline = |column| format!("CASE WHEN {length} <= {inline_bytes} THEN m.{column} END");
        let header = inline("header");
        let body = inline("body");
        return (
            SIGNED_EVENT.name,
            format!("m.event, m.message, {header}, {body}, m.erased, {length}"),
            format!("{same_conversation} AND m.event = e.event"),
        );
    }
    (
        MESSAGE.name,
        format!(
            "m.seq, m.message, m.kind, m.timestamp_ns, \
             CASE WHEN LENGTH(m.sealed) <= {inline_bytes} THEN m.sealed END, LENGTH(m.sealed)"
        ),
        format!(
            "{same_conversation} AND m.lane = {LANE} \
             AND m.seq = CASE WHEN e.content > k.trimmed THEN e.content ELSE e.seq END"
        ),
    )
}

async fn event_after(transaction: &Transaction, log: &Log, seq: u64) -> Result<Option<u64>, StoreError> {
    let text =
        "SELECT seq FROM tim_event WHERE slot = ? AND conversation = ? AND seq > ? ORDER BY seq LIMIT 1";
    let values = params![log.slot, log.key, signed(seq)];
    transaction.first(EVENT.select(), text, values).await
}

async fn has_events_in(
    transaction: &mut Transaction,
    wanted: &[((ConversationId, Vec<EventRef>), Epoch)],
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let conversations = wanted.iter().map(|((id, _), epoch)| (*id, *epoch));
    let logs = load_logs(transaction, conversations.collect()).await?;
    let mut missing: HashMap<usize, Vec<EventRef>> = HashMap::new();
    let mut keys = KeyRows::new();
    for (index, (((_, events), _), log)) in wanted.iter().zip(&logs).enumerate() {
        let Ok(log) = log else { continue };
        for event in events
            .iter()
            .filter(|event| !log.covers(event) && !log.has_head(event))
        {
            keys.row()
                .number(index as i64)
                .bytes(&log.key)
                .number(signed(event.mid.0));
            missing.entry(index).or_default().push(*event);
        }
    }
    let rows: Vec<(usize, KnownEvent)> = transaction
        .fetch(replica::events_by_mid(transaction, KNOWN_COLUMNS, keys))
        .await?;
    for (index, found) in rows {
        missing
            .entry(index)
            .or_default()
            .retain(|event| *event != found.event);
    }
    let is_complete = |index| missing.get(&index).is_none_or(Vec::is_empty);
    let logs = logs.into_iter().enumerate();
    Ok(logs.map(|(index, log)| log.map(|_| is_complete(index))).collect())
}

fn end_of(log: &Log) -> Page {
    let replica = log.replica.as_ref().ok().and_then(Option::as_ref);
    Page::End(replica.map(|replica| replica.heads.clone()).unwrap_or_default())
}

fn unreadable(error: &StoreError) -> Page {
    tracing::warn!(
        code = error.cause().code,
        "cannot read an event: {}",
        error.report()
    );
    Page::Unreadable
}
