//! Copies the attachments' files that the catalogue lacks. It reads their rows from the backup, so no
//! snapshot is open meanwhile.

use super::run::Run;
use crate::loss::Findings;
use crate::objects::{Objects, if_found};
use futures::TryStreamExt as _;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use tim_backup_format::{Chunk, File, Files, Inventory, Object, Shard};
use tim_blobs::Check;
use tim_catalogue::Report;
use tim_core::placement::SLOT_COUNT;
use tim_store::attachment::{self, StoredFile, object_name};
use tim_store::backup::{self, Cell, attachment_table};

/// One shard's list is in memory at a time.
const SHARD_SLOTS: u32 = SLOT_COUNT / 16;
const CONCURRENT_FILES: usize = 8;

#[derive(Default)]
pub(super) struct FileTotals {
    pub(super) files: u64,
    /// The attachments without an intact file that have been deleted since the snapshot, or whose message is
    /// erased. The row of a lost file is restored, because it holds the key of a file that may be found
    /// again.
    pub(super) deleted: BTreeSet<[u8; 16]>,
    pub(super) findings: Findings,
}

type Attachment = (StoredFile, Vec<Cell>);

enum Outcome {
    Copied(Object, Box<Check>),
    Deleted,
    Lost,
}

struct OpenShard {
    slot: u32,
    /// The files that the backup needs.
    kept: Files,
    /// The stored files whose row has not been seen.
    unseen: Files,
    has_changed: bool,
}

impl Run<'_> {
    #[crate::boxed]
    pub(super) async fn copy_files(&self, source: Option<&Objects>) -> Result<FileTotals, Report> {
        let mut chunks = self.catalogue.lock().await.chunks.clone();
        chunks.retain(|(table, _), _| *table == attachment_table());
        let mut totals = FileTotals::default();
        let mut shard = self.open_shard(0).await?;
        let mut slots = BTreeSet::from([0]);
        for chunk in chunks.values() {
            for (slot, attachments) in self.attachments(chunk).await? {
                if slots.insert(slot) {
                    totals.files += self.close_shard(shard).await?;
                    shard = self.open_shard(slot).await?;
                }
                self.add_files(source, &mut shard, attachments, &mut totals)
                    .await?;
            }
        }
        totals.files += self.close_shard(shard).await?;
        self.catalogue
            .lock()
            .await
            .shards
            .retain(|slot, _| slots.contains(slot));
        let lost = totals.findings.0.lost_attachments;
        match source {
            // The volume is not mounted, or the bucket or prefix is wrong.
            Some(source) if lost > 0 && totals.files == 0 => {
                Err(source.failed(format!("none of the cluster's {lost} attachments is there")))
            }
            _ => Ok(totals),
        }
    }

    /// Returns the complete attachments of a chunk by shard.
    #[crate::boxed]
    async fn attachments(&self, chunk: &Chunk) -> Result<BTreeMap<u32, Vec<Attachment>>, Report> {
        let mut shards: BTreeMap<u32, Vec<Attachment>> = BTreeMap::new();
        let mut rows = self.pool.rows(chunk).await?;
        while let Some(batch) = rows.read().await? {
            for row in batch.rows {
                if let (Some(&Cell::Number(slot)), Some(file)) =
                    (row.first(), attachment::stored(&self.pool.store, &row))
                {
                    shards
                        .entry(slot as u32 / SHARD_SLOTS * SHARD_SLOTS)
                        .or_default()
                        .push((file, row));
                }
            }
        }
        Ok(shards)
    }

    async fn open_shard(&self, slot: u32) -> Result<OpenShard, Report> {
        let list = self
            .catalogue
            .lock()
            .await
            .shards
            .get(&slot)
            .map(|shard| shard.list);
        let unseen = match list {
            Some(list) => self.pool.load(list).await?,
            None => Files::new(),
        };
        Ok(OpenShard {
            slot,
            kept: Files::new(),
            unseen,
            has_changed: false,
        })
    }

    /// Returns the number of its files.
    async fn close_shard(&self, shard: OpenShard) -> Result<u64, Report> {
        let count = shard.kept.len() as u64;
        if shard.has_changed || !shard.unseen.is_empty() {
            self.save_shard(shard.slot, shard.kept).await?;
        }
        Ok(count)
    }

    #[crate::boxed]
    pub(super) async fn save_shard(&self, slot: u32, files: Files) -> Result<(), Report> {
        let mut inventory = Inventory::default();
        files.values().for_each(|file| inventory.add(file.content));
        let list = self.save(files).await?;
        self.catalogue
            .lock()
            .await
            .shards
            .insert(slot, Shard { list, inventory });
        Ok(())
    }

    #[crate::boxed]
    async fn add_files(
        &self,
        source: Option<&Objects>,
        shard: &mut OpenShard,
        mut missing: Vec<Attachment>,
        totals: &mut FileTotals,
    ) -> Result<(), Report> {
        missing.retain(|(file, _)| match shard.unseen.remove(&file.id.0) {
            Some(stored) if stored.key_prefix.as_ref() == file.key.first_chunk() => {
                shard.kept.insert(file.id.0, stored);
                false
            }
            _ => true,
        });
        shard.has_changed |= !missing.is_empty();
        let mut copies = FuturesUnordered::new();
        loop {
            while copies.len() < CONCURRENT_FILES
                && let Some(attachment) = missing.pop()
            {
                copies.push(self.copy_file(source, attachment));
            }
            match copies.try_next().await? {
                None => return Ok(()),
                Some((file, Outcome::Copied(content, check))) => {
                    totals.findings.check_file(&file, &check);
                    let key_prefix = file.key.first_chunk().copied().filter(|_| check.is_intact());
                    shard.kept.insert(file.id.0, File { content, key_prefix });
                    self.progress.attachments.fetch_add(1, Ordering::Relaxed);
                }
                Some((file, Outcome::Deleted)) => {
                    totals.deleted.insert(file.id.0);
                }
                Some((file, Outcome::Lost)) => totals.findings.add_lost(&file),
            }
            if self.is_checkpoint_due() {
                let mut all = shard.unseen.clone();
                all.extend(&shard.kept);
                self.save_shard(shard.slot, all).await?;
                self.checkpoint().await?;
            }
        }
    }

    /// Copies a file even if it is damaged, unless its attachment has been deleted.
    #[crate::boxed]
    async fn copy_file(
        &self,
        source: Option<&Objects>,
        attachment: Attachment,
    ) -> Result<(StoredFile, Outcome), Report> {
        let (file, row) = attachment;
        let mut outcome = Outcome::Lost;
        if let Some(source) = source {
            // One request for all of it, because an open file outlasts its deletion.
            let opened = tim_blobs::download(&source.store, source.path(&object_name(file.id)), None).await;
            if let Some(mut parts) = if_found(opened).map_err(|error| source.failed(error))? {
                let mut check = Box::new(Check::new(&file.key, file.size));
                let mut writer = self.writer();
                while let Some(part) = parts.try_next().await.map_err(|error| source.failed(error))? {
                    check.update(&part);
                    writer.write(&part).await?;
                }
                outcome = Outcome::Copied(self.finish(writer).await?, check);
            }
        }
        let is_intact = matches!(&outcome, Outcome::Copied(_, check) if check.is_intact());
        if !is_intact && backup::is_attachment_deleted(&self.pool.store, &row).await {
            outcome = Outcome::Deleted;
        }
        Ok((file, outcome))
    }
}
