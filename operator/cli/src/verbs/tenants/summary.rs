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
}

impl Summary {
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
