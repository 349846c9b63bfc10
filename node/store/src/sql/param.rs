//! The parameters of handwritten statements. Each type binds as the type of the columns that store it.

use sea_orm::Value;
use tim_core::id::{Mid, Seq, Slot};

use crate::sql::column::{Flag, KeyedId, RowSlot};
use crate::sql::keys::RowKey;
use crate::sql::statement::signed;

/// A value that a statement can bind. Unsigned integers are left out, because no column is unsigned.
pub(crate) trait Param {
    fn into_value(self) -> Value;
}

/// Converts one parameter.
pub(crate) fn param(value: impl Param) -> Value {
    value.into_value()
}

/// Lists a statement's parameters, in the order of its placeholders.
macro_rules! params {
    ($($value:expr),+ $(,)?) => {
        vec![$($crate::sql::param::param($value)),+]
    };
}
pub(crate) use params;

macro_rules! conversions {
    ($($($type:ty),+ => $convert:expr;)+) => {$($(
        impl Param for $type {
            fn into_value(self) -> Value {
                Value::from($convert(self))
            }
        }
    )+)+};
}

conversions! {
    i16, i32, i64, &str, String, Option<String>, &[u8], Vec<u8> => std::convert::identity;
    bool => Flag;
    Slot => RowSlot;
    RowKey => KeyedId;
    Seq => |Seq(number)| signed(number);
    Mid => |Mid(number)| signed(number);
}

impl<T: Param + Copy> Param for &T {
    fn into_value(self) -> Value {
        (*self).into_value()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// PostgreSQL prepares a statement for its parameters' types, so the width matters.
    #[test]
    fn parameters_have_the_types_of_their_columns() {
        let key: RowKey = [7; 16];
        let expected = [
            Value::Int(Some(5)),
            Value::from(vec![7_u8; 16]),
            Value::SmallInt(Some(1)),
            Value::BigInt(Some(9)),
            Value::BigInt(Some(i64::MAX)),
        ];
        assert_eq!(params![Slot(5), key, true, Seq(9), Mid(u64::MAX)], expected);
    }
}
