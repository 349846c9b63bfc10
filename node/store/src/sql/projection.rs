//! Result columns of the queries that run for every message.
//!
//! SQLite's driver sends each row from its own thread through a channel, which can cost a context switch per
//! row. There, these queries return all their rows as one text. PostgreSQL and MySQL return ordinary rows.

use sea_orm::{DbErr, QueryResult};

use crate::sql::decode::FromColumns as _;
use crate::sql::dsn::Engine;
use crate::sql::keys::RowKey;
use crate::sql::schema::KEY_BYTES;

/// A result column: an SQL expression that is never null.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Selected {
    /// A 64-bit integer.
    Big(&'static str),
    /// A 16-bit integer.
    Small(&'static str),
    /// A keyed ID.
    Key(&'static str),
}

/// The value of a [`Selected`] column. Integers and keys both fit 128 bits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Field(i128);

impl Field {
    /// The value as an integer of type `T`.
    pub(crate) fn number<T: TryFrom<i128>>(self) -> Result<T, DbErr> {
        T::try_from(self.0).map_err(|_| damaged("a number is out of range"))
    }

    /// The value of a [`Selected::Key`] column.
    pub(crate) fn key(self) -> RowKey {
        self.0.to_be_bytes()
    }
}

/// The columns of a query.
#[derive(Debug)]
pub(crate) struct Projection<const N: usize>(pub(crate) [Selected; N]);

impl<const N: usize> Projection<N> {
    /// The list that follows `SELECT`.
    pub(crate) fn list(&self, engine: Engine) -> String {
        let expressions = self.0.map(|column| match (column, engine) {
            (Selected::Key(name), Engine::Sqlite) => format!("hex({name})"),
            (Selected::Big(name) | Selected::Small(name) | Selected::Key(name), _) => name.to_owned(),
        });
        let list = expressions.join(", ");
        match engine {
            Engine::Sqlite => format!("group_concat(concat_ws(' ', {list}))"),
            Engine::Postgres | Engine::MySql => list,
        }
    }

    /// Decodes the result of a query that selects [`Self::list`].
    pub(crate) fn read(&self, engine: Engine, rows: &[QueryResult]) -> Result<Vec<[Field; N]>, DbErr> {
        match (engine, rows) {
            (Engine::Sqlite, [packed]) => match packed.try_get_by_index::<Option<String>>(0)? {
                Some(text) => self.unpack(&text),
                None => Ok(Vec::new()),
            },
            _ => rows.iter().map(|row| self.read_row(row)).collect(),
        }
    }

    fn read_row(&self, row: &QueryResult) -> Result<[Field; N], DbErr> {
        let mut fields = [Field::default(); N];
        for (index, (field, column)) in fields.iter_mut().zip(self.0).enumerate() {
            field.0 = match column {
                Selected::Big(_) => row.try_get_by_index::<i64>(index)?.into(),
                Selected::Small(_) => row.try_get_by_index::<i16>(index)?.into(),
                Selected::Key(_) => i128::from_be_bytes(RowKey::from_columns(row, index)?),
            };
        }
        Ok(fields)
    }

    fn unpack(&self, text: &str) -> Result<Vec<[Field; N]>, DbErr> {
        let rows: Option<_> = text.split(',').map(|row| self.unpack_row(row)).collect();
        rows.ok_or_else(|| damaged("a column has the wrong type or length"))
    }

    fn unpack_row(&self, row: &str) -> Option<[Field; N]> {
        let mut words = row.split(' ');
        let mut fields = [Field::default(); N];
        for (field, column) in fields.iter_mut().zip(self.0) {
            let word = words.next()?;
            field.0 = match column {
                Selected::Big(_) | Selected::Small(_) => word.parse::<i64>().ok()?.into(),
                Selected::Key(_) if word.len() != 2 * KEY_BYTES => return None,
                Selected::Key(_) => u128::from_str_radix(word, 16).ok()?.cast_signed(),
            };
        }
        words.next().is_none().then_some(fields)
    }
}

fn damaged(what: &str) -> DbErr {
    DbErr::Type(what.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const COLUMNS: Projection<2> = Projection([Selected::Big("a"), Selected::Key("b")]);

    proptest! {
        #[test]
        fn packed_rows_round_trip(rows in prop::collection::vec(any::<(i64, RowKey)>(), 1..4)) {
            let pack = |(number, key): &(i64, RowKey)| format!("{number} {:032X}", u128::from_be_bytes(*key));
            let text = rows.iter().map(pack).collect::<Vec<_>>().join(",");
            let unpacked = COLUMNS.unpack(&text).unwrap().into_iter();
            let unpacked: Vec<_> = unpacked.map(|[a, b]| (a.number::<i64>().unwrap(), b.key())).collect();
            prop_assert_eq!(unpacked, rows);
        }
    }

    #[test]
    fn damaged_columns_are_errors() {
        let key = "AB".repeat(KEY_BYTES);
        for text in [
            "1".to_owned(),
            "1 AB".to_owned(),
            format!("1.5 {key}"),
            format!("1 {key} 2"),
            format!("1 {key},"),
        ] {
            assert!(COLUMNS.unpack(&text).is_err(), "{text}");
        }
        assert!(Field(-1).number::<u64>().is_err());
    }
}
