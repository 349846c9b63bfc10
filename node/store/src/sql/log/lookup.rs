//! Looks up entries of many conversations at once.

use sea_orm::DbErr;
use tim_core::conversation::EntryKind;
use tim_core::id::Seq;

use super::packed::fill;
use super::{Content, Form, Position, Rewritable, SIZED_COLUMNS, SMALL_BYTES};
use crate::sql::admit::{BY_SEQ, ConversationKey};
use crate::sql::column::Sealed;
use crate::sql::dsn::Engine;
use crate::sql::entity::{self, MESSAGE};
use crate::sql::entry::SizedEntry;
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::packed::{Packed, Unpacked, narrow, take, take_key};
use crate::sql::queries::Query;
use crate::sql::schema::LANE;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows, signed};
use crate::sql::transaction::Transaction;

const COLUMNS: Packed<5, 2> = Packed {
    numbers: ["k.place", "m.seq", "m.kind", "m.timestamp_ns", "LENGTH(m.sealed)"],
    bytes: [
        "m.message",
        "CASE WHEN LENGTH(m.sealed) <= 8192 THEN m.sealed END",
    ],
};

/// The positions `(after, until]` of a conversation.
pub(crate) type Range = (ConversationKey, (Seq, Seq));

/// An entry, its form, and the encrypted annotations with the version of their row.
type Annotated = (SizedEntry, Form, Option<(Sealed, i64)>);

/// Returns a query for `columns` of the rows `m` at some positions.
fn query_at(transaction: &Transaction, wanted: &[Position], columns: &str, joins: &str) -> Option<Query> {
    let mut keys = KeyRows::new();
    for (index, ((slot, conversation), seq)) in (0..).zip(wanted) {
        let row = keys.row().number(index).number(slot.0.into());
        row.bytes(conversation).number(signed(seq.0));
    }
    Query::over(keys, MESSAGE.select(), || {
        format!(
            "SELECT k.place, {columns} FROM {keys} {join} tim_message m \
             ON m.slot = k.slot AND m.conversation = k.conversation AND m.lane = {LANE} AND m.seq = k.seq{joins}",
            keys = key_rows(transaction.engine(), &BY_SEQ),
            join = join(transaction.engine()),
        )
    })
}

/// Returns the entry at each position, if there is one.
#[tim_macros::boxed]
pub(crate) async fn at(
    transaction: &Transaction,
    wanted: &[Position],
    content: Content,
) -> Result<Vec<Option<SizedEntry>>, StoreError> {
    let query = query_at(transaction, wanted, content.columns(), "");
    let mut found = vec![None; wanted.len()];
    for (index, entry) in transaction.fetch::<(usize, SizedEntry)>(query).await? {
        found[index] = Some(entry);
    }
    fill(transaction, wanted, &mut found, content).await?;
    Ok(found)
}

/// Returns the entry at each position for its replacement, unless it is missing, packed or larger than
/// [`SMALL_BYTES`]. The caller has locked the conversations.
#[tim_macros::boxed]
pub(crate) async fn small_rows_at(
    transaction: &Transaction,
    wanted: &[Position],
) -> Result<Vec<Option<Rewritable>>, StoreError> {
    let columns = format!("{SIZED_COLUMNS}, m.client_key, m.version");
    let query = query_at(transaction, wanted, &columns, "");
    let rows: Vec<(usize, SizedEntry, Option<RowKey>, i64)> = transaction.fetch(query).await?;
    let mut found = Vec::from_iter(wanted.iter().map(|_| None));
    for (index, entry, client_key, version) in rows {
        found[index] = entry.small.map(|stored| Rewritable {
            stored,
            form: Form::Row { client_key },
            version,
        });
    }
    Ok(found)
}

/// [`at`] for a writer that has locked the conversations, and may replace the entries.
#[tim_macros::boxed]
pub(crate) async fn annotated_at(
    transaction: &Transaction,
    wanted: &[Position],
) -> Result<Vec<Option<Annotated>>, StoreError> {
    let query = query_at(
        transaction,
        wanted,
        &format!("{SIZED_COLUMNS}, m.client_key, a.sealed, a.version"),
        " LEFT JOIN tim_annotation a ON a.slot = m.slot AND a.conversation = m.conversation AND a.seq = m.seq",
    );
    let rows: Vec<(usize, SizedEntry, Option<RowKey>, _)> = transaction.fetch(query).await?;
    let mut found = vec![None; wanted.len()];
    for (index, entry, client_key, annotations) in rows {
        found[index] = Some((entry, Form::Row { client_key }, annotations));
    }
    let missing = Vec::from_iter((0..wanted.len()).filter(|index| found[*index].is_none()));
    let positions = Vec::from_iter(missing.iter().map(|index| wanted[*index]));
    let mut packed = vec![None; missing.len()];
    fill(transaction, &positions, &mut packed, Content::Small).await?;
    if packed.iter().all(Option::is_none) {
        return Ok(found);
    }
    let keys = Vec::from_iter(positions.iter().map(|(key, seq)| (key.0, key.1, signed(seq.0))));
    let annotations = transaction.find_all::<entity::Annotation>(&keys).await?;
    for ((index, key), entry) in missing.into_iter().zip(keys).zip(packed) {
        let row = annotations.get(&key).map(|row| (row.sealed.clone(), row.version));
        found[index] = entry.map(|entry| (entry, Form::Packed, row));
    }
    Ok(found)
}

