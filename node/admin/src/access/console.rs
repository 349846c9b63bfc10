//! Console users, who send their password with every call: only the first call costs a hash.

use aws_lc_rs::hmac;
use std::sync::OnceLock;

/// A console user, and what its password is known by once it was seen to fit. That goes with the user: a file that changes
/// makes new ones.
#[derive(Debug)]
pub(super) struct User {
    pub(super) configured: tim_config::ConsoleUser,
    verified: OnceLock<hmac::Tag>,
}

/// What was verified makes no difference.
impl PartialEq for User {
    fn eq(&self, other: &Self) -> bool {
        self.configured == other.configured
    }
}

impl Eq for User {}

impl From<tim_config::ConsoleUser> for User {
    fn from(configured: tim_config::ConsoleUser) -> Self {
        Self {
            configured,
            verified: OnceLock::new(),
        }
    }
}

impl User {
    /// Whether this very password was seen to fit before.
    pub(super) fn is_known_by(&self, key: &hmac::Key, password: &str) -> bool {
        let tag = self.verified.get();
        tag.is_some_and(|tag| hmac::verify(key, password.as_bytes(), tag.as_ref()).is_ok())
    }

    /// Whether its password was seen, so that any other is wrong.
    pub(super) fn is_verified(&self) -> bool {
        self.verified.get().is_some()
    }

    /// It was seen to fit.
    pub(super) fn fits(&self, key: &hmac::Key, password: &str) {
        // Of two calls at once one is enough: there is only one password that fits.
        let _ = self.verified.set(hmac::sign(key, password.as_bytes()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_password_that_was_verified_is_known_and_only_to_this_user() {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &[7; 32]);
        let configured = tim_config::ConsoleUser {
            name: "console".to_owned(),
            password_hash: "$argon2id$…".to_owned(),
        };
        let user = User::from(configured.clone());
        assert!(!user.is_known_by(&key, "right"), "nothing was verified");
        user.fits(&key, "right");
        assert!(user.is_known_by(&key, "right") && !user.is_known_by(&key, "other"));
        assert!(!user.is_known_by(&key, ""));
        let read_again = User::from(configured);
        assert!(!read_again.is_known_by(&key, "right"));
        assert_eq!(user, read_again);
    }
}
