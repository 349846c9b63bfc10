//! The limits that all accounts of a tenant share on one node: its quotas, and its share of the node.

mod pacer;

use crate::error::{Error, Limit};
use pacer::Pacer;
pub use pacer::Turns;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_catalogue::protocol::{TENANT_NOT_LISTED, TENANT_SESSIONS_USED};
use tim_config::{NodeConfig, TenantQuotas};
use tim_core::conversation::{Operation, RoomOperation};
use tim_core::fairness::Grant;
use tim_core::rate::{Meter, Rate};
use tim_core::tenant::Tenant;
use tim_node_runtime::{Runtime, clock};
use tim_wire::ErrorCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::Instant;

const MESSAGES_KEY: &str = "tenants.list.quotas.messages_per_second";
const SESSIONS_KEY: &str = "tenants.list.quotas.sessions_max";

/// Without tenants, every method returns at once.
#[derive(Debug)]
pub struct TenantLimits {
    runtime: Arc<Runtime>,
    listed: BTreeMap<Tenant, Usage>,
    pacer: Option<Arc<Pacer>>,
}

#[derive(Debug)]
struct Usage {
    quotas: TenantQuotas,
    messages: Mutex<Meter>,
    sessions: Arc<Semaphore>,
}

/// Counts a session against its tenant's quota until it is dropped.
#[derive(Debug)]
pub struct TenantSession {
    /// `None` if fairness is off.
    pub turns: Option<Turns>,
    _permit: Option<OwnedSemaphorePermit>,
}

/// Fails for a domain that `tenants.listed_only` excludes.
pub(crate) fn require_listed(config: &NodeConfig, domain: &str) -> Result<(), Error> {
    if !config.tenants.listed_only || config.tenants.find(domain).is_some() {
        return Ok(());
    }
    let detail = "this cluster does not serve the domain (tenants.listed_only): check the domain, \
        or ask an administrator to add it to tenants.list";
    let code = ErrorCode::PermissionDenied;
    Err(Error::refused(code, &TENANT_NOT_LISTED, detail))
}

/// Returns whether an operation stores a new message.
pub(crate) fn is_message(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::Message
            | Operation::Application
            | Operation::Room(RoomOperation::Message | RoomOperation::Application)
    )
}

impl TenantLimits {
    pub(crate) fn new(runtime: Arc<Runtime>) -> Self {
        let tenants = &runtime.config.tenants;
        let listed = tenants.list.iter().map(|entry| {
            let usage = Usage {
                quotas: entry.quotas,
                messages: Mutex::default(),
                sessions: Arc::new(Semaphore::new(entry.quotas.sessions_max as usize)),
            };
            (Tenant::new(&entry.domain), usage)
        });
        let listed = listed.collect();
        let percent = tenants.slowdown_percent_max;
        let pacer = (tenants.enabled && percent > 0).then(|| Arc::new(Pacer::new(percent)));
        Self {
            runtime,
            listed,
            pacer,
        }
    }

    /// Admits a new session. Returns `None` if tenants are off.
    pub fn open_session(&self, tenant: &Tenant) -> Result<Option<Box<TenantSession>>, Error> {
        if !self.runtime.config.tenants.enabled {
            return Ok(None);
        }
        require_listed(&self.runtime.config, tenant.as_str())?;
        let permit = match self.listed.get(tenant) {
            Some(usage) if usage.quotas.sessions_max > 0 => Some(self.session_permit(usage)?),
            _ => None,
        };
        Ok(Some(Box::new(TenantSession {
            turns: self.pacer.as_ref().map(|pacer| pacer.logged_in(tenant)),
            _permit: permit,
        })))
    }

    fn session_permit(&self, usage: &Usage) -> Result<OwnedSemaphorePermit, Error> {
        Arc::clone(&usage.sessions).try_acquire_owned().map_err(|_| {
            self.runtime.metrics.limit_reached(SESSIONS_KEY);
            let most = usage.quotas.sessions_max;
            let detail = format!("{SESSIONS_KEY} is {most} per node; log in again later");
            Error::refused(ErrorCode::Overload, &TENANT_SESSIONS_USED, detail)
        })
    }

    /// Returns a channel that completes at the turn of a request without a session. Its place is taken until
    /// it expires.
    pub(crate) fn turn(&self, tenant: &Tenant) -> Option<oneshot::Receiver<Grant>> {
        Some(self.pacer.as_ref()?.request(tenant, 1))
    }

    /// Records the latency of a commit that was submitted at `since`.
    pub fn committed(&self, since: Instant) {
        if let Some(pacer) = &self.pacer {
            pacer.committed(since.elapsed());
        }
    }

    /// Counts a message against its tenant's rate limit.
    pub(crate) fn count_message(&self, tenant: &Tenant) -> Result<(), Error> {
        let Some(usage) = self.listed.get(tenant) else {
            return Ok(());
        };
        let key = MESSAGES_KEY;
        let value = usage.quotas.messages_per_second;
        let Some(rate) = Rate::per_second(value) else {
            return Ok(());
        };
        let taken = usage.messages.lock().take(&rate, clock::now());
        taken.map_err(|too_fast| Limit { key, value }.exceeded(too_fast, &self.runtime.metrics))
    }
}
