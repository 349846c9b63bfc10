//! Presence events.
//!
//! For each account that was last reported as online, the outbox keeps a marker row without a recipient. The
//! marker changes in the transaction that stores the event. So each change is reported once, however many
//! nodes notice it, and an account that no node tracks any more can still be found.

use std::collections::HashMap;

use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement;

use super::{Event, EventBody, Recipient, event_row, events_of};
use crate::sql::admit::Admitted;
use crate::sql::column::Flag;
use crate::sql::entity::{self, OUTBOX};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::queries::Query;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The `target` of a marker row. The row counts as sent once the account has been reported as offline.
const ONLINE_MARKER: i64 = 3;

/// The rows for one account's presence change.
struct PresenceRows {
    slot: Slot,
    epoch: Epoch,
    key: RowKey,
    /// The first version of its marker row.
    held: entity::Outbox,
    events: Vec<entity::Outbox>,
}

/// A stored marker row.
struct Marker {
    is_sent: bool,
    version: i64,
}

/// Queues an event for each account whose last reported state differs from `online`, and returns per account
/// whether it did. Call it even without `recipients`, so that the state is recorded. Safe to repeat.
pub async fn put_presence_events(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
    online: bool,
    recipients: &[Recipient],
    at_ns: i64,
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let changes: &Vec<PresenceRows> = &accounts
        .iter()
        .map(|(account, epoch)| presence_rows(database, account, *epoch, online, recipients, at_ns))
        .collect::<Result<_, _>>()?;
    database
        .transact(Access::Write, async |transaction| {
            put_presence(transaction, changes, online).await
        })
        .await
}

/// Returns the markers of the accounts that were last reported as online, oldest first, after an
/// [`Event::position`].
pub async fn reported_online(
    database: &Database,
    after: Option<(i64, [u8; 16])>,
    limit: u32,
) -> Result<Vec<Event>, StoreError> {
    events_of(database, ONLINE_MARKER, after, limit, None).await
}

fn presence_rows(
    database: &Database,
    account: &AccountId,
    epoch: Epoch,
    online: bool,
    recipients: &[Recipient],
    at_ns: i64,
) -> Result<PresenceRows, StoreError> {
    let slot = placement::slot(account.as_bytes());
    let key = database.keys().reported_online(account);
    let happened = |online| EventBody::Presence {
        account: account.clone(),
        online,
    };
    let events = recipients.iter().map(|to| {
        let id = database.keys().presence_event(account, online, to.code(), at_ns);
        event_row(database, slot, id, to.code(), at_ns, &happened(online))
    });
    Ok(PresenceRows {
        slot,
        epoch,
        key,
        held: event_row(database, slot, key, ONLINE_MARKER, at_ns, &happened(true))?,
        events: events.collect::<Result<_, _>>()?,
    })
}

async fn put_presence(
    transaction: &mut Transaction,
    changes: &[PresenceRows],
    online: bool,
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let (admitted, found) = find_markers(transaction, changes).await?;
    let mut held = Vec::new();
    let mut events = Vec::new();
    let mut answers = Vec::with_capacity(changes.len());
    for (place, (changes, admitted)) in changes.iter().zip(admitted).enumerate() {
        let found = found.get(&place);
        let was_online = found.is_some_and(|found| !found.is_sent);
        let is_changed = admitted.map(|()| was_online != online);
        if is_changed == Ok(true) {
            let mut row = changes.held.clone();
            row.sent = Flag(!online);
            row.version = found.map_or(0, |found| found.version);
            held.push(row);
            events.extend(changes.events.iter().cloned());
        }
        answers.push(is_changed);
    }
    if !held.is_empty() {
        transaction.update(held).await?;
        transaction.insert_absent(events).await?;
    }
    Ok(answers)
}

/// Returns the stored markers by the index of their account.
async fn find_markers(
    transaction: &mut Transaction,
    changes: &[PresenceRows],
) -> Result<(Vec<Admitted<()>>, HashMap<usize, Marker>), StoreError> {
    let uses: Vec<_> = changes
        .iter()
        .map(|changes| (changes.slot, changes.epoch))
        .collect();
    let (admitted, [rows]) = transaction
        .admit_and_read(&uses, Access::Write, |transaction, is_read| {
            let mut keys = KeyRows::new();
            for (place, changes) in changes.iter().enumerate().filter(|(place, _)| is_read(*place)) {
                let row = keys.row().number(place as i64);
                row.number(i64::from(changes.slot.0)).bytes(&changes.key);
            }
            [marker_query(transaction, keys)]
        })
        .await?;
    let found = transaction.database.decode_all(&rows)?.into_iter();
    let marker = |(place, Flag(is_sent), version)| (place, Marker { is_sent, version });
    Ok((admitted, found.map(marker).collect()))
}

fn marker_query(transaction: &Transaction, keys: KeyRows) -> Option<Query> {
    let columns = [
        KeyColumn::Number("place"),
        KeyColumn::Number("slot"),
        KeyColumn::Bytes("event"),
    ];
    Query::over(keys, OUTBOX.select(), || {
        format!(
            "SELECT k.place, o.sent, o.version FROM {keys} {join} tim_outbox o \
             ON o.slot = k.slot AND o.event = k.event",
            keys = key_rows(transaction.engine(), &columns),
            join = join(transaction.engine()),
        )
    })
}
