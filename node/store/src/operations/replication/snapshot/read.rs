//! The source's side of the copy.

use sea_orm::Value;
use tim_core::conversation::Reaction;
use tim_core::id::{Epoch, Slot};

use super::{CONVERSATION_TABLES, Page, Part, Position, Stage, Within, slot_cell, slot_of};
use crate::sql::connection::Isolation;
use crate::sql::entity::{
    self, ANNOTATION, CONVERSATION, EVENT, GRANT, KEY_EPOCH, MEMBER, MEMBER_STATE, MESSAGE, MESSAGE_BLOCK,
    REACTION, REPLICA, ROOM, ROOM_MEMBER, TRIMMED,
};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::key_state::{convert_sealed, key_of};
use crate::sql::keys::RowKey;
use crate::sql::log;
use crate::sql::model::Cells as _;
use crate::sql::param::params;
use crate::sql::rows::{Behind, MAX_PIECE_ROWS, Piece, SlotRange};
use crate::sql::schema::{LANE, Table};
use crate::sql::statement::{Cell, Row};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::table_checks;
use crate::tables::annotation::{self, separate};

type Tables = Vec<(&'static Table, Vec<Row>)>;

/// A conversation's slot and key.
type Key = (Slot, RowKey);

/// The step after one page of a large conversation.
enum Then {
    Part(Part),
    Complete,
    Restart,
}

/// Reads the page at `position`, without rows from slot `until` on.
///
/// Returns `None` if the partly copied conversation has lost entries meanwhile. The copy then resumes from
/// its checkpoint.
///
/// # Errors
/// [`StoreError::CorruptRow`] for a row that cannot be decoded.
pub async fn read(
    database: &Database,
    epoch: Epoch,
    position: &Position,
    until: Slot,
) -> Result<Option<Page>, StoreError> {
    let mut transaction = database.begin_isolated(Access::Read, Isolation::Snapshot).await?;
    table_checks::pin(&transaction, &table_checks::backed_up()).await?;
    let range = transaction.admit_range(position.slot, until, epoch).await?;
    let read = read_page(&transaction, position, range).await?;
    transaction.rollback().await;
    let Some((tables, next)) = read else {
        return Ok(None);
    };
    let mut decrypted = Vec::with_capacity(tables.len());
    for (table, mut rows) in tables.into_iter().filter(|(_, rows)| !rows.is_empty()) {
        for row in &mut rows {
            decrypt_row(database, table, row)?;
        }
        decrypted.push((table.code, rows));
    }
    Ok(Some(Page {
        tables: decrypted,
        next,
    }))
}

fn decrypt_row(database: &Database, table: &'static Table, row: &mut Row) -> Result<(), StoreError> {
    let opened = convert_sealed(table, row, |place, cell| match cell {
        Cell::Bytes(sealed) if !sealed.is_empty() => database.open_sealed(place, sealed).map(Cell::Bytes),
        _ => Ok(Cell::Nothing),
    });
    opened.map_err(|error| match error {
        StoreError::DamagedRow { reason, .. } => database.corrupt_row(table, row, reason),
        other => other,
    })
}

#[tim_macros::boxed]
async fn read_page(
    transaction: &Transaction,
    position: &Position,
    range: SlotRange,
) -> Result<Option<(Tables, Position)>, StoreError> {
    let stage = position.stage;
    let behind = match &position.within {
        Within::Start => Behind(None),
        Within::After(key) => Behind(Some(key.clone())),
        Within::Conversation(key, part) => {
            let (tables, then) = read_part(transaction, (position.slot, *key), part).await?;
            let next = match then {
                Then::Part(part) => inside((position.slot, *key), part),
                Then::Complete => after(stage, &[slot_cell(position.slot), Cell::bytes(key)]),
                Then::Restart => return Ok(None),
            };
            return Ok(Some((tables, next)));
        }
    };
    let Some(table) = stage.table() else {
        return read_conversations(transaction, range, &behind).await.map(Some);
    };
    let piece = transaction.read_piece(table, range, &behind).await?;
    let next = match cut(&piece) {
        Some(row) => after(stage, &row[..table.key_columns]),
        None => Position::at(stage, range.until),
    };
    Ok(Some((vec![(table, piece.rows)], next)))
}

/// Reads the conversations whose rows fit in one piece of every table.
async fn read_conversations(
    transaction: &Transaction,
    mut range: SlotRange,
    behind: &Behind,
) -> Result<(Tables, Position), StoreError> {
    let conversation_of = |row: &Row| (slot_of(row), key_of(&row[1]));
    let mut tables = Tables::new();
    let mut incomplete: Option<Key> = None;
    for table in CONVERSATION_TABLES {
        let piece = transaction.read_piece(table, range, behind).await?;
        if let Some(key) = cut(&piece).map(conversation_of) {
            incomplete = Some(incomplete.map_or(key, |known| known.min(key)));
            range.until = Slot(key.0.0 + 1);
        }
        tables.push((table, piece.rows));
    }
    let Some(incomplete) = incomplete else {
        return Ok((tables, Position::at(Stage::Conversations, range.until)));
    };
    for (_, rows) in &mut tables {
        rows.retain(|row| conversation_of(row) < incomplete);
    }
    let last = tables.iter().filter_map(|(_, rows)| rows.last());
    let next = match last.map(|row| &row[..2]).max() {
        Some(key) => after(Stage::Conversations, key),
        None => inside(incomplete, Part::Cursors(RowKey::default())),
    };
    Ok((tables, next))
}

async fn read_part(transaction: &Transaction, key: Key, part: &Part) -> Result<(Tables, Then), StoreError> {
    match part {
        Part::Cursors(from) => {
            // The last account is read again, because its other device classes may follow.
            let filter = ("AND account >= ?", params![from]);
            let piece = read_of(transaction, &MEMBER, key, filter, "account, class").await?;
            let next = cut(&piece).map_or(Part::MemberStates(RowKey::default()), |row| {
                Part::Cursors(key_of(&row[2]))
            });
            Ok((vec![(&MEMBER, piece.rows)], Then::Part(next)))
        }
        Part::MemberStates(after) => {
            let filter = ("AND account > ?", params![after]);
            let piece = read_of(transaction, &MEMBER_STATE, key, filter, "account").await?;
            let next = cut(&piece).map_or(Part::State(-1), |row| Part::MemberStates(key_of(&row[2])));
            Ok((vec![(&MEMBER_STATE, piece.rows)], Then::Part(next)))
        }
        Part::State(changed_after) => read_state(transaction, key, *changed_after).await,
        &Part::Members {
            changed_after,
            began_at,
            after,
        } => {
            let values = params![after, changed_after];
            let filter = ("AND account > ? AND version > ?", values);
            let piece = read_of(transaction, &ROOM_MEMBER, key, filter, "account").await?;
            let next = cut(&piece).map_or(Part::State(began_at), |row| Part::Members {
                changed_after,
                began_at,
                after: key_of(&row[2]),
            });
            Ok((vec![(&ROOM_MEMBER, piece.rows)], Then::Part(next)))
        }
        Part::Blocks { row, trimmed, after } => read_blocks(transaction, key, row, *trimmed, *after).await,
        Part::Log { row, trimmed, after } => read_log(transaction, key, row, *trimmed, *after).await,
    }
}

async fn read_state(
    transaction: &Transaction,
    key: Key,
    changed_after: i64,
) -> Result<(Tables, Then), StoreError> {
    let Some(row) = only_row(transaction, &CONVERSATION, key).await? else {
        return Ok((Tables::new(), Then::Complete));
    };
    let filter = ("AND version > ?", params![changed_after]);
    let members = read_of(transaction, &ROOM_MEMBER, key, filter, "account").await?;
    if let Some(last) = cut(&members) {
        let next = Part::Members {
            changed_after,
            began_at: number(&CONVERSATION, &row, "version"),
            after: key_of(&last[2]),
        };
        return Ok((vec![(&ROOM_MEMBER, members.rows)], Then::Part(next)));
    }
    let mut tables: Tables = vec![(&ROOM_MEMBER, members.rows)];
    for table in [&REPLICA, &ROOM, &KEY_EPOCH, &TRIMMED] {
        tables.push((table, Vec::from_iter(only_row(transaction, table, key).await?)));
    }
    let trimmed = read_trimmed(transaction, key).await?;
    let after = 0;
    let next = match log::with_blocks(transaction, &[key]).await?.pop() {
        Some(_) => Part::Blocks { row, trimmed, after },
        None => Part::Log { row, trimmed, after },
    };
    Ok((tables, Then::Part(next)))
}

/// Reads the next blocks. [`read_log`] notices if retention deletes any meanwhile.
async fn read_blocks(
    transaction: &Transaction,
    key: Key,
    row: &Row,
    trimmed: i64,
    after: i64,
) -> Result<(Tables, Then), StoreError> {
    let filter = ("AND last_seq > ?", params![after]);
    let piece = read_of(transaction, &MESSAGE_BLOCK, key, filter, "last_seq").await?;
    let row = row.clone();
    let next = match cut(&piece).map(|last| number(&MESSAGE_BLOCK, last, "last_seq")) {
        Some(after) => Part::Blocks { row, trimmed, after },
        None => Part::Log {
            row,
            trimmed,
            after: 0,
        },
    };
    Ok((vec![(&MESSAGE_BLOCK, piece.rows)], Then::Part(next)))
}

/// Reads the next entries with their events and annotations. An entry that was erased after the copied
/// version stays erased.
async fn read_log(
    transaction: &Transaction,
    key: Key,
    row: &Row,
    trimmed: i64,
    after: i64,
) -> Result<(Tables, Then), StoreError> {
    let head = number(&CONVERSATION, row, "head");
    let current = only_row(transaction, &CONVERSATION, key).await?;
    let is_intact = current.is_some_and(|current| number(&CONVERSATION, &current, "head") >= head);
    if !is_intact || read_trimmed(transaction, key).await? > trimmed.max(after) {
        return Ok((Tables::new(), Then::Restart));
    }
    let mut tables = Tables::new();
    let mut end = head;
    for (table, lane) in [(&MESSAGE, format!("AND lane = {LANE} ")), (&EVENT, String::new())] {
        let filter = format!("{lane}AND seq > ? AND seq <= ?");
        let filter = (filter.as_str(), params![after, end]);
        let piece = read_of(transaction, table, key, filter, "seq").await?;
        end = cut(&piece).map_or(end, |last| number(table, last, "seq"));
        tables.push((table, piece.rows));
    }
    let filter = ("AND seq > ? AND seq <= ?", params![after, end]);
    let piece = read_of(transaction, &GRANT, key, filter, "seq").await?;
    // The last entry may have more rows. One entry's rows never fill a piece.
    end = cut(&piece).map_or(end, |last| number(&GRANT, last, "seq") - 1);
    tables.push((&GRANT, piece.rows));
    // Annotations come last, so that none is copied ahead of a message that may still be erased.
    let filter = ("AND seq > ? AND seq <= ?", params![after, end]);
    let piece = read_of(transaction, &ANNOTATION, key, filter, "seq").await?;
    end = cut(&piece).map_or(end, |last| number(&ANNOTATION, last, "seq"));
    let mut annotations = Vec::new();
    let mut reactions = Vec::new();
    for stored in &piece.rows {
        // A message's counts and the rows that they count must come from one snapshot, and so in one page.
        if reactions.len() >= MAX_PIECE_ROWS {
            end = number(&ANNOTATION, stored, "seq") - 1;
            break;
        }
        annotations.push(annotations_up_to(transaction, stored, head, &mut reactions).await?);
    }
    tables.push((&ANNOTATION, annotations));
    tables.push((&REACTION, reactions));
    let row = row.clone();
    if end < head {
        return Ok((
            tables,
            Then::Part(Part::Log {
                row,
                trimmed,
                after: end,
            }),
        ));
    }
    tables.push((&CONVERSATION, vec![row]));
    Ok((tables, Then::Complete))
}

/// Returns a message's annotations as of the copied head, and adds the rows of its reactions to `reactions`.
/// Later edits and reactions arrive as events, and get a different `seq` at the receiver.
#[tim_macros::boxed]
async fn annotations_up_to(
    transaction: &Transaction,
    row: &Row,
    head: i64,
    reactions: &mut Vec<Row>,
) -> Result<Row, StoreError> {
    let database = &transaction.database;
    let mut row = annotation::decode_row(database, database.model(row.clone())?)?;
    row.annotations
        .edits
        .retain(|_, seq| seq.0 <= head.unsigned_abs());
    let is_copied = |reaction: &Reaction| reaction.seq.is_none_or(|seq| seq.0 <= head.unsigned_abs());
    row.annotations
        .reactions
        .retain(|_, reaction| is_copied(reaction));
    if !row.annotations.unlisted.is_empty() {
        let message = ((row.slot, row.conversation), row.seq);
        let clauses = "slot = ? AND conversation = ? AND seq = ?";
        let values = params![row.slot, row.conversation, row.seq];
        for stored in transaction
            .find_where::<entity::Reaction>(clauses, values)
            .await?
        {
            match separate::decode(database, message, &stored.pseudonym.0, stored.sealed.clone())? {
                Some(unlisted) if is_copied(&unlisted.reaction) => reactions.push(stored.into_cells()),
                Some(unlisted) => row.annotations.unlisted.remove(&unlisted.counted_as),
                None => {}
            }
        }
    }
    Ok(annotation::encode_row(database, &row)?.into_cells())
}

async fn read_trimmed(transaction: &Transaction, key: Key) -> Result<i64, StoreError> {
    let row = only_row(transaction, &TRIMMED, key).await?;
    Ok(row.map_or(0, |row| number(&TRIMMED, &row, "up_to")))
}

/// Reads a conversation's row from a table that has at most one.
pub(crate) async fn only_row(
    transaction: &Transaction,
    table: &'static Table,
    key: Key,
) -> Result<Option<Row>, StoreError> {
    let key = vec![slot_cell(key.0), Cell::bytes(&key.1)];
    Ok(transaction.rows_by_key(table, &[key]).await?.pop())
}

/// Reads one piece of a conversation's rows. `filter` is a list of `AND` clauses with its parameters.
pub(super) async fn read_of(
    transaction: &Transaction,
    table: &'static Table,
    (slot, conversation): Key,
    (filter, parameters): (&str, Vec<Value>),
    order: &str,
) -> Result<Piece, StoreError> {
    let mut values = params![slot, conversation];
    values.extend(parameters);
    let condition = format!("slot = ? AND conversation = ? {filter}");
    transaction.read_where(table, &condition, order, values).await
}

/// Returns the last row of a piece that other rows may follow.
fn cut(piece: &Piece) -> Option<&Row> {
    piece.rows.last().filter(|_| !piece.last)
}

fn number(table: &Table, row: &[Cell], column: &str) -> i64 {
    let mut cells = table.columns.iter().zip(row);
    let found = cells.find(|(candidate, _)| candidate.name == column);
    found.map_or(0, |(_, cell)| cell.as_number())
}

fn after(stage: Stage, key: &[Cell]) -> Position {
    Position {
        stage,
        slot: slot_of(key),
        within: Within::After(key.to_vec()),
    }
}

fn inside((slot, conversation): Key, part: Part) -> Position {
    Position {
        stage: Stage::Conversations,
        slot,
        within: Within::Conversation(conversation, part),
    }
}
