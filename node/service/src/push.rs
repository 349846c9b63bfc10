//! Push notifications: the providers, and the tasks that wake devices.
//!
//! The node that serves a database's outbox checks its notices and sends the wakes of its registrations. The rules are in
//! [`tim_core::push`].

mod checker;
mod health;
mod obsolete;
mod positions;
mod ringing;
mod sender;
mod silence;

use health::Health;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::feature::Feature;
use tim_core::id::DatabaseName;
use tim_core::push::Provider;
use tim_node_runtime::Runtime;
use tim_node_runtime::log_limit::LogLimit;
use tim_push::{Providers, Refusal, SetupError};
use tim_store::Database;
use tim_telemetry::{attribute, names, observe_u64};
use tim_wire::extension::TimPush;
use tokio::sync::Semaphore;

/// How often an empty queue is read.
const POLL: Duration = Duration::from_millis(250);

/// The configured providers.
#[derive(Debug)]
pub struct Push {
    runtime: Arc<Runtime>,
    providers: Providers,
    limits: BTreeMap<Provider, ProviderLimits>,
}

/// Kept per provider, so that the outage of one neither delays nor hides the others.
#[derive(Debug)]
struct ProviderLimits {
    requests: Semaphore,
    failures: LogLimit,
    rejections: LogLimit,
    health: Arc<Health>,
}

impl Push {
    /// Reads the providers' credentials.
    pub fn new(runtime: Arc<Runtime>) -> Result<Self, SetupError> {
        let providers = Providers::new(&runtime.config.push)?;
        if runtime.config.push.web.has_reserved_subject() {
            let report = Report::new(
                &causes::PUSH_SUBJECT_RESERVED,
                "push.web.subject has a reserved domain",
            );
            tracing::warn!(code = report.cause().code, "{report}");
        }
        let limits = || ProviderLimits {
            requests: Semaphore::new(runtime.config.push.requests_max as usize),
            failures: LogLimit::default(),
            rejections: LogLimit::default(),
            health: Arc::new(Health::new(Arc::clone(&runtime.health))),
        };
        let configured = providers.names().into_iter().filter_map(Provider::named);
        Ok(Self {
            limits: configured.map(|provider| (provider, limits())).collect(),
            providers,
            runtime,
        })
    }

    /// Returns what a client needs to register, or `None` if push is off.
    pub fn info(&self) -> Option<TimPush> {
        self.is_enabled().then(|| TimPush {
            providers: self.providers.names().into_iter().map(str::to_owned).collect(),
            vapid_key: self.providers.vapid_key().map(str::to_owned),
        })
    }

    /// Checks that a provider is configured and accepts an address.
    pub(crate) fn validate(&self, provider: &str, address: &str) -> Result<(), Refusal> {
        self.providers.validate(provider, address)
    }

    fn is_enabled(&self) -> bool {
        !self.limits.is_empty()
            && self
                .runtime
                .databases
                .store()
                .features()
                .enables(Feature::Privacy)
    }

    fn export_metrics(&self) {
        let mut providers = Vec::new();
        for (provider, limits) in &self.limits {
            self.runtime.metrics.push_provider(provider.name());
            providers.push((provider.name(), Arc::clone(&limits.health)));
        }
        observe_u64(&names::PUSH_FAILING, move || {
            let values = providers
                .iter()
                .map(|(name, health)| (health.failing(), vec![attribute(&names::PUSH_PROVIDER, *name)]));
            values.collect()
        });
    }

    /// Returns a database if this node is to serve its queues now.
    fn served(&self, name: &DatabaseName) -> Option<Database> {
        let databases = &self.runtime.databases;
        let is_served = self.is_enabled()
            && crate::outbox::is_our_turn(&self.runtime, name)
            && databases.error_at(name).is_none();
        databases.store().database(name).ok().filter(|_| is_served)
    }
}

/// Wakes devices until the process ends.
#[crate::boxed]
pub async fn run(push: Arc<Push>) {
    if push.limits.is_empty() {
        return std::future::pending().await;
    }
    push.export_metrics();
    let mut started = BTreeSet::new();
    loop {
        for limits in push.limits.values() {
            limits.health.expire(tokio::time::Instant::now());
        }
        // Databases may be added while the node runs.
        for name in push.runtime.databases.migrated() {
            if started.insert(name.clone()) {
                tokio::spawn(Box::pin(checker::run(Arc::clone(&push), name.clone())));
                for provider in push.limits.keys() {
                    tokio::spawn(Box::pin(sender::run(Arc::clone(&push), name.clone(), *provider)));
                }
            }
        }
        tokio::time::sleep(POLL).await;
    }
}
