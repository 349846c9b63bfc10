//! The additional reads and writes of a group commit in a cluster that replicates.
//!
//! It reads replicas and, for foreign events and erasures, stored events. It writes events, replicas and owed
//! rows. Each of these is one statement for the whole batch.

use std::collections::{BTreeSet, HashMap};

use sea_orm::QueryResult;
use tim_core::conversation::{ConversationState, EventRecord, EventRef, KnownEvent, Verdict};
use tim_core::id::{DataCenterNumber, MessageKey, Mid, Seq, Slot};

use super::Prepared;
use crate::sql::column::Flag;
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::{param, params};
use crate::sql::queries::Query;
use crate::sql::statement::{KeyRows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::owed::{self, OwedPeer, OwedWrites, Subject};
use crate::tables::replica::{self, KNOWN_COLUMNS};

/// A message that a client sent to two data centres, and that arrived here for the second time.
struct Twin {
    slot: Slot,
    conversation: RowKey,
    event: EventRef,
    seq: Seq,
    content: Seq,
}

/// The replication rows of all conversations of a batch.
#[derive(Default)]
pub(super) struct EventWrites {
    events: Vec<entity::Event>,
    replicas: Vec<entity::Replica>,
    owed_writes: OwedWrites,
    twins: Vec<Twin>,
}

/// The decision for one conversation.
pub(super) struct Decided<'a> {
    pub(super) state: &'a ConversationState,
    pub(super) verdicts: &'a [Verdict],
    pub(super) events: &'a [EventRecord],
    /// The version of the stored replica; 0 without one.
    pub(super) replica_version: i64,
}

impl EventWrites {
    pub(super) fn add(
        &mut self,
        database: &Database,
        peers: &[DataCenterNumber],
        one: &Prepared<'_>,
        decided: &Decided<'_>,
    ) -> Result<(), StoreError> {
        let Some(replica) = &decided.state.replica else {
            return Ok(());
        };
        let id = &one.batch.conversation;
        let version = signed(decided.state.version.0);
        let replica_version = version.max(decided.replica_version + 1);
        self.replicas.push(replica::row(
            database,
            (id, &one.conversation),
            replica,
            replica_version,
        )?);
        let messages = decided.verdicts.iter().filter_map(|verdict| match verdict {
            Verdict::Store { entry, .. } if entry.kind.is_message() => Some(entry.seq),
            _ => None,
        });
        let messages: BTreeSet<Seq> = messages.collect();
        for record in decided.events {
            let is_listed = messages.contains(&record.seq);
            self.events.push(replica::record_row(
                database,
                (one.slot, &one.conversation),
                record,
                is_listed,
                version,
            )?);
            if record.content != record.seq && record.content > replica.base {
                self.twins.push(Twin {
                    slot: one.slot,
                    conversation: one.conversation,
                    event: record.event(),
                    seq: record.seq,
                    content: record.content,
                });
            }
        }
        let subject = Subject::Conversation(*id);
        if replica.is_signed {
            let ends = decided.events.first().zip(decided.events.last());
            let owed = ends.map(|(first, last)| (OwedPeer::Router, first.seq, last.seq));
            return self.owed_writes.add(database, &subject, owed);
        }
        let owed = peers.iter().filter_map(|peer| {
            let mut lacking = decided
                .events
                .iter()
                .filter(|record| record.header.mid.origin() != *peer);
            let first = lacking.next()?;
            Some((*peer, first.seq, lacking.next_back().unwrap_or(first).seq))
        });
        self.owed_writes.add(database, &subject, owed)
    }
}

/// Looks for the stored events that the submissions repeat, depend on or erase.
pub(super) fn event_query(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    is_read: &dyn Fn(usize) -> bool,
) -> Option<Query> {
    let mut keys = KeyRows::new();
    for (index, one) in prepared.iter().enumerate().filter(|(index, _)| is_read(*index)) {
        let submissions = one.batch.submissions.iter();
        let mids: BTreeSet<Mid> = submissions
            .flat_map(|submission| submission.event_lookups())
            .collect();
        for mid in mids {
            keys.row()
                .number(index as i64)
                .bytes(&one.conversation)
                .number(signed(mid.0));
        }
    }
    replica::events_by_mid(transaction, KNOWN_COLUMNS, keys)
}

pub(super) fn known_events(
    transaction: &Transaction,
    rows: &[QueryResult],
) -> Result<HashMap<usize, Vec<KnownEvent>>, StoreError> {
    let mut events: HashMap<usize, Vec<KnownEvent>> = HashMap::new();
    for (index, event) in transaction.database.decode_all(rows)? {
        events.entry(index).or_default().push(event);
    }
    Ok(events)
}

pub(super) async fn write_events(
    transaction: &mut Transaction,
    writes: EventWrites,
) -> Result<(), StoreError> {
    transaction.insert_new(writes.events).await?;
    transaction.upsert(writes.replicas).await?;
    for twin in &writes.twins {
        list_lower_twin(transaction, twin).await?;
    }
    // Last, because a sender that settles these rows waits for their locks.
    owed::write_rows(transaction, writes.owed_writes).await
}

/// Makes history list a message under its twin's `mid` if that is lower. Twins occur only after a failover.
async fn list_lower_twin(transaction: &mut Transaction, twin: &Twin) -> Result<(), StoreError> {
    let select =
        |filter: &str| format!("slot = ? AND conversation = ? AND seq >= ?{filter} ORDER BY seq LIMIT 1");
    let from = |seq: Seq| params![twin.slot, twin.conversation, seq];
    let mut values: Vec<sea_orm::Value> = from(twin.content);
    values.push(param(twin.content));
    let listed = select(" AND content = ? AND listed = 1");
    let mut rows: Vec<entity::Event> = transaction.find_where(&listed, values).await?;
    let event = |row: &entity::Event| EventRef {
        mid: Mid(row.mid.unsigned_abs()),
        id: MessageKey(row.event.0),
    };
    if rows.first().is_none_or(|listed| event(listed) <= twin.event) {
        return Ok(());
    }
    rows.append(&mut transaction.find_where(&select(""), from(twin.seq)).await?);
    for row in &mut rows {
        row.listed = Flag(!row.listed.0);
    }
    transaction.update(rows).await
}
