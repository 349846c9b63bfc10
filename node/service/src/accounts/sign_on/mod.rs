//! Single sign-on through OpenID Connect. See `docs/design/sign-on.md`.
//!
//! The node exchanges the provider's code for a device credential of its own, and keeps the refresh token to
//! ask the provider whether the user may stay.

mod begin;
mod claims;
mod client;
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
pub use failure::{Failure, Kind};
pub use finish::{Finish, Finished};
pub use logout::{End, Ended};
pub(super) use owners::is_reassignable;
use provider::Provider;
use std::collections::BTreeSet;
use std::sync::Arc;
use tim_core::device::DeviceList;
use tim_core::device::sign_on::Key;
use tim_core::feature::Feature;
use tim_core::id::{AccountId, DeviceClass};
use tim_node_runtime::Runtime;
use tim_node_runtime::log_limit::LogLimit;
use tim_telemetry::{Span, attribute, names};
pub(super) use watch::SignedOn;
pub use watch::follow;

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

    /// Applies a change that removes devices, and logs them out.
    #[crate::boxed]
    async fn remove_signed_on(
        &self,
        account: &AccountId,
        change: &(dyn Fn(&mut DeviceList) -> Vec<DeviceClass> + Send + Sync),
    ) -> Result<(), Error> {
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
        Ok(())
    }
}
