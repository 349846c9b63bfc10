//! Values of an external database, decoded by their column type.
//!
//! Each engine has one table from type to [`Encoding`]. The startup check and the decoder both use it, so a
//! type that passes the check is never decoded as another type.

use std::fmt::Write as _;

use sea_orm::prelude::Uuid;
use sqlx::mysql::{MySqlRow, MySqlTypeInfo};
use sqlx::postgres::{PgRow, PgTypeInfo};
use sqlx::sqlite::{SqliteRow, SqliteTypeInfo};
use sqlx::{Database, MySql, Postgres, Row as _, Sqlite, Type, TypeInfo as _, ValueRef as _};

/// The purpose of a result column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reads {
    /// The ID of an account or a room.
    Id,
    /// A password hash.
    Hash,
    /// A condition, which holds if the value is above 0.
    Number,
}

impl Reads {
    /// The accepted types, for error messages.
    pub(super) fn expected(self) -> &'static str {
        match self {
            Self::Id => "an integer, decimal, text, UUID or binary type",
            Self::Hash => "a text or binary type",
            Self::Number => "an integer, another numeric type or a boolean",
        }
    }

    pub(super) fn accepts(self, encoding: Encoding) -> bool {
        use Encoding::{Binary, Boolean, Decimal, Float, PaddedBinary, PaddedText, Signed, Text, Unsigned};
        match encoding {
            Signed | Unsigned | Decimal => self != Self::Hash,
            Text | PaddedText | Binary | PaddedBinary => self != Self::Number,
            Boolean | Float => self == Self::Number,
            Encoding::Uuid => self == Self::Id,
        }
    }
}

/// How a column type represents its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Signed,
    Unsigned,
    Decimal,
    Float,
    Boolean,
    Text,
    /// Padded with spaces to a fixed width.
    PaddedText,
    Binary,
    /// Padded with zero bytes to a fixed width.
    PaddedBinary,
    Uuid,
}

/// One value of a result row.
#[derive(Debug, Clone, PartialEq)]
pub enum ForeignValue {
    /// SQL `NULL`.
    Null,
    /// Text, an exact number or a UUID.
    Text {
        /// The value without padding.
        text: String,
        /// The raw bytes, if they are UTF-8 and differ from `text`. Release 0.1.0 used them as the ID.
        raw: Option<String>,
    },
    /// A floating-point number, or a boolean as 0 or 1. Never an ID, because rounding could merge two users.
    Inexact(f64),
    /// A value of any other type.
    Unsupported,
}

impl ForeignValue {
    /// The value as an ID or a password hash.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text { text, .. } => Some(text),
            _ => None,
        }
    }

    /// Whether the value is a number above 0, or true.
    #[must_use]
    pub fn is_positive(&self) -> bool {
        match self {
            Self::Text { text, .. } => text.parse().is_ok_and(|number: f64| number > 0.0),
            Self::Inexact(number) => *number > 0.0,
            Self::Null | Self::Unsupported => false,
        }
    }

    fn exact(value: impl ToString) -> Self {
        Self::Text {
            text: value.to_string(),
            raw: None,
        }
    }

    fn converted(text: String, raw: &[u8]) -> Self {
        let raw = std::str::from_utf8(raw).ok().filter(|raw| *raw != text);
        Self::Text {
            raw: raw.map(str::to_owned),
            text,
        }
    }

    /// Printable text stays text. Other bytes become a UUID if there are 16 of them, and hexadecimal digits
    /// otherwise.
    fn binary(bytes: &[u8], encoding: Encoding) -> Self {
        let text = std::str::from_utf8(bytes).ok().map(|text| match encoding {
            Encoding::PaddedBinary => text.trim_end_matches('\0'),
            _ => text,
        });
        let printable = text.filter(|text| !text.is_empty() && !text.contains(char::is_control));
        let text = match (printable, Uuid::from_slice(bytes)) {
            (Some(text), _) => text.to_owned(),
            (None, Ok(uuid)) => uuid.to_string(),
            (None, Err(_)) => hex::encode(bytes),
        };
        Self::converted(text, bytes)
    }
}

