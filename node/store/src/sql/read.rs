//! The columns of entries and conversations, which many queries select.

use sea_orm::DbErr;
use tim_core::conversation::{ConversationState, EntryKind, Relations};
use tim_core::id::{Seq, Version};

use crate::sql::decode::{from_columns, result_columns};
use crate::sql::schema::{ARCHIVED, ENCRYPTED, REPLICATED, ROOM_RELATIONS, SIGNED};

/// The columns of an entry, in the order that [`crate::sql::entry`] reads.
pub(crate) const ENTRY_COLUMNS: &str = "m.seq, m.message, m.kind, m.timestamp_ns, m.sealed";

/// Returns the codes of some kinds of entries as an SQL list.
pub(crate) fn kinds(is_wanted: fn(EntryKind) -> bool) -> String {
    let kinds = EntryKind::all().filter(|kind| is_wanted(*kind));
    Vec::from_iter(kinds.map(|kind| kind.to_code().to_string())).join(", ")
}

fn damaged(what: &'static str) -> DbErr {
    DbErr::Type(what.to_owned())
}

result_columns! {
    /// The `head`, `version`, `last_timestamp_ns` and `relations` of a conversation's row.
    pub(crate) struct StoredState {
        head: Seq,
        version: u64,
        last_timestamp_ns: i64,
        relations: StoredRelations,
    }
}

impl StoredState {
    /// Returns the state without the parts that other tables hold.
    pub(crate) fn state(&self) -> ConversationState {
        ConversationState {
            head: self.head,
            version: Version(self.version),
            last_timestamp_ns: self.last_timestamp_ns,
            relations: self.relations.direct.unwrap_or_default(),
            room: None,
            replica: None,
            key_epoch: 0,
            is_archived_without_room: false,
        }
    }
}

/// The `relations` column.
pub(crate) struct StoredRelations {
    pub(crate) direct: Option<Relations>,
    pub(crate) is_replicated: bool,
    pub(crate) is_encrypted: bool,
    pub(crate) is_archived: bool,
}

impl StoredRelations {
    pub(crate) fn is_room(&self) -> bool {
        self.direct.is_none()
    }
}

from_columns! {
    StoredRelations: |bits| as i16 => StoredRelations {
        direct: decode_relations(bits)?,
        is_replicated: bits & REPLICATED != 0,
        is_encrypted: bits & ENCRYPTED != 0,
        is_archived: bits & ARCHIVED != 0,
    };
}

/// Returns the flags that the `relations` column has for a state.
pub(crate) fn flags(state: &ConversationState) -> i16 {
    let replicated = match &state.replica {
        Some(replica) if replica.is_signed => REPLICATED | SIGNED,
        Some(_) => REPLICATED,
        None => 0,
    };
    let encrypted = if state.key_epoch == 0 { 0 } else { ENCRYPTED };
    replicated | encrypted | archived_flag(state)
}

/// Returns [`ARCHIVED`] or 0.
pub(crate) fn archived_flag(state: &ConversationState) -> i16 {
    let is_archived = match &state.room {
        Some(room) => room.declared_state().archived,
        None => state.is_archived_without_room,
    };
    if is_archived { ARCHIVED } else { 0 }
}

/// Decodes the relations of a direct conversation; `None` for a room.
pub(crate) fn decode_relations(stored: i16) -> Result<Option<Relations>, DbErr> {
    let stored = stored & !(REPLICATED | ENCRYPTED | SIGNED | ARCHIVED);
    if stored == ROOM_RELATIONS {
        return Ok(None);
    }
    let relations = u8::try_from(stored).ok().and_then(Relations::from_byte);
    relations.map(Some).ok_or_else(|| damaged("unknown relations"))
}
