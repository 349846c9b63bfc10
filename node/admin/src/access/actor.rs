//! The extractor for routes that act as the account in their path.

use super::caller::path_params;
use super::names::ResolvedPath;
use super::{
    Admin, AdminState, Bots, Caller, Confinement, Interface, Needs, Observed, Scope, address, started,
};
use crate::problem::Problem;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use std::net::IpAddr;
use tim_catalogue::{administration as causes, protocol};
use tim_core::id::AccountId;
use tim_node_service::{Error, Principal, Service};

/// In a bot's request, `{account}` may be this instead of its ID.
const OWN_ACCOUNT: &str = "me";

/// An administrator with the role `N` who acts for `{account}`, or that account's bot if the route's
/// [`Scope`] accepts it.
#[derive(Debug)]
pub(crate) struct Actor<N = Admin> {
    /// Audits the call. For a bot it grants nothing, so the route must act only through `principal`.
    pub(crate) caller: Caller<N>,
    pub(crate) principal: Principal,
}

impl<N: Needs> FromRequestParts<AdminState> for Actor<N> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AdminState) -> Result<Self, Problem> {
        let as_given = account_in_path(parts).await;
        let Some(token) = state.access.bot_credential(&parts.headers) else {
            let caller = Caller::<N>::from_request_parts(parts, state).await?;
            // The caller has replaced a name in the path.
            let account = account_in_path(parts).await?;
            let account = account.ok_or_else(|| Problem::field("account", "invalid account ID"))?;
            let principal = caller.confine(Principal::administered(account, None));
            return Ok(Self { caller, principal });
        };
        let service = started(state)?;
        let from = address(parts)?;
        let account = as_given.ok().flatten();
        let principal = admit_bot(&service, (token, from), account, Scope::of(parts).bots).await;
        let principal = principal.inspect_err(|problem| {
            Observed::refused(Interface::Api, &service, (None, from), problem.name())
        })?;
        let tenant = service.access.has_tenants().then(|| principal.tenant().clone());
        if let Some(tenant) = &tenant {
            let confinement = Confinement::new(&service, tenant);
            let mut named = path_params(parts).await.ok_or_else(not_for_bots)?;
            // It is the bot's own, and may be `me`.
            named.retain(|(name, _)| name != "account");
            confinement.check_all(&named).await?;
            parts.extensions.insert(confinement);
        }
        let caller = Caller::bot(service, tenant);
        Ok(Self { caller, principal })
    }
}

/// Returns `{account}`, or `None` if it is no valid ID.
async fn account_in_path(parts: &mut Parts) -> Result<Option<AccountId>, Problem> {
    let params = match parts.extensions.get::<ResolvedPath>().cloned() {
        Some(ResolvedPath(params)) => params,
        None => path_params(parts).await.unwrap_or_default(),
    };
    let Some((_, text)) = params.iter().find(|(key, _)| key == "account") else {
        return Ok(None);
    };
    let text =
        tim_address::to_account(text).map_err(|error| Problem::field("account", &error.to_string()))?;
    Ok(AccountId::new(text).ok())
}

pub(super) fn not_for_bots() -> Problem {
    let observed = "this bot credential is not valid for this route; docs/how-to/bots.md lists its routes";
    Problem::new(StatusCode::FORBIDDEN, &causes::ROLE_TOO_LOW, observed)
}

async fn admit_bot(
    service: &Service,
    (token, from): (&str, IpAddr),
    account: Option<AccountId>,
    accepted: Bots,
) -> Result<Principal, Problem> {
    let bot = service.authenticate_bot(token, from).await;
    let bot = bot.map_err(|error| match error {
        Error::WrongToken => {
            let observed = "the bot credential is invalid, has expired or was revoked";
            Problem::new(StatusCode::UNAUTHORIZED, &causes::NOT_AUTHENTICATED, observed)
        }
        Error::Banned { .. } => Problem::new(
            StatusCode::UNAUTHORIZED,
            &protocol::ACCOUNT_BLOCKED,
            error.to_string(),
        ),
        error => error.into(),
    })?;
    service.count_bot_request(&bot)?;
    let is_own = account.is_some_and(|account| account == bot.account || account.as_str() == OWN_ACCOUNT);
    if !is_own {
        let observed = "a bot credential acts only as its own account";
        return Err(Problem::new(
            StatusCode::FORBIDDEN,
            &causes::ROLE_TOO_LOW,
            observed,
        ));
    }
    match accepted {
        Bots::AnyBot => Ok(bot),
        Bots::BotAccounts if bot.is_bot => Ok(bot),
        Bots::BotAccounts | Bots::NoBots => Err(not_for_bots()),
    }
}
