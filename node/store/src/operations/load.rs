//! Reads of conversations: states for homes and permission checks, entries for delivery, and positions for
//! logins.
//!
//! Every call checks the fences of the rows it reads. A refusal by a fence affects only the items in
//! its range.

use tim_core::conversation::import::Unread;
use tim_core::conversation::{
    ConversationState, Entry, MemberCursor, Prefix, Relations, SettledNotices, Windows, initial_cursor,
    starting_cursor,
};
use tim_core::id::{AccountId, ConversationId, DeviceClass, Epoch, Seq};
use tim_core::placement;

use crate::sql::admit::{Admitted, BY_CONVERSATION, Wanted};
use crate::sql::column::Sealed;
use crate::sql::decode::Skip;
use crate::sql::entity::CONVERSATION;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::{Allowance, MAX_ENTRIES, Piece, Reading};
use crate::sql::queries::Query;
use crate::sql::read::{StoredRelations, StoredState};
use crate::sql::schema::{ENCRYPTED, ROOM_RELATIONS};
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{key_epoch, member_state, room};

/// Which entries of a conversation to read, oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntriesAfter {
    pub conversation: ConversationId,
    /// The expected epoch of its range.
    pub epoch: Epoch,
    /// Only entries after this position.
    pub after: Seq,
    /// The most entries to return. It is capped at 500.
    pub limit: u32,
    /// The limit on the entries' total encrypted size. The first is returned regardless.
    pub max_bytes: usize,
}

/// Selects an account's position in a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PositionQuery {
    pub conversation: ConversationId,
    /// The expected epoch of its range.
    pub epoch: Epoch,
    pub account: AccountId,
}

/// A conversation's head, and the cursors of an account's devices in it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Position {
    /// The newest entry, or 0 if there is none. In a room, the newest that the account can see.
    pub head: Seq,
    /// In a room, the newest entry, whether or not the account can see it.
    pub room_head: Seq,
    /// The cursors of the account's device classes; see [`Position::cursor`].
    pub cursors: Vec<MemberCursor>,
    /// The relations between the two accounts of a direct conversation.
    pub relations: Relations,
    /// In a room, the ranges of entries that the account can see.
    pub windows: Option<Windows>,
    /// In a direct conversation, the last entry that was meant for an earlier owner of the account's ID; 0
    /// for none.
    pub hidden_until: Seq,
    /// The messages that the account has cleared, if any. Only [`reading_positions`] sets it.
    pub cleared: Option<Box<Prefix>>,
    /// The imported messages that are marked as unread. Only [`reading_positions`] sets it.
    pub unread_import: Unread,
}

impl Position {
    /// Returns the cursor of a device class; see [`starting_cursor`]. In a room it is never before the
    /// account joined.
    #[must_use]
    pub fn cursor(&self, account: &AccountId, class: DeviceClass) -> Seq {
        if self.has_cursor(class) {
            starting_cursor(&self.cursors, account, class)
        } else {
            self.floor()
        }
    }

    /// Returns the starting cursor of a class at its first login; see [`initial_cursor`].
    #[must_use]
    pub fn initial_cursor(&self, account: &AccountId, class: DeviceClass) -> Seq {
        if self.has_cursor(class) {
            starting_cursor(&self.cursors, account, class)
        } else {
            initial_cursor(&self.cursors, account, class).max(self.floor())
        }
    }

    /// Returns the notices that another device class of the account has received.
    #[must_use]
    pub fn settled(&self, account: &AccountId, class: DeviceClass) -> SettledNotices {
        SettledNotices::of(&self.cursors, account, class, self.relations)
    }

    /// Returns whether a class has a stored cursor.
    #[must_use]
    pub fn has_cursor(&self, class: DeviceClass) -> bool {
        self.cursors.iter().any(|cursor| cursor.class == class)
    }

    /// Returns the cursor of a class without a stored one.
    #[must_use]
    pub fn floor(&self) -> Seq {
        self.windows.as_ref().map_or(self.hidden_until, Windows::floor)
    }
}

