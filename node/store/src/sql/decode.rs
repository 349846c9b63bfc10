//! Typed results for handwritten SQL. A query names a tuple with one type per selected column.

use std::marker::PhantomData;

use sea_orm::{DbErr, QueryResult, TryGetError, TryGetable};
use tim_core::id::{Mid, Seq, Slot};

use crate::sql::column::{Flag, KeyedId, RowSlot};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::store::Database;

/// A value that is decoded from adjacent columns of a result.
pub(crate) trait FromColumns: Sized {
    /// The number of columns.
    const WIDTH: usize = 1;

    fn from_columns(row: &QueryResult, first: usize) -> Result<Self, TryGetError>;
}

/// Implements [`FromColumns`] by converting other columns.
macro_rules! from_columns {
    ($($type:ty: |$columns:pat_param| as $source:ty => $value:expr;)+) => {$(
        impl $crate::sql::decode::FromColumns for $type {
            const WIDTH: usize = <$source as $crate::sql::decode::FromColumns>::WIDTH;

            fn from_columns(row: &sea_orm::QueryResult, first: usize) -> Result<Self, sea_orm::TryGetError> {
                let $columns = <$source as $crate::sql::decode::FromColumns>::from_columns(row, first)?;
                Ok($value)
            }
        }
    )+};
}

/// Declares a struct that is decoded from adjacent columns, in the order of its fields.
macro_rules! result_columns {
    ($(#[$meta:meta])* $visibility:vis struct $name:ident { $($field:ident: $type:ty,)+ }) => {
        $(#[$meta])*
        $visibility struct $name {
            $($visibility $field: $type,)+
        }
        $crate::sql::decode::from_columns! { $name: |($($field),+)| as ($($type),+) => Self { $($field),+ }; }
    };
}
pub(crate) use {from_columns, result_columns};

macro_rules! single_columns {
    ($($type:ty),+) => {$(
        impl FromColumns for $type {
            fn from_columns(row: &QueryResult, first: usize) -> Result<Self, TryGetError> {
                <Self as TryGetable>::try_get_by(row, first)
            }
        }
    )+};
}

single_columns! { bool, i16, i32, i64, String, Vec<u8>, Vec<i32>, Flag, KeyedId, RowSlot }

from_columns! {
    i8: |number| as i16 => narrow(number.into())?;
    u64: |number| as i64 => narrow(number)?;
    usize: |number| as i64 => narrow(number)?;
    Seq: |number| as u64 => Seq(number);
    Mid: |number| as u64 => Mid(number);
    Slot: |slot| as RowSlot => slot.0;
    RowKey: |key| as KeyedId => key.0;
}

fn narrow<T: TryFrom<i64>>(number: i64) -> Result<T, DbErr> {
    T::try_from(number).map_err(|_| DbErr::Type("a number is out of range".to_owned()))
}

/// The result of `LENGTH`, whose integer width differs between engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Length(pub(crate) usize);

impl FromColumns for Length {
    fn from_columns(row: &QueryResult, first: usize) -> Result<Self, TryGetError> {
        let length = i64::from_columns(row, first).or_else(|_| i32::from_columns(row, first).map(i64::from));
        Ok(Self(narrow(length?)?))
    }
}

/// Passes over the columns of a `T` without decoding them.
pub(crate) struct Skip<T>(PhantomData<T>);

impl<T: FromColumns> FromColumns for Skip<T> {
    const WIDTH: usize = T::WIDTH;

    fn from_columns(_: &QueryResult, _: usize) -> Result<Self, TryGetError> {
        Ok(Self(PhantomData))
    }
}

/// `None` if a column that `T` requires is null, as after an outer join.
impl<T: FromColumns> FromColumns for Option<T> {
    const WIDTH: usize = T::WIDTH;

    fn from_columns(row: &QueryResult, first: usize) -> Result<Self, TryGetError> {
        match T::from_columns(row, first) {
            Err(TryGetError::Null(_)) => Ok(None),
            other => other.map(Some),
        }
    }
}

/// Implements [`FromColumns`] for the tuple of these types, and for all shorter ones.
macro_rules! tuples {
    ($last:ident) => {};
    ($head:ident $($tail:ident)+) => {
        impl<$head: FromColumns, $($tail: FromColumns),+> FromColumns for ($head, $($tail),+) {
            const WIDTH: usize = $head::WIDTH $(+ $tail::WIDTH)+;

            fn from_columns(row: &QueryResult, first: usize) -> Result<Self, TryGetError> {
                let mut end = first + $head::WIDTH;
                Ok(($head::from_columns(row, first)?, $({
                    end += $tail::WIDTH;
                    $tail::from_columns(row, end - $tail::WIDTH)?
                }),+))
            }
        }
        tuples!($($tail)+);
    };
}

tuples!(A B C D E F G H I J K L);

impl Database {
    /// Decodes the leading columns of a row.
    pub(crate) fn decode<T: FromColumns>(&self, row: &QueryResult) -> Result<T, StoreError> {
        T::from_columns(row, 0).map_err(|error| self.error(error.into()))
    }

    pub(crate) fn decode_all<T: FromColumns>(&self, rows: &[QueryResult]) -> Result<Vec<T>, StoreError> {
        rows.iter().map(|row| self.decode(row)).collect()
    }

    /// Returns the index of the key row that the first column of a result refers to.
    pub(crate) fn index_of(&self, row: &QueryResult) -> Result<usize, StoreError> {
        self.decode(row)
    }
}
