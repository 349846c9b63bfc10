//! Listening sockets for HTTP and WebSocket, with TLS if configured.
//!
//! A plain HTTP request to a TLS port gets an HTTP error that explains the mistake, instead of a closed
//! socket.

mod admission;
mod body;
mod certificate;
mod flow;
mod output;
mod parts;
mod proxies;
mod read_ahead;

pub use admission::{Admission, Constraint, EvictionSignal, Permit, UnauthenticatedPermit};
pub use body::read_body;
pub use certificate::{ListenerTls, ListenersTls};
pub use flow::Flow;
pub use output::Output;
pub use proxies::Proxies;

use crate::metrics::Metrics;
use crate::supervisor::Stop;
use anyhow::Context as _;
use axum::Router;
use flow::Watched;
use futures::FutureExt;
use futures::future::BoxFuture;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::ListenerName;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

/// How long the headers of a request and a TLS handshake may take.
const HEADER_LIMIT: Duration = Duration::from_secs(10);
/// HTTP/1 buffer per connection before the upgrade. This is hyper's minimum.
const HTTP_BUFFER_BYTES: usize = 8 * 1_024;
/// The kernel accepts more data for a client only while less than this is unsent. The rest waits in the node,
/// where it is counted, and progress on a slow connection shows quickly. Set only on Linux.
#[cfg(target_os = "linux")]
const UNSENT_BYTES: u32 = 16 << 10;
/// First byte of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 0x16;
/// Backoff after `accept` fails for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// A client's socket, with or without TLS.
pub type ClientStream = Watched<Either<TcpStream, Box<TlsStream<TcpStream>>>>;

#[derive(Debug)]
pub struct BoundListener {
    listener: TcpListener,
    /// The bound address, with the actual port if the configured one was 0.
    pub address: SocketAddr,
}