/// Returns the head, version and relations of conversations, or the default for one without a row. Homes call
/// it at the start of a tenure, and so do permission checks.
pub async fn open_conversations(
    database: &Database,
    conversations: &[(ConversationId, Epoch)],
) -> Result<Vec<Admitted<ConversationState>>, StoreError> {
    let rewind_epoch = database.high_water_mark().epoch();
    let states = database
        .read(async |transaction| read_states(transaction, conversations).await)
        .await?;
    if let Some(cache) = database.state_cache() {
        let found = conversations.iter().zip(&states);
        cache.extend(
            rewind_epoch,
            found.filter_map(|((id, _), state)| Some((*id, state.clone().ok()?))),
        );
    }
    Ok(states)
}

/// Returns entries in order, for delivery.
pub async fn entries_after(database: &Database, query: EntriesAfter) -> Result<Vec<Entry>, StoreError> {
    database
        .read(async |transaction| entries_after_in(transaction, query).await)
        .await
}

/// Returns the heads and cursors for many sessions in one query.
pub async fn positions(
    database: &Database,
    queries: &[PositionQuery],
) -> Result<Vec<Admitted<Position>>, StoreError> {
    read_positions(database, queries, false).await
}

/// [`positions`] with [`Position::cleared`], for a caller that goes on to read entries.
pub async fn reading_positions(
    database: &Database,
    queries: &[PositionQuery],
) -> Result<Vec<Admitted<Position>>, StoreError> {
    read_positions(database, queries, true).await
}

async fn read_positions(
    database: &Database,
    queries: &[PositionQuery],
    with_cleared: bool,
) -> Result<Vec<Admitted<Position>>, StoreError> {
    database
        .read(async |transaction| positions_in(transaction, queries, with_cleared).await)
        .await
}

async fn read_states(
    transaction: &mut Transaction,
    conversations: &[(ConversationId, Epoch)],
) -> Result<Vec<Admitted<ConversationState>>, StoreError> {
    let wanted: Vec<_> = conversations
        .iter()
        .map(|(id, epoch)| Wanted {
            slot: placement::slot(&id.0),
            epoch: *epoch,
            keys: [transaction.database.keys().conversation(id)],
        })
        .collect();
    let query = |transaction: &Transaction, keys| {
        Query::over(keys, CONVERSATION.select(), || {
            format!(
                "SELECT k.place, c.head, c.version, c.last_timestamp_ns, c.relations, r.sealed, e.key_epoch FROM {keys} \
                 {join} tim_conversation c ON c.slot = k.slot AND c.conversation = k.conversation \
                 LEFT JOIN tim_room r ON (c.relations & {ROOM_RELATIONS}) <> 0 AND r.slot = c.slot AND r.conversation = c.conversation \
                 LEFT JOIN tim_key_epoch e ON (c.relations & {ENCRYPTED}) <> 0 AND e.slot = c.slot AND e.conversation = c.conversation",
                keys = key_rows(transaction.engine(), &BY_CONVERSATION),
                join = join(transaction.engine())
            )
        })
    };
    let (rows, mut states) = transaction
        .admit_each::<ConversationState, 1>(&wanted, query)
        .await?;
    for row in rows {
        let (place, stored, room, key_epoch): (usize, StoredState, Option<Sealed>, Option<i64>) =
            transaction.database.decode(&row)?;
        let mut state = stored.state();
        if stored.relations.is_encrypted {
            state.key_epoch = key_epoch::decode(transaction, key_epoch)?;
        }
        if let Some(sealed) = room {
            state.room = Some(room::decode(&transaction.database, &wanted[place].keys[0], sealed)?.into());
        }
        states[place] = Ok(state);
    }
    Ok(states)
}

async fn entries_after_in(
    transaction: &mut Transaction,
    query: EntriesAfter,
) -> Result<Vec<Entry>, StoreError> {
    transaction
        .admit_one(&query.conversation.0, query.epoch, Access::Read)
        .await?;
    let piece = Piece {
        reading: Reading::Delivery,
        after: query.after,
        until: Seq(i64::MAX as u64),
    };
    let allowance = Allowance {
        entries: query.limit.min(MAX_ENTRIES),
        bytes: query.max_bytes,
        least: 1,
    };
    Ok(transaction
        .page(&query.conversation, piece, allowance)
        .await?
        .entries)
}

