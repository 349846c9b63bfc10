//! Push notifications: the providers, and the tasks that wake devices.
//!
//! For each database, one node checks its notices and sends the wakes of its registrations. The rules are in
//! [`tim_core::push`].

mod checker;
mod guests;
mod health;
mod obsolete;
mod positions;
mod reachability;
mod ringing;
mod sender;
mod silence;

use crate::tenants::settings::{PerTenant, tenant_of};
use health::Health;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, configuration, node as causes};
use tim_config::reloaded::TRIAL_INTERVAL;
use tim_core::duty::Duty;
use tim_core::id::{AccountId, DatabaseName};
use tim_core::push::Provider;
use tim_core::tenant::Tenant;
use tim_node_network::Network;
use tim_node_runtime::Runtime;
use tim_node_runtime::health::setting_of;
use tim_node_runtime::log_limit::LogLimit;
use tim_node_runtime::periodic::Periodic;
use tim_push::{Providers, Refusal};
use tim_store::Database;
use tim_telemetry::{attribute, names, observe_u64};
use tim_wire::extension::TimPush;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// How often an empty queue is read.
const POLL: Duration = Duration::from_millis(250);

/// The configured providers.
#[derive(Debug)]
pub struct Push {
    runtime: Arc<Runtime>,
    apps: PerTenant<Arc<App>>,
    /// The providers that any app has.
    providers: BTreeSet<Provider>,
    /// Present with the section `[federation]`.
    network: Option<Arc<Network>>,
}

/// The credentials of the cluster or of one tenant, with their own connections and limits.
#[derive(Debug)]
struct App {
    tenant: Option<Tenant>,
    providers: Providers,
    limits: BTreeMap<Provider, ProviderLimits>,
    requests_max: usize,
}

/// Kept per provider, so that the outage of one neither delays nor hides the others.
#[derive(Debug)]
struct ProviderLimits {
    requests: Semaphore,
    failures: LogLimit,
    rejections: LogLimit,
    health: Arc<Health>,
}

impl App {
    fn new(
        runtime: &Runtime,
        config: &tim_config::Push,
        tenant: Option<Tenant>,
    ) -> Result<Arc<Self>, Report> {
        let place = match &tenant {
            Some(tenant) => format!("tenants.list, domain {:?}: ", tenant.as_str()),
            None => String::new(),
        };
        let providers = Providers::new(config)
            .map_err(|error| Report::new(&configuration::UNREADABLE_FILE, format!("{place}{error}")))?;
        if let Some(key) = providers.fcm_key() {
            runtime
                .health
                .watch(&setting_of(tenant.as_ref(), "push.fcm.service_account_file"), key);
        }
        for (key, check) in providers.key_checks() {
            runtime.health.watch(&setting_of(tenant.as_ref(), key), check);
        }
        if config.web.has_reserved_subject() {
            let observed = format!("{place}push.web.subject has a reserved domain");
            let report = Report::new(&causes::PUSH_SUBJECT_RESERVED, observed);
            tracing::warn!(code = report.cause().code, "{report}");
        }
        let requests_max = config.requests_max as usize;
        let limits = || ProviderLimits {
            requests: Semaphore::new(requests_max),
            failures: LogLimit::default(),
            rejections: LogLimit::default(),
            health: Arc::new(Health::new(Arc::clone(&runtime.health), tenant.clone())),
        };
        let configured = providers.names().into_iter().filter_map(Provider::named);
        let limits = configured.map(|provider| (provider, limits())).collect();
        Ok(Arc::new(Self {
            tenant,
            providers,
            limits,
            requests_max,
        }))
    }
}

/// Returns whether the cluster or any tenant has a provider, so that commits must queue notices.
pub fn is_configured(config: &tim_config::NodeConfig) -> bool {
    let mut own = config.tenants.list.iter().filter_map(|entry| entry.push.as_ref());
    config.push.is_enabled() || own.any(tim_config::TenantPush::is_enabled)
}

impl Push {
    /// Reads the providers' credentials.
    pub fn new(runtime: Arc<Runtime>) -> Result<Self, Report> {
        let mut apps = PerTenant {
            cluster: App::new(&runtime, &runtime.config.push, None)?,
            own: BTreeMap::new(),
        };
        for entry in &runtime.config.tenants.list {
            if let Some(own) = &entry.push {
                let tenant = Tenant::new(&entry.domain);
                let config = own.within(&runtime.config.push);
                let app = App::new(&runtime, &config, Some(tenant.clone()))?;
                apps.own.insert(tenant, app);
            }
        }
        let providers = apps.all().flat_map(|app| app.limits.keys().copied()).collect();
        Ok(Self {
            runtime,
            apps,
            providers,
            network: None,
        })
    }

