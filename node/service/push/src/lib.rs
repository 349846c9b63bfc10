//! Clients for Web Push, APNs and FCM.
//!
//! A notification only wakes a device: its payload is constant. This crate makes one attempt and classifies
//! the response. The caller stores registrations, schedules retries and limits concurrency.

#![allow(missing_docs, reason = "internal crate")]

mod apns;
mod credentials;
mod fcm;
pub mod guard;
mod http;
mod outcome;
mod web;

pub use credentials::SetupError;
pub use outcome::Outcome;
pub use web::Vapid;

use crate::apns::Apns;
use crate::fcm::Fcm;
use crate::http::Transport;
use crate::web::Web;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use tim_config::reloaded::Reloaded;
use tim_telemetry::{Kind, Span, names};

/// Providers replace an undelivered notification with a newer one that has the same key.
const COLLAPSE_KEY: &str = "wake";
/// How long a provider keeps a notification for an unreachable device.
const TTL_SECONDS: i64 = 86_400;

/// Why a registration is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The provider is unknown or has no credentials.
    #[error("the provider is not configured")]
    NotConfigured,
    /// The address is malformed or forbidden. The reason does not quote it.
    #[error("{0}")]
    Address(String),
}

/// Where the notifications of one service go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    pub url: String,
    /// Whether a connection may only lead to a global address, because a user chose the host.
    pub is_guarded: bool,
}

/// The configured providers, with their connections and cached tokens.
#[derive(Default)]
pub struct Providers {
    web: Option<Web>,
    apns: Option<Apns>,
    fcm: Option<Fcm>,
    key_checks: Vec<(&'static str, Arc<Reloaded<()>>)>,
}

impl Providers {
    /// Reads the credentials. Opens no connection.
    ///
    /// # Errors
    /// A file is unreadable or has the wrong format.
    pub fn new(config: &tim_config::Push) -> Result<Self, SetupError> {
        let mut providers = Self::default();
        if !config.is_enabled() {
            return Ok(providers);
        }
        let transport = Transport::new(config, tim_http::Proxies::from_env())?;
        if config.web.is_enabled() {
            providers.web = Some(Web::new(&config.web, &transport, guard::Resolver::system())?);
            providers.check_key("push.web.key_file", config.web.key_file.to_path_buf());
        }
        if config.apns.is_enabled() {
            providers.apns = Some(Apns::new(&config.apns, &transport)?);
            providers.check_key("push.apns.key_file", config.apns.key_file.to_path_buf());
        }
        if config.fcm.is_enabled() {
            providers.fcm = Some(Fcm::new(&config.fcm, &transport)?);
        }
        Ok(providers)
    }

    fn check_key(&mut self, setting: &'static str, file: PathBuf) {
        let check = move || {
            credentials::p256_key(setting, &file)
                .map(drop)
                .map_err(|error| error.to_string())
        };
        self.key_checks
            .push((setting, Arc::new(Reloaded::new(Some(()), check))));
    }

    /// Returns, by setting, a check that the file of a key that is read only at start is valid.
    #[must_use]
    pub fn key_checks(&self) -> &[(&'static str, Arc<Reloaded<()>>)] {
        &self.key_checks
    }

    /// Returns the configured ones of `web`, `apns` and `fcm`.
    #[must_use]
    pub fn names(&self) -> Vec<&'static str> {
        let names = [
            self.web.as_ref().map(|_| "web"),
            self.apns.as_ref().map(|_| "apns"),
            self.fcm.as_ref().map(|_| "fcm"),
        ];
        names.into_iter().flatten().collect()
    }

    /// Returns the public key that browsers subscribe with, in base64url.
    #[must_use]
    pub fn vapid_key(&self) -> Option<&str> {
        self.web.as_ref().map(Web::public_key)
    }

    /// Returns each provider's name, with its APNs topic or Firebase project after a colon. Two clusters can
    /// wake the same devices if these are equal.
    #[must_use]
    pub fn apps(&self) -> Vec<String> {
        let apps = [
            self.web.as_ref().map(|_| "web".to_owned()),
            self.apns.as_ref().map(|apns| format!("apns:{}", apns.topic())),
            self.fcm.as_ref().map(|fcm| format!("fcm:{}", fcm.project())),
        ];
        apps.into_iter().flatten().collect()
    }

