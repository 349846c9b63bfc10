//! The public side of a relay. It never dials: every connection that it joins has come to its port.

use super::{
    CONNECTIONS_MAX, CONTROL, DATA, HEARTBEAT, HEARTBEAT_INTERVAL, Reported, SILENCE_MAX, Token, slots,
};
use crate::Network;
use futures::FutureExt as _;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_federation::ClusterId;
use tim_node_runtime::health::Component;
use tim_node_runtime::{listener, random};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The time for a connection's first bytes, for a handshake, and for the partner's data connection.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);
const BIND_BACKOFF: Duration = Duration::from_secs(2);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

struct Relay {
    network: Arc<Network>,
    partner: ClusterId,
    /// Passes tokens to the newest control connection.
    control: Mutex<Option<mpsc::Sender<Token>>>,
    /// The callers that wait for a data connection.
    waiting: Mutex<HashMap<Token, oneshot::Sender<TcpStream>>>,
    slots: Arc<Semaphore>,
}

impl Network {
    /// Never returns while the node runs.
    #[crate::boxed]
    pub(super) async fn serve_relay(&self, partner: ClusterId, port: u16) {
        let Some(network) = self.this.upgrade() else {
            return;
        };
        let reported = Reported::new(self, Component::Relay(partner.to_string()));
        let address = SocketAddr::new(self.runtime.config.listeners.directory.ip(), port);
        let listener = loop {
            match listener::bind_both_families(address) {
                Ok(listener) => break listener,
                Err(error) => {
                    let observed = format!("cannot listen on {address} for partner {partner}: {error}");
                    reported.set(Some(Report::new(&causes::RELAY_UNAVAILABLE, observed)));
                    sleep(BIND_BACKOFF).await;
                }
            }
        };
        reported.set(None);
        let relay = Relay {
            network,
            partner,
            control: Mutex::default(),
            waiting: Mutex::default(),
            slots: slots(),
        };
        Arc::new(relay).accept_all(listener).await;
    }
}

impl Relay {
    async fn accept_all(self: Arc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            // Callers take at most half, so that the partner's connections always find room.
            let has_room = connections.len() < 2 * CONNECTIONS_MAX;
            tokio::select! {
                Some(_) = connections.join_next() => {}
                accepted = listener.accept(), if has_room => match accepted {
                    Ok((stream, _)) => drop(connections.spawn(Arc::clone(&self).handle(stream).boxed())),
                    Err(_) => sleep(ACCEPT_BACKOFF).await,
                },
            }
        }
    }

    async fn handle(self: Arc<Self>, stream: TcpStream) {
        if let Err(error) = self.dispatch(stream).await {
            tracing::debug!(partner = %self.partner, %error, "a connection to a relay has ended");
        }
    }

    async fn dispatch(&self, mut stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut kind = [0; CONTROL.len()];
        timeout(STEP_TIMEOUT, stream.peek(&mut kind[..1])).await??;
        if kind[0] == TLS_HANDSHAKE {
            return self.forward(stream).await;
        }
        timeout(STEP_TIMEOUT, stream.read_exact(&mut kind)).await??;
        match kind {
            CONTROL => self.control(stream).boxed().await,
            DATA => {
                let mut token = Token::default();
                timeout(STEP_TIMEOUT, stream.read_exact(&mut token)).await??;
                let caller = self.waiting.lock().remove(&token);
                let passed = caller.and_then(|caller| caller.send(stream).ok());
                passed.ok_or_else(|| io::Error::other("no caller waits for the token"))
            }
            _ => Err(io::Error::other("unknown protocol")),
        }
    }

    async fn forward(&self, caller: TcpStream) -> io::Result<()> {
        let _slot = self.slots.try_acquire().map_err(io::Error::other)?;
        let control = self.control.lock().clone();
        let control = control.ok_or_else(|| io::Error::other("the partner is not connected"))?;
        let token = random::bytes();
        let (sender, data) = oneshot::channel();
        self.waiting.lock().insert(token, sender);
        let is_requested = control.try_send(token).is_ok();
        // Otherwise a replaced control connection would last as long as this caller.
        drop(control);
        let data = if is_requested {
            timeout(STEP_TIMEOUT, data).await.ok()
        } else {
            None
        };
        self.waiting.lock().remove(&token);
        let data = data.and_then(Result::ok);
        let data = data.ok_or_else(|| io::Error::other("the partner has not accepted the caller"))?;
        self.network.relay.forward(caller, data).await;
        Ok(())
    }

    async fn control(&self, stream: TcpStream) -> io::Result<()> {
        let network = &self.network;
        let (remote, mut stream) = timeout(STEP_TIMEOUT, network.identity.accept(stream)).await??;
        if remote.cluster != self.partner {
            return Err(io::Error::other("the relay is for another cluster"));
        }
        network.admit(&remote).await.map_err(io::Error::other)?;
        let closed = CancellationToken::new();
        network.track_link(&remote, closed.clone());
        let _closing = closed.clone().drop_guard();
        let (sender, mut tokens) = mpsc::channel(CONNECTIONS_MAX);
        *self.control.lock() = Some(sender);
        let mut token = HEARTBEAT;
        while !closed.is_cancelled() {
            let exchange = async {
                stream.write_all(&token).await?;
                stream.flush().await?;
                if token == HEARTBEAT {
                    stream.read_u8().await?;
                }
                io::Result::Ok(())
            };
            timeout(SILENCE_MAX, exchange).await??;
            token = match timeout(HEARTBEAT_INTERVAL, tokens.recv()).await {
                Ok(Some(token)) => token,
                Ok(None) => break,
                Err(_) => HEARTBEAT,
            };
        }
        Ok(())
    }
}
