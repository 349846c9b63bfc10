//! Runs the directory on the directory node, and keeps it in line with the configuration and with DNS.

use super::{Key, version_of};
use crate::Network;
use crate::settings::{Settings, resolve};
use futures::FutureExt as _;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::FederationAdvertise;
use tim_core::backoff::Backoff;
use tim_directory::{Access, Config, Directory, Limits, Mode, Multiaddr};
use tim_federation::{ClusterId, Ed25519};
use tim_node_runtime::health::{Component, Effect};
use tokio::time::{Instant, sleep};

const RESTART_BACKOFF: Duration = Duration::from_secs(2);
/// Names are resolved again, and the peers stored, at least this often.
const INTERVAL: Duration = Duration::from_secs(30);
/// The backoff while the directory has no peer or a problem is reported.
const BACKOFF: Backoff = Backoff::from_millis(250, 5_000);
/// A longer wait for the first peer is reported.
const JOIN_EXPECTED: Duration = Duration::from_secs(10);

/// The configuration that was last applied to a running directory.
struct Applied {
    started: Instant,
    /// The resolved addresses that it advertises.
    addresses: Vec<SocketAddr>,
    settings: Arc<Settings>,
    /// The source of the published cluster record.
    signed: Option<FederationAdvertise>,
    /// The signing key whose certificate and record are published, and that record's version.
    signing_key: Option<(ClusterId, u64)>,
    stored_peers: Vec<String>,
}

impl Network {
    /// Runs the directory, restarting it after failures, until another node is elected.
    pub(super) async fn serve_directory(&self) {
        let run = async {
            while self.is_elected() {
                if let Err(report) = self.run_directory().boxed().await {
                    self.runtime
                        .health
                        .raise(Component::Federation, Effect::Told, report);
                    sleep(RESTART_BACKOFF).await;
                }
            }
        };
        self.directory.is_serving.store(true, Ordering::Relaxed);
        tokio::select! {
            () = run => {}
            () = self.count_hosted() => {}
            () = self.run_relays() => {}
            () = self.check_reachability() => {}
        }
        self.directory.is_serving.store(false, Ordering::Relaxed);
        self.runtime.health.clear(&Component::Federation);
        let mut figures = self.figures.lock();
        figures.hosted = 0;
        figures.scanned = None;
    }

    /// Returns the address to listen on. Only the first-choice node has checked its port at startup, so a
    /// standby checks it here.
    fn directory_listener(&self) -> Result<SocketAddr, Report> {
        if let Some(checked) = self.listening.directory {
            return Ok(checked);
        }
        // libp2p binds with `SO_REUSEPORT`, which would hide that another directory has the port.
        let configured = self.runtime.config.listeners.directory;
        let bound = std::net::TcpListener::bind(configured).and_then(|listener| listener.local_addr());
        bound.map_err(|error| unavailable(&format_args!("cannot listen on {configured}: {error}")))
    }

    /// Runs the directory until it must stop or restart: another node is elected, it fails, or the advertised
    /// addresses change.
    async fn run_directory(&self) -> Result<(), Report> {
        let listen = self.directory_listener()?;
        let applied = Applied {
            started: Instant::now(),
            settings: self.settings(),
            addresses: self.directory_addresses(listen).await.unwrap_or_default(),
            signed: None,
            signing_key: None,
            stored_peers: self.runtime.databases.directory_peers().boxed().await?,
        };
        let directory = Directory::start(self.directory_config(listen, &applied));
        let directory = directory.map_err(|error| unavailable(&error))?;
        self.figures.lock().scanned = Some(0);
        self.directory.running.send_replace(Some(directory.clone()));
        let outcome = tokio::select! {
            outcome = self.maintain(&directory, listen, applied).boxed() => outcome,
            () = self.until_elected_is(false) => Ok(()),
        };
        self.directory.running.send_replace(None);
        directory.stop().await;
        outcome
    }

