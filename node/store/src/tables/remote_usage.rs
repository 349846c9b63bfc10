//! The space that other clusters' data takes, in `tim_remote_usage`.
//!
//! A row lies in the slot of its data and changes in the same transaction, so repartitions and backups keep
//! the sums right.
//!
//! | subject | item | bytes |
//! |---|---|---|
//! | conversation | payer | its received events |
//! | conversation | [`COUNTED`] | none: the events from before feature level 3 have been counted |
//! | conversation | address | [`RemoteRecord::Participant`] |
//! | address | kind | [`RemoteRecord::KeyRecord`], [`RemoteRecord::Profile`] |
//! | local account | kind | none: the counter of its storage budget, from before feature level 8 |

use std::collections::BTreeMap;

use tim_core::id::{ConversationId, Epoch, Slot};
use tim_core::placement::{self, SLOT_COUNT};
use tim_federation::{Address, Payer};

use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::entity::{self, PEER, REMOTE_USAGE, REPLICA};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::param;
use crate::sql::seal::place;
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::signed_event::{self, SignedRow};
use crate::tables::{conversation, replica};

const COUNTED: RowKey = [0; 16];
const PAGE_ROWS: usize = 2_000;
/// The charge for a row of `tim_peer`.
const CLUSTER_BYTES: u64 = 2 << 10;

/// Data of another cluster that is not an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoteRecord {
    /// An address's account row, host record, list entry and member state.
    Participant(ConversationId, Address),
    /// The cached key record.
    KeyRecord(Address),
    /// The cached profile.
    Profile(Address),
}

impl RemoteRecord {
    /// Returns the slot of its row.
    #[must_use]
    pub fn slot(&self) -> Slot {
        match self {
            Self::Participant(conversation, _) => placement::slot(&conversation.0),
            Self::KeyRecord(address) | Self::Profile(address) => placement::slot(&address.0),
        }
    }
}

/// The usage in a range of slots.
#[derive(Debug, Clone)]
pub struct UsagePage {
    /// The records of other clusters have no payer.
    pub usage: Vec<(Option<Payer>, u64)>,
    /// The first slot after the range.
    pub until: Slot,
}

/// The primary key of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key(Slot, RowKey, RowKey);

impl Key {
    fn primary(&self) -> (Slot, RowKey, RowKey) {
        (self.0, self.1, self.2)
    }
}

/// A transaction's changes to the usage of conversations.
#[derive(Debug, Default)]
pub(crate) struct UsageChanges(BTreeMap<(Slot, RowKey, Payer), i64>);

impl UsageChanges {
    /// Charges an event and `extra` bytes, unless the event has no payer.
    pub(crate) fn charge(&mut self, event: &SignedRow, extra: i64) {
        self.add(event, signed(event.transfer.stored_bytes()) + extra);
    }

    pub(crate) fn refund(&mut self, event: &SignedRow) {
        self.add(event, -signed(event.transfer.stored_bytes()));
    }

    fn add(&mut self, event: &SignedRow, bytes: i64) {
        if let Some(peer) = event.charged_to
            && let Ok(header) = event.transfer.stored_header()
        {
            let key = (event.slot, event.conversation, Payer::of_event(peer, &header));
            *self.0.entry(key).or_default() += bytes;
        }
    }
}

/// Reads the usage of whole slots from `from` on, but none beyond the partition. A damaged row has no payer.
pub async fn page(database: &Database, epoch: Epoch, from: Slot) -> Result<UsagePage, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            page_in(transaction, epoch, from).await
        })
        .await
}

/// Returns the bytes that are charged for each record. They must have the same slot.
pub async fn charges(
    database: &Database,
    epoch: Epoch,
    records: &[RemoteRecord],
) -> Result<Vec<u64>, StoreError> {
    let slots = &Vec::from_iter(records.first().map(RemoteRecord::slot));
    let keys = &Vec::from_iter(
        records
            .iter()
            .map(|record| record_key(database, record).primary()),
    );
    database
        .transact(Access::Read, async |transaction| {
            transaction.admit_all(slots, epoch, Access::Read).await?;
            let found = transaction.find_all::<entity::RemoteUsage>(keys).await?;
            let charges = keys
                .iter()
                .map(|key| found.get(key).map_or(0, |row| row.bytes.unsigned_abs()));
            Ok(charges.collect::<Vec<u64>>())
        })
        .await
}

