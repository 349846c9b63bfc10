//! A device's connections without a login, one per cluster.
//!
//! Requests hold the device's lock, so they wait only briefly for a contact's cluster, or one that has failed
//! before. The connection attempt or `put` continues in the background, and a later poll takes its result.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use rustls::ClientConfig;
use tim_e2ee::HostError;
use tim_wire::extension::mailbox::{TimMailbox, TimMailboxInfo};
use tim_wire::extension::{TimRequest, TimResponse};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::background::{Background, Late};
use super::connection::MailboxConnection;
use super::target;
use crate::backoff;
use crate::{Address, ConnectError, RequestError, Server};

const CLUSTERS_MAX: usize = 64;
const BRIEF_WAIT: Duration = Duration::from_millis(500);
/// Late `put`s per cluster. A dropped one is sent again, which is harmless.
const PUTS_MAX: usize = 512;
/// A connection without subscriptions is closed after this time without a request.
const IDLE_MAX: Duration = Duration::from_secs(300);
const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

type Response = Result<TimResponse, RequestError>;

#[derive(Debug, Default)]
pub(crate) struct Pool {
    own: Vec<Server>,
    tls: Option<Arc<ClientConfig>>,
    pages: Option<mpsc::Sender<TimMailbox>>,
    /// By their first address.
    clusters: HashMap<Address, Cluster>,
    /// The URLs whose subscriptions have ended, or that have responded late.
    changed: BTreeSet<String>,
}

#[derive(Debug)]
struct Cluster {
    /// The URLs that were used for it since it was last reported as changed.
    urls: BTreeSet<String>,
    connection: Option<MailboxConnection>,
    subscriptions: Subscriptions,
    dial: Option<Background<Result<MailboxConnection, ConnectError>>>,
    /// The late `put`s whose response the device has not taken, by its key.
    puts: HashMap<String, Background<Response>>,
    /// Failures since the last response.
    failures: u32,
    last_error: String,
    retry_at: Instant,
    used_at: Instant,
}

/// The mailboxes that a connection may send events for, or `None` once an event was dropped.
#[derive(Debug, Clone)]
struct Subscriptions(Arc<std::sync::Mutex<Option<HashSet<Bytes>>>>);

impl Subscriptions {
    fn new() -> Self {
        Self(Arc::new(Some(HashSet::new()).into()))
    }

