//! The logins of guests, who have no account and can only attend the rooms that their JWT names.

use super::jwt::{self, Denied};
use super::requester::Secret;
use super::{Accounts, Requester};
use crate::error::Error;
use std::net::IpAddr;
use tim_core::tenant::Tenant;
use tim_wire::{TimAuth, Token};

/// An accepted guest.
#[derive(Debug)]
pub struct Guest {
    /// The domain of its rooms, and its tenant if tenants are on.
    pub domain: Tenant,
    /// The backend's names for the rooms that it may attend.
    pub(crate) rooms: Vec<String>,
    /// When its token expires, in Unix milliseconds.
    pub ends_ms: i64,
}

/// Returns a login's token if that claims to be a guest's.
pub fn token_of(auth: &TimAuth) -> Option<&str> {
    match &auth.token {
        Some(Token::Text(token)) if jwt::claims_guest(token) => Some(token.as_str()),
        _ => None,
    }
}

/// Verifies a guest's token, without any database. `domain` is the login's, which selects among the audiences
/// of one issuer.
#[crate::boxed]
pub async fn log_in(accounts: &Accounts, token: &str, domain: &str, from: IpAddr) -> Result<Guest, Error> {
    let requester = Requester::client(from);
    let refusal = |denied| accounts.jwt_logins.refusal(denied, requester);
    accounts.limits.check_login_limit(requester, Secret::Token)?;
    let tokens = accounts.issuers.for_token(token, domain);
    let tokens = tokens.ok_or_else(|| refusal(Denied::Wrong))?;
    let claims = tokens.guest(token).await.map_err(refusal)?;
    let domain = claims.domain.unwrap_or_default();
    if !accounts.issuers.serves(tokens, &domain) {
        return Err(refusal(Denied::Claim("its domain has another issuer")));
    }
    Ok(Guest {
        domain: Tenant::new(&domain),
        rooms: claims.rooms,
        ends_ms: claims.ends.saturating_mul(1_000),
    })
}
