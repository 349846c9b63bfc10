//! Presence events.
//!
//! For each account that was last reported as online, the outbox keeps a marker row without a recipient. The marker
//! changes in the transaction that stores the event. So each change is reported once, however many nodes notice it, and
//! an account that no node tracks any more can still be found.

use std::collections::HashMap;

use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement;

use super::{Event, EventBody, Recipient};
use crate::admit::Admitted;
use crate::column::Flag;
use crate::entity::{self, OUTBOX};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::queries::Query;
use crate::statement::{KeyColumn, KeyRows, join, key_rows};
use crate::store::Database;
use crate::transaction::Transaction;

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

impl Database {
    /// Queues an event for each account whose last reported state differs from `online`, and returns per account
    /// whether it did. Call it even without `recipients`, so that the state is recorded. Safe to repeat.
    pub async fn put_presence_events(
        &self,
        accounts: &[(AccountId, Epoch)],
        online: bool,
        recipients: &[Recipient],
        at_ns: i64,
    ) -> Result<Vec<Admitted<bool>>, StoreError> {
        let changes: &Vec<PresenceRows> = &accounts
            .iter()
            .map(|(account, epoch)| self.presence_rows(account, *epoch, online, recipients, at_ns))
            .collect::<Result<_, _>>()?;
        self.transact(Access::Write, async |transaction| {
            transaction.put_presence(changes, online).await
        })
        .await
    }

    /// Returns the markers of the accounts that were last reported as online, oldest first, starting after `after`.
    pub async fn reported_online(&self, after: Option<&Event>, limit: u32) -> Result<Vec<Event>, StoreError> {
        self.events_of(ONLINE_MARKER, after.map(Event::position), limit, None)
            .await
    }

    fn presence_rows(
        &self,
        account: &AccountId,
        epoch: Epoch,
        online: bool,
        recipients: &[Recipient],
        at_ns: i64,
    ) -> Result<PresenceRows, StoreError> {
        let slot = placement::slot(account.as_bytes());
        let key = self.keys().reported_online(account);
        let happened = |online| EventBody::Presence {
            account: account.clone(),
            online,
        };
        let events = recipients.iter().map(|to| {
            let id = self.keys().presence_event(account, online, to.code(), at_ns);
            self.event_row(slot, id, to.code(), at_ns, &happened(online))
        });
        Ok(PresenceRows {
            slot,
            epoch,
            key,
            held: self.event_row(slot, key, ONLINE_MARKER, at_ns, &happened(true))?,
            events: events.collect::<Result<_, _>>()?,
        })
    }
}

impl Transaction {
    async fn put_presence(
        &mut self,
        changes: &[PresenceRows],
        online: bool,
    ) -> Result<Vec<Admitted<bool>>, StoreError> {
        let (admitted, found) = self.find_markers(changes).await?;
        let (mut held, mut events) = (Vec::new(), Vec::new());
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
            self.update(held).await?;
            self.insert_absent(events).await?;
        }
        Ok(answers)
    }

    /// Returns the stored markers by the index of their account.
    async fn find_markers(
        &mut self,
        changes: &[PresenceRows],
    ) -> Result<(Vec<Admitted<()>>, HashMap<usize, Marker>), StoreError> {
        let uses: Vec<_> = changes
            .iter()
            .map(|changes| (changes.slot, changes.epoch))
            .collect();
        let (admitted, [rows]) = self
            .admit_and_read(&uses, Access::Write, |transaction, is_read| {
                let mut keys = KeyRows::new();
                for (place, changes) in changes.iter().enumerate().filter(|(place, _)| is_read(*place)) {
                    let row = keys.row().number(place as i64);
                    row.number(i64::from(changes.slot.0)).bytes(&changes.key);
                }
                [transaction.marker_query(keys)]
            })
            .await?;
        let found = self.database.decode_all(&rows)?.into_iter();
        let marker = |(place, Flag(is_sent), version)| (place, Marker { is_sent, version });
        Ok((admitted, found.map(marker).collect()))
    }

    fn marker_query(&self, keys: KeyRows) -> Option<Query> {
        let columns = [
            KeyColumn::Number("place"),
            KeyColumn::Number("slot"),
            KeyColumn::Bytes("event"),
        ];
        Query::over(keys, OUTBOX.select(), || {
            format!(
                "SELECT k.place, o.sent, o.version FROM {keys} {join} tim_outbox o \
                 ON o.slot = k.slot AND o.event = k.event",
                keys = key_rows(self.engine(), &columns),
                join = join(self.engine()),
            )
        })
    }
}
