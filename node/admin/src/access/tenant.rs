//! Confines the `domain` of a request to its caller's tenant. Accounts and rooms are confined in
//! `references.rs`.

use crate::problem::Problem;
use axum::http::StatusCode;
use serde_json::{Map, Value};
use tim_catalogue::administration::OUTSIDE_TENANT;
use tim_core::tenant::Tenant;

/// The query parameter or body field that selects a tenant.
pub(crate) const DOMAIN: &str = "domain";

/// The tenant of a request, which its caller's extractor leaves in the extensions.
#[derive(Debug, Clone)]
pub(crate) struct Confinement(pub(super) Tenant);

impl Confinement {
    /// Refuses another domain. If the request can have a domain, a missing one becomes the tenant's.
    pub(crate) fn apply_to_params(
        &self,
        params: &mut Vec<(String, String)>,
        has_domain: bool,
    ) -> Result<(), Problem> {
        let own = self.0.as_str();
        if params.iter().any(|(name, value)| name == DOMAIN && value != own) {
            return Err(outside(&self.0));
        }
        if has_domain && params.iter().all(|(name, _)| name != DOMAIN) {
            params.push((DOMAIN.to_owned(), own.to_owned()));
        }
        Ok(())
    }

    /// [`Self::apply_to_params`] for the fields of a body.
    pub(crate) fn apply_to_body(
        &self,
        body: &mut Map<String, Value>,
        has_domain: bool,
    ) -> Result<(), Problem> {
        let own = self.0.as_str();
        let given = body.get(DOMAIN).and_then(Value::as_str);
        if given.is_some_and(|given| given != own) {
            return Err(outside(&self.0));
        }
        if has_domain && body.get(DOMAIN).is_none_or(Value::is_null) {
            body.insert(DOMAIN.to_owned(), Value::from(own));
        }
        Ok(())
    }
}

/// The error for a request that names another domain than its token's.
pub(super) fn outside(tenant: &Tenant) -> Problem {
    let observed = format!("domain: this token belongs to the tenant {:?}", tenant.as_str());
    Problem::new(StatusCode::FORBIDDEN, &OUTSIDE_TENANT, observed)
}
