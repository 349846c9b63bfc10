//! A client's copy of its conversation list, and whether nodes answer its syncs from their caches.

use super::messenger::request;
use super::raw::{self, Raw};
use super::{TestCluster, Wait, http};
use std::cmp::Reverse;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tim_wire::Encoding;
use tim_wire::extension::{TimConversation, TimRequest, TimResponse, op};
use tokio::time::sleep;

/// The values of `tim.sync.scope`.
pub const SCOPES: [&str; 3] = ["none", "changed", "all"];
/// Within this time, a node has read the invalidations of all earlier commits.
pub const JOURNALS_READ_WITHIN: Duration = Duration::from_millis(1_100);

/// A conversation list and its sync token.
#[derive(Debug, Clone, Default)]
pub struct SyncedList {
    pub token: Option<String>,
    pub handle: Option<String>,
    /// Pinned ones first, and then the newest first.
    pub conversations: Vec<TimConversation>,
}

impl SyncedList {
    /// Loads the list without a token.
    pub async fn load(client: &mut Raw) -> Self {
        let mut list = Self::default();
        Box::pin(list.sync(client)).await;
        list
    }

    /// Requests and applies all changes since the token.
    pub async fn sync(&mut self, client: &mut Raw) {
        let mut more = true;
        while more {
            let sync = TimRequest {
                token: self.token.clone(),
                ..request(op::CONVERSATIONS)
            };
            let page = Box::pin(client.call(sync)).await;
            more = page.more == Some(true);
            self.apply(page);
        }
    }

    /// Requests and applies one page with a short token, and returns whether more follow.
    pub async fn sync_page(&mut self, client: &mut Raw, limit: i32) -> bool {
        let sync = TimRequest {
            token: self.handle.clone().or_else(|| self.token.clone()),
            limit: Some(limit),
            short_token: Some(true),
            ..request(op::CONVERSATIONS)
        };
        let page = Box::pin(client.call(sync)).await;
        let more = page.more == Some(true);
        self.apply(page);
        more
    }

    /// Requests and applies one page that may be partial, and returns whether it is.
    pub async fn sync_partially(&mut self, client: &mut Raw) -> bool {
        let sync = TimRequest {
            token: self.token.clone(),
            allow_partial: Some(true),
            ..request(op::CONVERSATIONS)
        };
        let page = Box::pin(client.call(sync)).await;
        let is_partial = page.partial == Some(true);
        self.apply(page);
        is_partial
    }

    pub fn apply(&mut self, page: TimResponse) {
        let changed = page.conversations.unwrap_or_default();
        let mut outdated = page.removed.unwrap_or_default();
        outdated.extend(changed.iter().map(|item| item.key.clone()));
        self.conversations.retain(|item| !outdated.contains(&item.key));
        self.conversations.extend(changed);
        self.conversations
            .sort_by_key(|item| (Reverse((item.pinned, item.timestamp)), item.key.clone()));
        self.handle = page.token_handle;
        self.token = match page.token_suffix {
            Some(suffix) => self.token.take().map(|token| token + suffix.as_str()),
            None => page.token,
        };
    }
}

/// Returns a node's number of syncs for each of [`SCOPES`].
pub async fn sync_counts(admin_port: u16) -> [u64; 3] {
    let (_, metrics) = Box::pin(http::get(admin_port, "/metrics")).await.unwrap();
    SCOPES.map(|scope| {
        let label = format!("tim_sync_scope=\"{scope}\"");
        let line = metrics
            .lines()
            .find(|line| line.starts_with("tim_client_syncs") && line.contains(&label));
        line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
    })
}

/// Returns the sum of a node's counters whose line contains all `parts`.
pub async fn counted(admin_port: u16, parts: &[&str]) -> u64 {
    let (_, metrics) = Box::pin(http::get(admin_port, "/metrics")).await.unwrap();
    let fits = |line: &&str| !line.starts_with('#') && parts.iter().all(|part| line.contains(part));
    let value = |line: &str| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap();
    metrics.lines().filter(fits).map(value).sum()
}

/// Waits until nodes have read their journals and answer a sync from their caches. Each node is given
/// by its client port and its admin port, and gets a new account.
pub async fn await_trusted(nodes: &[(u16, u16)]) {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    sleep(JOURNALS_READ_WITHIN).await;
    let mut wait = Wait::start();
    for &(client_port, admin_port) in nodes {
        let name = format!("probe{}", NEXT.fetch_add(1, Ordering::Relaxed));
        Box::pin(raw::register(client_port, &name, "secret")).await;
        let mut client = Box::pin(Raw::messenger(client_port, &name, None, Encoding::Thrift)).await;
        let [before, ..] = sync_counts(admin_port).await;
        loop {
            let mut list = SyncedList::load(&mut client).await;
            list.sync(&mut client).await;
            if sync_counts(admin_port).await[0] > before {
                break;
            }
            assert!(wait.continues(), "a node does not trust its caches");
            sleep(Duration::from_secs(1)).await;
        }
        Box::pin(client.close_with(1000)).await;
    }
}

impl TestCluster {
    /// [`await_trusted`] for all nodes.
    pub async fn await_trusted_caches(&self) {
        let nodes = Vec::from_iter(self.nodes.iter().map(|node| (node.client_port, node.admin_port)));
        Box::pin(await_trusted(&nodes)).await;
    }
}
