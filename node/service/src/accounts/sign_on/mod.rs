//! Single sign-on through OpenID Connect. See `docs/design/sign-on.md`.
//!
//! The node exchanges the provider's code for a device credential of its own, and keeps the refresh token to
//! ask the provider whether the user may stay.

mod attestation;
mod audit;
mod begin;
mod claims;
mod client;
mod console;
mod deactivation;
mod discovery;
mod failure;
mod finish;
mod flow;
mod inquiry;
mod links;
mod logout;
mod owners;
mod provider;
mod recheck;
mod watch;

use super::Accounts;
use crate::error::Error;
use aws_lc_rs::hmac;
pub use begin::{Begin, Begun};
pub use console::{Administrator, CONSOLE_TOKEN_PREFIX, ConsoleOffer, console_tenant};
pub use deactivation::check_offline_users;
pub use failure::{Failure, Kind};
pub use finish::{Finish, Finished};
pub use logout::{End, Ended};
pub(super) use owners::is_reassignable;
use provider::Provider;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::device::DeviceList;
use tim_core::device::sign_on::Key;
use tim_core::feature::Feature;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::tenant::Tenant;
use tim_node_runtime::Runtime;
use tim_node_runtime::log_limit::LogLimit;
use tim_store::AccountPosition;
use tim_store::account_index::{self, Indexed};
use tim_telemetry::{Span, attribute, names};
pub(super) use watch::SignedOn;
pub use watch::follow;

const PAGE_ACCOUNTS: usize = 256;
const DISCOVERY_WAIT: Duration = Duration::from_secs(1);

/// The providers, and this node's sessions that depend on them.
#[derive(Debug)]
pub(super) struct SignOn {
    providers: Vec<Arc<Provider>>,
    secrets: flow::Secrets,
    refusals: LogLimit,
    pub(super) watch: watch::Watch,
}

impl SignOn {
    /// `shared` is a key that all nodes and data centres have.
    pub(super) fn new(runtime: &Runtime, shared: &hmac::Key) -> Self {
        let providers = runtime.config.providers().into_iter();
        Self {
            providers: providers
                .map(|config| Arc::new(Provider::new(runtime, config)))
                .collect(),
            secrets: flow::Secrets::new(shared),
            refusals: LogLimit::default(),
            watch: watch::Watch::new(),
        }
    }

    fn provider(&self, key: &Key) -> Option<&Arc<Provider>> {
        self.providers
            .iter()
            .find(|provider| provider.key == *key && !provider.is_revoked())
    }
}

/// Returns whether sign-ons and links can be stored.
pub(super) fn is_enabled(runtime: &Runtime) -> bool {
    runtime.databases.store().features().enables(Feature::SignOn)
}

fn require_level(runtime: &Runtime) -> Result<(), Error> {
    is_enabled(runtime)
        .then_some(())
        .ok_or(Error::FeatureLevelTooLow(Feature::SignOn.level()))
}

/// Runs a step with its span and its counter.
async fn observed<T>(
    runtime: &Runtime,
    step: &'static str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let mut span = Span::root(&names::SIGN_ON, tim_telemetry::Kind::Internal);
    span.set(attribute(&names::SIGN_ON_STEP, step));
    let result = work.await;
    let error_type = result.as_ref().err().map(|failure| failure.kind.name());
    if let Some(error_type) = error_type {
        span.fail(error_type);
    }
    runtime.metrics.sign_on_step(step, error_type);
    result
}

impl Accounts {
    /// Returns the providers at which a domain's users sign on.
    pub fn sign_on_providers(&self, domain: &str) -> Vec<&tim_config::Provider> {
        self.providers_of(domain)
            .into_iter()
            .map(|provider| &provider.config)
            .collect()
    }

    /// Returns the IDs of a domain's providers that cannot prove that a user has authenticated again.
    #[crate::boxed]
    pub async fn providers_without_auth_time(&self, domain: &str) -> Vec<String> {
        let mut ids = Vec::new();
        for provider in self.providers_of(domain) {
            // The account's page must also open during the provider's outage.
            let discovered = tokio::time::timeout(DISCOVERY_WAIT, provider.discover()).await;
            if matches!(discovered, Ok(Ok(found)) if !found.metadata.reports_auth_time()) {
                ids.push(provider.config.id.clone());
            }
        }
        ids
    }

    fn providers_of(&self, domain: &str) -> Vec<&Provider> {
        let uses_cluster_issuer = self.runtime.config.own_issuer(domain).is_none();
        let mut all: Vec<&Provider> = self
            .sign_on
            .providers
            .iter()
            .map(|provider| &**provider)
            .collect();
        all.retain(|one| one.config.tenant == domain || (uses_cluster_issuer && one.has_domain_claim()));
        all
    }

    /// An empty `id` selects the first.
    fn named_provider(&self, domain: &str, id: &str) -> Result<&Provider, Error> {
        let mut all = self.providers_of(domain).into_iter();
        let found = all.find(|one| (id.is_empty() || one.config.id == id) && !one.is_revoked());
        found.ok_or_else(|| {
            super::parameters("provider: this tenant has none with that ID in accounts.providers")
        })
    }

    /// Reads the next page of people with their devices. After the last one, `position` is the default again.
    #[crate::boxed]
    async fn device_lists_of_people(
        &self,
        tenant: Option<&Tenant>,
        position: &mut AccountPosition,
    ) -> Result<Vec<(AccountId, DeviceList)>, Report> {
        let databases = &self.runtime.databases;
        let rows = databases
            .indexed(account_index::Kind::People, tenant, *position, PAGE_ACCOUNTS)
            .await?;
        let ids: Vec<AccountId> = rows.iter().filter_map(Indexed::account).cloned().collect();
        let lists = databases.device_lists(&ids).await?;
        *position = rows
            .get(PAGE_ACCOUNTS - 1)
            .map(|last| last.position)
            .unwrap_or_default();
        Ok(ids.into_iter().zip(lists).collect())
    }

    /// Applies a change that removes devices, and logs them out. Returns whether there were any.
    #[crate::boxed]
    async fn remove_signed_on(
        &self,
        account: &AccountId,
        change: &(dyn Fn(&mut DeviceList) -> Vec<DeviceClass> + Send + Sync),
    ) -> Result<bool, Error> {
        let change = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| change(list);
        let databases = &self.runtime.databases;
        let removed = databases
            .change_devices(account, &change)
            .await?
            .unwrap_or_default();
        if !removed.is_empty() {
            super::devices::log_out_classes(&self.runtime, account, &removed).await;
            databases.removed_devices.push(account.clone(), |()| {});
        }
        Ok(!removed.is_empty())
    }
}