    /// Returns the origin of an allowed Web Push endpoint.
    #[must_use]
    pub fn web_origin(&self, endpoint: &str) -> Option<String> {
        Some(self.web.as_ref()?.target(endpoint).ok()?.origin)
    }

    /// Signs a token with which another cluster can send to a Web Push origin, during the 24 hours before a
    /// Unix time.
    #[must_use]
    pub fn vapid_token(&self, origin: &str, expires_at: i64) -> Option<String> {
        self.web.as_ref()?.token(origin, expires_at).ok()
    }

    /// Returns FCM's key, the only one that is reloaded.
    #[must_use]
    pub fn fcm_key(&self) -> Option<&Arc<Reloaded<Vec<u8>>>> {
        self.fcm.as_ref().map(Fcm::key)
    }

    /// Adopts or refuses a changed FCM key.
    pub async fn try_new_key(&self) {
        if let Some(fcm) = &self.fcm {
            fcm.try_new_key(jiff::Timestamp::now().as_second()).await;
        }
    }

    /// Checks an address without using the network.
    ///
    /// # Errors
    /// The provider is not configured, or the address is malformed or forbidden.
    pub fn validate(&self, provider: &str, address: &str) -> Result<(), Refusal> {
        match (provider, self) {
            ("web", Self { web: Some(web), .. }) => web.target(address).map(drop),
            ("apns", Self { apns: Some(_), .. }) => apns::validate(address),
            ("fcm", Self { fcm: Some(_), .. }) => fcm::validate(address),
            _ => Err(Refusal::NotConfigured),
        }
    }

    /// Returns the entry of `push.web.hosts` or `push.web.exempt_origins` that a Web Push address belongs to,
    /// and otherwise the provider's name. Returns `None` for an address that is not allowed.
    #[must_use]
    pub fn service(&self, provider: &str, address: &str) -> Option<String> {
        match (provider, &self.web) {
            ("web", Some(web)) => web.target(address).ok().map(|target| target.service),
            _ => self
                .validate(provider, address)
                .ok()
                .map(|()| provider.to_owned()),
        }
    }

    /// Returns the destination of `apns`, `fcm` or a Web Push origin, if it is configured and allowed.
    #[must_use]
    pub fn destination(&self, service: &str) -> Option<Destination> {
        let url = match service {
            "apns" => self.apns.as_ref()?.url(),
            "fcm" => self.fcm.as_ref()?.url(),
            origin => return self.web.as_ref()?.destination(origin),
        };
        Some(Destination {
            url: url.to_owned(),
            is_guarded: false,
        })
    }

    /// Sends one notification, after checking the address against the current configuration.
    ///
    /// `registered_at_millis` is the Unix time of the registration's last renewal. `attempt` counts the
    /// earlier failures of this notification and determines the backoff.
    pub async fn send(
        &self,
        provider: &str,
        address: &str,
        registered_at_millis: i64,
        attempt: u32,
    ) -> Outcome {
        self.send_as(None, provider, address, registered_at_millis, attempt)
            .await
    }

    /// As [`Self::send`]. Web Push uses another cluster's credential if one is given.
    pub async fn send_as(
        &self,
        delegated: Option<Vapid<'_>>,
        provider: &str,
        address: &str,
        registered_at_millis: i64,
        attempt: u32,
    ) -> Outcome {
        let mut span = Span::root(&names::PUSH_SEND, Kind::Client);
        let now = jiff::Timestamp::now().as_second();
        let sent = match (provider, self) {
            ("web", Self { web: Some(web), .. }) => web.send(address, delegated, now).await,
            ("apns", Self { apns: Some(apns), .. }) => apns.send(address, registered_at_millis, now).await,
            ("fcm", Self { fcm: Some(fcm), .. }) => fcm.send(address, now).await,
            _ => Err(Refusal::NotConfigured.into()),
        };
        let Err(failure) = sent else {
            return Outcome::Sent;
        };
        let outcome = failure.outcome(attempt);
        span.fail(outcome.label());
        outcome
    }
}

impl fmt::Debug for Providers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Providers").field(&self.names()).finish()
    }
}

#[cfg(test)]
mod tests;
