//! Replaces the damaged rows of an event, so that the rest of its conversation is replicated.
//!
//! Without its entry, an event travels like an erased one and keeps its effects. Without its record, it keeps
//! its identity and a message keeps its content; the sweep repairs the registers that it wrote.

use bytes::Bytes;
use tim_core::conversation::replica::MAX_DEPENDENCIES;
use tim_core::conversation::{
    Entry, EntryKind, EventHeader, EventRecord, KnownEvent, Operation, RoomOperation,
};
use tim_core::id::{AccountId, DeviceClass, Seq};

use super::baseline::room_of;
use super::log::Log;
use crate::sql::entity::EVENT;
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::transaction::Transaction;
use crate::tables::replica::KNOWN_COLUMNS;

/// Returns `None` for a row that is damaged beyond recovery.
pub(super) fn unless_damaged<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error) if error.is_permanent_damage() => {
            let code = error.cause().code;
            tracing::warn!(
                code,
                "replicating an event without its damaged row: {}",
                error.report()
            );
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// Returns the stand-in for an event's entry.
pub(super) fn entry_of(known: KnownEvent) -> Entry {
    Entry {
        seq: known.content,
        mid: Some(known.event.mid),
        kind: EntryKind::Tombstone,
        key: known.event.id,
        sender: AccountId::system(),
        sender_class: DeviceClass(0),
        client_id: None,
        timestamp_ns: known.event.mid.timestamp_ns(),
        audience: Vec::new(),
        body: Bytes::new(),
    }
}

/// Returns the stand-in for the record at `seq`, made from unencrypted columns.
#[tim_macros::boxed]
pub(super) async fn record_of(
    transaction: &Transaction,
    log: &Log,
    seq: Seq,
    known: KnownEvent,
    entry: &Entry,
) -> Result<EventRecord, StoreError> {
    let text = format!(
        "SELECT {KNOWN_COLUMNS} FROM tim_event e WHERE e.slot = ? AND e.conversation = ? AND e.seq < ? \
         ORDER BY e.seq DESC LIMIT {MAX_DEPENDENCIES}"
    );
    let values = params![log.slot, log.key, seq];
    let event = known.event;
    let mut deps = Vec::new();
    // A local event descends from the whole log before it, and any event from the earlier ones of its origin.
    let is_local = transaction.database.own_origin() == Some(event.mid.origin());
    for KnownEvent { event: earlier, .. } in transaction.query(EVENT.select(), &text, values).await? {
        if earlier.mid < event.mid && (is_local || earlier.mid.origin() == event.mid.origin()) {
            deps.push(earlier);
        }
    }
    let replica = log.replica.as_ref().ok().and_then(Option::as_ref);
    let (operation, peer) = match (
        room_of(transaction, log.slot, log.key).await?,
        replica.and_then(|one| one.parties.clone()),
    ) {
        (Some(_), _) => (Operation::Room(RoomOperation::Message), entry.sender.clone()),
        (None, Some((one, other))) => (Operation::Message, if one == entry.sender { other } else { one }),
        (None, None) => (Operation::Message, AccountId::system()),
    };
    Ok(EventRecord {
        id: event.id,
        operation,
        peer,
        header: EventHeader {
            mid: event.mid,
            deps,
            kind: if entry.kind.is_message() {
                entry.kind
            } else {
                EntryKind::Tombstone
            },
            audience: Vec::new(),
            target: None,
            writes: Vec::new(),
        },
        seq,
        content: known.content,
        heads: vec![event],
    })
}
