//! The scheme of the cluster's IDs, which a node may learn only from its databases.

use std::ops::Deref;
use tim_store::{Store, migration};
use tim_wire::IdScheme;

/// Dereferences to the scheme that the store has selected. Do not keep a copy of that.
pub struct ClusterIds {
    schemes: Vec<IdScheme>,
    store: Store,
}

impl ClusterIds {
    /// `schemes` are those of the store's rules, in their order. There is at least one.
    pub fn new(schemes: Vec<IdScheme>, store: Store) -> Self {
        Self { schemes, store }
    }

    /// Returns whether the scheme is known. Until then, no request may derive an ID from a name.
    pub fn is_known(&self) -> bool {
        migration::account_rule_index(&self.store).is_some()
    }
}

impl Deref for ClusterIds {
    type Target = IdScheme;

    fn deref(&self) -> &IdScheme {
        &self.schemes[migration::account_rule_index(&self.store).unwrap_or(0)]
    }
}
