//! TLS for the client, admin and server API listeners. Each serves a configured certificate, whose files are
//! reloaded while the node runs, or else the node's own.
//!
//! A missing, half-written or expired file leaves the previous certificate in use. Open connections are not
//! affected.

use super::TlsSource;
use crate::clock;
use crate::health::{Component, Effect, HealthRegistry};
use crate::periodic::Periodic;
use crate::supervisor::Supervisor;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_cluster::tls::{ServerCertificate, ServerCertificateError, Trust};
use tim_config::secrets::Outbound;
use tim_config::{CertificateFiles, Listeners};
use tim_telemetry::{Gauge, attribute, gauge, names};
use tokio::sync::watch;

/// Consecutive failed reloads before the failure is reported, while a certificate is loaded. The certificate
/// and the key are not written at the same instant.
const FAILURES_TOLD: u32 = 2;

/// The listener whose missing certificate makes the node not ready.
const CLIENT: &str = "client";

/// The TLS state of all listeners that use TLS. Cheap to clone.
#[derive(Clone)]
pub struct ListenersTls {
    pub client: Option<Arc<ListenerTls>>,
    pub admin: Option<Arc<ListenerTls>>,
    pub server_api: Option<Arc<ListenerTls>>,
}

impl ListenersTls {
    pub fn new(listeners: &Listeners) -> Self {
        let client = &listeners.client;
        let admin = &listeners.admin;
        let server_api = &listeners.server_api;
        let of = |tls: bool, section, files: Option<CertificateFiles<'_>>| {
            tls.then(|| Arc::new(ListenerTls::new(section, files)))
        };
        Self {
            client: of(client.tls, CLIENT, client.certificate()),
            admin: of(admin.tls, "admin", admin.certificate()),
            server_api: of(
                server_api.enabled && server_api.tls,
                "server_api",
                server_api.certificate(),
            ),
        }
    }

    /// Returns the listeners that use TLS.
    pub fn all(&self) -> impl Iterator<Item = &Arc<ListenerTls>> {
        [&self.client, &self.admin, &self.server_api]
            .into_iter()
            .flatten()
    }

    /// Starts serving and reloading certificates. Call it once the node's own certificate is loaded.
    pub fn begin(
        &self,
        trust: &Trust,
        interval: Duration,
        health: &Arc<HealthRegistry>,
        supervisor: &mut Supervisor,
    ) {
        for listener in self.all() {
            // Set only once, because `Trust` reloads its own files.
            let _ = listener.node.set(trust.clone());
            if listener.files.is_some() {
                let following = Arc::clone(listener).follow(trust.clone(), interval, Arc::clone(health));
                supervisor.run("listener certificate", following);
            }
        }
    }
}

/// The TLS state of one listener.
pub struct ListenerTls {
    /// Its section of the configuration, below `listeners`.
    pub section: &'static str,
    /// Paths of the configured certificate and key.
    files: Option<(Outbound, Outbound)>,
    /// The node's own certificate, once it has been read.
    node: OnceLock<Trust>,
    issued: watch::Sender<Option<Issued>>,
    not_after: Gauge,
}

/// The certificate that was loaded from those files.
struct Issued {
    certificate: ServerCertificate,
    config: Arc<rustls::ServerConfig>,
}

impl ListenerTls {
    fn new(section: &'static str, files: Option<CertificateFiles<'_>>) -> Self {
        Self {
            section,
            files: files.map(|files| (files.certificate.clone(), files.key.clone())),
            node: OnceLock::new(),
            issued: watch::Sender::new(None),
            not_after: gauge(&names::CERTIFICATE_NOT_AFTER),
        }
    }

    /// Returns the first name and the expiry, in Unix seconds, of the configured certificate if it is loaded.
    pub fn issued(&self) -> Option<(String, i64)> {
        let issued = self.issued.borrow();
        let certificate = &issued.as_ref()?.certificate;
        Some((certificate.name().to_owned(), certificate.not_after()))
    }