/// An engine whose values can be decoded.
pub(super) trait Decoder: Database {
    /// `None` for an unsupported type.
    fn encoding(of: &Self::TypeInfo) -> Option<Encoding>;

    fn decode(row: &Self::Row, column: usize) -> Result<ForeignValue, sqlx::Error>;
}

impl Decoder for MySql {
    fn encoding(of: &MySqlTypeInfo) -> Option<Encoding> {
        // The type's name does not distinguish signed from unsigned TINYINT(1), or a binary collation from
        // binary data.
        Some(match of.name() {
            "YEAR" | "JSON" => return None,
            "DECIMAL" => Encoding::Decimal,
            "FLOAT" | "DOUBLE" => Encoding::Float,
            _ if <i64 as Type<Self>>::compatible(of) => Encoding::Signed,
            _ if <bool as Type<Self>>::compatible(of) => Encoding::Unsigned,
            _ if <str as Type<Self>>::compatible(of) => Encoding::Text,
            "BINARY" => Encoding::PaddedBinary,
            _ if <[u8] as Type<Self>>::compatible(of) => Encoding::Binary,
            _ => return None,
        })
    }

    fn decode(row: &MySqlRow, column: usize) -> Result<ForeignValue, sqlx::Error> {
        let value = row.try_get_raw(column)?;
        if value.is_null() {
            return Ok(ForeignValue::Null);
        }
        let encoding = Self::encoding(&value.type_info());
        Ok(match encoding {
            Some(Encoding::Signed) => ForeignValue::exact(row.try_get_unchecked::<i64, _>(column)?),
            Some(Encoding::Unsigned) => ForeignValue::exact(row.try_get_unchecked::<u64, _>(column)?),
            Some(Encoding::Float) => ForeignValue::Inexact(row.try_get_unchecked(column)?),
            Some(Encoding::Decimal | Encoding::Text) => {
                ForeignValue::exact(row.try_get_unchecked::<&str, _>(column)?)
            }
            Some(encoding @ (Encoding::Binary | Encoding::PaddedBinary)) => {
                ForeignValue::binary(row.try_get_unchecked(column)?, encoding)
            }
            _ => ForeignValue::Unsupported,
        })
    }
}

impl Decoder for Postgres {
    fn encoding(of: &PgTypeInfo) -> Option<Encoding> {
        Some(match of.name() {
            "INT2" | "INT4" | "INT8" => Encoding::Signed,
            "NUMERIC" => Encoding::Decimal,
            "FLOAT4" | "FLOAT8" => Encoding::Float,
            "BOOL" => Encoding::Boolean,
            "CHAR" => Encoding::PaddedText,
            "BYTEA" => Encoding::Binary,
            "UUID" => Encoding::Uuid,
            _ if <str as Type<Self>>::compatible(of) => Encoding::Text,
            _ => return None,
        })
    }

    fn decode(row: &PgRow, column: usize) -> Result<ForeignValue, sqlx::Error> {
        let value = row.try_get_raw(column)?;
        if value.is_null() {
            return Ok(ForeignValue::Null);
        }
        let Some(encoding) = Self::encoding(&value.type_info()) else {
            return Ok(ForeignValue::Unsupported);
        };
        // Prepared statements return the binary format.
        let bytes = value.as_bytes().map_err(sqlx::Error::Decode)?;
        Ok(match encoding {
            Encoding::Signed => ForeignValue::exact(row.try_get_unchecked::<i64, _>(column)?),
            Encoding::Decimal => numeric(bytes).map_or(ForeignValue::Unsupported, ForeignValue::exact),
            Encoding::Float if bytes.len() == size_of::<f32>() => {
                ForeignValue::Inexact(row.try_get::<f32, _>(column)?.into())
            }
            Encoding::Float => ForeignValue::Inexact(row.try_get(column)?),
            Encoding::Boolean => ForeignValue::Inexact(row.try_get::<bool, _>(column)?.into()),
            Encoding::Text => ForeignValue::exact(row.try_get::<&str, _>(column)?),
            Encoding::PaddedText => {
                let text: &str = row.try_get(column)?;
                ForeignValue::converted(text.trim_end_matches(' ').to_owned(), bytes)
            }
            Encoding::Binary => ForeignValue::binary(bytes, encoding),
            Encoding::Uuid => Uuid::from_slice(bytes).map_or(ForeignValue::Unsupported, ForeignValue::exact),
            Encoding::Unsigned | Encoding::PaddedBinary => ForeignValue::Unsupported,
        })
    }
}