    fn with<T>(&self, access: impl FnOnce(&mut Option<HashSet<Bytes>>) -> T) -> T {
        access(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Passes on no page after a dropped one, because it would hide the gap.
    fn forward(&self, page: TimMailbox, pages: &mpsc::Sender<TimMailbox>) {
        self.with(|subscribed| {
            if subscribed.as_ref().is_some_and(|ids| ids.contains(&page.id)) && pages.try_send(page).is_err()
            {
                *subscribed = None;
            }
        });
    }
}

impl Pool {
    /// Closes all connections. Later ones send their events to `pages`.
    pub(super) fn restart(
        &mut self,
        own: Vec<Server>,
        tls: Option<Arc<ClientConfig>>,
        pages: mpsc::Sender<TimMailbox>,
    ) {
        self.close();
        self.own = own;
        self.tls = tls;
        self.pages = Some(pages);
    }

    /// Closes all connections, unless a later [`Self::restart`] has taken them over.
    pub(super) fn stop(&mut self) {
        if self.pages.take_if(|pages| pages.is_closed()).is_some() {
            self.close();
        }
    }

    fn close(&mut self) {
        let clusters = self.clusters.drain();
        self.changed
            .extend(clusters.flat_map(|(_, cluster)| cluster.urls));
    }

    /// Drops broken and idle connections. Returns the URLs whose contacts must be polled again.
    pub(super) fn sweep(&mut self) -> BTreeSet<String> {
        for cluster in self.clusters.values_mut() {
            if cluster.drop_broken() || cluster.has_responded() {
                self.changed.append(&mut cluster.urls);
            }
        }
        (self.clusters).retain(|_, cluster| cluster.is_subscribed() || cluster.used_at.elapsed() < IDLE_MAX);
        std::mem::take(&mut self.changed)
    }

    /// Returns the nonce and limits of the connection to `url`, which it opens if necessary.
    #[tim_macros::boxed]
    pub(crate) async fn info(&mut self, url: &str) -> Result<TimMailboxInfo, HostError> {
        let pages = (self.pages.clone()).ok_or("call Encryption::private_contacts first")?;
        let (key, server) = self.resolve(url)?;
        if !self.clusters.contains_key(&key) {
            self.make_room()?;
        }
        let first_wait = if self.is_own(&key) {
            server.connect_timeout
        } else {
            BRIEF_WAIT
        };
        let cluster = self.clusters.entry(key).or_insert_with(Cluster::new);
        if cluster.drop_broken() {
            self.changed.append(&mut cluster.urls);
        }
        cluster.urls.insert(url.to_owned());
        cluster.used_at = Instant::now();
        if cluster.connection.is_none() {
            cluster.connect(server, first_wait, pages).await?;
        }
        match &cluster.connection {
            Some(connection) => Ok(connection.info().clone()),
            None => Err(cluster.last_error.clone().into()),
        }
    }

    /// Opens no connection, because the request is signed for the one of the last [`Self::info`].
    #[tim_macros::boxed]
    pub(crate) async fn call(&mut self, url: &str, request: TimRequest) -> Response {
        let key = self.resolve(url).map_err(|_| RequestError::Disconnected)?.0;
        let cluster = self.clusters.get_mut(&key).ok_or(RequestError::Disconnected)?;
        let connection = cluster.connection.as_ref().ok_or(RequestError::Disconnected)?;
        let subscription = (request.mailbox.as_ref()).filter(|fields| fields.subscribe == Some(true));
        if let Some(id) = subscription.and_then(|fields| fields.id.clone()) {
            (cluster.subscriptions).with(|subscribed| subscribed.as_mut().map(|ids| ids.insert(id)));
        }
        let response = connection.call(request).await;
        self.changed.append(&mut cluster.record(&key, &response));
        response
    }

    /// Like [`Self::call`], for [`MailboxHost::put`](tim_e2ee::private::MailboxHost::put).
    #[tim_macros::boxed]
    pub(crate) async fn put(&mut self, url: &str, key: &str, request: TimRequest) -> Result<Response, Late> {
        let address = self.resolve(url).ok().map(|(address, _)| address);
        let Some(address) = address.filter(|address| !self.is_own(address)) else {
            return Ok(self.call(url, request).await);
        };
        let Some(cluster) = self.clusters.get_mut(&address) else {
            return Ok(Err(RequestError::Disconnected));
        };
        let response = cluster.put(key, request).await?;
        self.changed.append(&mut cluster.record(&address, &response));
        Ok(response)
    }

    fn is_own(&self, address: &Address) -> bool {
        self.own.iter().any(|server| server.addresses.contains(address))
    }

    fn resolve(&self, url: &str) -> Result<(Address, Server), HostError> {
        let server = target::server_at(url, &self.own, self.tls.as_ref())?;
        let key = server.addresses.first().ok_or(ConnectError::NoAddress)?;
        Ok((key.clone(), server))
    }

    /// At the limit, evicts the least recently used cluster without subscriptions.
    fn make_room(&mut self) -> Result<(), HostError> {
        if self.clusters.len() < CLUSTERS_MAX {
            return Ok(());
        }
        let unsubscribed = self
            .clusters
            .iter()
            .filter(|(_, cluster)| !cluster.is_subscribed());
        let oldest = unsubscribed.min_by_key(|(_, cluster)| cluster.used_at);
        let full = || format!("your mailboxes are on {CLUSTERS_MAX} clusters; move some of them here");
        let key = oldest.ok_or_else(full)?.0.clone();
        self.clusters.remove(&key);
        Ok(())
    }
}

impl Cluster {
    fn new() -> Self {
        Self {
            urls: BTreeSet::new(),
            connection: None,
            subscriptions: Subscriptions::new(),
            dial: None,
            puts: HashMap::new(),
            failures: 0,
            last_error: String::new(),
            retry_at: Instant::now(),
            used_at: Instant::now(),
        }
    }

    fn is_subscribed(&self) -> bool {
        let has_any =
            |subscribed: &mut Option<HashSet<Bytes>>| subscribed.as_ref().is_none_or(|ids| !ids.is_empty());
        self.connection.is_some() && self.subscriptions.with(has_any)
    }

    /// Drops a connection that has closed or lost an event, and returns whether there was one.
    fn drop_broken(&mut self) -> bool {
        let has_gap = self.subscriptions.with(|subscribed| subscribed.is_none());
        (self.connection)
            .take_if(|connection| has_gap || connection.is_closed())
            .is_some()
    }

    /// Drops the connection unless the cluster has responded. Returns the URLs that this affects.
    fn record(&mut self, address: &Address, response: &Response) -> BTreeSet<String> {
        match response {
            Ok(_) | Err(RequestError::Rejected(_)) => {
                self.failures = 0;
                BTreeSet::new()
            }
            Err(error) => {
                self.fail(format!("{address}: {error}"));
                std::mem::take(&mut self.urls)
            }
        }
    }

    fn fail(&mut self, error: String) {
        let wait = backoff::delay(BACKOFF_MIN, BACKOFF_MAX, self.failures, rand::random());
        self.connection = None;
        self.dial = None;
        self.failures = self.failures.saturating_add(1);
        self.last_error = error;
        self.retry_at = Instant::now() + wait;
    }

    /// Sets either the connection or the last error, unless the first attempt takes longer than `first_wait`.
    async fn connect(
        &mut self,
        server: Server,
        first_wait: Duration,
        pages: mpsc::Sender<TimMailbox>,
    ) -> Result<(), Late> {
        let wait = match (&self.dial, self.failures) {
            (Some(_), _) => Duration::ZERO,
            (None, _) if Instant::now() < self.retry_at => return Ok(()),
            (None, 0) => first_wait,
            (None, _) => BRIEF_WAIT,
        };
        let dial = self.dial.get_or_insert_with(|| {
            self.puts.clear();
            self.subscriptions = Subscriptions::new();
            let subscriptions = self.subscriptions.clone();
            let forward = move |page| subscriptions.forward(page, &pages);
            Background::spawn(MailboxConnection::open_any(server, forward))
        });
        match dial.wait(wait).await {
            Ok(Ok(Ok(connection))) => {
                self.connection = Some(connection);
                self.dial = None;
            }
            Ok(Ok(Err(error))) => self.fail(error.to_string()),
            Ok(Err(error)) => self.fail(error.to_string()),
            Err(late) if self.failures == 0 => return Err(late),
            Err(_) => {}
        }
        Ok(())
    }

    /// Sends a `put`, unless an earlier call with `key` has. Does not wait while another one is late.
    async fn put(&mut self, key: &str, request: TimRequest) -> Result<Response, Late> {
        let Some(connection) = self.connection.clone() else {
            return Ok(Err(RequestError::Disconnected));
        };
        let is_responsive = self.puts.values().all(Background::is_finished);
        let wait = if is_responsive { BRIEF_WAIT } else { Duration::ZERO };
        if self.puts.len() >= PUTS_MAX && !self.puts.contains_key(key) {
            self.puts.clear();
        }
        let send = move || Background::spawn(async move { connection.call(request).await });
        let put = self.puts.entry(key.to_owned()).or_insert_with(send);
        let response = put.wait(wait).await?;
        self.puts.remove(key);
        Ok(response.unwrap_or(Err(RequestError::Disconnected)))
    }

    /// Whether a late connection attempt or `put` has ended since the last call.
    fn has_responded(&mut self) -> bool {
        let mut has_responded = self.dial.as_ref().is_some_and(Background::is_finished);
        for put in self.puts.values_mut() {
            has_responded |= put.has_just_finished();
        }
        has_responded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_subscribed_pages_pass_and_none_after_a_dropped_one() {
        let (pages, mut received) = mpsc::channel(1);
        let subscriptions = Subscriptions::new();
        subscriptions.with(|subscribed| subscribed.as_mut().unwrap().insert("own".into()));
        let push = |id: &'static str| {
            let page = TimMailbox {
                id: id.into(),
                ..TimMailbox::default()
            };
            subscriptions.forward(page, &pages);
        };
        for id in ["foreign", "own", "own"] {
            push(id);
        }
        assert_eq!(received.try_recv().unwrap().id, "own");
        push("own");
        assert!(received.try_recv().is_err());
    }
}
