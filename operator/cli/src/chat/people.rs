//! Resolves the account names that users type to the IDs that servers use.
//!
//! Servers derive IDs from names in the same way unless configured otherwise. The logged-in account, whose
//! name and ID are both known, reveals this server's scheme. If that is secret, the server is queried.

use super::Place;
use super::accounts::{Accounts, DOMAIN};
use std::time::Duration;
use tim_client::Client;
use tim_client::network::{is_address, read_address};
use tim_client::wire::IdScheme;

/// Minimum length of a text that is treated as an ID. One account in 100,000 has a shorter ID, but one short
/// name in 256 would pass for one.
const ID_CHARACTERS_MIN: usize = 9;
/// Upstream tim does not respond to a lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

fn is_id(text: &str) -> bool {
    text.len() >= ID_CHARACTERS_MIN && IdScheme::default().is_valid(text)
}

/// How a server derives IDs from names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Naming {
    /// IDs equal names.
    Names,
    /// By the default [`IdScheme`].
    Usual,
    /// With a secret that the client does not know.
    Secret,
    /// The account is an address, and so are its contacts.
    Addresses,
}

impl Naming {
    fn seen_from(name: &str, id: &str) -> Self {
        if name == id {
            Self::Names
        } else if is_address(id) {
            Self::Addresses
        } else if IdScheme::default().account_id(name, DOMAIN) == id {
            Self::Usual
        } else {
            Self::Secret
        }
    }

    /// Returns the ID for `name`, or `None` if it cannot be derived.
    fn id(self, name: &str) -> Option<String> {
        match self {
            Self::Names => Some(name.to_owned()),
            // Prefer the ID, so that registering a name that equals another account's ID cannot capture its
            // messages.
            Self::Usual if is_id(name) => Some(name.to_owned()),
            Self::Usual => Some(IdScheme::default().account_id(name, DOMAIN)),
            Self::Secret | Self::Addresses => None,
        }
    }
}

/// Resolves names on one server.
pub(super) struct NameResolver<'a> {
    place: &'a Place,
    naming: Naming,
    /// False once a lookup has timed out.
    has_lookup: bool,
}

impl<'a> NameResolver<'a> {
    /// Detects the server's scheme from the logged-in account's name and ID.
    pub(super) fn seen_from(place: &'a Place, name: &str, id: &str) -> Self {
        let naming = Naming::seen_from(name, id);
        Self {
            place,
            naming,
            has_lookup: true,
        }
    }

    /// Returns whether IDs cannot be computed from names.
    pub(super) fn names_tell_nothing(&self) -> bool {
        self.naming == Naming::Secret
    }

    /// Like [`Self::id`], and queries the server for a name that this machine cannot resolve.
    pub(super) async fn find(&mut self, client: &Client, name: &str) -> String {
        let known = self.id(name);
        if !(self.names_tell_nothing() && self.has_lookup) || known != name || is_id(name) {
            return known;
        }
        let lookup = client.find_account(name, Some(DOMAIN));
        let response = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await;
        self.has_lookup = response.is_ok() || !client.is_connected();
        response.ok().and_then(Result::ok).flatten().unwrap_or(known)
    }

    /// Returns the ID for a name, or the text itself if it cannot be resolved yet.
    pub(super) fn id(&self, name: &str) -> String {
        if self.naming == Naming::Addresses {
            return read_address(name).unwrap_or_else(|_| name.to_owned());
        }
        let derived = self.naming.id(name);
        let (file, server) = self.place.accounts_file();
        derived
            .or_else(|| Accounts::id_of(&file, &server, name))
            .unwrap_or_else(|| name.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_scheme_is_detected_from_own_account() {
        let usual = IdScheme::default();
        let alice = usual.account_id("alice", DOMAIN);
        assert_eq!(Naming::seen_from("alice", &alice), Naming::Usual);
        assert_eq!(Naming::seen_from("alice", "alice"), Naming::Names);
        let elsewhere = usual.with_salt(b"another").account_id("alice", DOMAIN);
        assert_eq!(Naming::seen_from("alice", &elsewhere), Naming::Secret);
    }

    #[test]
    fn id_is_kept_and_short_name_is_never_an_id() {
        assert!(IdScheme::default().is_valid("bob"), "by chance");
        let bob = IdScheme::default().account_id("bob", DOMAIN);
        assert_eq!(Naming::Usual.id("bob"), Some(bob.clone()));
        assert_eq!(Naming::Usual.id(&bob), Some(bob));
        assert_eq!(Naming::Names.id("bob").as_deref(), Some("bob"));
        assert_eq!(Naming::Secret.id("bob"), None);
    }
}
