//! Confines a request to a tenant. The extractors pass every path parameter, query parameter and body field
//! through here, by its name, before a handler sees it.

use crate::problem::Problem;
use axum::http::StatusCode;
use serde_json::{Map, Value};
use std::sync::Arc;
use tim_catalogue::administration::OUTSIDE_TENANT;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_node_service::messenger::Chat;
use tim_node_service::{Error, Service, tim};

/// The names that hold accounts, rooms and the domain. A test requires a decision about every other name.
pub const ACCOUNTS: &[&str] = &["account", "peer", "toPeer", "founder", "managers", "by", "owner"];
pub const ROOMS: &[&str] = &["room", "toRoom"];
pub const DOMAIN: &str = "domain";

/// The tenant of a request, which its caller's extractor leaves in the extensions.
#[derive(Debug, Clone)]
pub(crate) struct Confinement {
    service: Arc<Service>,
    tenant: Tenant,
}

impl Confinement {
    pub(super) fn new(service: &Arc<Service>, tenant: &Tenant) -> Self {
        Self {
            service: Arc::clone(service),
            tenant: tenant.clone(),
        }
    }

    /// Checks query parameters. If the request can have a domain, a missing one becomes the tenant's.
    #[crate::boxed]
    pub(crate) async fn apply_to_params(
        &self,
        params: &mut Vec<(String, String)>,
        has_domain: bool,
    ) -> Result<(), Problem> {
        if has_domain && params.iter().all(|(name, _)| name != DOMAIN) {
            params.push((DOMAIN.to_owned(), self.tenant.as_str().to_owned()));
        }
        self.check_all(params).await
    }

    /// [`Self::apply_to_params`] for the fields of a body.
    #[crate::boxed]
    pub(crate) async fn apply_to_body(
        &self,
        body: &mut Map<String, Value>,
        has_domain: bool,
    ) -> Result<(), Problem> {
        if has_domain && body.get(DOMAIN).is_none_or(Value::is_null) {
            body.insert(DOMAIN.to_owned(), Value::from(self.tenant.as_str()));
        }
        let texts = texts_of(body);
        self.check_all(&texts).await
    }

    #[crate::boxed]
    pub(super) async fn check_all(&self, values: &[(String, String)]) -> Result<(), Problem> {
        for (name, text) in values {
            if name == DOMAIN && text != self.tenant.as_str() {
                return Err(outside(&self.tenant));
            }
            if let Some(named) = self.parse(name, text)
                && !self.service.access.is_within(&self.tenant, &named).await?
            {
                return Err(match named {
                    Chat::Peer(_) => Problem::no_such_account(),
                    Chat::Room(_) => Problem::no_such_room(),
                });
            }
        }
        Ok(())
    }

    /// Returns `None` for a malformed ID too, which the handler reports.
    fn parse(&self, name: &str, text: &str) -> Option<Chat> {
        if ACCOUNTS.contains(&name) {
            let text = tim_address::to_account(text).ok()?;
            return AccountId::new(text).ok().map(Chat::Peer);
        }
        let text = ROOMS.contains(&name).then_some(text)?;
        tim::room(&self.service.runtime.ids, Some(text), name, Error::Invalid)
            .ok()
            .map(Chat::Room)
    }
}

/// The error for a request that names another domain than its token's.
pub(super) fn outside(tenant: &Tenant) -> Problem {
    let observed = format!("domain: this token belongs to the tenant {:?}", tenant.as_str());
    Problem::new(StatusCode::FORBIDDEN, &OUTSIDE_TENANT, observed)
}

/// Returns each string of a body and of its arrays, with the name of its field.
fn texts_of(body: &Map<String, Value>) -> Vec<(String, String)> {
    let mut texts = Vec::new();
    for (name, value) in body {
        let values = value
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice);
        let strings = values.iter().filter_map(Value::as_str);
        texts.extend(strings.map(|text| (name.clone(), text.to_owned())));
    }
    texts
}