/// Sets the payer and the size of each record. They must have the same slot. Safe to repeat.
pub async fn set_charges(
    database: &Database,
    epoch: Epoch,
    records: &[RemoteRecord],
    payer: Payer,
    bytes: u64,
) -> Result<(), StoreError> {
    let slots = &Vec::from_iter(records.first().map(RemoteRecord::slot));
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_all(slots, epoch, Access::Write).await?;
            let charge = |record| (record_key(database, record), (Some(payer), signed(bytes)));
            let charges = records.iter().map(charge).collect();
            write_rows(transaction, charges, |_, new| new).await?;
            Ok(())
        })
        .await
}

/// Returns the conversations from slot `from` on whose older events are not counted yet, and the slot to
/// continue at.
pub async fn uncounted_conversations(
    database: &Database,
    epoch: Epoch,
    from: Slot,
) -> Result<(Vec<ConversationId>, Slot), StoreError> {
    let text = "SELECT r.conversation, r.sealed, r.version FROM tim_replica r WHERE r.slot >= ? AND r.slot < ? \
        AND (SELECT u.bytes FROM tim_remote_usage u WHERE u.slot = r.slot AND u.subject = r.conversation \
        AND u.item = ?) IS NULL ORDER BY r.slot";
    database
        .transact(Access::Read, async |transaction| {
            let range = transaction.admit_range(from, Slot(SLOT_COUNT), epoch).await?;
            let range = transaction.first_slots(&REPLICA, range, PAGE_ROWS).await?;
            let mut values = range.values();
            values.push(param(COUNTED));
            let rows = transaction.rows(REPLICA.select(), text, values).await?;
            Ok((replica::readable_conversations(database, &rows), range.until))
        })
        .await
}

/// Charges a piece of a conversation's uncounted events to their origins, except those of the `hosted`
/// senders. Returns `after` for the next call, or `None` at the end. Every node must have stopped writing
/// uncounted events. Safe to repeat.
pub async fn count_older_events(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    hosted: &[Address],
    after: Option<[u8; 16]>,
) -> Result<Option<[u8; 16]>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Write)
                .await?;
            count_older_events_in(transaction, conversation, hosted, after).await
        })
        .await
}

fn record_key(database: &Database, record: &RemoteRecord) -> Key {
    let keys = database.keys();
    let (subject, kind, address) = match record {
        RemoteRecord::Participant(id, address) => (keys.conversation(id), "participant", address),
        RemoteRecord::KeyRecord(address) => (keys.account(&address.account()), "key record", address),
        RemoteRecord::Profile(address) => (keys.account(&address.account()), "profile", address),
    };
    Key(
        record.slot(),
        subject,
        keys.usage_item(&subject, kind, &address.0),
    )
}

/// Applies the changes, except those that this cluster pays itself. The caller holds the conversations'
/// locks.
pub(crate) async fn write(transaction: &mut Transaction, changes: UsageChanges) -> Result<(), StoreError> {
    if changes.0.is_empty() {
        return Ok(());
    }
    let mut rows = BTreeMap::new();
    let own = transaction
        .database
        .federation()
        .map(|identity| identity.cluster());
    for ((slot, subject, payer), bytes) in changes.0 {
        if Some(payer.peer) == own {
            continue;
        }
        let encoded =
            postcard::to_stdvec(&payer).map_err(|_| transaction.database.undecodable(&REMOTE_USAGE))?;
        let item = transaction
            .database
            .keys()
            .usage_item(&subject, "events", &encoded);
        rows.insert(Key(slot, subject, item), (Some(payer), bytes));
    }
    write_rows(transaction, rows, i64::saturating_add).await
}

