//! Console users, who send their password with every call. Only the first call costs a password hash.

use aws_lc_rs::hmac;
use std::sync::OnceLock;

/// A console user, and the HMAC of its password once that has been verified. A changed file creates new users, which
/// clears the HMAC.
#[derive(Debug)]
pub(super) struct User {
    pub(super) configured: tim_config::ConsoleUser,
    verified: OnceLock<hmac::Tag>,
}

/// Ignores the cached HMAC.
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
    /// Returns whether this password has been verified before.
    pub(super) fn is_known_by(&self, key: &hmac::Key, password: &str) -> bool {
        let tag = self.verified.get();
        tag.is_some_and(|tag| hmac::verify(key, password.as_bytes(), tag.as_ref()).is_ok())
    }

    /// Returns whether a password has been verified, in which case any other is wrong.
    pub(super) fn is_verified(&self) -> bool {
        self.verified.get().is_some()
    }

    /// Caches a verified password.
    pub(super) fn fits(&self, key: &hmac::Key, password: &str) {
        // Concurrent calls set the same value, because only one password is correct.
        let _ = self.verified.set(hmac::sign(key, password.as_bytes()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_holds_only_this_users_verified_password() {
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