    fn directory_config(&self, listen: SocketAddr, applied: &Applied) -> Config {
        let name = self.name().to_owned();
        let settings = self.settings.subscribe();
        let validator = move |key: &[u8], value: &[u8]| {
            let network = tim_federation::Network {
                name: &name,
                verifier: &Ed25519,
            };
            version_of(network, key, value)
        };
        let filter = move |address| settings.borrow().scope(address);
        let keypair = self.identity.directory_key.clone();
        let budget = self.runtime.descriptors.border;
        let server = Mode::Server {
            listen: multiaddr(listen),
            advertise: applied.addresses.iter().copied().map(multiaddr).collect(),
        };
        Config {
            mode: if applied.settings.uses_relay() {
                Mode::Client
            } else {
                server
            },
            known_peers: applied
                .stored_peers
                .iter()
                .filter_map(|peer| peer.parse().ok())
                .collect(),
            access: access(&applied.settings),
            limits: Limits {
                inbound_connections: budget.directory_inbound as usize,
                inbound_connections_per_subnet: budget.directory_inbound.div_ceil(8) as usize,
                outbound_connections: budget.directory_outbound as usize,
                ..Limits::default()
            },
            ..Config::new(self.name(), keypair, Arc::new(validator), Arc::new(filter))
        }
    }

    /// Resolves the advertised address, because the directory exchanges only IP addresses.
    async fn directory_addresses(&self, listen: SocketAddr) -> Result<Vec<SocketAddr>, Report> {
        if self.settings().uses_relay() {
            return Ok(vec![listen]);
        }
        let address = self.advertised("directory", &self.settings().advertise.directory, listen)?;
        resolve(&address).await.map_err(|error| {
            Report::new(
                &causes::CLUSTER_NOT_ADVERTISED,
                format!("cannot resolve {address}: {error}"),
            )
        })
    }

    async fn maintain(
        &self,
        directory: &Directory,
        listen: SocketAddr,
        mut applied: Applied,
    ) -> Result<(), Report> {
        let mut settings = self.settings.subscribe();
        let mut relay = self.relay.address.subscribe();
        let mut status = directory.status();
        let mut rounds = 0;
        loop {
            let current = Arc::clone(&settings.borrow_and_update());
            let seen = status.borrow_and_update().clone();
            if seen.is_listener_closed {
                return Err(unavailable(&format_args!("the listener on {listen} has closed")));
            }
            if current.uses_relay() != applied.settings.uses_relay() {
                return Ok(());
            }
            relay.mark_unchanged();
            if current != applied.settings {
                directory
                    .set_access(access(&current))
                    .await
                    .map_err(|error| unavailable(&error))?;
                applied.settings = Arc::clone(&current);
                rounds = 0;
            }
            let addresses = self.directory_addresses(listen).await;
            // A name with several addresses may return some of them each time.
            if addresses
                .as_ref()
                .is_ok_and(|now| now.iter().all(|one| !applied.addresses.contains(one)))
            {
                return Ok(());
            }
            let signed = self.publish_own_record(directory, listen, &mut applied).await;
            let (bootstrap, unusable) = resolve_bootstrap(&current).await;
            directory
                .set_bootstrap(bootstrap)
                .await
                .map_err(|error| unavailable(&error))?;
            self.store_peers(directory, &mut applied).await;

            let is_alone = seen.peers == 0 && !current.bootstrap.is_empty();
            let is_late = is_alone && applied.started.elapsed() >= JOIN_EXPECTED;
            let no_peers =
                is_late.then(|| unusable.unwrap_or_else(|| "no bootstrap peer responds".to_owned()));
            let no_peers = no_peers.map(|observed| Report::new(&causes::DIRECTORY_WITHOUT_PEERS, observed));
            let problem = signed.err().or(addresses.err()).or(no_peers);
            let wait = if is_alone || problem.is_some() {
                BACKOFF.delay(rounds)
            } else {
                INTERVAL
            };
            rounds = rounds.saturating_add(1);
            self.runtime
                .health
                .observe(Component::Federation, Effect::Told, problem);

            sleep(BACKOFF.min).await;
            let has_changed = |now: &tim_directory::Status| now.peers != seen.peers || now.is_listener_closed;
            tokio::select! {
                _ = settings.changed() => {}
                _ = relay.changed() => {}
                _ = async { status.wait_for(has_changed).await.is_ok() } => {}
                () = sleep(wait.saturating_sub(BACKOFF.min)) => {}
            }
        }
    }

