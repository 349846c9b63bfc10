//! Replicas and events in their stored form.

use std::collections::HashMap;

use sea_orm::QueryResult;
use tim_core::conversation::{EventRecord, EventRef, KnownEvent, Replica, VersionVector};
use tim_core::id::{ConversationId, MessageKey, Mid, Seq, Slot};
use tim_core::placement;

use crate::contents::Fields;
use crate::dsn::Engine;
use crate::error::StoreError;
use crate::keys::RowKey;
use crate::queries::Query;
use crate::read;
use crate::schema::{EVENT, REPLICA, Table};
use crate::seal::Place;
use crate::statement::{Cell, KeyColumn, KeyRows, Row, join, key_rows};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// The columns that [`Database::event_record`] reads.
pub(crate) const RECORD_COLUMNS: &str = "e.event, e.sealed";

/// The columns that [`Database::known_event`] reads.
pub(crate) const KNOWN_COLUMNS: &str = "e.mid, e.event, e.content";

/// Key rows that name one entry of a conversation.
pub(crate) const BY_SEQ: [KeyColumn; 4] = [
    KeyColumn::Number("place"),
    KeyColumn::Number("slot"),
    KeyColumn::Bytes("conversation"),
    KeyColumn::Number("seq"),
];

/// A row of `tim_replica`.
#[derive(Debug, Clone)]
pub(crate) struct StoredReplica {
    pub(crate) conversation: ConversationId,
    pub(crate) replica: Replica,
    /// It can be ahead of the conversation's version, because retention changes only this row.
    pub(crate) version: i64,
}

/// Converts a `seq` or `mid` that may come from a client or a peer to a column value.
pub(crate) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

pub(crate) fn place<'a>(table: &'static Table, keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table,
        column: "sealed",
        keys,
    }
}

impl Database {
    pub(crate) fn replica_row(
        &self,
        (id, key): (&ConversationId, &RowKey),
        replica: &Replica,
        version: i64,
    ) -> Result<Row, StoreError> {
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
        let sealed = match newer == Default::default() {
            true => self.encrypt(place(&REPLICA, &[key]), &fields)?,
            false => self.encrypt(place(&REPLICA, &[key]), &(fields, newer))?,
        };
        Ok(vec![
            Cell::Number(i64::from(placement::slot(&id.0).0)),
            Cell::bytes(key),
            Cell::Bytes(sealed),
            Cell::Number(version),
        ])
    }

    pub(crate) fn stored_replica(
        &self,
        conversation: &RowKey,
        sealed: Vec<u8>,
        version: i64,
    ) -> Result<StoredReplica, StoreError> {
        let plain = self.open_sealed(place(&REPLICA, &[conversation]), sealed)?;
        let (mut fields, undecodable) = (Fields(&plain), |_| self.undecodable(&REPLICA));
        let (conversation, mut replica): (ConversationId, Replica) =
            fields.required().map_err(undecodable)?;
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

    /// Reads `sealed` and `version` of a replica, from `column` on.
    pub(crate) fn replica_at(
        &self,
        conversation: &RowKey,
        row: &QueryResult,
        column: usize,
    ) -> Result<StoredReplica, StoreError> {
        let error = |error| self.error(error);
        let sealed = row.try_get_by_index(column).map_err(error)?;
        self.stored_replica(
            conversation,
            sealed,
            row.try_get_by_index(column + 1).map_err(error)?,
        )
    }

    pub(crate) fn record_row(
        &self,
        (slot, conversation): (Slot, &RowKey),
        record: &EventRecord,
        is_listed: bool,
        version: i64,
    ) -> Result<Row, StoreError> {
        Ok(vec![
            Cell::Number(i64::from(slot.0)),
            Cell::bytes(conversation),
            Cell::Number(signed(record.seq.0)),
            Cell::Number(signed(record.header.mid.0)),
            Cell::bytes(&record.id.0),
            Cell::Number(signed(record.content.0)),
            Cell::Number(i64::from(is_listed)),
            Cell::Bytes(self.encrypt(place(&EVENT, &[conversation, &record.id.0]), record)?),
            Cell::Number(version),
        ])
    }

    /// Reads [`RECORD_COLUMNS`], from `column` on.
    pub(crate) fn event_record(
        &self,
        conversation: &RowKey,
        row: &QueryResult,
        column: usize,
    ) -> Result<EventRecord, StoreError> {
        let error = |error| self.error(error);
        let id = read::key(row, column).map_err(error)?;
        let sealed = row.try_get_by_index(column + 1).map_err(error)?;
        self.decrypt(place(&EVENT, &[conversation, &id]), sealed)
    }

    /// Reads a whole row of `tim_event`: its record, whether it is listed, and its version.
    pub(crate) fn stored_event(
        &self,
        conversation: &RowKey,
        row: &QueryResult,
    ) -> Result<(EventRecord, bool, i64), StoreError> {
        let error = |error| self.error(error);
        let id = read::key(row, 4).map_err(error)?;
        let listed = row.try_get_by_index::<i16>(6).map_err(error)?;
        let sealed = row.try_get_by_index(7).map_err(error)?;
        let record = self.decrypt(place(&EVENT, &[conversation, &id]), sealed)?;
        Ok((record, listed != 0, row.try_get_by_index(8).map_err(error)?))
    }

    /// Reads [`KNOWN_COLUMNS`], from `column` on.
    pub(crate) fn known_event(&self, row: &QueryResult, column: usize) -> Result<KnownEvent, StoreError> {
        let error = |error| self.error(error);
        let event = EventRef {
            mid: Mid(read::number(row, column).map_err(error)?),
            id: MessageKey(read::key(row, column + 1).map_err(error)?),
        };
        let content = Seq(read::number(row, column + 2).map_err(error)?);
        Ok(KnownEvent { event, content })
    }

    /// Returns the index of the key row that the first column of a result refers to.
    pub(crate) fn index_of(&self, row: &QueryResult) -> Result<usize, StoreError> {
        read::place(row, 0).map_err(|error| self.error(error))
    }
}

impl Transaction {
    /// Makes PostgreSQL take the order of the following queries from an index. While its statistics show a small table, it would
    /// scan the whole primary key and sort.
    pub(crate) async fn order_by_index(&self) -> Result<(), StoreError> {
        match self.engine() {
            Engine::Postgres => {
                self.run_plain(summary("SET", ""), "SET LOCAL enable_sort = off")
                    .await
            }
            Engine::Sqlite | Engine::MySql => Ok(()),
        }
    }