/// `combine` takes the stored bytes and the given ones.
async fn write_rows(
    transaction: &mut Transaction,
    rows: BTreeMap<Key, (Option<Payer>, i64)>,
    combine: fn(i64, i64) -> i64,
) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    let keys: Vec<_> = rows.keys().map(Key::primary).collect();
    let stored = transaction.lock_all::<entity::RemoteUsage>(&keys).await?;
    let mut new = Vec::new();
    let mut changed = Vec::new();
    for (Key(slot, subject, item), (payer, bytes)) in rows {
        let before = stored.get(&(slot, subject, item));
        let row = entity::RemoteUsage {
            slot: RowSlot(slot),
            subject: KeyedId(subject),
            item: KeyedId(item),
            bytes: combine(before.map_or(0, |row| row.bytes), bytes).max(0),
            sealed: transaction
                .database
                .encrypt(place(&REMOTE_USAGE, &[&subject, &item]), &payer)?,
            version: before.map_or(0, |row| row.version) + 1,
        };
        match before {
            None => new.push(row),
            Some(_) => changed.push(row),
        }
    }
    transaction.insert_new(new).await?;
    transaction.upsert(changed).await
}

async fn page_in(transaction: &mut Transaction, epoch: Epoch, from: Slot) -> Result<UsagePage, StoreError> {
    let range = transaction.admit_range(from, Slot(SLOT_COUNT), epoch).await?;
    let range = transaction.first_slots(&REMOTE_USAGE, range, PAGE_ROWS).await?;
    let range = transaction.first_slots(&PEER, range, 10 * PAGE_ROWS).await?;
    let text = "SELECT COUNT(*) FROM tim_peer WHERE slot >= ? AND slot < ?";
    let clusters = transaction.number(&PEER, text, range.values()).await?;
    let mut usage = vec![(None, clusters * CLUSTER_BYTES)];
    let text = "SELECT subject, item, bytes, sealed FROM tim_remote_usage WHERE slot >= ? AND slot < ? AND bytes > 0";
    let rows: Vec<(RowKey, RowKey, u64, Sealed)> = transaction
        .query(REMOTE_USAGE.select(), text, range.values())
        .await?;
    for (subject, item, bytes, sealed) in rows {
        let payer: Result<Option<Payer>, _> = transaction
            .database
            .decrypt(place(&REMOTE_USAGE, &[&subject, &item]), sealed);
        usage.push((payer.unwrap_or(None), bytes));
    }
    let until = range.until;
    Ok(UsagePage { usage, until })
}

async fn count_older_events_in(
    transaction: &mut Transaction,
    conversation: &ConversationId,
    hosted: &[Address],
    after: Option<RowKey>,
) -> Result<Option<RowKey>, StoreError> {
    let (Some(identity), Some(_)) = (
        transaction.database.federation(),
        conversation::lock(transaction, conversation).await?,
    ) else {
        return Ok(None);
    };
    let mut values = transaction.conversation_key(conversation);
    values.push(param(after.map_or_else(Vec::new, |key| key.to_vec())));
    let condition = "slot = ? AND conversation = ? AND event > ?";
    let piece = transaction.find_piece(condition, "event", values).await?;
    let last = piece.rows.last().map(|row: &entity::SignedEvent| row.event.0);
    let mut changes = UsageChanges::default();
    let mut rows = Vec::new();
    for mut event in piece
        .rows
        .iter()
        .filter_map(|row| signed_event::decode(&transaction.database, row).ok())
    {
        if event.charged_to.is_none()
            && let Ok(header) = event.transfer.stored_header()
            && header.origin != identity.cluster()
            && !hosted.contains(&header.sender)
        {
            event.charged_to = Some(header.origin);
            changes.charge(&event, 0);
            rows.push(signed_event::encode(&transaction.database, &event)?);
        }
    }
    transaction.update(rows).await?;
    write(transaction, changes).await?;
    if !piece.last {
        return Ok(last);
    }
    let (slot, subject) = transaction.database.key_of(conversation);
    let marker = BTreeMap::from([(Key(slot, subject, COUNTED), (None, 0))]);
    write_rows(transaction, marker, |_, new| new).await?;
    Ok(None)
}
