//! Keeps one connection to each peer, and sends heartbeats on it.

use super::tls::SERVER_NAME;
use super::{
    BorderLink, CONNECT_TIMEOUT, CONNECTION_WINDOW_BYTES, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT,
    STREAM_WINDOW_BYTES, handshake, mismatch, report,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use socket2::{SockRef, Socket};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::backoff::Backoff;
use tim_core::reachability::{Dependency, Probe};
use tim_node_runtime::datacenters::{Connection, Link, Member, Phase};
use tim_node_runtime::{clock, random};
use tim_proto::border::v1::HeartbeatRequest;
use tim_proto::border::v1::link_client::LinkClient;
use tim_store::migration;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint, Uri};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Used while either end is not active, so that a new deployment starts quickly.
const STARTUP_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// Longer than the keepalive takes, because a heartbeat may queue behind replicated data.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(15);
/// Longest wait for the response headers of any call.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::from_millis(100, 1_000);

/// Closes a connection when dropped, even while other tasks hold its channel.
struct Hangup(Socket);

impl Drop for Hangup {
    fn drop(&mut self) {
        let _ = self.0.shutdown(std::net::Shutdown::Both);
    }
}

impl BorderLink {
    /// Opens a separate connection to a peer, for [`tim_core::reachability`].
    #[crate::boxed]
    pub async fn reach(&self, dependency: &Dependency) -> Probe {
        let mut peers = self.data_centers().peers().into_iter();
        let Some(peer) = peers.find(|peer| Dependency::data_center(peer.number) == *dependency) else {
            return Probe::Unknown;
        };
        let Ok(tls) = Result::clone(&self.tls.load()) else {
            return Probe::Failed;
        };
        Probe::of(connect(&peer.address, tls.client).await.is_ok())
    }

    /// Never returns.
    #[crate::boxed]
    pub(super) async fn stay_connected(&self, peer: Member) {
        let mut failures = 0;
        loop {
            let Err(error) = self.converse(&peer, &mut failures).await;
            if *error.cause() == causes::DATA_CENTER_RETIRED {
                *self.retired_by.lock() = Some((peer.number, error.clone()));
            }
            self.border
                .runtime
                .suspicions
                .raise(Dependency::data_center(peer.number));
            self.data_centers().set_link(peer.number, Link::Down(error));
            let wait_ms = random::jittered_ms(BACKOFF.delay_ms(failures));
            sleep(Duration::from_millis(wait_ms)).await;
            failures = failures.saturating_add(1);
        }
    }

    /// Connects and sends heartbeats until one fails.
    #[crate::boxed]
    async fn converse(&self, peer: &Member, failures: &mut u32) -> Result<Infallible, Report> {
        if peer.address.is_empty() {
            let observed = format!(
                "{} (number {}) is missing from data_center.members",
                peer.name, peer.number.0
            );
            return Err(mismatch(observed).with_remedy("list it again, with retired = true if it is gone"));
        }
        let tls = Result::clone(&self.tls.load())?;
        let connected = timeout(CONNECT_TIMEOUT, connect(&peer.address, tls.client)).await;
        let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let (channel, _hangup) = connected.map_err(|error| explain(peer, &error))?;
        let dependency = Dependency::data_center(peer.number);
        let mut changes = self.data_centers().watch();
        loop {
            let heartbeat = self.exchange_heartbeat(peer, &channel);
            let connection = self
                .border
                .runtime
                .suspicions
                .watch(&dependency, heartbeat, Result::is_err)
                .await?;
            let interval = match (connection.phase, self.data_centers().phase()) {
                (Phase::Active, Phase::Active) => HEARTBEAT_INTERVAL,
                _ => STARTUP_HEARTBEAT_INTERVAL,
            };
            *failures = 0;
            self.retired_by.lock().take_if(|(by, _)| *by == peer.number);
            self.data_centers().set_link(peer.number, Link::Up(connection));
            let _ = timeout(interval, changes.changed()).await;
        }
    }