    /// Offers the cluster's providers to its partners.
    pub(crate) fn in_network(self, network: Option<Arc<Network>>) -> Self {
        if let Some(network) = &network {
            network.offer_push_apps(self.apps.cluster.providers.apps());
        }
        Self { network, ..self }
    }

    /// Returns what an account's client needs to register, or `None` if push is off for it.
    #[crate::boxed]
    pub async fn info(&self, account: &AccountId) -> Result<Option<TimPush>, Report> {
        let app = self.app_of(account).await?;
        if !self.is_enabled() || app.limits.is_empty() {
            return Ok(None);
        }
        // Another key would make a guest's browser replace the subscription that its home uses.
        let home_key = self.vapid_key_of_home(account).await?;
        Ok(Some(TimPush {
            providers: app.providers.names().into_iter().map(str::to_owned).collect(),
            vapid_key: home_key.or_else(|| app.providers.vapid_key().map(str::to_owned)),
        }))
    }

    /// Checks that a provider is configured for a tenant and accepts an address.
    pub(crate) fn validate(
        &self,
        tenant: Option<&Tenant>,
        provider: &str,
        address: &str,
    ) -> Result<(), Refusal> {
        self.apps.of(tenant).providers.validate(provider, address)
    }

    async fn app_of(&self, account: &AccountId) -> Result<Arc<App>, Report> {
        let tenant = if self.apps.own.is_empty() {
            None
        } else {
            tenant_of(&self.runtime, account).await?
        };
        Ok(Arc::clone(self.apps.of(tenant.as_ref())))
    }

    fn is_enabled(&self) -> bool {
        !self.providers.is_empty()
    }

    /// Returns the health of each provider, for all apps.
    fn healths(&self) -> BTreeMap<Provider, Vec<Arc<Health>>> {
        let mut healths = BTreeMap::<Provider, Vec<Arc<Health>>>::new();
        for (provider, limits) in self.apps.all().flat_map(|app| &app.limits) {
            healths
                .entry(*provider)
                .or_default()
                .push(Arc::clone(&limits.health));
        }
        healths
    }

    fn export_metrics(&self) {
        for provider in &self.providers {
            self.runtime.metrics.push_provider(provider.name());
        }
        let healths = self.healths();
        observe_u64(&names::PUSH_FAILING, move || {
            let values = healths.iter().map(|(provider, healths)| {
                let failing: u64 = healths.iter().map(|health| health.failing()).sum();
                (failing, vec![attribute(&names::PUSH_PROVIDER, provider.name())])
            });
            values.collect()
        });
    }

    /// Returns a database if this node is to serve its queues now.
    fn served(&self, name: &DatabaseName) -> Option<Database> {
        let databases = &self.runtime.databases;
        let is_served = self.is_enabled()
            && databases.is_open(name)
            && self.runtime.owns(Duty::Push(name))
            && databases.error_at(name).is_none();
        databases.store().database(name).ok().filter(|_| is_served)
    }
}

#[crate::boxed]
async fn try_new_keys(push: &Push) -> Result<(), Report> {
    let apps: Vec<_> = push.apps.all().cloned().collect();
    for app in &apps {
        app.providers.try_new_key().await;
    }
    Ok(())
}

/// Wakes devices until the process ends.
#[crate::boxed]
pub(crate) async fn run(push: &Arc<Push>) {
    if push.providers.is_empty() {
        return std::future::pending().await;
    }
    push.export_metrics();
    let runtime = &push.runtime;
    let keys = Periodic::new(&runtime.health, "push keys", TRIAL_INTERVAL).delayed();
    let healths: Vec<Arc<Health>> = push.healths().into_values().flatten().collect();
    let expire = || healths.iter().for_each(|health| health.expire(Instant::now()));
    let start = |name: &DatabaseName| {
        let mut tasks = vec![checker::run(Arc::clone(push), name.clone())];
        for provider in &push.providers {
            tasks.push(sender::run(Arc::clone(push), name.clone(), *provider));
        }
        tasks
    };
    tokio::select! {
        () = keys.run(|| try_new_keys(push)) => {}
        () = Periodic::new(&runtime.health, "push health", POLL).run_sync(expire) => {}
        () = runtime.databases.spawn_for_each(start) => {}
    }
}
