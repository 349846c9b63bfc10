//! Limits how fast an account changes its relationships.

use super::KeyedLimiter;
use crate::error::{Error, Limit};
use std::hash::{BuildHasher as _, RandomState};
use tim_core::id::{AccountId, RoomId};
use tim_node_runtime::Runtime;

/// The requests of one sender that share a meter.
#[derive(Debug, Clone, Copy, Hash)]
pub(crate) enum Counted<'a> {
    /// Changes of the relationship with this account or room.
    Change(&'a str),
    /// Previews have the rate of joins, but their own count, so that they cannot use up the join.
    LinkPreview(&'a RoomId),
}

/// The rates of relationship changes, by a hash of the sender and the account or room that it addresses.
#[derive(Debug, Default)]
pub(crate) struct RelationshipRates {
    hasher: RandomState,
    meters: KeyedLimiter<u64>,
}

impl RelationshipRates {
    pub(crate) fn take(
        &self,
        runtime: &Runtime,
        sender: &AccountId,
        counted: Counted<'_>,
    ) -> Result<(), Error> {
        let limit = Limit {
            key: "limits.relationship_changes_per_minute",
            value: runtime.config.limits.relationship_changes_per_minute,
        };
        let key = self.hasher.hash_one((sender, counted));
        self.meters.take_per_minute(key, limit, &runtime.metrics)
    }
}