    #[crate::boxed]
    async fn exchange_heartbeat(&self, peer: &Member, channel: &Channel) -> Result<Connection, Report> {
        let rule = migration::account_rule_check(self.border.runtime.databases.store());
        match self.send_heartbeat(peer, channel, rule).await {
            Err(report) if *report.cause() == causes::DATA_CENTER_ACCOUNT_RULE_DIFFERS => {
                self.adopt_account_rule(peer, channel).await.ok_or(report)
            }
            outcome => outcome,
        }
    }

    /// Introduces this data centre as having the account rule with the keyed hash `rule`.
    #[crate::boxed]
    pub(super) async fn send_heartbeat(
        &self,
        peer: &Member,
        channel: &Channel,
        rule: &[u8],
    ) -> Result<Connection, Report> {
        let topology = self.data_centers().topology();
        let mut own = handshake::introduce(&topology, self.border.runtime.databases.store());
        own.account_rule = rule.to_vec().into();
        let request = HeartbeatRequest {
            caller: Some(own.clone()),
        };
        let mut client = LinkClient::new(channel.clone());
        let sent = Instant::now();
        let sent_ms = clock::wall_ms();
        let reply = timeout(HEARTBEAT_TIMEOUT, client.heartbeat(request)).await;
        let reply = reply.map_err(|_| explain(peer, &io::ErrorKind::TimedOut.into()))?;
        let reply = reply.map_err(|status| report(&peer.name, &status))?.into_inner();
        let round_trip = sent.elapsed();
        let midpoint_ms = sent_ms.saturating_add(i64::try_from(round_trip.as_millis() / 2).unwrap_or(0));

        let server = reply.server.unwrap_or_default();
        if server.number != u32::from(peer.number.0) {
            let address = &peer.address;
            let name = &peer.name;
            return Err(mismatch(format!(
                "{address} is data centre number {}, not {name}",
                server.number
            )));
        }
        let server = handshake::verify(&topology, &own, &server)?;
        let feature_level = handshake::check_level(&peer.name, reply.feature_level)?;
        self.border.runtime.databases.event_clock.observe(reply.unix_ms);
        let accepts_calls = match topology.phase {
            Phase::Inactive => false,
            Phase::Joining => reply.serves_join,
            Phase::Syncing | Phase::Active => server.phase.replicates(),
        };
        Ok(Connection {
            phase: server.phase,
            deployment: server.deployment,
            serves_join: reply.serves_join,
            feature_level,
            clock_offset_ms: reply.unix_ms.saturating_sub(midpoint_ms),
            round_trip,
            channel: accepts_calls.then(|| channel.clone()),
        })
    }
}

/// Opens a channel that never reconnects, because a new connection would lack the handshake.
#[crate::boxed]
async fn connect(address: &str, tls: Arc<ClientConfig>) -> io::Result<(Channel, Hangup)> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let hangup = Hangup(SockRef::from(&stream).try_clone()?);
    let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
    let only = Mutex::new(Some(TlsConnector::from(tls).connect(name, stream).await?));
    let connector = tower::service_fn(move |_: Uri| {
        let stream = only.lock().take().map(TokioIo::new);
        std::future::ready(stream.ok_or_else(|| io::Error::other("the connection was closed")))
    });
    let channel = Endpoint::from_static("http://border")
        .timeout(CALL_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .connect_with_connector(connector)
        .await;
    let channel = channel.map_err(|error| io::Error::other(tim_catalogue::chain(&error)))?;
    Ok((channel, hangup))
}

fn explain(peer: &Member, error: &io::Error) -> Report {
    let name = &peer.name;
    let address = &peer.address;
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => {
            let observed =
                format!("{name} ({address}) presents a certificate that is not derived from the link key");
            Report::new(&causes::WRONG_LINK_KEY, observed)
        }
        _ => Report::new(
            &causes::DATA_CENTER_UNREACHABLE,
            format!("{name} ({address}): {error}"),
        ),
    }
}