impl Decoder for Sqlite {
    fn encoding(of: &SqliteTypeInfo) -> Option<Encoding> {
        Some(match of.name() {
            "INTEGER" => Encoding::Signed,
            "REAL" => Encoding::Float,
            "BOOLEAN" => Encoding::Boolean,
            "TEXT" => Encoding::Text,
            "BLOB" => Encoding::Binary,
            _ => return None,
        })
    }

    fn decode(row: &SqliteRow, column: usize) -> Result<ForeignValue, sqlx::Error> {
        let value = row.try_get_raw(column)?;
        if value.is_null() {
            return Ok(ForeignValue::Null);
        }
        // This is the type of the value, which may differ from the column's declared type.
        let encoding = Self::encoding(&value.type_info());
        Ok(match encoding {
            Some(Encoding::Signed) => ForeignValue::exact(row.try_get::<i64, _>(column)?),
            Some(Encoding::Float) => ForeignValue::Inexact(row.try_get(column)?),
            Some(Encoding::Text) => ForeignValue::exact(row.try_get::<String, _>(column)?),
            Some(Encoding::Binary) => {
                ForeignValue::binary(&row.try_get::<Vec<u8>, _>(column)?, Encoding::Binary)
            }
            _ => ForeignValue::Unsupported,
        })
    }
}

/// Formats a binary PostgreSQL `NUMERIC` as the server would. The driver's own decimal type holds only 28
/// digits. Returns `None` for NaN and the infinities.
fn numeric(bytes: &[u8]) -> Option<String> {
    const POSITIVE: u16 = 0;
    const NEGATIVE: u16 = 0x4000;
    /// Decimal digits per base-10000 digit.
    const WIDTH: usize = 4;

    let words: Vec<u16> = bytes
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(u16::from_be_bytes)
        .collect();
    let [_count, weight, sign, scale, digits @ ..] = words.as_slice() else {
        return None;
    };
    let weight = i32::from(weight.cast_signed());
    let scale = usize::from(*scale);
    let digit = |power: i32| {
        let index = usize::try_from(weight - power).ok();
        index.and_then(|index| digits.get(index)).copied().unwrap_or(0)
    };
    let mut text = match *sign {
        POSITIVE => digit(weight.max(0)).to_string(),
        NEGATIVE => format!("-{}", digit(weight.max(0))),
        _ => return None,
    };
    for power in (0..weight).rev() {
        write!(text, "{:0WIDTH$}", digit(power)).ok()?;
    }
    if scale > 0 {
        text.push('.');
        let length = text.len() + scale;
        for places in (1..).take(scale.div_ceil(WIDTH)) {
            write!(text, "{:0WIDTH$}", digit(-places)).ok()?;
        }
        text.truncate(length);
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn arbitrary_numeric_bytes_give_a_number_or_nothing(
            weight in -40_i16..40,
            sign in prop_oneof![Just(0_u16), Just(0x4000), any::<u16>()],
            scale in 0_u16..100,
            digits in prop::collection::vec(any::<u8>(), 0..40),
            length in 0_usize..50,
        ) {
            let header = [[0, 0], weight.to_be_bytes(), sign.to_be_bytes(), scale.to_be_bytes()].concat();
            let mut bytes = [header, digits].concat();
            bytes.truncate(length);
            if let Some(text) = super::numeric(&bytes) {
                prop_assert!(text.parse::<f64>().is_ok(), "{}", text);
            }
        }
    }
}
