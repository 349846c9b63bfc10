//! Builds SQL in three dialects: parameters, lookups by many keys, and multi-row writes.
//!
//! The hot path has few statements, each for many rows, and their texts are stable, so each connection
//! prepares them once. Two techniques keep the number of statements independent of the number of rows:
//!
//! - **Key rows** ([`KeyRows`]): a statement takes many keys as one JSON text, which the engine unpacks into
//!   a table and joins to the real one.
//! - **INSERTs** ([`Table::write`]) write many rows at once (see [`piece`]); on PostgreSQL as [`arrays`].

use std::fmt::Write as _;

use sea_orm::{DbErr, QueryResult, Value};

use super::arrays;
use crate::sql::dsn::Engine;
use crate::sql::schema::{Column, Kind, Table};

/// Most rows that one INSERT writes: 256 rows of 10 columns stay under every engine's limit of parameters
/// (SQLite has the lowest, 32,766).
pub(crate) const MAX_ROWS_PER_INSERT: usize = 256;

/// The same limit on PostgreSQL, where the number of parameters does not depend on the rows.
const MAX_ROWS_PER_ARRAY: usize = 2_048;

/// Up to this many rows go into one INSERT, without rounding their number to a power of two.
pub(crate) const MAX_FEW_ROWS: usize = 16;

/// The most bytes in one INSERT. MariaDB's default packet limit is 16 MiB.
pub(crate) const MAX_INSERT_BYTES: usize = 4 << 20;

/// A column of key rows.
#[derive(Debug, Clone, Copy)]
pub(crate) enum KeyColumn {
    Number(&'static str),
    /// Sent as hexadecimal text.
    Bytes(&'static str),
}

/// Returns the FROM item that unpacks key rows under the alias `k`. It takes one parameter.
pub(crate) fn key_rows(engine: Engine, columns: &[KeyColumn]) -> String {
    let mut list = String::new();
    for (place, column) in columns.iter().enumerate() {
        if place > 0 {
            list.push_str(", ");
        }
        let _ = match (engine, column) {
            (Engine::Sqlite, KeyColumn::Number(name)) => {
                write!(list, "json_extract(value, '$[{place}]') AS {name}")
            }
            (Engine::Sqlite, KeyColumn::Bytes(name)) => {
                write!(list, "unhex(json_extract(value, '$[{place}]')) AS {name}")
            }
            (Engine::Postgres, KeyColumn::Number(name)) => {
                write!(list, "split_part(j, ',', {})::bigint AS {name}", place + 1)
            }
            (Engine::Postgres, KeyColumn::Bytes(name)) => {
                write!(list, "decode(split_part(j, ',', {}), 'hex') AS {name}", place + 1)
            }
            (Engine::MySql, KeyColumn::Number(name)) => write!(list, "j.c{place} AS {name}"),
            (Engine::MySql, KeyColumn::Bytes(name)) => write!(list, "UNHEX(j.c{place}) AS {name}"),
        };
    }
    match engine {
        Engine::Sqlite => format!("(SELECT {list} FROM jsonb_each(?) AS j) AS k"),
        // Its JSON functions would parse a row again for each column. `decode` ignores the spaces that
        // replace the quotes, and the subquery hides the number of rows from the planner.
        Engine::Postgres => format!(
            "(SELECT {list} FROM unnest((SELECT string_to_array(replace(btrim(?, '[]'), '\"', ' '), '],['))) AS t(j)) AS k"
        ),
        Engine::MySql => {
            let definitions: Vec<String> = columns
                .iter()
                .enumerate()
                .map(|(place, column)| match column {
                    KeyColumn::Number(_) => format!("c{place} BIGINT PATH '$[{place}]'"),
                    KeyColumn::Bytes(_) => format!("c{place} VARCHAR(256) PATH '$[{place}]'"),
                })
                .collect();
            format!(
                "(SELECT {list} FROM JSON_TABLE(?, '$[*]' COLUMNS({})) AS j) AS k",
                definitions.join(", ")
            )
        }
    }
}

/// Returns a FROM item that yields small rows under the alias `k`, and its parameters.
pub(crate) fn row_source(engine: Engine, columns: &[Column], rows: Vec<Row>) -> (String, Vec<Value>) {
    if engine == Engine::Postgres {
        return (
            format!("({}) AS k", arrays::select(columns)),
            arrays::values(columns, rows),
        );
    }
    let mut keys = KeyRows::new();
    for row in rows {
        keys.row();
        for cell in &row {
            match cell {
                Cell::Number(number) => keys.number(*number),
                Cell::Bytes(bytes) => keys.bytes(bytes),
                Cell::Nothing => keys.nothing(),
            };
        }
    }
    let columns: Vec<KeyColumn> = columns.iter().map(Column::as_key_column).collect();
    (key_rows(engine, &columns), vec![keys.finish()])
}

/// Returns the join keyword that makes the engine read the key rows first, and look each up in the table. On
/// PostgreSQL, [`super::lookup`] enforces that.
pub(crate) fn join(engine: Engine) -> &'static str {
    match engine {
        Engine::Sqlite => "CROSS JOIN",
        Engine::Postgres => "JOIN",
        Engine::MySql => "STRAIGHT_JOIN",
    }
}

/// Keys for one statement, as the JSON text that [`key_rows`] unpacks.
#[derive(Debug)]
pub(crate) struct KeyRows {
    text: String,
    rows: usize,
    in_row: bool,
}

impl KeyRows {
    pub(crate) fn new() -> Self {
        Self {
            text: String::from("["),
            rows: 0,
            in_row: false,
        }
    }

