//! An address's standby at a partner cluster: where to log in, and what to repeat there.

use std::collections::VecDeque;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tim_e2ee::network::StandbyLogin;
use tim_wire::TimMessage;
use tim_wire::complete::TimRequest;
use tokio::sync::watch;

use crate::{Address, Server};

/// The journal keeps the latest writes within these limits.
const JOURNAL_MAX: usize = 200;
const JOURNAL_BYTES_MAX: usize = 1 << 20;

/// Shared by the clients of one [`AddressLogin`](crate::network::AddressLogin).
#[derive(Default)]
pub(crate) struct Partner {
    /// Notified when the home reports that the standby has changed.
    pub(crate) changes: Arc<tokio::sync::Notify>,
    target: Mutex<Option<Target>>,
    journal: Mutex<VecDeque<Write>>,
    /// Whether the latest login was at the standby. Each login marks it as changed.
    pub(crate) is_in_use: watch::Sender<bool>,
    /// How often the standby has lacked confirmed messages. It is added to the server's rewind epoch.
    pub(crate) losses: AtomicI64,
    /// Held while the journal is repeated.
    pub(crate) restoring: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
pub(crate) struct Target {
    /// It has one address.
    pub(crate) server: Arc<Server>,
    pub(crate) credential: String,
}

/// A write that the first host has confirmed, but may not have passed on.
#[derive(Debug, Clone)]
pub(crate) enum Write {
    Grants(Box<TimRequest>),
    Message { message: Box<TimMessage>, mid: i64 },
}

impl Write {
    fn bytes(&self) -> usize {
        match self {
            Self::Grants(request) => request.boxes.iter().flatten().map(|one| one.data.len()).sum(),
            Self::Message { message, .. } => message.data_binary.as_ref().map_or(0, bytes::Bytes::len),
        }
    }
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

    /// Whether writes go to the first host, and a standby could lack them.
    pub(crate) fn is_recording(&self) -> bool {
        !*self.is_in_use.borrow() && self.has_target()
    }

    pub(crate) fn record(&self, write: Write) {
        if !self.is_recording() {
            return;
        }
        let mut journal = lock(&self.journal);
        journal.push_back(write);
        let mut bytes: usize = journal.iter().map(Write::bytes).sum();
        while journal.len() > JOURNAL_MAX || bytes > JOURNAL_BYTES_MAX {
            bytes -= journal.pop_front().map_or(bytes, |oldest| oldest.bytes());
        }
    }

    /// Keeps a message that its sender has revoked from being restored.
    pub(crate) fn forget(&self, revoked: i64) {
        lock(&self.journal).retain(|write| !matches!(write, Write::Message { mid, .. } if *mid == revoked));
    }

    pub(crate) fn writes(&self) -> Vec<Write> {
        lock(&self.journal).iter().cloned().collect()
    }

    pub(crate) fn clear(&self) {
        lock(&self.journal).clear();
    }
}

impl std::fmt::Debug for Partner {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Partner").finish_non_exhaustive()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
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
    fn journal_keeps_the_latest_writes_that_are_not_revoked() {
        let partner = partner("ws://a:1", "ws://b:1");
        let record = |mid, bytes| {
            let message = Box::new(TimMessage {
                data_binary: Some(vec![0; bytes].into()),
                ..TimMessage::default()
            });
            partner.record(Write::Message { message, mid });
        };
        (0..300).for_each(|mid| record(mid, 1));
        partner.forget(150);
        assert!(matches!(
            partner.writes()[..],
            [Write::Message { mid: 100, .. }, ..]
        ));
        assert_eq!(partner.writes().len(), JOURNAL_MAX - 1);
        record(300, JOURNAL_BYTES_MAX - 1);
        assert_eq!(partner.writes().len(), 2);
    }
}
