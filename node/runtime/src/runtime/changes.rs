//! Reads the [change logs](tim_core::change_log) of all nodes.

use super::Runtime;
use crate::batcher::Batcher;
use crate::change_feed::Changes;
use crate::clock;
use futures::future::join_all;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::time::Duration;
use tim_core::change_log::{ChangeIndex, Page, Stamp};
use tim_core::id::NodeName;
use tim_core::time::Moment;
use tokio::sync::oneshot;

/// A request waits this long for a peer's log, and then uses the database.
const ROUND_TIMEOUT: Duration = Duration::from_millis(250);
/// The time without rounds after one has failed, as it does with a node of 0.3.0.
const BACKOFF_MS: u64 = 1_000;
/// The pause between the rounds of a busy node.
const PAUSE_MS_PER_NODE: u64 = 8;

/// This node's view of the cluster's changes.
#[derive(Debug)]
pub struct ChangeFeed {
    index: RwLock<ChangeIndex>,
    /// Requests that wait for the next round. It also keeps the rounds apart.
    waiting: Arc<Batcher<oneshot::Sender<Option<Stamp>>>>,
    backoff_until: Mutex<Moment>,
}

impl Default for ChangeFeed {
    fn default() -> Self {
        Self {
            index: RwLock::default(),
            waiting: Arc::new(Batcher::new(1)),
            backoff_until: Mutex::new(Moment(0)),
        }
    }
}

impl Runtime {
    /// Learns of every commit that any node has reported so far. Concurrent callers share one request to each peer.
    pub async fn changes(self: &Arc<Self>) -> Changes<'_> {
        let stamp = self.next_round().await;
        Changes(stamp.map(|stamp| (&self.change_feed.index, stamp)))
    }

    #[crate::boxed]
    async fn next_round(self: &Arc<Self>) -> Option<Stamp> {
        let feed = &self.change_feed;
        if self.stable_since().is_none() || clock::now() < *feed.backoff_until.lock() {
            return None;
        }
        let (reply, stamp) = oneshot::channel();
        let runtime = Arc::clone(self);
        feed.waiting
            .add(reply, Duration::ZERO, usize::MAX, move |replies| {
                let runtime = Arc::clone(&runtime);
                async move {
                    let nodes: Vec<NodeName> = runtime.members.borrow().nodes().keys().cloned().collect();
                    let stamp = runtime.round(&nodes).await;
                    for reply in replies {
                        let _ = reply.send(stamp);
                    }
                    if nodes.len() > 1 {
                        runtime.databases.request_load.pause(PAUSE_MS_PER_NODE).await;
                    }
                }
            });
        stamp.await.ok()?
    }

    /// Returns since when every commit is certain to be in the log of a reachable node, and no database has failed.
    fn stable_since(&self) -> Option<Moment> {
        let now = clock::now();
        let since = self
            .engine
            .lossless_since(now)?
            .max(self.databases.healthy_since()?);
        (since <= now).then_some(since)
    }

    #[crate::boxed]
    async fn round(&self, nodes: &[NodeName]) -> Option<Stamp> {
        let feed = &self.change_feed;
        let pages = join_all(nodes.iter().map(|node| self.page_of(node))).await;
        let pages: Option<Vec<_>> = pages.into_iter().collect();
        let Some(pages) = pages.filter(|_| nodes.contains(&self.name)) else {
            *feed.backoff_until.lock() = clock::now().plus_ms(BACKOFF_MS);
            return None;
        };
        let stable_since = self.stable_since()?;
        Some(feed.index.write().apply(pages, stable_since))
    }

    async fn page_of(&self, node: &NodeName) -> Option<(NodeName, Page)> {
        let from = self.change_feed.index.read().position(node);
        let page = match *node == self.name {
            true => self.databases.store().read_changes(from),
            false => tokio::time::timeout(ROUND_TIMEOUT, self.peers.read_changes(node, from))
                .await
                .ok()??,
        };
        Some((node.clone(), page))
    }
}
