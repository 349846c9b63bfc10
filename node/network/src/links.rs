//! Outbound links. They open on demand and close when idle.

use crate::network::cache;
use crate::refresh::Job;
use crate::{Error, LinkStream, Network, WINDOW_BYTES};
use futures::FutureExt as _;
use hyper_util::rt::TokioIo;
use lru::LruCache;
use parking_lot::Mutex;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tim_core::backoff::Backoff;
use tim_core::reachability::Probe;
use tim_federation::ClusterId;
use tim_node_runtime::periodic::Periodic;
use tim_proto::federation::v1::HelloRequest;
use tim_proto::federation::v1::records_client::RecordsClient;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint, Uri};

/// The timeout for DNS, TCP, TLS and `Hello` together.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between dials of a name's addresses.
const DIAL_STAGGER: Duration = Duration::from_millis(250);
/// The longest wait for the response headers of any call.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// A ping may queue behind a window of data that the peer reads at its lowest byte quota.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const BACKOFF: Backoff = Backoff::from_millis(250, 5_000);
/// The largest response of `Records` has three records.
const RECORDS_REPLY_BYTES_MAX: usize = 8 << 10;

pub(crate) struct Link {
    pub(crate) channel: Channel,
    closed: CancellationToken,
}

#[derive(Default)]
enum State {
    #[default]
    Closed,
    Open {
        link: Link,
        used: Instant,
    },
    Failed {
        error: Error,
        at: Instant,
        retries: u32,
    },
}

#[derive(Default)]
struct Slot {
    state: Mutex<State>,
    dialling: tokio::sync::Mutex<()>,
}

impl Slot {
    /// Returns the open channel or the recent failure, or `None` if the cluster must be dialled.
    fn current(&self) -> Option<Result<Channel, Error>> {
        match &mut *self.state.lock() {
            State::Open { link, used } if !link.closed.is_cancelled() => {
                *used = Instant::now();
                Some(Ok(link.channel.clone()))
            }
            State::Failed { error, at, retries } if at.elapsed() < BACKOFF.delay(*retries) => {
                Some(Err(error.clone()))
            }
            _ => None,
        }
    }

    fn finish(&self, result: Result<Link, Error>) -> Result<Channel, Error> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let outcome = result
            .as_ref()
            .map(|link| link.channel.clone())
            .map_err(Error::clone);
        let retries = match &*state {
            State::Failed { retries, .. } => retries.saturating_add(1),
            _ => 0,
        };
        *state = match result {
            Ok(link) => State::Open { link, used: now },
            Err(error) => State::Failed {
                error,
                at: now,
                retries,
            },
        };
        outcome
    }
}

pub(crate) struct Links(Mutex<LruCache<ClusterId, Arc<Slot>>>);

impl Links {
    pub(crate) fn new(capacity: usize) -> Self {
        Self(cache(capacity))
    }

    fn slot(&self, cluster: ClusterId) -> Option<Arc<Slot>> {
        self.0.lock().peek(&cluster).cloned()
    }

    /// Returns the channel of an open link.
    pub(crate) fn open(&self, cluster: ClusterId) -> Option<Channel> {
        self.slot(cluster)?.current()?.ok()
    }

    /// Ends the backoff of a cluster, so that the next call dials it.
    pub(crate) fn clear_failure(&self, cluster: ClusterId) {
        if let Some(slot) = self.slot(cluster) {
            let mut state = slot.state.lock();
            if matches!(*state, State::Failed { .. }) {
                *state = State::Closed;
            }
        }
    }

    pub(crate) fn count_open(&self) -> usize {
        let is_open = |slot: &Slot| matches!(&*slot.state.lock(), State::Open { link, .. } if !link.closed.is_cancelled());
        self.0.lock().iter().filter(|(_, slot)| is_open(slot)).count()
    }
}

impl Network {
    /// Returns a channel to a cluster, and dials it if necessary. The channel never reconnects, so request
    /// one for each call.
    #[crate::boxed]
    pub async fn channel(&self, cluster: ClusterId) -> Result<Channel, Error> {
        self.check_dial(cluster)?;
        let slot = Arc::clone(self.links.0.lock().get_or_insert(cluster, Arc::default));
        if let Some(current) = slot.current() {
            return current;
        }
        let network = self.this.upgrade().ok_or(Error::Inactive)?;
        // A task of its own, so that the result is kept when the caller's deadline is shorter than the dial.
        let attempt = async move {
            let _turn = slot.dialling.lock().await;
            match slot.current() {
                Some(current) => current,
                None => slot.finish(network.open_link(cluster).await),
            }
        };
        tokio::spawn(attempt.boxed())
            .await
            .unwrap_or(Err(Error::Inactive))
    }

    /// Whether [`Self::channel`] would fail at once.
    pub fn is_unreachable(&self, cluster: ClusterId) -> bool {
        let has_failed = |slot: Arc<Slot>| match &*slot.state.lock() {
            State::Failed { at, retries, .. } => at.elapsed() < BACKOFF.delay(*retries),
            _ => false,
        };
        !self.permits(cluster) || self.links.slot(cluster).is_some_and(has_failed)
    }

