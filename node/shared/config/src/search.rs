//! The limits of message search.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[search]`: message search. Each request reads and decrypts filters and messages until its
/// page is full or a budget is spent, and returns a token to continue with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Search {
    /// Maximum requests per minute of one account on one node. Each page is a request. 0 disables the limit.
    pub requests_per_minute: u32,
    /// Maximum requests that scan at once on a node. Each uses at most half a core, and an account runs one
    /// at a time. Others wait for up to twice `time_budget_millis` (at most 4 s), and then fail.
    pub concurrency_max: u32,
    /// Time after which a request stops scanning, in milliseconds.
    pub time_budget_millis: u64,
    /// Number of messages after which a request stops scanning.
    pub messages_per_request_max: u32,
    /// Size of the messages and filters after which a request stops scanning, in bytes.
    pub bytes_per_request_max: u64,
}

impl Default for Search {
    fn default() -> Self {
        Self {
            requests_per_minute: 120,
            concurrency_max: 2,
            time_budget_millis: 500,
            messages_per_request_max: 100_000,
            bytes_per_request_max: 32 << 20,
        }
    }
}

impl Search {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        LoadError::in_range("search.concurrency_max", self.concurrency_max.into(), 1..=1_000)?;
        LoadError::in_range("search.time_budget_millis", self.time_budget_millis, 1..=4_000)?;
        LoadError::in_range(
            "search.messages_per_request_max",
            self.messages_per_request_max.into(),
            1..=10_000_000,
        )?;
        LoadError::in_range(
            "search.bytes_per_request_max",
            self.bytes_per_request_max,
            1..=1 << 30,
        )
    }
}
