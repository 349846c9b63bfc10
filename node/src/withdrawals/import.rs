//! Gives a restored cluster the withdrawal log of the cluster that was backed up. It only reads that log.
//!
//! The restored cluster's own records may never reach that log, for example under another cluster ID. Each
//! restore therefore leaves the beginning of its stream beside it, and a later one finds that stream open.

use crate::withdrawal_log::directory;
use crate::withdrawal_log::segments::{self, Piece, Segments};
use std::io;
use std::path::{Path, PathBuf};
use tim_backup::{LogCopy, LogObject};
use tim_catalogue::storage;
use tim_config::NodeConfig;
use tim_core::withdrawal::{Mark, SegmentId};
use tim_node_runtime::clock;
use tim_store::Store;
use tim_store::withdrawals::{self, Item};

/// Copies the log from beside the backup of `config`, and from the original's `volumes`, to this node's
/// volume. A failure only leaves the log incomplete, which the nodes then report.
#[tim_macros::boxed]
pub(crate) async fn run(config: &NodeConfig, store: &Store, volumes: &[PathBuf]) {
    let target = directory(&config.node.data_directory, store, &config.node.cluster_id);
    if let Err(error) = copy(config, store, volumes, &target).await {
        let code = storage::WITHDRAWALS_INCOMPLETE.code;
        tracing::warn!(code, %error, "cannot copy the withdrawal log of the cluster that was backed up");
        // The part that was copied may look complete.
        if target.exists() {
            let log = Segments::open(store.clone(), target, clock::wall_ms());
            _ = log.and_then(|mut log| log.append(vec![Item::Mark(Mark::Missed)]));
        }
    }
}

/// Returns whether this node's volume has a log.
pub(crate) fn is_present(config: &NodeConfig, store: &Store) -> bool {
    directory(&config.node.data_directory, store, &config.node.cluster_id).exists()
}

#[tim_macros::boxed]
async fn copy(config: &NodeConfig, store: &Store, volumes: &[PathBuf], target: &Path) -> anyhow::Result<()> {
    let Some((original, point_ms)) = tim_backup::origin_of(&config.backup).await? else {
        return Ok(());
    };
    for volume in volumes {
        let source = directory(volume, store, &original);
        if source.exists() {
            for id in segments::list(&source)? {
                keep_longer(target, id, &std::fs::read(source.join(id.name()))?)?;
            }
        }
    }
    let name = withdrawals::log_name(store, &original);
    let Some(beside) = LogCopy::beside(&config.backup, &name)? else {
        return Ok(());
    };
    for object in beside.list().await? {
        keep_longer(target, object.id, &get(&beside, object).await?)?;
    }
    // Without a log, each restore of this backup needs an administrator anyway.
    if target.exists() {
        let log = Segments::open(store.clone(), target.to_owned(), clock::wall_ms())?;
        join_restores(&beside, &name, point_ms, log).await?;
    }
    Ok(())
}

/// Adds the streams of the clusters that have succeeded the original since its backup, and records this one.
#[tim_macros::boxed]
async fn join_restores(beside: &LogCopy, name: &str, point_ms: i64, mut log: Segments) -> anyhow::Result<()> {
    let replacements = beside.sibling(&format!("{name}.replacements"));
    let copies = beside.sibling(&format!("{name}.copies"));
    let heads = log.coverage.heads();
    let has_stopped = heads
        .iter()
        .all(|id| id.stream == log.stream || log.coverage.has_ended(*id));
    let own = log
        .objects()
        .into_iter()
        .rfind(|object| object.id.stream == log.stream);
    let own = own.ok_or_else(|| anyhow::anyhow!("the volume cannot be written"))?;
    let frames = log.read(own.id, 0)?.frames;
    let place = if has_stopped { &replacements } else { &copies };
    if let Err(report) = place.put(own, frames).await {
        tracing::warn!(
            code = storage::WITHDRAWAL_LOG_UNWRITABLE.code,
            "a later restore of this backup will not notice that it lacks this cluster's withdrawals: {}",
            report.observed()
        );
    }

    let mut successors = Vec::new();
    for object in replacements.list().await? {
        successors.push((&replacements, object));
    }
    // A copy beside its running original counts once it has taken over, and so uploads its log.
    let uploaded = beside.all().list().await?;
    for object in copies.list().await? {
        let continues = |other: &LogObject| other.id.stream == object.id.stream && other.id > object.id;
        if uploaded.iter().any(continues) {
            successors.push((&copies, object));
        }
    }
    successors.retain(|(_, object)| object.id.start_ms >= point_ms && !log.coverage.is_trimmed(object.id));
    for (place, object) in successors {
        let piece = Piece {
            id: object.id,
            offset: 0,
            frames: get(place, object).await?,
        };
        log.add(&piece)?;
        let is_added = log.coverage.length(object.id) > 0;
        anyhow::ensure!(is_added, "the record of an earlier restore cannot be decrypted");
    }
    Ok(())
}

async fn get(place: &LogCopy, object: LogObject) -> anyhow::Result<Vec<u8>> {
    let frames = place.get(object).await?;
    frames.ok_or_else(|| anyhow::anyhow!("it is still being written"))
}

fn keep_longer(target: &Path, id: SegmentId, frames: &[u8]) -> io::Result<()> {
    std::fs::create_dir_all(target)?;
    let known = std::fs::metadata(target.join(id.name())).map_or(0, |file| file.len());
    if known < frames.len() as u64 {
        segments::replace(target, &id.name(), frames)?;
    }
    Ok(())
}
