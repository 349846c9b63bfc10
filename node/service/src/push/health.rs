//! Distinguishes a failing push service from failing devices, and reports it.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
use tim_push::Outcome;
use tokio::time::Instant;

/// Users choose their addresses, so a service counts as failing only after failures for this many accounts in
/// a row.
const ACCOUNTS_MIN: usize = 3;
/// Failures expire after this long without another, because a different node may have taken over.
const QUIET: Duration = Duration::from_secs(15 * 60);

/// The health of one provider's services. The configuration bounds their number.
#[derive(Debug)]
pub(super) struct Health {
    registry: Arc<HealthRegistry>,
    /// `None` for the cluster's credentials.
    tenant: Option<Tenant>,
    services: Mutex<BTreeMap<String, Failures>>,
}

/// A service's failures since its last success.
#[derive(Debug)]
struct Failures {
    accounts: BTreeSet<AccountId>,
    latest: Instant,
    is_reported: bool,
}

impl Health {
    pub(super) fn new(registry: Arc<HealthRegistry>, tenant: Option<Tenant>) -> Self {
        let services = Mutex::default();
        Self {
            registry,
            tenant,
            services,
        }
    }

    fn component(&self, service: &str) -> Component {
        Component::Push(service.to_owned()).of(self.tenant.as_ref())
    }

    pub(super) fn record(&self, service: &str, account: &AccountId, outcome: &Outcome, now: Instant) {
        let mut services = self.services.lock();
        let (code, cause) = match outcome {
            Outcome::Sent => {
                if services.remove(service).is_some() {
                    self.registry.clear(&self.component(service));
                }
                return;
            }
            Outcome::Gone => return,
            Outcome::Retry { cause, .. } => (&causes::PUSH_FAILS, cause),
            Outcome::Rejected { cause } | Outcome::Denied { cause } => (&causes::PUSH_REJECTED, cause),
        };
        let failures = services.entry(service.to_owned()).or_insert_with(|| Failures {
            accounts: BTreeSet::new(),
            latest: now,
            is_reported: false,
        });
        failures.latest = now;
        if failures.accounts.len() < ACCOUNTS_MIN {
            failures.accounts.insert(account.clone());
        }
        // Other causes vary from request to request, and the health registry would log each change.
        let is_denied = matches!(outcome, Outcome::Denied { .. });
        if is_denied || (!failures.is_reported && failures.accounts.len() == ACCOUNTS_MIN) {
            failures.is_reported = true;
            let report = Report::new(code, format!("push service {service}: {cause}"));
            self.registry.raise(self.component(service), Effect::Told, report);
        }
    }

    pub(super) fn expire(&self, now: Instant) {
        let mut services = self.services.lock();
        for (service, _) in services.extract_if(.., |_, failures| now - failures.latest >= QUIET) {
            self.registry.clear(&self.component(&service));
        }
    }

    /// The number of services that are reported.
    pub(super) fn failing(&self) -> u64 {
        self.services
            .lock()
            .values()
            .map(|failures| u64::from(failures.is_reported))
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_is_failing_after_denial_or_several_accounts_until_success_or_expiry() {
        let registry = Arc::new(HealthRegistry::default());
        let health = Health::new(Arc::clone(&registry), None);
        let now = Instant::now();
        let cause = || "returned 403".to_owned();
        let rejected = Outcome::Rejected { cause: cause() };
        let denied = Outcome::Denied { cause: cause() };
        for (step, (service, account, outcome, failing)) in [
            ("a", "alice", &rejected, 0),
            ("a", "alice", &rejected, 0),
            ("a", "bob", &rejected, 0),
            ("a", "dave", &Outcome::Gone, 0),
            ("b", "dave", &Outcome::Sent, 0),
            ("a", "carol", &rejected, 1),
            ("b", "alice", &denied, 2),
            ("a", "dave", &Outcome::Sent, 1),
            ("a", "carol", &rejected, 1),
        ]
        .into_iter()
        .enumerate()
        {
            health.record(service, &AccountId::new(account).unwrap(), outcome, now);
            assert_eq!(
                (health.failing(), registry.reports().len() as u64),
                (failing, failing),
                "step {step}"
            );
        }
        health.expire(now + QUIET / 2);
        assert!(health.failing() == 1 && registry.is_ready());
        health.expire(now + QUIET);
        assert!(health.failing() == 0 && registry.reports().is_empty());
    }
}