impl BoundListener {
    /// Returns the next connection, with `TCP_NODELAY` set. Retries after errors.
    #[crate::boxed]
    pub async fn accept(&self) -> (TcpStream, SocketAddr) {
        loop {
            match self.listener.accept().await {
                Ok((socket, remote)) => {
                    // Otherwise each small frame waits for the client's delayed ACK.
                    let _ = socket.set_nodelay(true);
                    #[cfg(target_os = "linux")]
                    let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES);
                    // A dual-stack listener reports IPv4 clients as ::ffff:a.b.c.d.
                    return (socket, SocketAddr::new(remote.ip().to_canonical(), remote.port()));
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }
}

/// Binds a listener.
///
/// # Errors
/// TIM-N101, which names the process that holds the port if the system reveals it.
#[crate::boxed]
pub async fn bind(purpose: &str, address: SocketAddr) -> anyhow::Result<BoundListener> {
    let listener = TcpListener::bind(address)
        .await
        .map_err(|error| bind_error(purpose, address, &error))?;
    let address = listener.local_addr().context("read the address of a listener")?;
    Ok(BoundListener { listener, address })
}

/// Binds a listener that also accepts IPv4 if its address is `[::]`, whatever the system's default is.
pub fn bind_both_families(address: SocketAddr) -> std::io::Result<TcpListener> {
    const BACKLOG: u32 = 1_024;
    let socket = if address.is_ipv6() {
        let socket = tokio::net::TcpSocket::new_v6()?;
        socket2::SockRef::from(&socket).set_only_v6(false)?;
        socket
    } else {
        tokio::net::TcpSocket::new_v4()?
    };
    socket.set_reuseaddr(cfg!(unix))?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Converts a bind error into a report for the user.
pub fn bind_error(purpose: &str, address: SocketAddr, error: &std::io::Error) -> Report {
    if error.kind() == std::io::ErrorKind::AddrInUse {
        let holder = tim_config::port_holder::describe(address.port());
        return Report::new(
            &causes::ADDRESS_IN_USE,
            format!("port {} ({purpose}) is used by {holder}", address.port()),
        );
    }
    Report::new(
        &causes::ADDRESS_NOT_USABLE,
        format!("cannot listen on {address} ({purpose}): {error}"),
    )
}

/// A listener's proxy, TLS and admission settings.
#[derive(Clone)]
pub struct ListenerOptions {
    /// The proxies that may report client addresses.
    pub proxies: Arc<Proxies>,
    /// `None` for a plain listener.
    pub tls: Option<Arc<dyn TlsSource>>,
    pub name: ListenerName,
    pub admission: Arc<Admission>,
    pub metrics: Arc<Metrics>,
}

impl ListenerOptions {
    /// Returns a permit for a new socket, or `None` at the limit if no connection can be evicted.
    async fn place(&self) -> Option<UnauthenticatedPermit> {
        self.admission.grace().await;
        let admitted = self.admission.admit();
        match (
            self.name,
            admitted.as_ref().map(|admitted| admitted.another_yields),
        ) {
            (_, Some(false)) => {}
            (ListenerName::Admin, _) => self.metrics.limit_reached("admin_sockets"),
            (_, Some(true)) => self.metrics.strangers_yielded.add(1, &[]),
            (_, None) => self.metrics.limit_reached("limits.unauthenticated_max"),
        }
        admitted.map(|admitted| admitted.place)
    }
}

/// Describes an accepted connection to the routes.
#[derive(Debug, Clone)]
pub struct Arrival {
    /// The client's address: the socket's peer, or the address that a trusted proxy reports.
    pub remote: SocketAddr,
    peer_is_loopback: bool,
    pub flow: Arc<Flow>,
    place: Arc<Mutex<Option<UnauthenticatedPermit>>>,
}

impl Arrival {
    /// Whether the client runs on this machine. A loopback address that a proxy on another machine reports
    /// does not count.
    pub fn is_local(&self) -> bool {
        self.peer_is_loopback && self.remote.ip().to_canonical().is_loopback()
    }

    /// Takes the socket's permit, for a connection that outlives HTTP. Otherwise it is released when the
    /// socket closes.
    pub fn take_place(&self) -> Option<UnauthenticatedPermit> {
        self.place.lock().take()
    }

    /// Returns a guard that exempts the socket from eviction.
    pub fn busy(&self) -> Busy<'_> {
        self.set_busy(true);
        Busy(self)
    }

    fn set_busy(&self, busy: bool) {
        if let Some(place) = self.place.lock().as_mut() {
            place.set_busy(busy);
        }
    }

    /// Ready once the connection is evicted, unless it has been upgraded.
    fn poll_yields(&self, context: &Context<'_>) -> Poll<()> {
        let place = self.place.lock();
        place
            .as_ref()
            .map_or(Poll::Pending, |place| place.poll_yields(context))
    }
}

/// Exempts a connection from eviction while its request is processed.
pub struct Busy<'a>(&'a Arrival);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.set_busy(false);
    }
}

/// Accepts and serves until the process stops.
#[crate::boxed]
pub async fn serve(bound: BoundListener, router: Router, door: ListenerOptions, mut stop: Stop) {
    loop {
        // The permit comes first, so that the sockets never outnumber the listener's budget.
        let next = async { (door.admission.socket().await, bound.accept().await) };
        let (socket_permit, (socket, remote)) = tokio::select! {
            () = stop.stopped() => return,
            accepted = next => accepted,
        };
        let Some((socket_permit, place)) = socket_permit.zip(door.place().await) else {
            turn_away(&socket, &door);
            continue;
        };
        let arrival = Arrival {
            remote,
            peer_is_loopback: remote.ip().to_canonical().is_loopback(),
            flow: Arc::new(Flow::holding(socket_permit)),
            place: Arc::new(Mutex::new(Some(place))),
        };
        let served = Box::pin(connection(socket, arrival.clone(), router.clone(), door.clone()));
        tokio::spawn(until_it_yields(arrival, served));
    }
}

