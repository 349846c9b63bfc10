//! The extractors for routes that act as the account in their path.

use super::caller::path_params;
use super::{
    AccountRef, Admin, AdminState, Bots, Caller, Confinement, Interface, Needs, Observed, Scope, address,
    started,
};
use crate::operations;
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

/// An [`Actor`] and the `{peer}` in its path. They are extracted together so that two names cost one query.
#[derive(Debug)]
pub(crate) struct ActorWithPeer<N = Admin> {
    pub(crate) actor: Actor<N>,
    pub(crate) peer: AccountId,
}

impl<N: Needs> FromRequestParts<AdminState> for Actor<N> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AdminState) -> Result<Self, Problem> {
        if let Some(bot) = Self::bot(parts, state).await? {
            return Ok(bot);
        }
        let caller = Caller::<N>::from_request_parts(parts, state).await?;
        let account = in_path(parts, "account").await?;
        let account = caller.account("account", &account).await?;
        Ok(Self::administrator(caller, account))
    }
}

impl<N: Needs> FromRequestParts<AdminState> for ActorWithPeer<N> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AdminState) -> Result<Self, Problem> {
        if let Some(actor) = Actor::<N>::bot(parts, state).await? {
            let peer = in_path(parts, "peer").await?;
            let peer = actor.caller.account("peer", &peer).await?;
            return Ok(Self { actor, peer });
        }
        let caller = Caller::<N>::from_request_parts(parts, state).await?;
        let account = in_path(parts, "account").await?;
        let peer = in_path(parts, "peer").await?;
        let (account, peer) = caller.account_and_peer(&account, &peer).await?;
        let actor = Actor::administrator(caller, account);
        Ok(Self { actor, peer })
    }
}

impl<N> Actor<N> {
    fn administrator(caller: Caller<N>, account: AccountId) -> Self {
        let principal = caller.confine(Principal::administered(account, None));
        Self { caller, principal }
    }

    /// Returns `None` if the request has no bot credential.
    async fn bot(parts: &mut Parts, state: &AdminState) -> Result<Option<Self>, Problem> {
        let account = in_path(parts, "account").await;
        let Some(token) = state.access.bot_credential(&parts.headers) else {
            return Ok(None);
        };
        let service = started(state)?;
        let from = address(parts)?;
        // It needs no confinement, because it is only compared with the bot's own ID.
        let account = account.and_then(|AccountRef(text)| operations::account("account", &text));
        let principal = admit_bot(&service, (token, from), account.ok(), Scope::of(parts).bots).await;
        let principal = principal.inspect_err(|problem| {
            Observed::refused(Interface::Api, &service, (None, from), problem.name())
        })?;
        let tenant = service.access.has_tenants().then(|| principal.tenant().clone());
        if let Some(tenant) = &tenant {
            parts.extensions.insert(Confinement(tenant.clone()));
        }
        let caller = Caller::bot(service, tenant);
        Ok(Some(Self { caller, principal }))
    }
}

/// Returns the path parameter `key`. It fails if the path is not UTF-8.
async fn in_path(parts: &mut Parts, key: &str) -> Result<AccountRef, Problem> {
    let params = path_params(parts).await.unwrap_or_default();
    match params.into_iter().find(|(name, _)| name == key) {
        Some((_, text)) => Ok(AccountRef(text)),
        None => Err(Problem::field(key, "invalid account ID")),
    }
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
