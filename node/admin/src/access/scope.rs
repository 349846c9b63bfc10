//! Which confined credentials a route accepts. The router attaches the scope of the route that it has matched
//! to the request.

use axum::http::Method;
use axum::http::request::Parts;

/// Whether a route accepts the token of a tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tenants {
    NoTenants,
    /// The caller confines the references in the request. The handler must filter any other list.
    OwnTenant,
}

/// Which bot credentials of the account in its path a route accepts. An ordinary user's permissions apply on
/// top.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bots {
    NoBots,
    /// Only those of a bot account.
    BotAccounts,
    /// The account may be a person's, so the route must read nothing.
    AnyBot,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scope {
    pub tenants: Tenants,
    pub bots: Bots,
}

impl Scope {
    const CLOSED: Self = Self {
        tenants: Tenants::NoTenants,
        bots: Bots::NoBots,
    };

    /// Returns the scope of a request's route. Axum serves HEAD with the handler of GET, but no route
    /// declares it.
    pub(super) fn of(parts: &Parts) -> Self {
        match parts.extensions.get::<Self>() {
            Some(scope) if parts.method != Method::HEAD => *scope,
            _ => Self::CLOSED,
        }
    }
}
