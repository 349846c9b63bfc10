//! Replicas and events in their stored form.

use std::collections::HashMap;

use sea_orm::QueryResult;
use tim_core::conversation::{EventRecord, EventRef, KnownEvent, Replica, VersionVector};
use tim_core::id::{ConversationId, MessageKey, Mid, Seq, Slot};
use tim_core::placement;

use crate::sql::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::decode::from_columns;
use crate::sql::entity::{self, EVENT, REPLICA};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::queries::Query;
use crate::sql::seal::place;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The columns that [`event_record`] reads.
pub(crate) const RECORD_COLUMNS: &str = "e.event, e.sealed";

/// The columns of a [`KnownEvent`].
pub(crate) const KNOWN_COLUMNS: &str = "e.mid, e.event, e.content";

from_columns! {
    KnownEvent: |(mid, id, content)| as (Mid, RowKey, Seq) =>
        KnownEvent { event: EventRef { mid, id: MessageKey(id) }, content };
}

/// A row of `tim_replica`.
#[derive(Debug, Clone)]
pub(crate) struct StoredReplica {
    pub(crate) conversation: ConversationId,
    pub(crate) replica: Replica,
    /// It can be ahead of the conversation's version, because retention changes only this row.
    pub(crate) version: i64,
}

pub(crate) fn row(
    database: &Database,
    (id, key): (&ConversationId, &RowKey),
    replica: &Replica,
    version: i64,
) -> Result<entity::Replica, StoreError> {
    let fields = (
        id,
        replica,
        replica.registers.settings,
        replica.is_signed,
        replica.unsolicited,
        &replica.registers.fields,
        Some(replica.arrived),
    );
    let settings = replica.registers.settings;
    let newer = (settings.announcement, settings.link_epoch);
    let sealed = if newer == Default::default() {
        database.encrypt(place(&REPLICA, &[key]), &fields)?
    } else {
        database.encrypt(place(&REPLICA, &[key]), &(fields, newer))?
    };
    Ok(entity::Replica {
        slot: RowSlot(placement::slot(&id.0)),
        conversation: KeyedId(*key),
        sealed,
        version,
    })
}

pub(crate) fn decode(
    database: &Database,
    conversation: &RowKey,
    sealed: Vec<u8>,
    version: i64,
) -> Result<StoredReplica, StoreError> {
    let plain = database.open_sealed(place(&REPLICA, &[conversation]), sealed)?;
    let mut fields = Fields(&plain);
    let undecodable = |_| database.undecodable(&REPLICA);
    let (conversation, mut replica): (ConversationId, Replica) = fields.required().map_err(undecodable)?;
    replica.registers.settings = fields.added().map_err(undecodable)?;
    replica.is_signed = fields.added().map_err(undecodable)?;
    replica.unsolicited = fields.added().map_err(undecodable)?;
    replica.registers.fields = fields.added().map_err(undecodable)?;
    let arrived: Option<VersionVector> = fields.added().map_err(undecodable)?;
    let newest = replica.heads.last().map(|head| head.mid).unwrap_or_default();
    replica.arrived = arrived.unwrap_or(VersionVector::up_to(newest));
    let settings = &mut replica.registers.settings;
    (settings.announcement, settings.link_epoch) = fields.added().map_err(undecodable)?;
    Ok(StoredReplica {
        conversation,
        replica,
        version,
    })
}

/// Returns the IDs in rows of a replica's `conversation`, `sealed` and `version`. Skips damaged rows.
pub(crate) fn readable_conversations(database: &Database, rows: &[QueryResult]) -> Vec<ConversationId> {
    let id = |row| {
        let (key, sealed, version) = database.decode(row).ok()?;
        Some(decode(database, &key, sealed, version).ok()?.conversation)
    };
    rows.iter().filter_map(id).collect()
}

pub(crate) fn record_row(
    database: &Database,
    (slot, conversation): (Slot, &RowKey),
    record: &EventRecord,
    is_listed: bool,
    version: i64,
) -> Result<entity::Event, StoreError> {
    Ok(entity::Event {
        slot: RowSlot(slot),
        conversation: KeyedId(*conversation),
        seq: signed(record.seq.0),
        mid: signed(record.header.mid.0),
        event: KeyedId(record.id.0),
        content: signed(record.content.0),
        listed: Flag(is_listed),
        sealed: database.encrypt(place(&EVENT, &[conversation, &record.id.0]), record)?,
        version,
    })
}