    /// Publishes this cluster's record. It signs a new version after every start, so that one from before a
    /// restore cannot take precedence. It also does so if another node has stored one, during a takeover or a
    /// network partition.
    async fn publish_own_record(
        &self,
        directory: &Directory,
        listen: SocketAddr,
        applied: &mut Applied,
    ) -> Result<(), Report> {
        let stored = self.runtime.databases.peer(&self.id()).boxed().await;
        let is_replaced = stored.is_ok_and(|row| row.record != self.own_record());
        let advertise = self.advertise();
        if is_replaced || applied.signed.as_ref() != Some(&advertise) {
            let record = self.sign_own_record(listen).await?;
            let key = Key::Cluster(self.id()).encode();
            let queued = directory.republish(&key, record.bytes().to_vec()).await;
            queued.map_err(|error| unavailable(&error))?;
            applied.signed = Some(advertise);
        }
        self.publish_signing_key(directory, applied).await;
        Ok(())
    }

    /// Publishes the certificate of a rotated key and the record that it has signed, ahead of the hosted
    /// addresses.
    async fn publish_signing_key(&self, directory: &Directory, applied: &mut Applied) {
        let Some((signing_key, own)) = self.identity.signing_key().zip(self.own_record()) else {
            return;
        };
        let key = signing_key.certificate.key();
        let certificate = signing_key.certificate.record();
        match applied.signing_key.replace((key, own.version)) {
            Some(published) if published == (key, own.version) => return,
            // The only error is that the directory has stopped.
            Some((old, _)) if old != key => drop(directory.unpublish(&Key::Cluster(old).encode()).await),
            _ => {}
        }
        for (key, value) in [
            (Key::Address(certificate.address), certificate.bytes().clone()),
            (Key::Cluster(key), self.identity.record_of(&signing_key)),
        ] {
            // It is retried after a failure, and counted as unpublished.
            let directory = directory.clone();
            tokio::spawn(async move { drop(directory.publish(&key.encode(), value.to_vec()).await) }.boxed());
        }
    }

    /// Stores the routing table for the next start. A failure is retried in the next round.
    async fn store_peers(&self, directory: &Directory, applied: &mut Applied) {
        let peers = directory.known_peers().await.unwrap_or_default();
        let mut peers: Vec<String> = peers.iter().map(ToString::to_string).collect();
        peers.sort_unstable();
        if !peers.is_empty()
            && peers != applied.stored_peers
            && self
                .runtime
                .databases
                .put_directory_peers(&peers)
                .boxed()
                .await
                .is_ok()
        {
            tracing::debug!(count = peers.len(), "stored the directory's peers");
            applied.stored_peers = peers;
        }
    }
}

/// Returns the addresses that may be dialled, and the first reason why an entry has none.
async fn resolve_bootstrap(settings: &Settings) -> (Vec<Multiaddr>, Option<String>) {
    let mut lookups = Vec::new();
    for (_, address) in &settings.bootstrap {
        lookups.push(settings.dialable(address));
    }
    let results = futures::future::join_all(lookups).await;
    let mut usable = Vec::new();
    let mut unusable = None;
    for ((cluster, address), result) in settings.bootstrap.iter().zip(results) {
        match result {
            Ok(found) => {
                let with_id = |at| {
                    format!("{}/p2p/{cluster}", multiaddr(at))
                        .parse::<Multiaddr>()
                        .ok()
                };
                usable.extend(found.into_iter().filter_map(with_id));
            }
            Err(error) => {
                unusable.get_or_insert(format!("bootstrap peer {address}: {error}"));
            }
        }
    }
    (usable, unusable)
}

fn multiaddr(address: SocketAddr) -> Multiaddr {
    Multiaddr::from(address.ip()).with(tim_directory::Protocol::Tcp(address.port()))
}

fn access(settings: &Settings) -> Access {
    let peers = |clusters: &BTreeSet<ClusterId>| {
        clusters
            .iter()
            .filter_map(|id| id.to_string().parse().ok())
            .collect()
    };
    Access {
        allow: peers(&settings.allow),
        deny: peers(&settings.deny),
    }
}

fn unavailable(error: &dyn std::fmt::Display) -> Report {
    Report::new(&causes::DIRECTORY_UNAVAILABLE, error.to_string())
}