    /// Begins the next row.
    pub(crate) fn row(&mut self) -> &mut Self {
        if self.rows > 0 {
            self.text.push_str("],");
        }
        self.text.push('[');
        self.rows += 1;
        self.in_row = false;
        self
    }

    /// Appends a number to the row.
    pub(crate) fn number(&mut self, number: i64) -> &mut Self {
        self.separate();
        let _ = write!(self.text, "{number}");
        self
    }

    /// Appends bytes to the row.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.separate();
        self.text.push('"');
        push_hex(&mut self.text, bytes);
        self.text.push('"');
        self
    }

    /// Appends null to the row, for an optional column. PostgreSQL cannot unpack it.
    fn nothing(&mut self) -> &mut Self {
        self.separate();
        self.text.push_str("null");
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Returns the statement's parameter.
    pub(crate) fn finish(mut self) -> Value {
        if self.rows > 0 {
            self.text.push(']');
        }
        self.text.push(']');
        Value::from(self.text)
    }

    fn separate(&mut self) {
        if self.in_row {
            self.text.push(',');
        }
        self.in_row = true;
    }
}

pub(crate) fn push_hex(text: &mut String, bytes: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for byte in bytes {
        text.push(char::from(DIGITS[usize::from(byte >> 4)]));
        text.push(char::from(DIGITS[usize::from(byte & 0xf)]));
    }
}

/// Replaces each `?` with the engine's placeholder. The store's statements contain no other question marks.
pub(crate) fn placeholders(engine: Engine, text: &str) -> String {
    if engine != Engine::Postgres {
        return text.to_owned();
    }
    let mut numbered = String::with_capacity(text.len() + 16);
    for (number, piece) in text.split('?').enumerate() {
        if number > 0 {
            let _ = write!(numbered, "${number}");
        }
        numbered.push_str(piece);
    }
    numbered
}

/// One column's value, whatever the engine. Cells of one column are ordered as every engine orders them.
///
/// A join sends cells with postcard, so variants are only added at the end.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub enum Cell {
    Number(i64),
    Bytes(Vec<u8>),
    /// Null, in an optional column.
    Nothing,
}

impl Cell {
    pub(crate) fn bytes(bytes: &[u8]) -> Self {
        Self::Bytes(bytes.to_vec())
    }

    /// Returns the number, or 0 for another kind of cell. The table descriptions define which columns are
    /// numbers.
    pub(crate) fn as_number(&self) -> i64 {
        match self {
            Self::Number(number) => *number,
            Self::Bytes(_) | Self::Nothing => 0,
        }
    }

    /// Returns the bytes, or an empty slice for another kind of cell.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Number(_) | Self::Nothing => &[],
        }
    }

    pub(crate) fn into_value(self, kind: Kind) -> Value {
        match (self, kind) {
            (Self::Number(number), Kind::Int) => Value::Int(i32::try_from(number).ok()),
            (Self::Number(number), Kind::Small) => Value::SmallInt(i16::try_from(number).ok()),
            (Self::Number(number), _) => Value::BigInt(Some(number)),
            (Self::Bytes(bytes), _) => Value::Bytes(Some(bytes)),
            (Self::Nothing, _) => Value::Bytes(None),
        }
    }
}

/// A row of a [`Table`], its columns in the table's order.
pub(crate) type Row = Vec<Cell>;