    /// Waits until the configured certificate is loaded. Returns at once if none is configured.
    #[crate::boxed]
    pub async fn is_usable(&self) {
        if self.files.is_some() {
            // Cannot fail: `self` holds the sender.
            let _ = self.issued.subscribe().wait_for(Option::is_some).await;
        }
    }

    /// Reloads the files periodically until the process ends.
    async fn follow(self: Arc<Self>, trust: Trust, interval: Duration, health: Arc<HealthRegistry>) {
        Periodic::new(&health, "listener certificate", interval)
            .run_with(0, |failures, _| {
                Arc::clone(&self).reload(trust.clone(), &health, failures)
            })
            .await;
    }

    #[crate::boxed]
    async fn reload(
        self: Arc<Self>,
        trust: Trust,
        health: &HealthRegistry,
        failures: &mut u32,
    ) -> Result<(), Report> {
        let listener = Arc::clone(&self);
        // Reading may block on an unresponsive disk. An error means that the runtime is shutting down.
        if let Ok(looked) = tokio::task::spawn_blocking(move || listener.look(&trust)).await {
            *failures = if looked.is_ok() { 0 } else { *failures + 1 };
            self.tell(looked, *failures, health);
        }
        Ok(())
    }

    /// Loads the certificate from its files if it has changed and is valid. A node without one tries the
    /// copy.
    fn look(&self, trust: &Trust) -> Result<(), Report> {
        let Some((certificate, key)) = &self.files else {
            return Ok(());
        };
        let loaded = self.load(trust, certificate, key);
        if self.issued.borrow().is_none()
            && let Some((certificate, key)) = certificate.copy().zip(key.copy())
        {
            // The files' error is the one to report.
            drop(self.load(trust, &certificate, &key));
        }
        loaded
    }

    fn load(&self, trust: &Trust, certificate: &Path, key: &Path) -> Result<(), Report> {
        let unusable = |error: ServerCertificateError| Report::new(error.cause(), error.to_string());
        let found = ServerCertificate::load(certificate, key).map_err(unusable)?;
        found.check_time(clock::wall_ms() / 1_000).map_err(unusable)?;
        let known = |issued: &Issued| issued.certificate.is_same(&found);
        if self.issued.borrow().as_ref().is_some_and(known) {
            return Ok(());
        }
        let config = trust
            .server_config_with(&found)
            .map_err(|error| Report::new(&causes::LISTENER_CERTIFICATE_UNUSABLE, error.to_string()))?;
        let purpose = attribute(&names::CERTIFICATE_PURPOSE, self.section);
        self.not_after.record(found.not_after() as f64, &[purpose]);
        tracing::info!(
            listener = self.section,
            not_after_unix_seconds = found.not_after(),
            "listener certificate loaded"
        );
        self.issued.send_replace(Some(Issued {
            certificate: found,
            config: Arc::new(config),
        }));
        Ok(())
    }

    fn tell(&self, looked: Result<(), Report>, failures: u32, health: &HealthRegistry) {
        let place = Component::Certificate(self.section);
        let Err(report) = looked else {
            health.clear(&place);
            return;
        };
        let shows = self.issued.borrow().is_some();
        let (effect, consequence) = match (shows, self.section) {
            (true, _) if failures < FAILURES_TOLD => return,
            (true, _) => (Effect::Told, "the previous certificate stays in use"),
            (false, CLIENT) => (Effect::NotReady, "no clients are accepted until this is fixed"),
            (false, _) => (
                Effect::Told,
                "the node's peer certificate is used until this is fixed",
            ),
        };
        let observed = format!("listeners.{}: {}; {consequence}", self.section, report.observed());
        let report = Report::new(report.cause(), observed);
        if shows {
            health.observe_refusal(place, Some(report));
        } else {
            health.raise(place, effect, report);
        }
    }
}

impl TlsSource for ListenerTls {
    fn server_config(&self) -> Option<Arc<rustls::ServerConfig>> {
        let issued = self
            .issued
            .borrow()
            .as_ref()
            .map(|issued| Arc::clone(&issued.config));
        issued.or_else(|| self.node.get().map(Trust::public_server_config))
    }
}
