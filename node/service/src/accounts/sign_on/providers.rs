//! The configured providers, and which of them serve a domain.

use super::flow::Secrets;
use super::provider::Provider;
use crate::accounts::input::parameters;
use crate::error::Error;
use aws_lc_rs::hmac;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_core::device::sign_on::Key;
use tim_core::id::AccountId;
use tim_node_runtime::log_limit::LogLimit;
use tim_node_runtime::{Runtime, clock};
use tim_store::AccountRow;

const DISCOVERY_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Providers {
    runtime: Arc<Runtime>,
    pub(super) all: Vec<Arc<Provider>>,
    pub(super) secrets: Secrets,
    pub(in crate::accounts) refusals: LogLimit,
}

impl Providers {
    /// `shared` is a key that all nodes and data centres have.
    pub(in crate::accounts) fn new(runtime: &Arc<Runtime>, shared: &hmac::Key) -> Self {
        let configs = runtime.config.accounts.providers.iter().cloned();
        Self {
            runtime: Arc::clone(runtime),
            all: configs
                .map(|config| Arc::new(Provider::new(runtime, config)))
                .collect(),
            secrets: Secrets::new(shared),
            refusals: LogLimit::default(),
        }
    }

    pub(super) fn by_key(&self, key: &Key) -> Option<&Arc<Provider>> {
        self.all
            .iter()
            .find(|provider| provider.key == *key && !provider.is_revoked())
    }

    /// Returns the providers at which a domain's users sign on.
    pub fn configs_of(&self, domain: &str) -> Vec<&tim_config::Provider> {
        self.of(domain)
            .into_iter()
            .map(|provider| &provider.config)
            .collect()
    }

    /// Returns the IDs of a domain's providers that cannot prove that a user has authenticated again.
    #[crate::boxed]
    pub async fn without_auth_time(&self, domain: &str) -> Vec<String> {
        let mut ids = Vec::new();
        for provider in self.of(domain) {
            // The account's page must also open during the provider's outage.
            let discovered = tokio::time::timeout(DISCOVERY_WAIT, provider.discover()).await;
            if matches!(discovered, Ok(Ok(found)) if !found.metadata.reports_auth_time()) {
                ids.push(provider.config.id.clone());
            }
        }
        ids
    }

    pub(super) fn of(&self, domain: &str) -> Vec<&Provider> {
        let uses_cluster_issuer = self.runtime.config.own_issuer(domain).is_none();
        let mut all: Vec<&Provider> = self.all.iter().map(|provider| &**provider).collect();
        all.retain(|one| one.config.tenant == domain || (uses_cluster_issuer && one.has_domain_claim()));
        all
    }

    /// An empty `id` selects the first.
    pub(super) fn named(&self, domain: &str, id: &str) -> Result<&Provider, Error> {
        let mut all = self.of(domain).into_iter();
        let found = all.find(|one| (id.is_empty() || one.config.id == id) && !one.is_revoked());
        found.ok_or_else(|| parameters("provider: this tenant has none with that ID in accounts.providers"))
    }

    /// Returns whether any provider has `show_deactivated`.
    pub(crate) fn shows_deactivated(&self) -> bool {
        self.all.iter().any(|provider| provider.config.show_deactivated)
    }

    /// Returns the accounts that users see as deactivated because of a ban.
    #[crate::boxed]
    pub async fn deactivated_by_ban(&self, rows: &[AccountRow]) -> Result<BTreeSet<AccountId>, Error> {
        let shown = rows.iter().filter_map(AccountRow::account).filter(|account| {
            let domain = account.domain.as_deref().unwrap_or_default();
            self.shows_deactivated() && self.configs_of(domain).iter().any(|one| one.show_deactivated)
        });
        let ids = Vec::from_iter(shown.map(|account| account.id.clone()));
        if ids.is_empty() {
            return Ok(BTreeSet::new());
        }
        let ends = self.runtime.databases.block_ends(&ids).await?;
        let banned = ids
            .into_iter()
            .zip(ends)
            .filter(|(_, end_ms)| *end_ms > clock::wall_ms());
        Ok(banned.map(|(account, _)| account).collect())
    }
}
