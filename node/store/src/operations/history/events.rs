//! The replicated part of a history, which is ordered by `mid` and ID in every data centre.

use sea_orm::Value;
use tim_core::conversation::{Entry, EntryKind, KnownEvent, Replica, Windows};
use tim_core::id::{ConversationId, DataCenterNumber, Mid, Seq};
use tim_core::inbox::Visibility;

use super::HistoryQuery;
use crate::sql::entity::EVENT;
use crate::sql::entry::SizedEntry;
use crate::sql::error::StoreError;
use crate::sql::log::{Allowance, Page, SMALL_BYTES};
use crate::sql::param::{param, params};
use crate::sql::schema::LANE;
use crate::sql::statement::{KeyRows, join, signed};
use crate::sql::transaction::Transaction;
use crate::tables::message;
use crate::tables::replica::{self, KNOWN_COLUMNS};

/// The number of events after the start of a member's windows among which its lowest `mid` is sought. An
/// event that arrives later with an even lower `mid` was sent before the member joined, and stays hidden.
const FIRST_EVENTS: usize = 1_000;

/// Further conditions on the events of a page.
#[derive(Debug, Default)]
pub(super) struct Filter {
    /// A list of `AND` clauses.
    text: String,
    values: Vec<Value>,
    /// The lowest `mid`. It is apart from `text`, because an index scan uses only one lower bound.
    lowest: i64,
    /// Whether the oldest events come first.
    is_forward: bool,
}

impl Filter {
    /// Selects the events after `mid`, oldest first.
    pub(super) fn start_after(&mut self, mid: Mid) {
        self.lowest = self.lowest.max(signed(mid.0).saturating_add(1));
        self.is_forward = true;
    }
}

/// Returns the highest `mid` of an event that a query selects.
pub(super) fn newest_mid(query: &HistoryQuery) -> Mid {
    let by_time = query.not_after_ns.map_or(Mid::MAX, |moment_ns| {
        let tick = Mid::next(moment_ns, i64::MIN, DataCenterNumber(0));
        // Within a tick, a timestamp grows with the number of the data centre.
        u64::try_from(moment_ns.saturating_sub(tick.timestamp_ns()))
            .map_or(Mid(0), |number| Mid(tick.0 + number.min(u8::MAX.into())))
    });
    by_time.min(query.up_to.unwrap_or(Mid::MAX))
}

/// Returns the filter for the events that [`Visibility::shows`].
pub(super) async fn event_filter(
    transaction: &Transaction,
    conversation: &ConversationId,
    replica: &Replica,
    visibility: &Visibility,
) -> Result<Filter, StoreError> {
    let mut filter = match &visibility.windows {
        Some(windows) => window_filter(transaction, conversation, replica.base, windows).await?,
        None => Filter::default(),
    };
    if let Some(cleared) = visibility.cleared.events() {
        let gap = cleared.first_gap(&replica.arrived).unwrap_or(Mid::MAX);
        filter.lowest = filter.lowest.max(signed(gap.0).saturating_add(1));
        for limit in cleared.origins() {
            filter.text.push_str(" AND ((e.mid & 255) <> ? OR e.mid > ?)");
            let values = [i64::from(limit.origin().0), signed(limit.0)];
            filter.values.extend(values.map(Value::from));
        }
    }
    Ok(filter)
}

/// Returns the filter for the events inside `windows`. `base` is the last entry from before replication.
async fn window_filter(
    transaction: &Transaction,
    conversation: &ConversationId,
    base: Seq,
    windows: &Windows,
) -> Result<Filter, StoreError> {
    // Without a lowest `mid`, the last page would scan all of the hidden history.
    let mut lowest = 0;
    if windows.floor() > base {
        let text = format!(
            "SELECT MIN(mid) FROM (SELECT mid FROM tim_event WHERE slot = ? AND conversation = ? AND seq > ? \
             ORDER BY seq LIMIT {FIRST_EVENTS}) oldest"
        );
        let mut values = transaction.conversation_key(conversation);
        values.push(param(windows.floor()));
        let found: Option<Option<i64>> = transaction.first(EVENT.select(), &text, values).await?;
        lowest = found.flatten().unwrap_or(i64::MAX);
    }
    let windows = windows.as_slice();
    let inside = " OR (e.content > ? AND e.content <= ?)".repeat(windows.len());
    let ends = windows
        .iter()
        .flat_map(|window| [window.after, window.until.unwrap_or(Seq(u64::MAX))]);
    Ok(Filter {
        text: format!(" AND (1 = 0{inside})"),
        values: ends.map(|seq| Value::from(signed(seq.0))).collect(),
        lowest,
        is_forward: false,
    })
}

