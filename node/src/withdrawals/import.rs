//! Gives a restored cluster the withdrawal log of the cluster that was backed up. It only reads that log.

use crate::withdrawal_log::{directory, segments};
use std::io;
use std::path::{Path, PathBuf};
use tim_backup::LogCopy;
use tim_config::NodeConfig;
use tim_core::withdrawal::SegmentId;
use tim_store::{Store, withdrawals};

/// Copies the log from beside the backup of `config`, and from the original's `volumes`, to this node's
/// volume. A failure only leaves the log incomplete, which the nodes then report.
#[tim_macros::boxed]
pub(crate) async fn run(config: &NodeConfig, store: &Store, volumes: &[PathBuf]) {
    if let Err(error) = copy(config, store, volumes).await {
        let code = tim_catalogue::storage::WITHDRAWALS_INCOMPLETE.code;
        tracing::warn!(code, %error, "cannot copy the withdrawal log of the cluster that was backed up");
    }
}

/// Returns whether this node's volume has a log.
pub(crate) fn is_present(config: &NodeConfig, store: &Store) -> bool {
    directory(&config.node.data_directory, store, &config.node.cluster_id).exists()
}

async fn copy(config: &NodeConfig, store: &Store, volumes: &[PathBuf]) -> anyhow::Result<()> {
    let Some(original) = tim_backup::cluster_of(&config.backup).await? else {
        return Ok(());
    };
    let target = directory(&config.node.data_directory, store, &config.node.cluster_id);
    for volume in volumes {
        let source = directory(volume, store, &original);
        if source.exists() {
            for id in segments::list(&source)? {
                keep_longer(&target, id, &std::fs::read(source.join(id.name()))?)?;
            }
        }
    }
    let Some(beside) = LogCopy::beside(&config.backup, &withdrawals::log_name(store, &original))? else {
        return Ok(());
    };
    for object in beside.list().await? {
        let frames = beside.get(object).await?;
        let frames = frames.ok_or_else(|| anyhow::anyhow!("it is still being written"))?;
        keep_longer(&target, object.id, &frames)?;
    }
    Ok(())
}

fn keep_longer(target: &Path, id: SegmentId, frames: &[u8]) -> io::Result<()> {
    std::fs::create_dir_all(target)?;
    let known = std::fs::metadata(target.join(id.name())).map_or(0, |file| file.len());
    if known < frames.len() as u64 {
        segments::replace(target, &id.name(), frames)?;
    }
    Ok(())
}