/// Reads the columns of `table`, which are the first ones of the result.
pub(crate) fn read_row(table: &Table, result: &QueryResult) -> Result<Row, DbErr> {
    table
        .columns
        .iter()
        .enumerate()
        .map(|(place, column)| read_cell(column.kind, result, place))
        .collect()
}

/// Reads the column at `index`.
pub(crate) fn read_cell(kind: Kind, result: &QueryResult, index: usize) -> Result<Cell, DbErr> {
    Ok(match kind {
        Kind::Int => Cell::Number(i64::from(result.try_get_by_index::<i32>(index)?)),
        Kind::Small => Cell::Number(i64::from(result.try_get_by_index::<i16>(index)?)),
        Kind::Big => Cell::Number(result.try_get_by_index::<i64>(index)?),
        Kind::Key | Kind::Sealed | Kind::RowKey => Cell::Bytes(result.try_get_by_index::<Vec<u8>>(index)?),
        Kind::KeyOptional => result
            .try_get_by_index::<Option<Vec<u8>>>(index)?
            .map_or(Cell::Nothing, Cell::Bytes),
    })
}

/// Returns how many of the next rows go into one INSERT: at most [`MAX_INSERT_BYTES`], unless it is a single
/// row. Where the text depends on their number, a number above [`MAX_FEW_ROWS`] is rounded down to a power of
/// two, so that few statements are prepared.
pub(crate) fn piece(engine: Engine, rows: &[Row]) -> usize {
    let mut size = MAX_ROWS_PER_INSERT.min(rows.len());
    if engine == Engine::Postgres {
        size = MAX_ROWS_PER_ARRAY.min(rows.len());
    } else if size > MAX_FEW_ROWS && !size.is_power_of_two() {
        size = size.next_power_of_two() / 2;
    }
    while size > 1 && bytes_of(&rows[..size]) > MAX_INSERT_BYTES {
        size /= 2;
    }
    size
}

fn bytes_of(rows: &[Row]) -> usize {
    rows.iter().flatten().map(|cell| cell.as_bytes().len()).sum()
}

/// How a write treats existing rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnConflict {
    /// Rows with a lower version are overwritten. The others are unchanged.
    Upsert,
    /// They are unchanged. The number of affected rows shows how many were new.
    Absent,
    /// None may exist, or the statement fails.
    New,
    /// They are updated by this conflict clause.
    Merge(&'static str),
}

impl OnConflict {
    /// Returns whether the caller needs the number of affected rows.
    pub(crate) fn counts(self) -> bool {
        self == Self::Absent
    }
}

impl Table {
    /// Returns the statement that writes rows, and its parameters.
    pub(crate) fn write(
        &self,
        on_conflict: OnConflict,
        engine: Engine,
        rows: Vec<Row>,
    ) -> (String, Vec<Value>) {
        let sources = match engine {
            Engine::Sqlite if self.is_small() => return self.write_small(on_conflict, rows),
            Engine::Postgres => arrays::select(self.columns),
            _ => self.placeholders(rows.len()),
        };
        let text = match on_conflict {
            OnConflict::Upsert => self.upsert(engine, &sources),
            OnConflict::Absent => self.insert_absent(engine, &sources),
            // The caller rolls back after any error. Without `OR FAIL`, SQLite copies every page that the
            // statement changes.
            OnConflict::New if engine == Engine::Sqlite => {
                format!(
                    "INSERT OR FAIL INTO {} ({}) {sources}",
                    self.name,
                    self.column_list()
                )
            }
            OnConflict::New => self.insert_text(&sources),
            OnConflict::Merge(clause) => format!("{} {clause}", self.insert_text(&sources)),
        };
        match engine {
            Engine::Postgres => (text, arrays::values(self.columns, rows)),
            Engine::Sqlite | Engine::MySql => (text, self.values(rows.into_iter())),
        }
    }

    /// Passes small rows as key rows, so that one text serves any number of them. SQLite runs several
    /// statements as one text, and the combinations would overflow the statement cache.
    fn write_small(&self, on_conflict: OnConflict, rows: Vec<Row>) -> (String, Vec<Value>) {
        let (source, values) = row_source(Engine::Sqlite, self.columns, rows);
        // Without a `WHERE`, SQLite would parse `ON CONFLICT` as a join condition.
        let sources = format!("SELECT * FROM {source} WHERE true");
        let text = match on_conflict {
            OnConflict::Upsert => self.upsert(Engine::Sqlite, &sources),
            OnConflict::Absent => self.insert_absent(Engine::Sqlite, &sources),
            OnConflict::New => self.insert_text(&sources),
            OnConflict::Merge(clause) => format!("{} {clause}", self.insert_text(&sources)),
        };
        (text, values)
    }

