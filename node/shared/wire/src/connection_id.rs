//! How a connection is named to its client, and by backends that act in its name (sections 8.3 and 19).
//!
//! The answer to a login tells a text, `n2`: the connection's number in base 58. Backends of 2.1 decode it and send the
//! number; the header of `/timMessage` of 2.0 has the number in decimal digits.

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

/// The text names no connection; it never will.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid connection ID: expected base58 or a 64-bit number")]
pub struct NoConnectionId;

impl FromStr for ConnectionId {
    type Err = NoConnectionId;

    /// Of either form: a number of 64 random bits has more digits than any text in base 58.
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
    fn other_texts_name_none() {
        for text in ["", "0O", "1.5", "+", "99999999999999999999", "fedcba9876543210"] {
            assert_eq!(text.parse::<ConnectionId>(), Err(NoConnectionId), "{text}");
        }
    }
}