    /// Selects `k.place`, `sealed` and `version` of replicas by key rows of [`crate::admit::BY_CONVERSATION`].
    pub(crate) fn replica_query(&self, keys: KeyRows) -> Option<Query> {
        let engine = self.engine();
        Query::over(keys, summary("SELECT", REPLICA.name), || {
            format!(
                "SELECT k.place, r.sealed, r.version FROM {keys} {join} tim_replica r \
                 ON r.slot = k.slot AND r.conversation = k.conversation",
                keys = key_rows(engine, &crate::admit::BY_CONVERSATION),
                join = join(engine),
            )
        })
    }

    /// Selects `k.place` and `columns` of events by key rows of index, conversation and `mid`.
    pub(crate) fn events_by_mid(&self, columns: &str, keys: KeyRows) -> Option<Query> {
        let engine = self.engine();
        let by_mid = [
            KeyColumn::Number("place"),
            KeyColumn::Bytes("conversation"),
            KeyColumn::Number("mid"),
        ];
        Query::over(keys, summary("SELECT", EVENT.name), || {
            format!(
                "SELECT k.place, {columns} FROM {keys} {join} tim_event e \
                 ON e.conversation = k.conversation AND e.mid = k.mid",
                keys = key_rows(engine, &by_mid),
                join = join(engine),
            )
        })
    }

    /// Reads the replica of one conversation.
    pub(crate) async fn replica_of(
        &self,
        slot: Slot,
        conversation: &RowKey,
    ) -> Result<Option<StoredReplica>, StoreError> {
        let mut keys = KeyRows::new();
        keys.row().number(0).number(i64::from(slot.0)).bytes(conversation);
        let rows = self.rows_found(self.replica_query(keys)).await?;
        let stored = rows
            .first()
            .map(|row| self.database.replica_at(conversation, row, 1));
        stored.transpose()
    }

    /// Reads the replicas of conversations, by the index that comes with each.
    pub(crate) async fn replicas_of(
        &self,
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
        for row in self.rows_found(self.replica_query(keys)).await? {
            let (index, _, key) = &wanted[self.database.index_of(&row)?];
            replicas.insert(*index, self.database.replica_at(key, &row, 1)?.replica);
        }
        Ok(replicas)
    }

    /// Changes a conversation's replica, if it has one. The caller holds the conversation's lock.
    pub(crate) async fn update_replica<T>(
        &mut self,
        slot: Slot,
        conversation: &RowKey,
        change: impl FnOnce(&mut Replica) -> T,
    ) -> Result<Option<T>, StoreError> {
        let Some(stored) = self.replica_of(slot, conversation).await? else {
            return Ok(None);
        };
        let mut replica = stored.replica.clone();
        let result = change(&mut replica);
        if replica != stored.replica {
            let id = (&stored.conversation, conversation);
            let row = self.database.replica_row(id, &replica, stored.version + 1)?;
            self.upsert(&REPLICA, vec![row]).await?;
        }
        Ok(Some(result))
    }

    /// Deletes a conversation's events up to `seq`.
    pub(crate) async fn delete_events(
        &self,
        slot: Slot,
        conversation: &RowKey,
        seq: i64,
    ) -> Result<(), StoreError> {
        let text = "DELETE FROM tim_event WHERE slot = ? AND conversation = ? AND seq <= ?";
        let values = vec![(slot.0 as i32).into(), conversation.to_vec().into(), seq.into()];
        self.run(summary("DELETE", EVENT.name), text, values).await?;
        Ok(())
    }
}
