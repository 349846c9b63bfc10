//! Finds the settings in `[[tenants.list]]` that apply to an account.

use crate::principal::Principal;
use std::collections::BTreeMap;
use tim_catalogue::Report;
use tim_config::{NodeConfig, TenantSettings};
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_node_runtime::Runtime;

/// The cluster's instance of a component, and those of the tenants that have their own.
#[derive(Debug)]
pub(crate) struct PerTenant<T> {
    pub(crate) cluster: T,
    pub(crate) own: BTreeMap<Tenant, T>,
}

impl<T> PerTenant<T> {
    /// `make` returns `None` for a tenant that uses the cluster's instance.
    pub(crate) fn new(
        config: &NodeConfig,
        cluster: T,
        mut make: impl FnMut(&Tenant, &TenantSettings) -> Option<T>,
    ) -> Self {
        let own = config.tenants.list.iter().filter_map(|entry| {
            let tenant = Tenant::new(&entry.domain);
            let own = make(&tenant, entry)?;
            Some((tenant, own))
        });
        let own = own.collect();
        Self { cluster, own }
    }

    pub(crate) fn of(&self, tenant: Option<&Tenant>) -> &T {
        let own = tenant.and_then(|tenant| self.own.get(tenant));
        own.unwrap_or(&self.cluster)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &T> {
        std::iter::once(&self.cluster).chain(self.own.values())
    }
}

/// Returns `None` if tenants are off, or if the account belongs to none.
pub(crate) async fn tenant_of(runtime: &Runtime, account: &AccountId) -> Result<Option<Tenant>, Report> {
    if runtime.config.tenants.enabled && !account.is_reserved() {
        runtime.tenant_of(account).await
    } else {
        Ok(None)
    }
}

/// Like [`tenant_of`], without a lookup for a session.
pub(crate) async fn tenant_for(runtime: &Runtime, principal: &Principal) -> Result<Option<Tenant>, Report> {
    match principal.session {
        Some(_) => Ok(runtime.config.tenants.enabled.then(|| principal.tenant().clone())),
        None => tenant_of(runtime, &principal.account).await,
    }
}

/// Returns the entry of an account's tenant.
pub(crate) async fn settings_of<'a>(
    runtime: &'a Runtime,
    account: &AccountId,
) -> Result<Option<&'a TenantSettings>, Report> {
    let tenants = &runtime.config.tenants;
    if tenants.list.is_empty() {
        return Ok(None);
    }
    let tenant = tenant_of(runtime, account).await?;
    Ok(tenant.and_then(|tenant| tenants.find(tenant.as_str())))
}
