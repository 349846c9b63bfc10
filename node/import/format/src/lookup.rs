//! The queries of `POST /api/v1/import/lookup`. A conversation is written as its room's ID, or as two account
//! IDs with `|` between them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::record::Id;

/// The most items in all lists of a [`Lookup`].
pub const LOOKUP_ITEMS_MAX: usize = 1_000;

/// What an importer needs to sort its source and to compare it. At most 1000 items in all.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = ImportLookup)]
pub struct Lookup {
    /// Accounts as a record names them. They need not exist.
    #[schema(value_type = Vec<serde_json::Value>)]
    pub accounts: Vec<Id>,
    /// Rooms as a record names them. They need not exist.
    #[schema(value_type = Vec<serde_json::Value>)]
    pub rooms: Vec<Id>,
    /// Messages to locate.
    pub messages: Vec<SourceMessage>,
    /// Ranges to search for imported messages.
    pub gaps: Vec<Gap>,
    /// The IDs of accounts whose stored bytes to return.
    pub usage: Vec<String>,
}

/// A message of an import's source.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = ImportSourceMessage)]
pub struct SourceMessage {
    /// A room's ID, or two account IDs with `|` between them.
    pub conversation: String,
    /// Its ID in the source.
    pub id: String,
}

/// A range of a conversation's message numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ImportGap)]
pub struct Gap {
    /// A room's ID, or two account IDs with `|` between them.
    pub conversation: String,
    /// Exclusive lower bound.
    pub after: u64,
    /// Inclusive upper bound.
    pub until: u64,
}

/// One result for each item of a lookup, in order.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = ImportLookupResult)]
pub struct LookupResult {
    /// Each account's ID; empty if it is invalid.
    pub accounts: Vec<String>,
    /// Each room's ID; empty if it is invalid.
    pub rooms: Vec<String>,
    /// Each message's number; 0 if it is not stored.
    pub messages: Vec<u64>,
    /// The numbers of the first 100 imported messages in each range that are not erased.
    pub gaps: Vec<Vec<u64>>,
    /// Each account's stored bytes at its last count.
    pub usage: Vec<u64>,
}
