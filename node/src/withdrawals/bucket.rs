//! Keeps a copy of the withdrawal log beside the backups. No withdrawal waits for it.

use crate::layers::Layers;
use crate::withdrawal_log::segments::{Piece, Segments};
use std::collections::BTreeMap;
use std::time::Duration;
use tim_backup::{LogCopy, LogObject};
use tim_catalogue::{Report, storage};
use tim_store::withdrawals;
use tokio::time::{Instant, timeout};

/// How often new records of this node are uploaded.
const UPLOAD_INTERVAL: Duration = Duration::from_secs(2);
/// How often the two copies are compared without such a record, and after a failure.
const COMPARE_INTERVAL: Duration = Duration::from_mins(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The limit of one comparison. The next one continues it.
const EXCHANGE_LIMIT: Duration = Duration::from_mins(1);

/// Uploads this node's new records, and reports a failure as advice. Never returns.
#[tim_macros::boxed]
pub(crate) async fn follow(node: &Layers) {
    let log = &node.withdrawals;
    let mut copied = None;
    let mut due = Instant::now();
    loop {
        tokio::time::sleep(UPLOAD_INTERVAL).await;
        let config = node.backups.configuration();
        if !config.is_enabled() {
            node.health.decisions.clear(&storage::WITHDRAWAL_LOG_UNWRITABLE);
            continue;
        }
        let mut own = log.look(Segments::objects).await.unwrap_or_default();
        own.retain(|object| object.id.stream == log.stream);
        let state = Some((config, own, node.databases.delivers_outbound()));
        if state == copied && Instant::now() < due {
            continue;
        }
        match timeout(EXCHANGE_LIMIT, exchange(node)).await {
            Ok(Ok(())) => {
                node.health.decisions.clear(&storage::WITHDRAWAL_LOG_UNWRITABLE);
                copied = state;
                due = Instant::now() + COMPARE_INTERVAL;
            }
            failed => {
                let reason = failed.ok().and_then(Result::err);
                let reason =
                    reason.map_or_else(|| "timed out".to_owned(), |report| report.observed().to_owned());
                let observed = format!("the withdrawal log cannot be copied to the backups: {reason}");
                let report = Report::new(&storage::WITHDRAWAL_LOG_UNWRITABLE, observed)
                    .with_remedy("check the backup bucket and its credentials, or the backup directory");
                node.health.decisions.raise(report);
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Gives the volume and the backups each what only the other has.
#[tim_macros::boxed]
pub(super) async fn exchange(node: &Layers) -> Result<(), Report> {
    let config = node.backups.configuration();
    if !config.is_enabled() {
        return Ok(());
    }
    let log = &node.withdrawals;
    let _alone = log.bucket.lock().await;
    let name = withdrawals::log_name(node.databases.store(), &node.config.node.cluster_id);
    let copy = LogCopy::open(&config, &name)?;
    let stored = copy.list().await?;
    let mut newest = BTreeMap::new();
    for object in &stored {
        newest.entry(object.id).or_insert(*object);
    }
    let listed = Vec::from_iter(newest.values().rev().copied());
    download(node, &copy, listed).await?;
    // A restored copy may have the original's cluster ID and backups.
    if !node.databases.delivers_outbound() {
        return Ok(());
    }
    for object in log.look(Segments::objects).await? {
        if newest.get(&object.id).is_none_or(|stored| *stored < object) {
            let mut frames = log
                .with(move |segments| segments.read(object.id, 0))
                .await?
                .frames;
            frames.truncate(object.length as usize);
            copy.put(object, frames).await?;
            newest.insert(object.id, object);
        }
    }
    let unneeded = log.with(move |segments| {
        let is_needed =
            |one: &LogObject| !segments.coverage.is_trimmed(one.id) && newest.get(&one.id) == Some(one);
        Ok(Vec::from_iter(stored.into_iter().filter(|one| !is_needed(one))))
    });
    for object in unneeded.await? {
        // Object Lock may refuse it, and the next comparison tries again.
        _ = copy.delete(object).await;
    }
    Ok(())
}

async fn download(node: &Layers, copy: &LogCopy, mut objects: Vec<LogObject>) -> Result<(), Report> {
    let log = &node.withdrawals;
    let longer = log.with(move |segments| {
        let coverage = &segments.coverage;
        objects.retain(|one| coverage.length(one.id) < one.length && !coverage.is_trimmed(one.id));
        Ok(objects)
    });
    for object in longer.await? {
        if let Some(frames) = copy.get(object).await? {
            let piece = Piece {
                id: object.id,
                offset: 0,
                frames,
            };
            log.with(move |segments| segments.add(&piece)).await?;
        }
    }
    Ok(())
}
