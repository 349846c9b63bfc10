//! Mailboxes, which carry the messages of private contacts.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[mailboxes]`. Clients use mailboxes without a login. Use the same values in all data centres.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Mailboxes {
    /// Allows private contacts, whose messages pass no send hook or webhook. If `false`, stored mailboxes
    /// still expire.
    pub enabled: bool,
    /// Tokens that an account gets per UTC day and data centre. Each creates one mailbox.
    pub tokens_per_day: u32,
    /// Maximum total size of one mailbox's entries, in bytes. Further puts are refused until the reader trims
    /// it.
    pub bytes_max: u32,
    /// Maximum number of entries in one mailbox.
    pub entries_max: u32,
    /// Maximum total size of all mailboxes, in bytes, with 512 more for each mailbox and entry. Further puts
    /// and new mailboxes fail with 4111. 0 disables the limit.
    pub total_bytes_max: u64,
    /// Entries are deleted after this many days.
    pub entry_days: u32,
    /// A mailbox that is not fetched for this many days is deleted.
    pub idle_days: u32,
    /// Maximum mailbox connections per node. They never take more than half of `limits.connections_max`.
    pub connections_max: u32,
    /// Maximum mailbox connections per node from one client address. 0 disables the limit.
    pub connections_per_address_max: u32,
    /// Maximum subscriptions per node.
    pub subscriptions_per_node_max: u32,
    /// Rate limit and burst size for one connection. Faster requests wait. 0 disables the limit.
    pub requests_per_second: u32,
    /// The same for one client address on one node. A signature check counts as 3 more requests, and a token
    /// check as 8.
    pub requests_per_address_per_second: u32,
    /// The same for one node, counted in the same way.
    pub requests_per_node_per_second: u32,
}

impl Default for Mailboxes {
    fn default() -> Self {
        Self {
            enabled: true,
            tokens_per_day: 16,
            bytes_max: 4 << 20,
            entries_max: 8_192,
            total_bytes_max: 4 << 30,
            entry_days: 90,
            idle_days: 180,
            connections_max: 50_000,
            connections_per_address_max: 1_000,
            subscriptions_per_node_max: 200_000,
            requests_per_second: 1_000,
            requests_per_address_per_second: 2_000,
            requests_per_node_per_second: 20_000,
        }
    }
}

impl Mailboxes {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        for (key, value, valid) in [
            ("tokens_per_day", self.tokens_per_day, 1..=1_000_000),
            ("bytes_max", self.bytes_max, 16 << 10..=1 << 30),
            ("entries_max", self.entries_max, 1..=1_000_000),
            ("entry_days", self.entry_days, 1..=3_650),
            ("idle_days", self.idle_days, 1..=3_650),
            ("connections_max", self.connections_max, 1..=10_000_000),
            (
                "subscriptions_per_node_max",
                self.subscriptions_per_node_max,
                1..=10_000_000,
            ),
        ] {
            LoadError::in_range(&format!("mailboxes.{key}"), value.into(), valid)?;
        }
        Ok(())
    }
}
