//! The permissions of the calling token, from which the console derives its pages and buttons.

use super::OrProblem;
use super::route::{PREFIX, Route};
use crate::access::{Caller, Read, Tenants};
use crate::problem::Problem;
use axum::{Extension, Json};
use serde::Serialize;
use std::sync::Arc;
use tim_config::Role;
use utoipa::ToSchema;

/// The access of every route.
#[derive(Debug, Clone)]
pub(super) struct Policy(Arc<[(String, Role, Tenants)]>);

impl Policy {
    pub(super) fn of(routes: &[Route]) -> Self {
        let rules = routes.iter().map(|route| {
            let name = format!("{} {}", route.method, route.path.trim_start_matches(PREFIX));
            (name, route.role, route.scope.tenants)
        });
        Self(rules.collect())
    }

    fn open_to(&self, role: Role, is_confined: bool) -> Vec<String> {
        let rules = self.0.iter();
        let open = rules.filter(|(_, needed, tenants)| {
            role >= *needed && (!is_confined || *tenants != Tenants::NoTenants)
        });
        open.map(|(name, ..)| name.clone()).collect()
    }
}

/// A token and its permissions.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct TokenPermissions {
    /// Its name in the audit log.
    name: String,
    /// `read`, `operate` or `admin`.
    role: &'static str,
    /// The domain that it is confined to, or null.
    tenant: Option<String>,
    /// The value of `tenants.enabled`.
    tenants_enabled: bool,
    /// The routes below `/api/v1` that accept it, such as `PUT /accounts/{account}/block`. Some parameters
    /// need a higher role.
    routes: Vec<String>,
}

/// Describes the calling token.
#[utoipa::path(get, path = "/api/v1/permissions", tag = "cluster", operation_id = "getPermissions",
    responses((status = 200, description = "The token's role, tenant and routes.", body = TokenPermissions), OrProblem))]
pub(super) async fn of_token(
    caller: Caller<Read>,
    Extension(policy): Extension<Policy>,
) -> Result<Json<TokenPermissions>, Problem> {
    let permissions = TokenPermissions {
        name: caller.name().to_owned(),
        role: caller.role().as_str(),
        tenant: caller.tenant().map(|tenant| tenant.as_str().to_owned()),
        tenants_enabled: caller.service.access.has_tenants(),
        routes: policy.open_to(caller.role(), caller.tenant().is_some()),
    };
    Ok(Json(
        caller.read("get_permissions", async { Ok(permissions) }).await?,
    ))
}