/// Returns the record in a row of [`RECORD_COLUMNS`], unless it is damaged.
pub(crate) fn readable_record(
    database: &Database,
    conversation: &RowKey,
    row: &QueryResult,
) -> Option<EventRecord> {
    event_record(database, conversation, database.decode(row).ok()?).ok()
}

/// Decrypts the [`RECORD_COLUMNS`].
pub(crate) fn event_record(
    database: &Database,
    conversation: &RowKey,
    (id, sealed): (RowKey, Sealed),
) -> Result<EventRecord, StoreError> {
    database.decrypt(place(&EVENT, &[conversation, &id]), sealed)
}

/// Selects `k.place`, `sealed` and `version` of replicas by key rows of
/// [`crate::sql::admit::BY_CONVERSATION`].
pub(crate) fn query(transaction: &Transaction, keys: KeyRows) -> Option<Query> {
    let engine = transaction.engine();
    Query::over(keys, REPLICA.select(), || {
        format!(
            "SELECT k.place, r.sealed, r.version FROM {keys} {join} tim_replica r \
             ON r.slot = k.slot AND r.conversation = k.conversation",
            keys = key_rows(engine, &crate::sql::admit::BY_CONVERSATION),
            join = join(engine),
        )
    })
}

/// Selects `k.place` and `columns` of events by key rows of index, conversation and `mid`.
pub(crate) fn events_by_mid(transaction: &Transaction, columns: &str, keys: KeyRows) -> Option<Query> {
    let engine = transaction.engine();
    let by_mid = [
        KeyColumn::Number("place"),
        KeyColumn::Bytes("conversation"),
        KeyColumn::Number("mid"),
    ];
    Query::over(keys, EVENT.select(), || {
        format!(
            "SELECT k.place, {columns} FROM {keys} {join} tim_event e \
             ON e.conversation = k.conversation AND e.mid = k.mid",
            keys = key_rows(engine, &by_mid),
            join = join(engine),
        )
    })
}

/// Reads the replica of one conversation.
pub(crate) async fn find(
    transaction: &Transaction,
    slot: Slot,
    conversation: &RowKey,
) -> Result<Option<StoredReplica>, StoreError> {
    let mut keys = KeyRows::new();
    keys.row().number(0).number(i64::from(slot.0)).bytes(conversation);
    let row: Option<(usize, Sealed, i64)> = transaction.fetch(query(transaction, keys)).await?.pop();
    let stored = row.map(|(_, sealed, version)| decode(&transaction.database, conversation, sealed, version));
    stored.transpose()
}

/// Reads the replicas of conversations, by the index that comes with each.
pub(crate) async fn find_many(
    transaction: &Transaction,
    wanted: &[(usize, Slot, RowKey)],
) -> Result<HashMap<usize, Replica>, StoreError> {
    let mut keys = KeyRows::new();
    for (position, (_, slot, key)) in wanted.iter().enumerate() {
        keys.row()
            .number(position as i64)
            .number(i64::from(slot.0))
            .bytes(key);
    }
    let mut replicas = HashMap::new();
    let rows: Vec<(usize, Sealed, i64)> = transaction.fetch(query(transaction, keys)).await?;
    for (position, sealed, version) in rows {
        let (index, _, key) = &wanted[position];
        let stored = decode(&transaction.database, key, sealed, version)?;
        replicas.insert(*index, stored.replica);
    }
    Ok(replicas)
}

/// Changes a conversation's replica, if it has one. The caller holds the conversation's lock.
pub(crate) async fn update<T>(
    transaction: &mut Transaction,
    slot: Slot,
    conversation: &RowKey,
    change: impl FnOnce(&mut Replica) -> T,
) -> Result<Option<T>, StoreError> {
    let Some(stored) = find(transaction, slot, conversation).await? else {
        return Ok(None);
    };
    let mut replica = stored.replica.clone();
    let result = change(&mut replica);
    if replica != stored.replica {
        let id = (&stored.conversation, conversation);
        let row = row(&transaction.database, id, &replica, stored.version)?;
        transaction.update(vec![row]).await?;
    }
    Ok(Some(result))
}

/// Deletes a conversation's events up to `seq`.
pub(crate) async fn delete_events(
    transaction: &Transaction,
    slot: Slot,
    conversation: &RowKey,
    seq: i64,
) -> Result<(), StoreError> {
    let condition = "slot = ? AND conversation = ? AND seq <= ?";
    transaction
        .delete_where(&EVENT, condition, params![slot, conversation, seq])
        .await?;
    Ok(())
}