/// Serves one socket: the PROXY header, then TLS, then HTTP.
async fn connection(mut socket: TcpStream, mut arrival: Arrival, router: Router, door: ListenerOptions) {
    let Some(source) = door.proxies.source(&mut socket, arrival.remote).await else {
        return;
    };
    arrival.remote = source;
    let stream = match door.tls {
        None => Either::Left(socket),
        Some(tls) => match tokio::time::timeout(HEADER_LIMIT, handshake(socket, tls)).await {
            Ok(Some(stream)) => Either::Right(stream),
            _ => return,
        },
    };
    http(stream, arrival, router, door.proxies).await;
}

/// Provides the current TLS configuration, which changes with the certificates.
pub trait TlsSource: Send + Sync + 'static {
    /// Returns the configuration for a new connection, or `None` while there is no certificate.
    fn server_config(&self) -> Option<Arc<rustls::ServerConfig>>;
}

/// Rejects a connection with one non-blocking write, so that an unauthenticated client cannot make the node
/// wait.
fn turn_away(socket: &TcpStream, door: &ListenerOptions) {
    if door.tls.is_some() {
        return;
    }
    let full = Report::new(
        &causes::OVERLOADED,
        "too many logins and registrations in progress on this node (limits.unauthenticated_max)",
    );
    let body = format!(
        "{}\n",
        full.with_remedy("retry shortly, or connect to another node")
    );
    let answer = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    // The client may have disconnected. Tokio's `try_write` sends nothing until it has seen the socket become
    // writable.
    let _ = socket2::SockRef::from(socket).send(answer.as_bytes());
}

/// Serves a socket until it ends or is evicted. Eviction closes it at once, so that open sockets never
/// outnumber permits.
///
/// The future is boxed: because of a task's alignment, the system allocator does not reuse the memory of a
/// large finished task for the next one, so each session would leave a hole.
async fn until_it_yields(arrival: Arrival, mut served: BoxFuture<'static, ()>) {
    poll_fn(|context| match served.as_mut().poll(context) {
        Poll::Ready(()) => Poll::Ready(()),
        // Checked last, so that a response that has just become ready is still written.
        Poll::Pending => arrival.poll_yields(context),
    })
    .await;
}

#[crate::boxed]
async fn handshake(socket: TcpStream, tls: Arc<dyn TlsSource>) -> Option<Box<TlsStream<TcpStream>>> {
    let mut first = [0_u8];
    match socket.peek(&mut first).await {
        Ok(1..) if first[0] != TLS_HANDSHAKE => {
            plain_http_on_tls(socket).await;
            None
        }
        Ok(1..) => {
            let accepted = TlsAcceptor::from(tls.server_config()?).accept(socket).await;
            accepted.ok().map(Box::new)
        }
        _ => None,
    }
}

async fn plain_http_on_tls(mut socket: TcpStream) {
    const BODY: &str = "This port speaks TLS: use https:// or wss://, not http:// or ws://.\n";
    let answer = format!(
        "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{BODY}",
        BODY.len()
    );
    // The client may have disconnected.
    let _ = socket.write_all(answer.as_bytes()).await;
    let _ = socket.shutdown().await;
}

/// Serves HTTP on a stream until it ends or is upgraded.
fn http(
    stream: Either<TcpStream, Box<TlsStream<TcpStream>>>,
    arrival: Arrival,
    router: Router,
    proxies: Arc<Proxies>,
) -> BoxFuture<'static, ()> {
    let routes = TowerToHyperService::new(router);
    let stream: ClientStream = Watched::new(stream, Arc::clone(&arrival.flow));
    let service = service_fn(move |mut request: Request<Incoming>| {
        // A proxy may send the requests of several clients over one connection.
        let mut arrival = arrival.clone();
        arrival
            .remote
            .set_ip(proxies.client(arrival.remote.ip(), request.headers()));
        request.extensions_mut().insert(arrival);
        routes.call(request)
    });
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_LIMIT)
        .max_buf_size(HTTP_BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    Box::pin(served.map(|ended| {
        if let Err(error) = ended {
            tracing::debug!(%error, "a connection ended badly");
        }
    }))
}