/// Returns the entries of some kinds in short ranges, or all if `kinds` is empty. Each comes with the index
/// of its range, and in no order.
#[tim_macros::boxed]
pub(crate) async fn within(
    transaction: &Transaction,
    ranges: &[Range],
    kinds: &[EntryKind],
) -> Result<Vec<(usize, SizedEntry)>, StoreError> {
    let mut found = rows_within(transaction, ranges, kinds).await?;
    // Only the positions before a range's first row can be packed.
    let mut ends = Vec::from_iter(ranges.iter().map(|(_, (_, until))| until.0 + 1));
    for (index, entry) in &found {
        ends[*index] = entry.seq.0.min(ends[*index]);
    }
    let mut indexes = Vec::new();
    let mut wanted = Vec::new();
    for (index, (key, (after, _))) in ranges.iter().enumerate() {
        wanted.extend((after.0 + 1..ends[index]).map(|seq| (*key, Seq(seq))));
        indexes.resize(wanted.len(), index);
    }
    let mut packed = vec![None; wanted.len()];
    fill(transaction, &wanted, &mut packed, Content::Small).await?;
    found.extend(
        indexes
            .into_iter()
            .zip(packed)
            .filter_map(|(index, entry)| Some((index, entry?))),
    );
    found.retain(|(_, entry)| kinds.is_empty() || entry.kind().is_some_and(|kind| kinds.contains(&kind)));
    Ok(found)
}

/// Also returns the row at the first position of each range, whatever its kind.
async fn rows_within(
    transaction: &Transaction,
    ranges: &[Range],
    kinds: &[EntryKind],
) -> Result<Vec<(usize, SizedEntry)>, StoreError> {
    let engine = transaction.engine();
    // MariaDB would read the whole conversation to join a range, so there every position is its own key row.
    let (step, within) = match engine {
        Engine::MySql => (1, "m.seq = k.low"),
        Engine::Postgres | Engine::Sqlite => (usize::MAX, "m.seq BETWEEN k.low AND k.high"),
    };
    let mut keys = KeyRows::new();
    for (index, ((slot, conversation), (after, until))) in (0..).zip(ranges) {
        for low in (after.0 + 1..=until.0).step_by(step) {
            let row = keys.row().number(index).number(slot.0.into()).bytes(conversation);
            row.number(signed(low))
                .number(signed(until.0))
                .number(signed(after.0 + 1));
        }
    }
    let columns = [
        KeyColumn::Number("place"),
        KeyColumn::Number("slot"),
        KeyColumn::Bytes("conversation"),
        KeyColumn::Number("low"),
        KeyColumn::Number("high"),
        KeyColumn::Number("oldest"),
    ];
    let codes = Vec::from_iter(kinds.iter().map(|kind| kind.to_code()));
    let query = Query::over(keys, MESSAGE.select(), || {
        let list = Vec::from_iter(codes.iter().map(i16::to_string)).join(", ");
        let of_kinds = match kinds {
            [] => String::new(),
            _ => format!(" AND (m.kind IN ({list}) OR m.seq = k.oldest)"),
        };
        format!(
            "SELECT {selected} FROM {keys} {join} tim_message m ON m.slot = k.slot AND m.conversation = k.conversation \
             AND m.lane = {LANE} AND {within}{of_kinds}",
            selected = COLUMNS.list(engine),
            keys = key_rows(engine, &columns),
            join = join(engine),
        )
    });
    let rows = transaction.rows_found(query).await?;
    let found = COLUMNS.read(engine, &rows).and_then(unpack);
    found.map_err(|error| transaction.database.error(error))
}

fn unpack(Unpacked { rows, bytes }: Unpacked<5, 2>) -> Result<Vec<(usize, SizedEntry)>, DbErr> {
    let mut keys = &bytes[0][..];
    let mut contents = &bytes[1][..];
    let mut found = Vec::with_capacity(rows.len());
    for [index, seq, code, timestamp_ns, length] in rows {
        let header = (
            Seq(narrow(seq)?),
            take_key(&mut keys)?,
            narrow(code)?,
            timestamp_ns,
        );
        let sealed = if length <= SMALL_BYTES as i64 {
            Some(take(&mut contents, length)?.to_vec())
        } else {
            None
        };
        found.push((
            narrow(index)?,
            SizedEntry::of_row(header, sealed, narrow(length)?),
        ));
    }
    Ok(found)
}
