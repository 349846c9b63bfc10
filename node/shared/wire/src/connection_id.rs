//! The ID by which a connection is known to its client and to backends that act on its behalf
//! (`docs/reference/upstream-tim.md#tim-21-server-api`).
//!
//! The login response carries it in `n2`, in base 58. tim 2.1 backends decode that and send the number. The
//! `/timMessage` header of tim 2.0 has the number in decimal.

use std::fmt;
use std::str::FromStr;

use crate::base58;

/// The number of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionId(pub u64);

impl fmt::Display for ConnectionId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&base58::encode(self.0))
    }
}

/// The text is not a valid connection ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid connection ID: expected base58 or a 64-bit number")]
pub struct NoConnectionId;

impl FromStr for ConnectionId {
    type Err = NoConnectionId;

    /// Accepts both forms. They cannot be confused, because 64 random bits have more decimal digits than any
    /// base 58 ID has characters.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let number = base58::decode(text).or_else(|| text.parse().ok().map(i64::cast_unsigned));
        number.map(Self).ok_or(NoConnectionId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn both_forms_name_the_same_connection(number in 1_u64 << 40..) {
            let id = ConnectionId(number);
            prop_assert_eq!(id.to_string().parse::<ConnectionId>(), Ok(id));
            prop_assert_eq!(number.cast_signed().to_string().parse::<ConnectionId>(), Ok(id));
        }
    }

    #[test]
    fn invalid_connection_ids_are_refused() {
        for text in ["", "0O", "1.5", "+", "99999999999999999999", "fedcba9876543210"] {
            assert_eq!(text.parse::<ConnectionId>(), Err(NoConnectionId), "{text}");
        }
    }
}
