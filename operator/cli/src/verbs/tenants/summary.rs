//! The size of a tenant.

use crate::admin_api::{Call, Endpoint, with_query};
use crate::failure::Outcome;
use crate::terminal::Terminal;
use serde::Deserialize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary {
    pub(super) accounts: u64,
    pub(super) bots: u64,
    pub(super) rooms: u64,
    pub(super) deletions: u64,
    invitation_codes: u64,
    pub(super) rewind_unconfirmed: bool,
    /// Nodes of 0.5.0 omit it.
    export_version: Option<u64>,
    /// Nodes before 0.8.0 omit it.
    export_version_max: Option<u64>,
}

impl Summary {
    /// Returns the newest format that the node can export.
    pub(super) fn newest_format(&self) -> u64 {
        self.export_version_max.or(self.export_version).unwrap_or(2)
    }

    pub(super) async fn fetch(terminal: &Terminal, endpoint: &Endpoint, domain: &str) -> Outcome<Self> {
        let path = with_query("/tenants/summary", &[("domain", Some(domain))]);
        endpoint.waiting(terminal, &Call::get(&path)).await
    }

    pub(super) fn is_empty(&self) -> bool {
        self.accounts + self.bots + self.deletions + self.invitation_codes == 0
    }
}

impl std::fmt::Display for Summary {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            accounts,
            bots,
            rooms,
            deletions,
            invitation_codes,
            ..
        } = self;
        write!(
            formatter,
            "accounts: {accounts}, bots: {bots}, rooms: {rooms}, deletions in progress: {deletions}, invitation codes: {invitation_codes}"
        )
    }
}
