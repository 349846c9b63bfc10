//! An address's standby at a partner cluster.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tim_e2ee::network::StandbyLogin;
use tokio::sync::watch;

use crate::outbox::Outbox;
use crate::{Address, Server};

/// Shared by the clients of one [`AddressLogin`](crate::network::AddressLogin).
#[derive(Default)]
pub(crate) struct Partner {
    /// Notified when the home reports that the standby has changed.
    pub(crate) changes: Arc<tokio::sync::Notify>,
    target: Mutex<Option<Target>>,
    /// Whether the latest login was at the standby. Each login marks it as changed.
    pub(crate) is_in_use: watch::Sender<bool>,
    /// The number of logins so far.
    pub(crate) logins: AtomicU64,
    pub(crate) outbox: Outbox,
}

#[derive(Clone)]
pub(crate) struct Target {
    /// It has one address.
    pub(crate) server: Arc<Server>,
    pub(crate) credential: String,
}

impl Partner {
    pub(crate) fn target(&self) -> Option<Target> {
        lock(&self.target).clone()
    }

    pub(crate) fn has_target(&self) -> bool {
        lock(&self.target).is_some()
    }

    /// Sets the standby, which gets the timeouts of `first`. If that has TLS, a plain URL is not used.
    pub(crate) fn set(
        &self,
        login: Option<&StandbyLogin>,
        first: &Server,
        tls: Option<&Arc<rustls::ClientConfig>>,
    ) {
        let tls = tls.or(first.tls.as_ref());
        let needs_tls = first.addresses.iter().any(Address::tls);
        *lock(&self.target) = login.and_then(|login| {
            let address: Address = login.url.parse().ok()?;
            let is_usable = if address.tls() { tls.is_some() } else { !needs_tls };
            let server = Server {
                addresses: vec![address],
                tls: tls.cloned(),
                ..first.clone()
            };
            is_usable.then(|| Target {
                server: Arc::new(server),
                credential: login.credential.clone(),
            })
        });
    }

    pub(crate) fn logged_in(&self, is_at_standby: bool) {
        self.logins.fetch_add(1, Ordering::SeqCst);
        self.is_in_use.send_replace(is_at_standby);
    }
}

impl std::fmt::Debug for Partner {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Partner").finish_non_exhaustive()
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partner(first: &str, standby: &str) -> Partner {
        let partner = Partner::default();
        let login = StandbyLogin::new(standby.to_owned(), String::new());
        partner.set(Some(&login), &first.parse().unwrap(), None);
        partner
    }

    #[test]
    fn failover_never_drops_tls() {
        assert!(partner("ws://a:1", "ws://b:1").has_target());
        assert!(!partner("wss://a:1", "ws://b:1").has_target());
        assert!(!partner("ws://a:1", "https://b:1").has_target());
    }

    #[test]
    fn standby_with_tls_is_verified_like_the_first_host_unless_it_has_its_own_trust() {
        let trust = || {
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let builder = rustls::ClientConfig::builder_with_provider(provider);
            let builder = builder.with_safe_default_protocol_versions().unwrap();
            let roots = rustls::RootCertStore::empty();
            Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
        };
        let of_first = trust();
        let own = trust();
        let mut first: Server = "wss://a:1".parse().unwrap();
        first.tls = Some(Arc::clone(&of_first));
        let login = StandbyLogin::new("wss://b:1".to_owned(), String::new());
        for (given, expected) in [(None, &of_first), (Some(&own), &own)] {
            let partner = Partner::default();
            partner.set(Some(&login), &first, given);
            let target = partner.target().unwrap();
            assert!(Arc::ptr_eq(target.server.tls.as_ref().unwrap(), expected));
        }
    }
}
