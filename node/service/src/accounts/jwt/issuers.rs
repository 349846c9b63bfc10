//! The cluster's issuer and those of its tenants.

use super::{Tokens, verify};
use crate::tenants::settings::PerTenant;
use std::sync::Arc;
use std::time::Duration;
use tim_config::NodeConfig;
use tim_core::tenant::Tenant;
use tim_node_runtime::health::HealthRegistry;
use tim_node_runtime::periodic::Periodic;

const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Each issuer has its own keys, lock and connections, so that its outage affects no other.
#[derive(Debug)]
pub(crate) struct Issuers(PerTenant<Option<Tokens>>);

impl Issuers {
    pub(crate) fn new(config: &NodeConfig, health: &Arc<HealthRegistry>) -> Self {
        let cluster = Tokens::new(&config.accounts.jwt, None, Arc::clone(health));
        Self(PerTenant::new(config, cluster, |tenant, entry| {
            let jwt = entry.jwt.as_ref()?;
            Some(Tokens::new(jwt, Some(tenant.clone()), Arc::clone(health)))
        }))
    }

    fn with_files(&self) -> Vec<&Tokens> {
        self.0
            .all()
            .flatten()
            .filter(|tokens| tokens.has_file())
            .collect()
    }

    pub(crate) fn has_files(&self) -> bool {
        !self.with_files().is_empty()
    }

    /// Reports unusable key files before a login needs them, until the process ends.
    #[crate::boxed]
    pub(crate) async fn check_files(&self, health: &HealthRegistry) {
        let check = || async move {
            for tokens in self.with_files() {
                tokens.check_file().await;
            }
            Ok(())
        };
        Periodic::new(health, "issuer key files", FILE_CHECK_INTERVAL)
            .run(check)
            .await;
    }

    /// Returns the only issuer that may log in to a domain.
    pub(crate) fn of(&self, domain: &str) -> Option<&Tokens> {
        self.0.of(Some(&Tenant::new(domain))).as_ref()
    }

    /// Returns whether `tokens` may log in to a domain.
    pub(crate) fn serves(&self, tokens: &Tokens, domain: &str) -> bool {
        self.of(domain).is_some_and(|own| own.tenant == tokens.tenant)
    }

    /// Returns the issuer that is to verify a token: a tenant's that its `iss` and `aud` name, or else the
    /// cluster's. The login's `domain` decides between several audiences.
    pub(crate) fn for_token(&self, token: &str, domain: &str) -> Option<&Tokens> {
        if self.0.own.is_empty() {
            return self.0.cluster.as_ref();
        }
        let addressee = verify::Addressee::of(token);
        let mut candidates = self.of(domain).into_iter().chain(self.0.all().flatten());
        let named = candidates.find(|tokens| addressee.is(&tokens.config));
        named.or(self.0.cluster.as_ref())
    }
}
