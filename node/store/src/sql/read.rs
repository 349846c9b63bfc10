//! Decodes result columns.

use sea_orm::{DbErr, QueryResult};
use tim_core::conversation::{ConversationState, EntryKind, Relations};
use tim_core::id::{Seq, Version};

use crate::keys::RowKey;
use crate::schema::{ENCRYPTED, REPLICATED, ROOM_RELATIONS, SIGNED};

/// The columns of an entry, in the order that [`crate::entry`] reads.
pub(crate) const ENTRY_COLUMNS: &str = "m.seq, m.message, m.kind, m.timestamp_ns, m.sealed";

/// The number of [`ENTRY_COLUMNS`].
pub(crate) const ENTRY_COLUMN_COUNT: usize = 5;

/// Returns the codes of some kinds of entries as an SQL list.
pub(crate) fn kinds(is_wanted: fn(EntryKind) -> bool) -> String {
    let kinds = EntryKind::all().filter(|kind| is_wanted(*kind));
    Vec::from_iter(kinds.map(|kind| kind.to_code().to_string())).join(", ")
}

fn damaged(what: &'static str) -> DbErr {
    DbErr::Type(what.to_owned())
}

/// Decodes a non-negative number.
pub(crate) fn number(row: &QueryResult, column: usize) -> Result<u64, DbErr> {
    u64::try_from(row.try_get_by_index::<i64>(column)?).map_err(|_| damaged("a number is negative"))
}

/// Decodes the `place` column of a key row, which is its index in the call.
pub(crate) fn place(row: &QueryResult, column: usize) -> Result<usize, DbErr> {
    usize::try_from(row.try_get_by_index::<i64>(column)?).map_err(|_| damaged("a position is negative"))
}

/// Decodes a `SMALLINT` that holds one byte.
pub(crate) fn small(row: &QueryResult, column: usize) -> Result<i8, DbErr> {
    i8::try_from(row.try_get_by_index::<i16>(column)?)
        .map_err(|_| damaged("a number does not fit in one byte"))
}

/// Decodes a keyed ID.
pub(crate) fn key(row: &QueryResult, column: usize) -> Result<RowKey, DbErr> {
    RowKey::try_from(row.try_get_by_index::<Vec<u8>>(column)?)
        .map_err(|_| damaged("a key has the wrong length"))
}

/// Decodes head, version, timestamp and relations, from `column` on. Also returns whether it is a room, whose state is
/// in another table.
pub(crate) fn conversation_state(
    row: &QueryResult,
    column: usize,
) -> Result<(ConversationState, bool), DbErr> {
    let relations = relations(row, column + 3)?;
    let state = ConversationState {
        head: Seq(number(row, column)?),
        version: Version(number(row, column + 1)?),
        last_timestamp_ns: row.try_get_by_index::<i64>(column + 2)?,
        relations: relations.unwrap_or_default(),
        room: None,
        replica: None,
        key_epoch: 0,
    };
    Ok((state, relations.is_none()))
}

/// Decodes the relations of a direct conversation; `None` for a room.
pub(crate) fn relations(row: &QueryResult, column: usize) -> Result<Option<Relations>, DbErr> {
    decode_relations(row.try_get_by_index(column)?)
}

/// Returns whether the `relations` column marks the conversation as replicated.
pub(crate) fn is_replicated(row: &QueryResult, column: usize) -> Result<bool, DbErr> {
    Ok(row.try_get_by_index::<i16>(column)? & REPLICATED != 0)
}

/// Returns whether the `relations` column marks the conversation as end-to-end encrypted.
pub(crate) fn is_encrypted(row: &QueryResult, column: usize) -> Result<bool, DbErr> {
    Ok(row.try_get_by_index::<i16>(column)? & ENCRYPTED != 0)
}

/// Returns the flags that the `relations` column has for a state.
pub(crate) fn flags(state: &ConversationState) -> i16 {
    let replicated = match &state.replica {
        Some(replica) if replica.is_signed => REPLICATED | SIGNED,
        Some(_) => REPLICATED,
        None => 0,
    };
    replicated | if state.key_epoch == 0 { 0 } else { ENCRYPTED }
}

/// [`relations`] of a stored value.
pub(crate) fn decode_relations(stored: i16) -> Result<Option<Relations>, DbErr> {
    let stored = stored & !(REPLICATED | ENCRYPTED | SIGNED);
    if stored == ROOM_RELATIONS {
        return Ok(None);
    }
    let relations = u8::try_from(stored).ok().and_then(Relations::from_byte);
    relations.map(Some).ok_or_else(|| damaged("unknown relations"))
}
