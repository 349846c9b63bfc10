//! Reads the events of a replicated conversation for the list. The results do not depend on the order in
//! which they arrived.

use sea_orm::{QueryResult, Value};
use tim_core::conversation::{Entry, EntryKind, KnownEvent, Side};
use tim_core::id::{Mid, Seq};
use tim_core::inbox::{LoggedEvent, MAX_UNREAD, Relationship};

use super::details::Target;
use super::recent::{BYTES_MAX, PAGES_MAX, REQUEST_WIDTH, Recent};
use crate::sql::entity::EVENT;
use crate::sql::entry::SizedEntry;
use crate::sql::error::StoreError;
use crate::sql::log::SMALL_BYTES;
use crate::sql::param::params;
use crate::sql::schema::LANE;
use crate::sql::statement::{join, signed};
use crate::sql::transaction::Transaction;
use crate::tables::message;
use crate::tables::replica::{self, KNOWN_COLUMNS, RECORD_COLUMNS};

/// Visits events until the scan needs no more or a limit is reached. Returns the bytes read, and whether it
/// has visited them all.
pub(super) async fn count_events<P: Send + Sync>(
    transaction: &Transaction,
    recent: &mut Recent<'_, P>,
) -> Result<(usize, bool), StoreError> {
    let mut until = recent.target.query.summary.head;
    let mut bytes = 0;
    transaction.order_by_index().await?;
    for round in 1..=PAGES_MAX {
        let limit = 4_u32.saturating_pow(round).min(MAX_UNREAD);
        let needs_all = recent.scan.follows_ancestors();
        let rows = newest_events(
            transaction,
            recent.target,
            (recent.scan.floor(), until),
            needs_all,
            limit,
        )
        .await?;
        let mut is_last = rows.len() < limit as usize;
        for row in &rows {
            let (event, message) = logged_event(transaction, recent.target, row).await?;
            bytes += message.as_ref().map_or(0, |entry| entry.body.len());
            recent.visit_event(&event, message.as_ref());
            until = Seq(event.seq.0.saturating_sub(1));
            if !recent.scan.needs_events() || bytes >= BYTES_MAX {
                return Ok((bytes, false));
            }
            if recent.scan.follows_ancestors() && !needs_all {
                is_last = false;
                break;
            }
        }
        if is_last {
            return Ok((bytes, true));
        }
    }
    Ok((bytes, false))
}

/// Returns the open friend request, if it is among the events with the highest `mid`s. Its entry has another
/// kind where a concurrent change had arrived before it.
#[tim_macros::boxed]
pub(super) async fn open_request(
    transaction: &Transaction,
    target: &Target<'_>,
) -> Result<Option<Entry>, StoreError> {
    let relations = match target.query.summary.relationship {
        Relationship::Direct(relations) if target.query.has_open_request => relations,
        _ => return Ok(None),
    };
    let text = format!(
        "SELECT {RECORD_COLUMNS} FROM tim_event e WHERE e.conversation = ? \
         ORDER BY e.mid DESC, e.event DESC LIMIT {REQUEST_WIDTH}"
    );
    let values = params![target.key];
    for row in transaction.rows(EVENT.select(), &text, values).await? {
        let record = replica::readable_record(&transaction.database, &target.key, &row);
        let Some(record) = record.filter(|record| record.header.kind == EntryKind::FriendRequest) else {
            continue;
        };
        let is_open = |entry: &Entry| {
            entry.kind != EntryKind::Tombstone && relations.waits(Side::of(&entry.sender, &record.peer))
        };
        let entry = message::entry_at(transaction, &target.query.conversation, record.content).await?;
        if let Some(entry) = entry.filter(is_open) {
            return Ok(Some(Entry {
                kind: EntryKind::FriendRequest,
                mid: Some(record.header.mid),
                timestamp_ns: record.header.mid.timestamp_ns(),
                ..entry
            }));
        }
    }
    Ok(None)
}

/// Returns the lowest `mid` among a conversation's events.
pub(super) async fn first_event(
    transaction: &Transaction,
    target: &Target<'_>,
) -> Result<Option<Mid>, StoreError> {
    let text = "SELECT e.mid FROM tim_event e WHERE e.conversation = ? ORDER BY e.mid LIMIT 1";
    let values = params![target.key];
    transaction.first(EVENT.select(), text, values).await
}

async fn newest_events(
    transaction: &Transaction,
    target: &Target<'_>,
    (after, until): (Seq, Seq),
    needs_all: bool,
    limit: u32,
) -> Result<Vec<QueryResult>, StoreError> {
    let [direct, in_room] = [EntryKind::Message, EntryKind::RoomMessage].map(EntryKind::to_code);
    let is_message = format!("e.listed = 1 AND m.kind IN ({direct}, {in_room})");
    let text = format!(
        "SELECT m.seq, m.message, m.kind, m.timestamp_ns, \
         CASE WHEN LENGTH(m.sealed) <= {SMALL_BYTES} THEN m.sealed END, LENGTH(m.sealed), \
         {KNOWN_COLUMNS}, {RECORD_COLUMNS}, e.seq, CASE WHEN {is_message} THEN e.seq END \
         FROM tim_event e {join} tim_message m ON m.slot = e.slot AND m.conversation = e.conversation \
         AND m.lane = {LANE} AND m.seq = e.content \
         WHERE e.slot = ? AND e.conversation = ? AND e.seq > ? AND e.seq <= ? AND {filter} \
         ORDER BY e.seq DESC LIMIT ?",
        join = join(transaction.engine()),
        filter = if needs_all { "1 = 1" } else { &is_message },
    );
    let mut values = transaction.conversation_key(&target.query.conversation);
    values.extend([signed(after.0), signed(until.0), limit.into()].map(Value::from));
    transaction.rows(EVENT.select(), &text, values).await
}

async fn logged_event(
    transaction: &Transaction,
    target: &Target<'_>,
    row: &QueryResult,
) -> Result<(LoggedEvent, Option<Entry>), StoreError> {
    let database = &transaction.database;
    let (sized, known, record, seq, message_seq): (SizedEntry, KnownEvent, _, Seq, Option<Seq>) =
        database.decode(row)?;
    // A damaged record makes the count less exact, and must not fail the list.
    let record = replica::event_record(database, &target.key, record);
    let (deps, heads) = record.map_or_else(
        |_| (Vec::new(), vec![known.event]),
        |record| (record.header.deps, record.heads),
    );
    let logged = LoggedEvent {
        event: known.event,
        deps,
        heads,
        seq,
    };
    let entry = match sized.small {
        _ if message_seq.is_none() => None,
        Some(stored) => Some(database.decrypt_entry(&target.key, stored)?),
        None => message::entry_at(transaction, &target.query.conversation, known.content).await?,
    };
    // The entry of a twin has the identity of the event that arrived first.
    let message = entry.map(|entry| Entry {
        mid: Some(known.event.mid),
        key: known.event.id,
        timestamp_ns: known.event.mid.timestamp_ns(),
        ..entry
    });
    Ok((logged, message))
}
