//! A cluster-wide feed of presence changes for watchers: admin API connections on any node, and
//! [`super::colleagues`].
//!
//! Each node publishes the changes that it detects ([`crate::presence_notifier`]), but only while it has a
//! subscriber. A node with watchers subscribes to itself and, over one stream each, to every other node.
//! Missed events are not replayed: a watcher that lags gets an error and ends.

use std::collections::HashMap;
use std::sync::Arc;
use tim_core::backoff::Backoff;
use tim_core::id::{AccountId, NodeName};
use tim_node_runtime::Runtime;
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;
use tokio_stream::StreamExt as _;

/// Maximum events buffered for a watcher before it misses some.
const WAITING_MAX: usize = 4_096;
/// Backoff before reconnecting to a node.
const BACKOFF: Backoff = Backoff::from_millis(1_000, 4_000);

/// An account went online or offline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PresenceChange {
    pub account: AccountId,
    pub online: bool,
}

/// The presence changes of this node and of the whole cluster.
#[derive(Debug)]
pub struct PresenceFeed {
    runtime: Arc<Runtime>,
    own: broadcast::Sender<PresenceChange>,
    all: broadcast::Sender<PresenceChange>,
    /// The number of [`Watcher`]s on this node.
    watchers: watch::Sender<usize>,
}

impl PresenceFeed {
    pub fn new(runtime: Arc<Runtime>) -> Self {
        Self {
            runtime,
            own: broadcast::channel(WAITING_MAX).0,
            all: broadcast::channel(WAITING_MAX).0,
            watchers: watch::channel(0).0,
        }
    }
}

/// A subscription to the whole cluster's presence changes.
#[derive(Debug)]
pub struct Watcher {
    changes: broadcast::Receiver<PresenceChange>,
    source: Arc<PresenceFeed>,
}

/// The watcher has lagged and missed events.
#[derive(Debug)]
pub struct Missed;

impl PresenceFeed {
    /// Returns whether this node's changes have a subscriber.
    pub fn is_watched(&self) -> bool {
        self.own.receiver_count() > 0
    }

    /// Publishes that an account has opened its first session, or closed its last one.
    pub fn publish(&self, account: &AccountId, online: bool) {
        let account = account.clone();
        // There may be no subscriber.
        let _ = self.own.send(PresenceChange { account, online });
    }

    /// Subscribes to the changes that this node detects.
    pub fn subscribe_local(&self) -> broadcast::Receiver<PresenceChange> {
        self.own.subscribe()
    }
}

impl Watcher {
    /// Starts watching. Other nodes' events arrive once their streams are connected.
    pub fn new(source: &Arc<PresenceFeed>) -> Self {
        let changes = source.all.subscribe();
        source.watchers.send_modify(|count| *count += 1);
        Self {
            changes,
            source: Arc::clone(source),
        }
    }

    #[crate::boxed]
    pub async fn next(&mut self) -> Result<PresenceChange, Missed> {
        self.changes.recv().await.map_err(|_| Missed)
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let watchers = &self.source.watchers;
        watchers.send_modify(|count| *count = count.saturating_sub(1));
    }
}

/// Subscribes to all nodes while this node has a watcher.
#[crate::boxed]
pub async fn follow(source: Arc<PresenceFeed>) {
    let mut watchers = source.watchers.subscribe();
    loop {
        if watchers.wait_for(|count| *count > 0).await.is_err() {
            return;
        }
        tokio::select! {
            _ = watchers.wait_for(|count| *count == 0) => {}
            () = listen(&source) => {}
        }
    }
}

/// Subscribes to this node and to every other member, following membership changes. Runs until it is dropped.
async fn listen(source: &Arc<PresenceFeed>) {
    let mut members = source.runtime.members.clone();
    // Dropping the set aborts its tasks.
    let mut tasks = JoinSet::new();
    tasks.spawn(forward_local(Arc::clone(source)));
    let mut streams: HashMap<NodeName, tokio::task::AbortHandle> = HashMap::new();
    loop {
        let others: Vec<NodeName> = {
            let members = members.borrow_and_update();
            let names = members
                .nodes()
                .keys()
                .filter(|name| **name != source.runtime.name);
            names.cloned().collect()
        };
        streams.retain(|name, task| {
            let stays = others.contains(name);
            if !stays {
                task.abort();
            }
            stays
        });
        for name in others {
            streams
                .entry(name.clone())
                .or_insert_with(|| tasks.spawn(forward_peer(Arc::clone(source), name)));
        }
        if members.changed().await.is_err() {
            return;
        }
    }
}

async fn forward_local(source: Arc<PresenceFeed>) {
    let mut changes = source.subscribe_local();
    loop {
        match changes.recv().await {
            // The last watcher may be gone.
            Ok(change) => drop(source.all.send(change)),
            Err(broadcast::error::RecvError::Lagged(missed)) => {
                tracing::warn!(missed, "presence events were dropped");
            }
            Err(broadcast::error::RecvError::Closed) => return,
        }
    }
}

async fn forward_peer(source: Arc<PresenceFeed>, name: NodeName) {
    let mut retries = BACKOFF.retries();
    loop {
        if let Some(mut stream) = source.runtime.peers.watch_online(&name).await {
            retries.reset();
            while let Some(Ok(change)) = stream.next().await {
                if let Ok(account) = AccountId::new(change.account) {
                    let online = change.online;
                    let _ = source.all.send(PresenceChange { account, online });
                }
            }
        }
        tokio::time::sleep(retries.next_delay()).await;
    }
}
