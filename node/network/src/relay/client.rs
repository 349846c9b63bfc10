//! The side of a relay that has no public port. It joins the relay's connections only to its own border.

use super::{CONTROL, DATA, HEARTBEAT, Reported, SILENCE_MAX, Token, slots};
use crate::Network;
use crate::links::{CONNECT_TIMEOUT, connect_any};
use crate::partners::GRACE;
use futures::FutureExt as _;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tim_catalogue::{Report, node as causes};
use tim_core::backoff::Backoff;
use tim_federation::ClusterId;
use tim_node_runtime::health::Component;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::client::TlsStream;

const BACKOFF: Backoff = Backoff::from_millis(250, 5_000);

impl Network {
    /// Keeps a control connection to a partner's relay. Never returns.
    #[crate::boxed]
    pub(super) async fn use_relay(&self, partner: ClusterId) {
        let reported = Reported::new(self, Component::Relay(partner.to_string()));
        let mut failing_since = Instant::now();
        let mut failures = 0;
        loop {
            let error = match timeout(CONNECT_TIMEOUT, self.connect_relay(partner)).await {
                Ok(Ok((address, control))) => {
                    reported.set(None);
                    self.relay.observe(partner, Some(address));
                    let began = Instant::now();
                    let Err(error) = self.accept_relayed(control).await;
                    self.relay.observe(partner, None);
                    failing_since = Instant::now();
                    failures = if began.elapsed() > BACKOFF.max {
                        0
                    } else {
                        failures
                    };
                    error
                }
                Ok(Err(error)) => error,
                Err(elapsed) => elapsed.into(),
            };
            tracing::debug!(%partner, %error, "no connection to a relay");
            if failing_since.elapsed() >= GRACE {
                let observed = format!("partner {partner}: {error}");
                reported.set(Some(Report::new(&causes::RELAY_UNAVAILABLE, observed)));
            }
            sleep(BACKOFF.delay(failures)).await;
            failures = failures.saturating_add(1);
        }
    }

    #[crate::boxed]
    async fn connect_relay(&self, partner: ClusterId) -> io::Result<(String, TlsStream<TcpStream>)> {
        let standing = self.standing(partner);
        let address = standing.relay();
        let address = address.ok_or_else(|| io::Error::other("it has offered no relay to this cluster"))?;
        let explain =
            |error: io::Error| io::Error::other(format!("cannot use its relay at {address}: {error}"));
        let connect = async {
            let mut stream = connect_any(self.settings().dialable(address).await?).await?;
            stream.set_nodelay(true)?;
            stream.write_all(&CONTROL).await?;
            let (remote, mut stream) = self.identity.connect(partner, stream).await?;
            self.admit(&remote).await.map_err(io::Error::other)?;
            // Only the first heartbeat shows that the relay accepts this cluster.
            stream.read_exact(&mut Token::default()).await?;
            respond(&mut stream).await?;
            Ok(stream)
        };
        Ok((address.to_owned(), connect.await.map_err(explain)?))
    }

    /// Opens a data connection for each token, until the control connection fails.
    async fn accept_relayed(&self, mut control: TlsStream<TcpStream>) -> io::Result<Infallible> {
        let network = self.this.upgrade().ok_or(io::ErrorKind::NotConnected)?;
        let relay = control.get_ref().0.peer_addr()?;
        let slots = slots();
        let mut connections = JoinSet::new();
        loop {
            let mut token = Token::default();
            timeout(SILENCE_MAX, control.read_exact(&mut token)).await??;
            while connections.try_join_next().is_some() {}
            if token == HEARTBEAT {
                timeout(SILENCE_MAX, respond(&mut control)).await??;
            } else if let Ok(slot) = Arc::clone(&slots).try_acquire_owned() {
                let network = Arc::clone(&network);
                let forward = async move {
                    let _slot = slot;
                    match timeout(CONNECT_TIMEOUT, network.open_data(relay, token)).await {
                        Ok(Ok((data, border))) => network.relay.forward(data, border).await,
                        _ => tracing::debug!("cannot accept a relayed connection"),
                    }
                };
                connections.spawn(forward.boxed());
            }
        }
    }

    /// Returns a connection to the relay, and one to this node's border listener.
    async fn open_data(&self, relay: SocketAddr, token: Token) -> io::Result<(TcpStream, TcpStream)> {
        let mut own = self.listening.border;
        if own.ip().is_unspecified() {
            own.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let (mut data, border) = tokio::try_join!(TcpStream::connect(relay), TcpStream::connect(own))?;
        data.set_nodelay(true)?;
        border.set_nodelay(true)?;
        data.write_all(&[DATA.as_slice(), &token].concat()).await?;
        Ok((data, border))
    }
}

async fn respond(control: &mut TlsStream<TcpStream>) -> io::Result<()> {
    control.write_u8(0).await?;
    control.flush().await
}
