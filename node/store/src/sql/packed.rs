//! Statements over thousands of rows. Drivers charge more for a row than a database does to find it, so
//! PostgreSQL and SQLite return one aggregate per column. MySQL limits the size of aggregates, and returns
//! ordinary rows.

use sea_orm::sea_query::ArrayType;
use sea_orm::{DbErr, QueryResult, Value};
use tim_core::id::Slot;

use crate::sql::admit::BY_CONVERSATION;
use crate::sql::dsn::Engine;
use crate::sql::keys::RowKey;
use crate::sql::param::{param, params};
use crate::sql::schema::KEY_BYTES;
use crate::sql::statement::{KeyRows, key_rows};

/// The result columns of a query, as SQL expressions.
#[derive(Debug)]
pub(crate) struct Packed<const N: usize, const B: usize> {
    /// Integers that are never null.
    pub(crate) numbers: [&'static str; N],
    /// Byte strings. Null counts as empty.
    pub(crate) bytes: [&'static str; B],
}

/// The result of a [`Packed`] query.
#[derive(Debug)]
pub(crate) struct Unpacked<const N: usize, const B: usize> {
    /// One array per row.
    pub(crate) rows: Vec<[i64; N]>,
    /// Each column's values, concatenated in the order of `rows`. Split them with [`take`].
    pub(crate) bytes: [Vec<u8>; B],
}

impl<const N: usize, const B: usize> Packed<N, B> {
    /// Returns the list that follows `SELECT`.
    pub(crate) fn list(&self, engine: Engine) -> String {
        let numbers = self.numbers.iter().map(|number| match engine {
            Engine::Postgres => format!("array_agg(({number})::int8)"),
            Engine::Sqlite => format!("group_concat({number})"),
            Engine::MySql => format!("CAST({number} AS SIGNED)"),
        });
        let bytes = self.bytes.iter().map(|bytes| match engine {
            Engine::Postgres => format!("string_agg({bytes}, ''::bytea)"),
            Engine::Sqlite => format!("CAST(group_concat({bytes}, '') AS BLOB)"),
            Engine::MySql => (*bytes).to_owned(),
        });
        numbers.chain(bytes).collect::<Vec<_>>().join(", ")
    }

    /// Decodes the result of a query that selects [`Self::list`].
    pub(crate) fn read(&self, engine: Engine, results: &[QueryResult]) -> Result<Unpacked<N, B>, DbErr> {
        let mut columns = [const { Vec::<i64>::new() }; N];
        let mut bytes = [const { Vec::<u8>::new() }; B];
        for result in results {
            for (index, column) in columns.iter_mut().enumerate() {
                append_numbers(engine, result, index, column)?;
            }
            for (index, column) in bytes.iter_mut().enumerate() {
                let value = result.try_get_by_index::<Option<Vec<u8>>>(N + index)?;
                column.append(&mut value.unwrap_or_default());
            }
        }
        let count = columns.first().map_or(0, Vec::len);
        if columns.iter().any(|column| column.len() != count) {
            return Err(damaged());
        }
        let row = |row: usize| std::array::from_fn(|column| columns[column][row]);
        let rows = (0..count).map(row).collect();
        Ok(Unpacked { rows, bytes })
    }
}

fn append_numbers(
    engine: Engine,
    result: &QueryResult,
    index: usize,
    column: &mut Vec<i64>,
) -> Result<(), DbErr> {
    match engine {
        Engine::MySql => column.push(result.try_get_by_index(index)?),
        Engine::Postgres => {
            let numbers = result.try_get_by_index::<Option<Vec<i64>>>(index)?;
            column.append(&mut numbers.unwrap_or_default());
        }
        Engine::Sqlite => {
            let text = result.try_get_by_index::<Option<String>>(index)?;
            for number in text.unwrap_or_default().split_terminator(',') {
                column.push(number.parse().map_err(|_| damaged())?);
            }
        }
    }
    Ok(())
}

fn damaged() -> DbErr {
    DbErr::Type("a column has the wrong type, range or length".to_owned())
}

/// Converts a number of a row to the type of its field.
pub(crate) fn narrow<T: TryFrom<i64>>(number: i64) -> Result<T, DbErr> {
    T::try_from(number).map_err(|_| damaged())
}

/// Removes the next value from a column of [`Unpacked::bytes`].
pub(crate) fn take<'a>(column: &mut &'a [u8], length: i64) -> Result<&'a [u8], DbErr> {
    column.split_off(..narrow::<usize>(length)?).ok_or_else(damaged)
}

/// [`take`] for a keyed ID.
pub(crate) fn take_key(column: &mut &[u8]) -> Result<RowKey, DbErr> {
    RowKey::try_from(take(column, KEY_BYTES as i64)?).map_err(|_| damaged())
}

/// Returns a FROM item `k` with the columns `place`, which counts from 0, `slot` and `conversation`, and its
/// parameters.
pub(crate) fn conversation_rows<'a>(
    engine: Engine,
    conversations: impl Iterator<Item = (Slot, &'a RowKey)>,
) -> (String, Vec<Value>) {
    let (slots, keys): (Vec<Slot>, Vec<RowKey>) = conversations.map(|(slot, key)| (slot, *key)).unzip();
    match engine {
        Engine::Postgres => {
            let text = format!(
                "(SELECT j.place - 1 AS place, j.slot, \
                 substring(?::bytea FROM (j.place::int4 - 1) * {KEY_BYTES} + 1 FOR {KEY_BYTES}) AS conversation \
                 FROM unnest((SELECT ?::int4[])) WITH ORDINALITY AS j(slot, place)) AS k"
            );
            let slots: Vec<Value> = slots.iter().map(param).collect();
            let slots = Value::Array(ArrayType::Int, Some(Box::new(slots)));
            (text, vec![keys.into_flattened().into(), slots])
        }
        Engine::Sqlite => {
            let text = format!(
                "(SELECT j.key AS place, j.value AS slot, substr(?, j.key * {KEY_BYTES} + 1, {KEY_BYTES}) AS conversation \
                 FROM json_each(?) AS j) AS k"
            );
            let slots: Vec<String> = slots.iter().map(|slot| slot.0.to_string()).collect();
            let slots = format!("[{}]", slots.join(","));
            (text, params![keys.into_flattened(), slots])
        }
        Engine::MySql => {
            let mut rows = KeyRows::new();
            for (place, (slot, key)) in (0..).zip(slots.iter().zip(&keys)) {
                rows.row().number(place).number(slot.0.into()).bytes(key);
            }
            (key_rows(engine, &BY_CONVERSATION), vec![rows.finish()])
        }
    }
}
