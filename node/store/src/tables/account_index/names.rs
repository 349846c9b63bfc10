//! The name index, which finds people and open rooms by keyed hashes of their [terms](tim_core::name_search).
//!
//! A subject's terms lie in its slot. The transaction that changes a subject only flags it, because a room's
//! tenant may be in another database. A node then reads the subject and replaces its terms, unless its row in
//! the account index has changed again.

mod page;
mod scan;
mod write;

use std::sync::atomic::Ordering;

use tim_core::conversation::Room;
use tim_core::name_search::Bearer;
use tim_core::tenant::Tenant;

use super::Filter;
use crate::sql::store::Store;
use crate::tables::account_row::{Account, AccountPosition};

pub use page::list_in_range;
pub use scan::{NameScan, replace_scan, scan};
pub use write::replace_terms;
pub(super) use write::{delete_terms, flag, flags_changes};

/// The keyed hash of a term within one tenant. Two terms can share one, so readers check each name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Term(i64);

impl Term {
    /// Replaces a deletion in a range that is being copied.
    const UNUSED: Self = Self(0);
    /// Flags a subject whose terms may be outdated.
    pub const CHANGED: Self = Self(1);
}

/// Selects the subjects to read.
#[derive(Debug, Clone, Copy)]
pub enum Source<'a> {
    /// All rows of the account index.
    All,
    /// One list of the account index.
    List(Filter<'a>),
    Term(Term),
}

/// An account with its profile, or a room. It is neither if it is deleted, cancelled or damaged.
#[derive(Debug, Clone)]
pub struct Named {
    pub position: AccountPosition,
    pub account: Option<Account>,
    pub room: Option<Room>,
    /// That of its row in the account index.
    version: Option<i64>,
}

/// Makes later writes flag the accounts and rooms whose terms they may change.
pub fn flag_changes(store: &Store) {
    store.shared.flags_names.store(true, Ordering::Relaxed);
}

#[must_use]
pub fn term(store: &Store, bearer: Bearer, tenant: &Tenant, term: &str) -> Term {
    let hash = store.shared.keys.name_term(bearer as u8, tenant.as_str(), term);
    let number = i64::from_be_bytes(std::array::from_fn(|index| hash[index]));
    Term((number & i64::MAX).max(Term::CHANGED.0 + 1))
}

/// Returns the secret bytes from which the ID of a default room derives.
#[must_use]
pub fn default_room_seed(store: &Store, tenant: &Tenant, name: &str, generation: u8) -> [u8; 8] {
    let hash = store.shared.keys.default_room(tenant.as_str(), name, generation);
    std::array::from_fn(|index| hash[index])
}