async fn positions_in(
    transaction: &mut Transaction,
    queries: &[PositionQuery],
    with_cleared: bool,
) -> Result<Vec<Admitted<Position>>, StoreError> {
    let wanted: Vec<_> = queries
        .iter()
        .map(|query| Wanted {
            slot: placement::slot(&query.conversation.0),
            epoch: query.epoch,
            keys: [
                transaction.database.keys().conversation(&query.conversation),
                transaction.database.keys().account(&query.account),
            ],
        })
        .collect();
    let query = |transaction: &Transaction, keys| position_query(transaction, keys, with_cleared);
    let (rows, mut positions) = transaction.admit_each::<Position, 2>(&wanted, query).await?;
    type Columns = (
        usize,
        Seq,
        Option<(i8, Seq)>,
        StoredRelations,
        Option<(i16, Sealed)>,
    );
    for row in rows {
        let (place, head, cursor, relations, member): Columns = transaction.database.decode(&row)?;
        let Ok(position) = &mut positions[place] else {
            continue;
        };
        position.head = head;
        let windows = windows(transaction, &wanted[place].keys, member)?;
        if let Some(relations) = relations.direct {
            position.relations = relations;
            position.hidden_until = windows.floor();
        } else {
            position.room_head = position.head;
            position.head = windows.last_shown(position.head);
            position.windows = Some(windows);
        }
        if with_cleared && let (_, Some(sealed)) = transaction.database.decode::<(Skip<Columns>, _)>(&row)? {
            let [conversation, account] = &wanted[place].keys;
            let (_, state) = member_state::decode(&transaction.database, conversation, account, sealed)?;
            position.cleared = (state.cleared != Prefix::default()).then(|| Box::new(state.cleared));
            position.unread_import = state.unread_import;
        }
        if let Some((class, cursor)) = cursor {
            position.cursors.push(MemberCursor {
                account: queries[place].account.clone(),
                class: DeviceClass(class),
                cursor,
            });
        }
    }
    Ok(positions)
}

fn position_query(transaction: &Transaction, keys: KeyRows, with_cleared: bool) -> Option<Query> {
    let engine = transaction.engine();
    let (state, state_join) = if with_cleared {
        (
            ", s.sealed AS member_state",
            " LEFT JOIN tim_member_state s \
             ON s.slot = c.slot AND s.conversation = c.conversation AND s.account = k.account",
        )
    } else {
        ("", "")
    };
    let columns = [
        KeyColumn::Number("place"),
        KeyColumn::Number("slot"),
        KeyColumn::Bytes("conversation"),
        KeyColumn::Bytes("account"),
    ];
    Query::over(keys, CONVERSATION.select(), || {
        format!(
            "SELECT k.place, c.head, m.class, m.position, c.relations, r.standing, r.sealed{state} FROM {keys} \
             {join} tim_conversation c ON c.slot = k.slot AND c.conversation = k.conversation \
             LEFT JOIN tim_member m \
             ON m.slot = c.slot AND m.conversation = c.conversation AND m.account = k.account \
             LEFT JOIN tim_room_member r \
             ON r.slot = c.slot AND r.conversation = c.conversation AND r.account = k.account{state_join}",
            keys = key_rows(engine, &columns),
            join = join(engine),
        )
    })
}

/// Returns the visible ranges in the `standing` and `sealed` of a member's row, if there is one.
fn windows(
    transaction: &Transaction,
    [conversation, account]: &[RowKey; 2],
    member: Option<(i16, Sealed)>,
) -> Result<Windows, StoreError> {
    let Some((standing, sealed)) = member else {
        return Ok(Windows::default());
    };
    let member = room::decode_member(&transaction.database, conversation, (*account, standing, sealed))?;
    Ok(member.windows)
}
