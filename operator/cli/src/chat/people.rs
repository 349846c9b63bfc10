//! Whose id is whose: people type names, servers know ids.
//!
//! Servers make ids of names alike unless they are configured otherwise. Whether this one does is seen from the account that
//! is logged in: its name and its id are both known.

use super::Place;
use super::accounts::{Accounts, DOMAIN};
use tim_client::network::{is_address, read_address};
use tim_client::wire::IdScheme;

/// Fewest characters of a text that is taken for an id: one account in a hundred thousand has a shorter one, but one short
/// name in 256 would pass for an id.
const ID_CHARACTERS_MIN: usize = 9;

/// How ids follow from names at a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Naming {
    /// They are the names.
    Names,
    /// As everywhere.
    Usual,
    /// By a secret of its own.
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

    /// The id of whoever is called so; nothing where names do not tell it.
    fn id(self, name: &str) -> Option<String> {
        let usual = IdScheme::default();
        match self {
            Self::Names => Some(name.to_owned()),
            // Nobody is given to others by taking a name that looks like somebody else's id.
            Self::Usual if name.len() >= ID_CHARACTERS_MIN && usual.is_valid(name) => Some(name.to_owned()),
            Self::Usual => Some(usual.account_id(name, DOMAIN)),
            Self::Secret | Self::Addresses => None,
        }
    }
}

/// The people of one server, as seen from one account.
pub(super) struct People<'a> {
    place: &'a Place,
    naming: Naming,
}

impl<'a> People<'a> {
    /// Seen from the account of that name, which has that id.
    pub(super) fn seen_from(place: &'a Place, name: &str, id: &str) -> Self {
        let naming = Naming::seen_from(name, id);
        Self { place, naming }
    }

    /// Whether people have to be named by their ids, unless they chat from this machine.
    pub(super) fn names_tell_nothing(&self) -> bool {
        self.naming == Naming::Secret
    }

    /// The id of somebody; the text itself where nothing better is known yet.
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
    fn how_names_become_ids_is_seen_from_the_own_account() {
        let usual = IdScheme::default();
        let alice = usual.account_id("alice", DOMAIN);
        assert_eq!(Naming::seen_from("alice", &alice), Naming::Usual);
        assert_eq!(Naming::seen_from("alice", "alice"), Naming::Names);
        let elsewhere = usual.with_salt(b"another").account_id("alice", DOMAIN);
        assert_eq!(Naming::seen_from("alice", &elsewhere), Naming::Secret);
    }

    #[test]
    fn an_id_is_taken_as_it_is_and_a_short_name_never_for_one() {
        assert!(IdScheme::default().is_valid("bob"), "by chance");
        let bob = IdScheme::default().account_id("bob", DOMAIN);
        assert_eq!(Naming::Usual.id("bob"), Some(bob.clone()));
        assert_eq!(Naming::Usual.id(&bob), Some(bob));
        assert_eq!(Naming::Names.id("bob").as_deref(), Some("bob"));
        assert_eq!(Naming::Secret.id("bob"), None);
    }
}
