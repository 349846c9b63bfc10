//! One-time login tokens for both client generations: one secret, presented as a number below 2^53 (which a
//! browser can hold exactly) and as an ID-like text.
//!
//! The text is the base 58 form of the number in the upper seven bytes and a check byte below. Bit 52 is
//! always set, so the decimal form has 16 digits, the text has 11 characters, and neither can be mistaken for
//! the other. 52 bits are random, so a server that accepts a token for longer than seconds must rate limit
//! guesses.

use std::fmt;

use crate::account_id::IdScheme;
use crate::base58;

const MARK: u64 = 1 << 52;
const NUMBER_MAX: u64 = (1 << 53) - 1;

/// A login token.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LoginToken(u64);

impl LoginToken {
    /// Creates a token from random bits.
    #[must_use]
    pub const fn from_random(random: u64) -> Self {
        Self(random & (MARK - 1) | MARK)
    }

    /// Returns the token with this number, if it is a valid one.
    #[must_use]
    pub fn from_number(number: i64) -> Option<Self> {
        u64::try_from(number)
            .ok()
            .filter(|number| (MARK..=NUMBER_MAX).contains(number))
            .map(Self)
    }

    /// Parses a token in its text form or as a decimal number.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        match base58::decode(text) {
            Some(checked) => {
                let token = Self::from_number((checked >> 8).cast_signed())?;
                (token.checked() == checked).then_some(token)
            }
            None => Self::from_number(text.parse().ok()?),
        }
    }

    /// Returns the form for `TimAck.t`, which tim 2.0 clients read.
    #[must_use]
    pub const fn number(self) -> i64 {
        self.0.cast_signed()
    }

    /// Returns the form for `TimAck.n`, which tim 2.1 clients read.
    #[must_use]
    pub fn text(self) -> String {
        base58::encode(self.checked())
    }

    /// Tokens use the default seed regardless of the cluster's, because they are short-lived.
    fn checked(self) -> u64 {
        IdScheme::default().checked(self.0 << 8)
    }
}

/// Omits the token, which is a secret.
impl fmt::Debug for LoginToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("LoginToken(…)")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Token;

    proptest! {
        #[test]
        fn all_forms_name_one_token(random in any::<u64>()) {
            let token = LoginToken::from_random(random);
            prop_assert!(token.number() > 0 && token.number() < 1 << 53);
            prop_assert_eq!(token.text().len(), 11);
            prop_assert!(IdScheme::default().is_valid(&token.text()));
            for form in [
                Token::Number(token.number()),
                Token::Text(token.text()),
                Token::Text(token.number().to_string()),
            ] {
                prop_assert_eq!(form.login_token(), Some(token));
            }
        }

        #[test]
        fn a_changed_text_is_refused(random in any::<u64>(), flip in 0_u32..64) {
            let checked = LoginToken::from_random(random).checked() ^ (1 << flip);
            prop_assert_eq!(LoginToken::from_text(&base58::encode(checked)), None);
        }
    }

    #[test]
    fn out_of_range_numbers_are_not_tokens() {
        for number in [i64::MIN, -1, 0, 1, (1 << 52) - 1, 1 << 53, i64::MAX] {
            assert_eq!(LoginToken::from_number(number), None);
        }
        for text in [
            "",
            "12",
            "h3NZByXYMA9",
            "NRKxQdJEzAo",
            "-4503599627370497",
            "4503599627370497x",
        ] {
            assert_eq!(LoginToken::from_text(text), None, "{text}");
        }
    }
}
