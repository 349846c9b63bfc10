//! Statements that serve many conversations at once, and read a bounded number of rows.

use tim_core::id::Slot;

use crate::sql::decode::{FromColumns, result_columns};
use crate::sql::entity::MESSAGE;
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Content, Piece};
use crate::sql::param::params;
use crate::sql::schema::{LANE, Table};
use crate::sql::statement::Row;
use crate::sql::transaction::Transaction;

/// The most conversations in a batch.
pub(super) const BATCH_CONVERSATIONS: usize = 64;

/// A conversation, and a position in it.
pub(super) type Bound = ((Slot, RowKey), u64);

result_columns! {
    /// The columns of an entry that decide whether it has expired.
    pub(super) struct Header {
        seq: u64,
        kind: i16,
        timestamp_ns: i64,
    }
}

/// Returns the number of subqueries in the statement for a batch, and the rows that each reads. Three sizes
/// keep the prepared statements few.
pub(super) fn shape(conversations: usize) -> (usize, usize) {
    match conversations {
        0..=1 => (1, 500),
        2..=8 => (8, 128),
        _ => (BATCH_CONVERSATIONS, 16),
    }
}

/// Returns the headers of a piece's first entries, whatever their form.
pub(super) async fn listed_headers(
    transaction: &Transaction,
    key: (Slot, RowKey),
    piece: Piece,
    limit: u32,
) -> Result<Vec<Header>, StoreError> {
    let entries = log::list(transaction, key, piece, limit, Content::None).await?;
    let headers = entries.into_iter().map(|entry| Header {
        seq: entry.seq.0,
        kind: entry.code,
        timestamp_ns: entry.timestamp_ns,
    });
    Ok(headers.collect())
}

/// [`ranges`] for the entries that are rows. A caller that misses older ones uses [`listed_headers`].
pub(super) async fn headers(
    transaction: &Transaction,
    range: &str,
    bounds: &[Bound],
) -> Result<Vec<Vec<Header>>, StoreError> {
    let range = format!("lane = {LANE} AND {range}");
    ranges(transaction, &MESSAGE, "seq, kind, timestamp_ns", &range, bounds).await
}

/// Reads the first rows of a range of each conversation, in no order. `range` has the position as its
/// parameter.
///
/// MySQL would read the whole conversation for a join on a range, so each has a subquery.
pub(super) async fn ranges<T: FromColumns>(
    transaction: &Transaction,
    table: &'static Table,
    columns: &str,
    range: &str,
    bounds: &[Bound],
) -> Result<Vec<Vec<T>>, StoreError> {
    let (subqueries, limit) = shape(bounds.len());
    let mut texts = Vec::new();
    let mut values = Vec::new();
    for index in 0..subqueries {
        texts.push(format!(
            "SELECT {}, {columns} FROM (SELECT {columns} FROM {} WHERE slot = ? AND conversation = ? AND {range} \
             LIMIT {limit}) page",
            transaction.as_integer(&index.to_string()),
            table.name
        ));
        let unused = ((Slot(0), RowKey::default()), 0);
        let ((slot, conversation), seq) = bounds.get(index).unwrap_or(&unused);
        values.extend(params![slot, conversation, seq.cast_signed()]);
    }
    let rows: Vec<(usize, T)> = transaction
        .query(table.select(), &texts.join(" UNION ALL "), values)
        .await?;
    let mut found = Vec::from_iter(bounds.iter().map(|_| Vec::new()));
    for (index, row) in rows {
        if let Some(rows) = found.get_mut(index) {
            rows.push(row);
        }
    }
    Ok(found)
}

/// Deletes rows by their primary keys.
///
/// # Errors
/// [`StoreError::Contention`] if one was changed or deleted meanwhile, because PostgreSQL then passes over
/// it.
pub(super) async fn delete_exactly(
    transaction: &Transaction,
    table: &'static Table,
    keys: Vec<Row>,
) -> Result<(), StoreError> {
    let count = keys.len() as u64;
    if transaction.delete_keys(table, keys).await? < count {
        return Err(StoreError::Contention {
            database: transaction.database.name().clone(),
            attempts: 1,
        });
    }
    Ok(())
}