    /// Opens a TCP connection to a cluster, for [`tim_core::reachability`]. A handshake could evict one of
    /// our links there.
    #[crate::boxed]
    pub async fn reach(&self, cluster: &str) -> Probe {
        let Some(cluster) = cluster
            .parse()
            .ok()
            .filter(|cluster| self.check_dial(*cluster).is_ok())
        else {
            return Probe::Unknown;
        };
        let Ok(record) = self.cluster(cluster).await else {
            return Probe::Unknown;
        };
        match self.settings().dialable(&record.border).await {
            Ok(addresses) => Probe::of(connect_any(addresses).await.is_ok()),
            Err(_) => Probe::Failed,
        }
    }

    fn check_dial(&self, cluster: ClusterId) -> Result<(), Error> {
        if !self.is_active() {
            return Err(Error::Inactive);
        }
        self.permits(cluster).then_some(()).ok_or(Error::Denied(cluster))
    }

    async fn open_link(&self, cluster: ClusterId) -> Result<Link, Error> {
        let settings = self.settings();
        if let Some(partner) = settings
            .partner(cluster)
            .filter(|partner| !partner.border.is_empty())
        {
            return self.dial(cluster, &partner.border).await;
        }
        let record = self.cluster(cluster).await?;
        let link = self.dial(cluster, &record.border).await;
        if link.is_err() {
            self.refreshes.after_failure(Job::FindCluster(cluster));
        }
        link
    }

    /// Opens a link outside the pool.
    pub(crate) async fn dial(&self, cluster: ClusterId, address: &str) -> Result<Link, Error> {
        self.check_dial(cluster)?;
        let connected = timeout(CONNECT_TIMEOUT, self.connect(cluster, address).boxed()).await;
        connected.map_err(io::Error::from).flatten().map_err(|error| {
            tracing::debug!(%cluster, ?address, %error, "cannot connect to a cluster");
            self.figures.lock().failed_dials += 1;
            Error::unreachable(cluster, error)
        })
    }

    async fn connect(&self, cluster: ClusterId, address: &str) -> io::Result<Link> {
        let stream = connect_any(self.settings().dialable(address).await?).await?;
        stream.set_nodelay(true)?;
        let (remote, stream) = self.identity.connect(cluster, stream).await?;
        self.admit(&remote).await.map_err(io::Error::other)?;
        let closed = CancellationToken::new();
        let channel = open_channel(LinkStream::outbound(self, &remote, stream, closed.clone())).await?;
        // TLS 1.3 finishes before the server has checked the caller, so only a response shows that it accepts
        // the link.
        let request = HelloRequest {
            cluster_record: self.own_record_bytes(),
            unix_ms: tim_node_runtime::clock::wall_ms(),
        };
        let reply = records(channel.clone()).hello(request).await;
        let reply = reply
            .map_err(|_| io::Error::other("it closed the connection; it may deny this cluster or its key"))?;
        self.runtime
            .databases
            .event_clock
            .observe(reply.get_ref().unix_ms);
        if let Err(error) = self
            .learn_cluster(cluster, &reply.into_inner().cluster_record)
            .await
        {
            tracing::debug!(%cluster, %error, "cannot use a cluster's record");
        }
        Ok(Link { channel, closed })
    }

    /// Drops idle links. Each connection closes once its calls have finished.
    #[crate::boxed]
    pub(crate) async fn close_idle_links(&self) {
        let close = || {
            for (_, slot) in self.links.0.lock().iter() {
                let mut state = slot.state.lock();
                if matches!(&*state, State::Open { used, .. } if used.elapsed() >= IDLE_TIMEOUT) {
                    *state = State::Closed;
                }
            }
        };
        Periodic::new(&self.runtime.health, "federation links", IDLE_TIMEOUT / 4)
            .run_sync(close)
            .await;
    }
}

pub(crate) fn records(channel: Channel) -> RecordsClient<Channel> {
    RecordsClient::new(channel).max_decoding_message_size(RECORDS_REPLY_BYTES_MAX)
}

/// Dials the addresses with staggered starts and returns the first connection. `addresses` must not be empty.
pub(crate) async fn connect_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let dial = |(index, address): (u32, SocketAddr)| {
        async move {
            sleep(DIAL_STAGGER * index).await;
            TcpStream::connect(address).await
        }
        .boxed()
    };
    let dials = futures::future::select_ok((0..).zip(addresses).map(dial));
    Ok(dials.await?.0)
}

/// Starts gRPC on an authenticated stream. The channel never reconnects.
pub async fn open_channel(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> io::Result<Channel> {
    let only = Mutex::new(Some(stream));
    let connector = tower::service_fn(move |_: Uri| {
        let stream = only.lock().take().map(TokioIo::new);
        std::future::ready(stream.ok_or_else(|| io::Error::other("the connection was closed")))
    });
    let endpoint = Endpoint::from_static("http://cluster")
        .timeout(CALL_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES);
    endpoint
        .connect_with_connector(connector)
        .await
        .map_err(|error| io::Error::other(tim_catalogue::chain(&error)))
}
