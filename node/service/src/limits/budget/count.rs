//! Counts accounts' data in the background. Each account that the node caches has at most one task.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::budget::Local;
use tim_core::id::AccountId;
use tim_node_runtime::{Runtime, clock};
use tim_store::CountPosition;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

/// The time for admitted operations to commit, between reading the counter and reading the conversations.
const SETTLE_MS: u64 = 1_000;
/// The most queries of all counts at once. They take turns, so a long count does not hold up a short one.
const QUERIES_MAX: usize = 2;

#[derive(Debug)]
pub(super) struct Counter {
    runtime: Arc<Runtime>,
    queries: Semaphore,
    /// Changes whenever a count has ended.
    ended: watch::Sender<()>,
}

impl Counter {
    pub(super) fn new(runtime: Arc<Runtime>) -> Self {
        Self {
            runtime,
            queries: Semaphore::new(QUERIES_MAX),
            ended: watch::Sender::new(()),
        }
    }

    /// Starts a count, unless one is running.
    pub(super) fn start(self: &Arc<Self>, account: &AccountId, local: &Arc<Mutex<Local>>) {
        let Some(delay_ms) = local.lock().begin_count(clock::now()) else {
            return;
        };
        let this = Arc::clone(self);
        let account = account.clone();
        let local = Arc::clone(local);
        tokio::spawn(async move {
            sleep(Duration::from_millis(delay_ms)).await;
            let reads_from = clock::now().plus_ms(SETTLE_MS);
            let counted = this.count(&account).await;
            if let Err(report) = &counted {
                tracing::debug!(%report, "cannot count an account's data");
            }
            let now = clock::now();
            local
                .lock()
                .end_count(now, now.since_ms(reads_from), counted.is_ok());
            this.ended.send_replace(());
        });
    }

    /// Starts or joins a count, and returns whether it has succeeded within the time that requests wait.
    pub(super) async fn run(self: &Arc<Self>, account: &AccountId, local: &Arc<Mutex<Local>>) -> bool {
        let mut ended = self.ended.subscribe();
        self.start(account, local);
        loop {
            let wait_ms = local.lock().wait_ms(clock::now());
            let Some(wait_ms @ 1..) = wait_ms else {
                return local.lock().is_counted();
            };
            let _ = timeout(Duration::from_millis(wait_ms), ended.changed()).await;
        }
    }

    #[crate::boxed]
    async fn count(&self, account: &AccountId) -> Result<(), Report> {
        let databases = &self.runtime.databases;
        let before = databases.storage_usage(account).await?;
        sleep(Duration::from_millis(SETTLE_MS)).await;
        let turn = self.queries.acquire().await;
        let list = databases.listed(account).await?;
        drop(turn);
        let mut total = 0_u64;
        for listed in &list {
            let mut next = Some(CountPosition::START);
            while let Some(position) = next {
                let _turn = self.queries.acquire().await;
                let page = databases.count_storage(&listed.conversation, account, position);
                let (bytes, after) = page.await?;
                total += bytes;
                next = after;
            }
        }
        databases.record_storage_count(account, before, total).await
    }
}
