//! The login callback: an HTTP endpoint that may reject logins.
//!
//! It receives every name and password, whether for a login or for a login token, and every JWT. It is not
//! called for the cluster's own login tokens, which were checked when they were issued.

use super::Requester;
use super::jwt::Identity;
use super::requester::{LoginLimits, Secret};
use crate::error::Error;
use crate::outgoing::Outgoing;
use hyper::Request;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::{LoginCallback, shown_address};
use tim_node_runtime::health::requests::Callee;
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
use tim_wire::{Encoding, TimAuth, WireStruct};
use tokio::sync::Semaphore;

/// First byte of a response that accepts the login.
const ACCEPTED: u8 = 1;
/// HTTP statuses that reject the login regardless of the body.
const NO: [u16; 2] = [401, 403];
/// Maximum response size. Only the first byte is used.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The client of the login callback.
pub(super) struct Endpoint {
    url: String,
    outgoing: Outgoing,
    places: Semaphore,
    health: Arc<HealthRegistry>,
}

impl std::fmt::Debug for Endpoint {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let shown = shown_address(&self.url);
        formatter
            .debug_struct("Endpoint")
            .field("url", &shown)
            .finish_non_exhaustive()
    }
}

impl Endpoint {
    /// Returns `None` if no callback is configured.
    pub(super) fn new(config: &LoginCallback, health: Arc<HealthRegistry>) -> Option<Self> {
        (!config.url.is_empty()).then(|| Self {
            url: config.url.clone(),
            outgoing: Outgoing::new(Duration::from_millis(config.timeout_millis)),
            places: Semaphore::new(config.requests_max as usize),
            health,
        })
    }

    /// Returns whether the endpoint accepts the login. Fails if it does not respond, or too many calls are
    /// pending.
    async fn ask(&self, auth: &TimAuth) -> Result<bool, Error> {
        let place = self.places.try_acquire();
        let _place = place.map_err(|_| {
            Error::overloaded("too many pending login callbacks (accounts.callback.requests_max)")
        })?;
        let call = self
            .health
            .begin_call(Callee::Service(&causes::LOGIN_CALLBACK_FAILS));
        let answer = self.answer(auth).await;
        call.end(answer.is_ok());
        match answer {
            Ok(answer) => {
                self.health.clear(&Component::LoginCallback);
                Ok(answer == Some(ACCEPTED))
            }
            Err(reason) => {
                let observed = format!("{} (accounts.callback.url): {reason}", shown_address(&self.url));
                let report = Report::new(&causes::LOGIN_CALLBACK_FAILS, observed);
                self.health.raise(Component::LoginCallback, Effect::Told, report);
                Err(Error::Unavailable(
                    &causes::LOGIN_CALLBACK_FAILS,
                    "the login callback is unavailable".to_owned(),
                ))
            }
        }
    }

    /// Returns the first byte of the response, or `None` for an empty body or a rejecting status.
    async fn answer(&self, auth: &TimAuth) -> Result<Option<u8>, String> {
        let request = Request::post(&self.url)
            .header("content-type", "application/json")
            .body(auth.encode_payload(Encoding::Json));
        let request = request.map_err(|error| format!("cannot build the request: {error}"))?;
        let answer = self.outgoing.send(request).await?;
        if NO.contains(&answer.status().as_u16()) {
            return Ok(None);
        }
        let body = self.outgoing.content(answer, RESPONSE_BYTES_MAX).await?;
        Ok(body.first().copied())
    }
}

/// Asks the login callback, and counts its refusals.
#[derive(Debug)]
pub(super) struct Callback {
    pub(super) limits: Arc<LoginLimits>,
    /// Present if a login callback is configured.
    pub(super) endpoint: Option<Endpoint>,
}

impl Callback {
    pub(super) fn is_configured(&self) -> bool {
        self.endpoint.is_some()
    }

    /// Whether the callback, if there is one, approves a name and password. A token in the request is
    /// unverified, so it is left out: the callback may rely on any token that it receives.
    pub(super) async fn agrees(&self, auth: &TimAuth, requester: Requester) -> Result<bool, Error> {
        let shown = || TimAuth {
            token: None,
            ..auth.clone()
        };
        self.ask_callback(shown, requester, Secret::Password).await
    }

    /// Like [`Self::agrees`], for a verified JWT. Its claims replace the name and domain that the
    /// client gave.
    pub(super) async fn agrees_to_jwt(
        &self,
        (auth, identity): (&TimAuth, &Identity),
        requester: Requester,
    ) -> Result<bool, Error> {
        let shown = || TimAuth {
            name: Some(identity.name.clone()),
            domain: identity.domain.clone().or_else(|| auth.domain.clone()),
            ..auth.clone()
        };
        self.ask_callback(shown, requester, Secret::Token).await
    }

    /// A refusal counts as a failed login.
    async fn ask_callback(
        &self,
        shown: impl FnOnce() -> TimAuth + Send,
        requester: Requester,
        secret: Secret,
    ) -> Result<bool, Error> {
        let Some(endpoint) = &self.endpoint else {
            return Ok(true);
        };
        self.limits.check_login_limit(requester, secret)?;
        let agrees = Box::pin(async move { endpoint.ask(&shown()).await }).await?;
        if !agrees {
            self.limits.count_failed_login(requester, secret);
        }
        Ok(agrees)
    }
}
