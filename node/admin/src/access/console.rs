//! Console users, who send their password with every call. Only the first call costs a password hash.

use aws_lc_rs::hmac;
use std::sync::OnceLock;

/// A console user, and the HMAC of its password once that has been verified. A changed file creates new
/// users, which clears the HMAC.
#[derive(Debug)]
pub struct User {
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
    pub fn is_known_by(&self, key: &hmac::Key, password: &str) -> bool {
        let tag = self.verified.get();
        tag.is_some_and(|tag| hmac::verify(key, password.as_bytes(), tag.as_ref()).is_ok())
    }

    /// Returns whether a password has been verified, in which case any other is wrong.
    pub(super) fn is_verified(&self) -> bool {
        self.verified.get().is_some()
    }

    /// Caches a verified password.
    pub fn fits(&self, key: &hmac::Key, password: &str) {
        // Concurrent calls set the same value, because only one password is correct.
        let _ = self.verified.set(hmac::sign(key, password.as_bytes()));
    }
}
