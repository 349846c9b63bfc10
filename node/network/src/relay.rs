//! Relays: a cluster without a public port receives its connections through a partner.
//!
//! The partner listens on one port for it. The cluster keeps an authenticated *control connection* to that
//! port. For each caller, the relay sends a random token on it, the cluster opens a *data connection* with
//! that token, and both copy bytes. The caller's TLS therefore ends at the cluster's own border listener.

mod client;
mod server;

use crate::Network;
use crate::settings::Settings;
use futures::FutureExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_federation::ClusterId;
use tim_node_runtime::health::{Component, Effect};
use tokio::io::{BufReader, copy_buf};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};

/// The first bytes of the two kinds of connection. A caller begins with a TLS record instead.
const CONTROL: [u8; 8] = *b"tim/ctl1";
const DATA: [u8; 8] = *b"tim/dat1";
/// The relay sends this in place of a token when it is idle. The cluster responds to each with one byte.
const HEARTBEAT: Token = [0; 16];
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// A control connection that is silent for this long is dead.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The most connections of one relay.
const CONNECTIONS_MAX: usize = 256;
/// The buffer for each direction of a connection.
const BUFFER_BYTES: usize = 32 << 10;

type Token = [u8; 16];

#[derive(Default)]
pub(crate) struct State {
    /// The relay that this cluster advertises. It stays during an outage, unless another one is connected.
    pub(crate) address: watch::Sender<Option<String>>,
    /// The addresses of the relays with a control connection.
    connected: Mutex<BTreeMap<ClusterId, String>>,
    /// Each forwarded connection holds a clone.
    forwarded: Arc<()>,
}

impl State {
    pub(crate) fn address(&self) -> Option<String> {
        self.address.borrow().clone()
    }

    pub(crate) fn connections(&self) -> u64 {
        Arc::strong_count(&self.forwarded) as u64 - 1
    }

    /// Records the start or the end of a control connection.
    fn observe(&self, partner: ClusterId, address: Option<String>) {
        let mut connected = self.connected.lock();
        connected.remove(&partner);
        connected.extend(address.map(|address| (partner, address)));
        let current = self.address();
        if !connected
            .values()
            .any(|address| Some(address) == current.as_ref())
            && let Some(other) = connected.values().next()
        {
            self.address.send_replace(Some(other.clone()));
        }
    }

    /// Copies in both directions until either ends. A half-open connection would keep its slot for ever.
    async fn forward(&self, mut one: TcpStream, mut other: TcpStream) {
        let _counted = Arc::clone(&self.forwarded);
        let (from_one, mut to_one) = one.split();
        let (from_other, mut to_other) = other.split();
        let mut from_one = BufReader::with_capacity(BUFFER_BYTES, from_one);
        let mut from_other = BufReader::with_capacity(BUFFER_BYTES, from_other);
        tokio::select! {
            _ = copy_buf(&mut from_one, &mut to_other) => {}
            _ = copy_buf(&mut from_other, &mut to_one) => {}
        }
    }
}

/// A problem that is cleared when its task ends, as when another node takes the directory over.
pub(crate) struct Reported<'a> {
    network: &'a Network,
    component: Component,
}

impl<'a> Reported<'a> {
    pub(crate) fn new(network: &'a Network, component: Component) -> Self {
        Self { network, component }
    }

    pub(crate) fn set(&self, report: Option<Report>) {
        let health = &self.network.runtime.health;
        health.observe(self.component.clone(), Effect::Told, report);
    }
}

impl Drop for Reported<'_> {
    fn drop(&mut self) {
        self.set(None);
    }
}

/// This cluster's part in the relay of one partner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Server { port: u16 },
    Client,
}

fn roles(settings: &Settings) -> Vec<(ClusterId, Role)> {
    let permitted = settings.partners.iter().filter(|(id, _)| settings.permits(*id));
    let roles = permitted.filter_map(|(id, partner)| match partner.relay_port {
        0 => partner.use_relay.then_some((*id, Role::Client)),
        port => Some((*id, Role::Server { port })),
    });
    roles.collect()
}

fn slots() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(CONNECTIONS_MAX))
}

impl Network {
    /// Runs the configured relays on the directory node. A change of them closes their connections. Never
    /// returns.
    #[crate::boxed]
    pub(crate) async fn run_relays(&self) {
        let mut settings = self.settings.subscribe();
        loop {
            let current = roles(&settings.borrow_and_update());
            self.relay.connected.lock().clear();
            let relays = current.iter().map(|(partner, role)| match *role {
                Role::Server { port } => self.serve_relay(*partner, port),
                Role::Client => self.use_relay(*partner),
            });
            let run = join_all(relays).then(|_| std::future::pending::<()>());
            tokio::select! {
                () = run => {}
                _ = async { settings.wait_for(|now| roles(now) != current).await.is_ok() } => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertised_relay_changes_only_when_it_fails_and_another_is_connected() {
        let state = State::default();
        for (partner, address, advertised) in [
            (2, Some("two"), "two"),
            (1, Some("one"), "two"),
            (2, None, "one"),
            (2, Some("two"), "one"),
            (2, None, "one"),
            (1, None, "one"),
        ] {
            state.observe(ClusterId([partner; 32]), address.map(str::to_owned));
            assert_eq!(state.address().as_deref(), Some(advertised));
        }
    }
}