    /// Returns `VALUES` with this many rows of placeholders.
    fn placeholders(&self, rows: usize) -> String {
        let row = format!("({})", vec!["?"; self.columns.len()].join(","));
        format!("VALUES {}", vec![row.as_str(); rows].join(","))
    }

    fn insert_text(&self, sources: &str) -> String {
        format!("INSERT INTO {} ({}) {sources}", self.name, self.column_list())
    }

    fn upsert(&self, engine: Engine, sources: &str) -> String {
        let mut text = self.insert_text(sources);
        let others = &self.columns[self.key_columns..];
        if engine == Engine::MySql {
            // Assignments run from left to right, so the version, which all others read, is set last. Both
            // MariaDB and MySQL support `VALUES()`.
            let set: Vec<String> = others
                .iter()
                .map(|column| {
                    let name = column.name;
                    format!("{name} = IF(VALUES(version) > version, VALUES({name}), {name})")
                })
                .collect();
            let _ = write!(text, " ON DUPLICATE KEY UPDATE {}", set.join(", "));
        } else {
            let key: Vec<&str> = self.key().iter().map(|column| column.name).collect();
            let set: Vec<String> = others
                .iter()
                .map(|column| format!("{0} = excluded.{0}", column.name))
                .collect();
            let _ = write!(
                text,
                " ON CONFLICT ({}) DO UPDATE SET {} WHERE excluded.version > {}.version",
                key.join(", "),
                set.join(", "),
                self.name
            );
        }
        text
    }

    fn insert_absent(&self, engine: Engine, sources: &str) -> String {
        let (verb, suffix) = match engine {
            Engine::MySql => ("INSERT IGNORE", ""),
            Engine::Sqlite | Engine::Postgres => ("INSERT", " ON CONFLICT DO NOTHING"),
        };
        format!(
            "{verb} INTO {} ({}) {sources}{suffix}",
            self.name,
            self.column_list()
        )
    }

    fn values(&self, rows: impl Iterator<Item = Row>) -> Vec<Value> {
        rows.flat_map(|row| {
            row.into_iter()
                .zip(self.columns)
                .map(|(cell, column)| cell.into_value(column.kind))
        })
        .collect()
    }

    /// Encodes a row's key without its slot, for the change table and checkpoints. Numbers are big-endian
    /// with the sign bit flipped, so that byte order is row order.
    pub(crate) fn row_key(&self, row: &[Cell]) -> Vec<u8> {
        let mut key = Vec::with_capacity(48);
        for (cell, column) in row.iter().zip(self.key()).skip(1) {
            match column.kind {
                Kind::Small => {
                    let number = i16::try_from(cell.as_number()).unwrap_or_default();
                    key.extend_from_slice(&(number ^ i16::MIN).to_be_bytes());
                }
                Kind::Int | Kind::Big => {
                    key.extend_from_slice(&(cell.as_number() ^ i64::MIN).to_be_bytes());
                }
                Kind::Key | Kind::KeyOptional | Kind::Sealed | Kind::RowKey => {
                    key.extend_from_slice(cell.as_bytes())
                }
            }
        }
        key
    }

    /// Decodes the result of [`Self::row_key`]. Returns `None` if its length is wrong.
    pub(crate) fn parse_row_key(&self, mut key: &[u8]) -> Option<Row> {
        let mut cells = Vec::with_capacity(self.key_columns);
        for column in self.key().iter().skip(1) {
            match column.kind {
                Kind::Small => {
                    let (bytes, rest) = key.split_first_chunk::<2>()?;
                    cells.push(Cell::Number(i64::from(i16::from_be_bytes(*bytes) ^ i16::MIN)));
                    key = rest;
                }
                Kind::Int | Kind::Big => {
                    let (bytes, rest) = key.split_first_chunk::<8>()?;
                    cells.push(Cell::Number(i64::from_be_bytes(*bytes) ^ i64::MIN));
                    key = rest;
                }
                Kind::Key | Kind::KeyOptional | Kind::Sealed | Kind::RowKey => {
                    let (bytes, rest) = key.split_first_chunk::<{ crate::sql::schema::KEY_BYTES }>()?;
                    cells.push(Cell::bytes(bytes));
                    key = rest;
                }
            }
        }
        key.is_empty().then_some(cells)
    }
}

#[cfg(test)]
mod tests;

/// Converts a `seq` or `mid` that may come from a client or a peer to a column value.
pub(crate) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