/// Reads the messages up to a `mid`, newest first.
pub(crate) async fn event_page(
    transaction: &Transaction,
    conversation: &ConversationId,
    up_to: Mid,
    allowance: Allowance,
) -> Result<Page, StoreError> {
    filtered_event_page(transaction, conversation, up_to, allowance, &Filter::default()).await
}

/// [`event_page`] with further conditions.
pub(super) async fn filtered_event_page(
    transaction: &Transaction,
    conversation: &ConversationId,
    up_to: Mid,
    allowance: Allowance,
    filter: &Filter,
) -> Result<Page, StoreError> {
    let key = transaction.database.keys().conversation(conversation);
    let text = format!(
        "SELECT m.seq, m.message, m.kind, m.timestamp_ns, \
         CASE WHEN LENGTH(m.sealed) <= {SMALL_BYTES} THEN m.sealed END, LENGTH(m.sealed), {KNOWN_COLUMNS} \
         FROM tim_event e {join} tim_message m ON m.slot = e.slot AND m.conversation = e.conversation \
         AND m.lane = {LANE} AND m.seq = e.content \
         WHERE e.conversation = ? AND e.mid <= ? AND e.mid >= ? AND e.listed = 1 AND m.kind IN ({}, {}){} \
         ORDER BY e.mid {order}, e.event {order} LIMIT ?",
        EntryKind::Message.to_code(),
        EntryKind::RoomMessage.to_code(),
        filter.text,
        order = if filter.is_forward { "ASC" } else { "DESC" },
        join = join(transaction.engine()),
    );
    let mut values = params![key, up_to, filter.lowest];
    values.extend(filter.values.iter().cloned());
    values.push(param(i64::from(allowance.entries)));
    transaction.order_by_index().await?;
    let rows: Vec<(SizedEntry, KnownEvent)> = transaction.query(EVENT.select(), &text, values).await?;
    let (count, bytes) = allowance.take(rows.iter().map(|(sized, _)| sized.bytes));
    let is_full = count < rows.len();
    let mut entries = Vec::with_capacity(count);
    for (sized, known) in rows.into_iter().take(count) {
        let entry = match sized.small {
            Some(stored) => Some(transaction.database.decrypt_entry(&key, stored)?),
            None => message::entry_at(transaction, conversation, known.content).await?,
        };
        // The entry of a twin has the identity of the event that arrived first.
        entries.extend(entry.map(|entry| Entry {
            mid: Some(known.event.mid),
            key: known.event.id,
            timestamp_ns: known.event.mid.timestamp_ns(),
            ..entry
        }));
    }
    Ok(Page {
        entries,
        bytes,
        is_full,
    })
}

pub(super) async fn entry_by_mid_in(
    transaction: &Transaction,
    conversation: &ConversationId,
    mid: Mid,
) -> Result<Option<Entry>, StoreError> {
    let Some(seq) = place_of_mid(transaction, conversation, mid).await? else {
        return Ok(None);
    };
    let entry = message::entry_at(transaction, conversation, seq).await?;
    Ok(entry.filter(|entry| mid.as_seq().is_none() || entry.mid.is_none()))
}

/// Returns the position at which the entry with this `mid` would be.
pub(super) async fn place_of_mid(
    transaction: &Transaction,
    conversation: &ConversationId,
    mid: Mid,
) -> Result<Option<Seq>, StoreError> {
    if let Some(seq) = mid.as_seq() {
        return Ok(Some(seq));
    }
    let mut keys = KeyRows::new();
    let key = transaction.database.keys().conversation(conversation);
    keys.row().number(0).bytes(&key).number(signed(mid.0));
    let rows: Vec<(usize, KnownEvent)> = transaction
        .fetch(replica::events_by_mid(transaction, KNOWN_COLUMNS, keys))
        .await?;
    let places: Vec<Seq> = rows.iter().map(|(_, known)| known.content).collect();
    // Another cluster must not hide an entry by reusing its `mid`.
    let is_decidable = places.len() == 1 || transaction.database.is_federated();
    Ok(places.into_iter().min().filter(|_| is_decidable))
}
