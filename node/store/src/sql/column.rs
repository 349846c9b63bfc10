//! The Rust types of the [entities'](crate::sql::entity) columns.

use sea_orm::sea_query::{ArrayType, ColumnType, Nullable, ValueType, ValueTypeErr};
use sea_orm::{ColIdx, DbErr, QueryResult, TryFromU64, TryGetError, TryGetable, Value};
use tim_core::id::Slot;

use crate::sql::keys::RowKey;
use crate::sql::schema::Kind;
use crate::sql::statement::Cell;

/// Bytes that are encrypted with the storage key.
pub(crate) type Sealed = Vec<u8>;

/// A type that a column can have.
pub(crate) trait Field: Sized {
    const KIND: Kind;
    /// The type that stands for it in a primary key.
    type Plain;

    fn into_cell(self) -> Cell;
    /// Returns `None` for a cell of another type or out of range.
    fn from_cell(cell: Cell) -> Option<Self>;
}

macro_rules! primitives {
    ($($type:ty: $kind:ident, $variant:ident;)+) => {$(
        impl Field for $type {
            const KIND: Kind = Kind::$kind;
            type Plain = Self;

            fn into_cell(self) -> Cell {
                Cell::$variant(self.into())
            }
            fn from_cell(cell: Cell) -> Option<Self> {
                let Cell::$variant(value) = cell else { return None };
                value.try_into().ok()
            }
        }
    )+};
}

primitives! {
    i16: Small, Number;
    i32: Int, Number;
    i64: Big, Number;
    Sealed: Sealed, Bytes;
}

/// Wraps a type of another crate, so that it can implement sea-orm's traits.
macro_rules! newtype {
    ($(#[$doc:meta])* $name:ident($plain:ty) as $stored:ty, $kind:ident, $encode:expr, $decode:expr) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) struct $name(pub(crate) $plain);

        impl $name {
            const ENCODE: fn($plain) -> $stored = $encode;
            const DECODE: fn($stored) -> Option<$plain> = $decode;
        }
        impl Field for $name {
            const KIND: Kind = Kind::$kind;
            type Plain = $plain;

            fn into_cell(self) -> Cell {
                Self::ENCODE(self.0).into_cell()
            }
            fn from_cell(cell: Cell) -> Option<Self> {
                Self::DECODE(Field::from_cell(cell)?).map(Self)
            }
        }
        impl From<$plain> for $name {
            fn from(plain: $plain) -> Self {
                Self(plain)
            }
        }
        impl From<$name> for $plain {
            fn from(field: $name) -> Self {
                field.0
            }
        }
        impl From<$name> for Value {
            fn from(field: $name) -> Self {
                $name::ENCODE(field.0).into()
            }
        }
        impl TryGetable for $name {
            fn try_get_by<I: ColIdx>(row: &QueryResult, index: I) -> Result<Self, TryGetError> {
                let field = Self::DECODE(<$stored as TryGetable>::try_get_by(row, index)?).map(Self);
                field.ok_or_else(|| DbErr::Type("a column has the wrong range or length".to_owned()).into())
            }
        }
        impl ValueType for $name {
            fn try_from(value: Value) -> Result<Self, ValueTypeErr> {
                Self::DECODE(<$stored as ValueType>::try_from(value)?).map(Self).ok_or(ValueTypeErr)
            }
            fn type_name() -> String {
                stringify!($name).to_owned()
            }
            fn array_type() -> ArrayType {
                <$stored as ValueType>::array_type()
            }
            fn column_type() -> ColumnType {
                <$stored as ValueType>::column_type()
            }
        }
        impl Nullable for $name {
            fn null() -> Value {
                <$stored as Nullable>::null()
            }
        }
        impl TryFromU64 for $name {
            fn try_from_u64(_: u64) -> Result<Self, DbErr> {
                Err(DbErr::ConvertFromU64(stringify!($name)))
            }
        }
    };
}

newtype! {
    /// The slot to which a row belongs.
    RowSlot(Slot) as i32, Int, |slot| slot.0.cast_signed(), |number| Some(Slot(number.cast_unsigned()))
}
newtype! {
    /// An ID as the database sees it; see [`crate::sql::keys`].
    KeyedId(RowKey) as Vec<u8>, Key, Vec::from, |bytes| bytes.try_into().ok()
}
newtype! {
    /// A boolean, stored as 0 or 1.
    Flag(bool) as i16, Small, i16::from, |number| Some(number != 0)
}

impl Field for Option<KeyedId> {
    const KIND: Kind = Kind::KeyOptional;
    type Plain = Self;

    fn into_cell(self) -> Cell {
        self.map_or(Cell::Nothing, Field::into_cell)
    }

    fn from_cell(cell: Cell) -> Option<Self> {
        match cell {
            Cell::Nothing => Some(None),
            cell => KeyedId::from_cell(cell).map(Some),
        }
    }
}
