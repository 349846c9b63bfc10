//! Writes, copies and replays the log that lets withdrawals of access and erasures outlive a rewind; see
//! `docs/design/withdrawal-log.md`.

pub(crate) mod bucket;
pub(crate) mod import;
mod order;
pub(crate) mod peers;
pub(crate) mod replay;
mod review;

use crate::layers::Layers;
use crate::withdrawal_log::segments::Segments;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::feature::FeatureLevel;
use tim_core::id::Slot;
use tim_core::withdrawal::{Mark, StreamId};
use tim_node_runtime::clock;
use tim_node_runtime::health::{Component, Effect};
use tim_store::withdrawals::{self, Committed, Item};

/// The most commits that share one write.
const BATCH_MAX: usize = 256;
/// The largest size of a copy. The oldest segments are deleted beyond it.
const BYTES_MAX: u64 = 128 << 20;
/// How long a record is kept: 90 days.
const AGE_MAX_MS: i64 = 90 * 86_400_000;
/// How often the log is trimmed, and encrypted with a new storage key.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(2);
/// How long a stopping node tries to copy its last records.
const CLOSE_LIMIT: Duration = Duration::from_secs(3);

/// The feature level from which every node writes the log.
const LOGGED_LEVEL: FeatureLevel = FeatureLevel(8);

/// Records a gap if a release without the log may have run while this node was stopped, as after a rollback.
///
/// It decides once, in the first call that finds a database open. Until then the level is unknown, and reads
/// as the lowest.
#[tim_macros::boxed]
pub(crate) async fn note_possible_rollback(node: &Layers) {
    let is_level_known = !node.databases.opened().borrow().is_empty();
    if !is_level_known || node.withdrawals.has_checked_level.swap(true, Ordering::Relaxed) {
        return;
    }
    if node.databases.store().features().level() < LOGGED_LEVEL {
        append(node, vec![Item::Mark(Mark::Missed)]).await;
    }
}

/// Writes records to the volume, and then to the peers.
#[tim_macros::boxed]
async fn append(node: &Layers, items: Vec<Item>) {
    let written = node.withdrawals.with(|segments| segments.append(items)).await;
    let error = written.as_ref().err().cloned();
    node.health.observe(Component::WithdrawalLog, Effect::Told, error);
    if let Ok(pieces) = written {
        peers::push(node, pieces, peers::PUSH_LIMIT).await;
    }
}

async fn append_commits(node: &Layers, commits: Vec<Committed>) {
    let mut waiters = Vec::new();
    let mut items = Vec::new();
    for commit in commits {
        waiters.push(commit.waiter);
        items.extend(commit.withdrawals.into_iter().map(Item::Withdrawal));
    }
    let count = items.len() as u64;
    append(node, items).await;
    node.withdrawals.records.fetch_add(count, Ordering::Relaxed);
    drop(waiters);
}

/// Logs the withdrawals that this node commits, and keeps the log within its bounds. Never returns.
#[tim_macros::boxed]
pub(crate) async fn write(node: &Layers) {
    let mut committed = node.withdrawals.committed.lock().await;
    let logging = async {
        loop {
            let mut commits = Vec::new();
            if committed.recv_many(&mut commits, BATCH_MAX).await == 0 {
                std::future::pending::<()>().await;
            }
            append_commits(node, commits).await;
        }
    };
    let keeping = async {
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            if let Err(report) = upkeep(node).await {
                node.health.raise(Component::WithdrawalLog, Effect::Told, report);
            }
        }
    };
    tokio::select! {
        () = logging => {}
        () = keeping => {}
    }
}

#[tim_macros::boxed]
async fn upkeep(node: &Layers) -> Result<(), Report> {
    let log = &node.withdrawals;
    let oldest_ms = clock::wall_ms() - AGE_MAX_MS;
    if log.look(Segments::has_older_key).await? {
        log.with(Segments::reencrypt).await?;
    }
    let check = move |segments: &Segments| {
        let is_due = segments.coverage.trimming(BYTES_MAX, oldest_ms).is_some();
        (is_due, segments.needs_mark(), segments.coverage.bytes())
    };
    let (is_due, needs_mark, bytes) = log.look(check).await?;
    log.bytes.store(bytes, Ordering::Relaxed);
    let mut mark = None;
    if is_due {
        // A wrong clock must not empty the log.
        let (database, _) = node.databases.place_slot(Slot(0));
        let now_ms = node.databases.expiry_ms(&database).await.unwrap_or(0);
        let oldest_ms = oldest_ms.min(now_ms - AGE_MAX_MS);
        mark = log
            .look(move |segments| segments.coverage.trimming(BYTES_MAX, oldest_ms))
            .await?;
    }
    if needs_mark || mark.is_some() {
        append(node, Vec::from_iter(mark.map(Item::Mark))).await;
    }
    // An idle database's mark would stay before the gap, and its next failover would need an administrator.
    let complete_ms = log.look(|segments| segments.coverage.complete_from_ms()).await?;
    if complete_ms <= clock::wall_ms() {
        withdrawals::outdate_marks(node.databases.store(), complete_ms);
    }
    Ok(())
}

/// Records that this node has logged its last withdrawal, and copies that to the peers and the backups. Call
/// it once the node commits no more.
#[tim_macros::boxed]
pub(crate) async fn close(node: &Layers) {
    let closing = async {
        let log = &node.withdrawals;
        let mut committed = log.committed.lock().await;
        let commits = Vec::from_iter(std::iter::from_fn(|| committed.try_recv().ok()));
        append_commits(node, commits).await;
        let pieces = log.with(Segments::end).await?;
        let (_, copied) = tokio::join!(peers::push(node, pieces, CLOSE_LIMIT / 3), bucket::exchange(node));
        copied
    };
    if !matches!(tokio::time::timeout(CLOSE_LIMIT, closing).await, Ok(Ok(()))) {
        tracing::debug!("the end of the withdrawal log has not reached all of its copies");
    }
}

/// Records that other nodes' streams have ended.
async fn end_streams(node: &Layers, streams: Vec<StreamId>, is_whole: bool) {
    let marks = move |segments: &Segments| {
        let coverage = &segments.coverage;
        let open = streams.iter().filter_map(|stream| coverage.latest(*stream));
        let end = |segment| {
            let length = coverage.length(segment);
            Item::Mark(Mark::End {
                segment,
                length,
                is_whole,
            })
        };
        Vec::from_iter(open.filter(|id| !coverage.has_ended(*id)).map(end))
    };
    let items = node.withdrawals.look(marks).await.unwrap_or_default();
    if !items.is_empty() {
        append(node, items).await;
    }
}
