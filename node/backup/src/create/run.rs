//! One attempt at a backup: its catalogue, its objects and its checkpoints.

use super::Progress;
use super::files::FileTotals;
use crate::cluster::Cluster;
use crate::place::Place;
use crate::pool::{ObjectWriter, Pool};
use crate::segments::{cipher, compute};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tim_backup_format::{
    Catalogue, Encoded, FORMAT, Index, Inventory, Key, Loss, Manifest, Object, Reuse, RunId, sha256,
};
use tim_catalogue::Report;
use tim_store::backup::{self, Settings};
use tim_store::{Store, migration};
use tim_telemetry::{counter, names};
use tokio::sync::Mutex;
use tokio::time::Instant;

pub(super) struct Run<'a> {
    id: RunId,
    pub(super) cluster: &'a Cluster,
    pub(super) place: &'a Place,
    pub(super) progress: &'a Progress,
    pub(super) pool: Pool,
    /// Refers only to objects that have been written.
    pub(super) catalogue: Mutex<Catalogue>,
    /// The manifest of the latest snapshot, without its totals.
    pub(super) described: Manifest,
    reuse: Option<Reuse>,
    objects: AtomicU32,
    /// The time of the last checkpoint. Locked while one is written.
    saved: Mutex<Instant>,
}

impl<'a> Run<'a> {
    pub(super) async fn begin(
        id: RunId,
        cluster: &'a Cluster,
        store: &Store,
        place: &'a Place,
        progress: &'a Progress,
    ) -> Result<Self, Report> {
        let empty = Pool {
            place: Arc::new(place.pool(place.is_incremental)?),
            store: store.clone(),
            generation: 0,
        };
        let base = place.begin(id, &cluster.id, store).await?;
        let (base, (pool, catalogue)) = base.unwrap_or((Manifest::default(), (empty, Catalogue::default())));
        let mut run = Self {
            id,
            cluster,
            place,
            progress,
            pool,
            catalogue: Mutex::new(catalogue),
            described: Manifest::default(),
            reuse: None,
            objects: AtomicU32::new(0),
            saved: Mutex::new(Instant::now()),
        };
        run.reuse = run.check_reused(&base).await?;
        Ok(run)
    }

    /// Adopts a snapshot's settings. With another storage key it starts over, so that a backup never needs a
    /// retired key.
    pub(super) fn describe(&mut self, settings: &Settings, write_pause: Duration) {
        if self.pool.generation != settings.newest_key {
            self.pool.generation = settings.newest_key;
            *self.catalogue.get_mut() = Catalogue::default();
        }
        let store = &self.pool.store;
        let key = |generation| {
            let hash = format!("{:08x}", backup::key_hash(store, generation)?);
            Some(Key { generation, hash })
        };
        let records = settings.data_center.iter();
        let write_pause_ms = u32::try_from(write_pause.as_micros().div_ceil(1_000)).unwrap_or(u32::MAX);
        self.described = Manifest {
            format: FORMAT,
            id: self.id.to_string(),
            cluster: self.cluster.id.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            point_unix_ms: settings.point_ms,
            write_pause_ms: write_pause_ms.max(self.described.write_pause_ms),
            schema: migration::SCHEMA_VERSION,
            feature_level: settings.level.0,
            keys: (settings.oldest_key..=settings.newest_key)
                .filter_map(key)
                .collect(),
            key_check: hex::encode(migration::storage_key_check(store)),
            account_rule: settings.account_rule.as_deref().map(hex::encode),
            protections: Some(settings.protections.clone()),
            founded_empty: settings.founded_empty,
            data_center: records
                .map(|record| String::from_utf8_lossy(record).into_owned())
                .collect(),
            federation_id: self.cluster.federation_id.clone(),
            layout: settings.layout.clone(),
            loss: Some(Loss {
                lost_slots: settings.lost_slots,
                ..Loss::default()
            }),
            ..Manifest::default()
        };
    }

    pub(super) fn writer(&self) -> ObjectWriter {
        self.pool
            .writer(self.id, self.objects.fetch_add(1, Ordering::Relaxed))
    }

    pub(super) async fn finish(&self, writer: ObjectWriter) -> Result<Object, Report> {
        let object = writer.finish().await?;
        let mut written = Inventory::default();
        written.add(object);
        self.count(written.bytes);
        Ok(object)
    }

    pub(super) fn count(&self, bytes: u64) {
        self.progress.bytes.fetch_add(bytes, Ordering::Relaxed);
        counter(&names::BACKUP_WRITTEN).add(bytes, &[]);
    }

    pub(super) async fn save<T: Encoded>(&self, value: T) -> Result<Object, Report> {
        let mut writer = self.writer();
        let bytes = compute(move || value.encode()).await?;
        let bytes = bytes.map_err(|error| self.pool.invalid(writer.object, error))?;
        writer.write(&bytes).await?;
        self.finish(writer).await
    }

    /// Writes the catalogue and its inventory, and returns a manifest that refers to them.
    #[crate::boxed]
    async fn save_catalogue(&self) -> Result<Manifest, Report> {
        let catalogue = self.catalogue.lock().await.clone();
        let rows = catalogue.rows();
        let mut inventory = catalogue.inventory();
        let catalogue = self.save(catalogue).await?;
        inventory.add(catalogue);
        let bytes = inventory
            .encode()
            .map_err(|error| self.place.invalid_manifest(error))?;
        let digest = sha256(&bytes);
        let file = Object {
            size: bytes.len() as u64,
            ..self.writer().object
        };
        self.pool.place.put(&file.name(0), bytes.into()).await?;
        self.count(file.size);
        Ok(Manifest {
            finished_unix_ms: tim_environment::clock::unix_time().as_millis() as i64,
            rows,
            segments: inventory.segments + 1,
            bytes: inventory.bytes + file.size,
            digest,
            reuse: self.reuse,
            written_bytes: Some(self.progress.bytes.load(Ordering::Relaxed)),
            index: Some(Index {
                shared: self.place.is_incremental,
                catalogue,
                inventory: file,
            }),
            ..self.described.clone()
        })
    }

    pub(super) fn is_checkpoint_due(&self) -> bool {
        self.saved
            .try_lock()
            .is_ok_and(|saved| saved.elapsed() >= self.cluster.tuning.checkpoint_interval)
    }

    #[crate::boxed]
    pub(super) async fn checkpoint(&self) -> Result<(), Report> {
        let mut saved = self.saved.lock().await;
        let mut manifest = self.save_catalogue().await?;
        // A key authenticates only one manifest, because the nonce is fixed.
        manifest.id = RunId(rand::random()).to_string();
        let cipher = cipher(&self.pool.store, self.pool.generation, &manifest.id)?;
        let bytes = manifest
            .encode(&cipher)
            .map_err(|error| self.place.invalid_manifest(error))?;
        self.place.put_checkpoint(self.id, &bytes).await?;
        *saved = Instant::now();
        self.progress.checkpoints.fetch_add(1, Ordering::Relaxed);
        let attachments = self.progress.attachments.load(Ordering::Relaxed);
        tracing::info!(
            rows = manifest.rows,
            attachments,
            bytes = manifest.written_bytes,
            "writing the backup"
        );
        Ok(())
    }

    #[crate::boxed]
    pub(super) async fn publish(&self, totals: FileTotals, inconsistencies: u64) -> Result<Manifest, Report> {
        let mut catalogue = self.catalogue.lock().await;
        let damaged_rows: u64 = catalogue.chunks.values().map(|chunk| chunk.damaged_rows).sum();
        let loss = Loss {
            lost_slots: self.described.loss.unwrap_or_default().lost_slots,
            damaged_rows: damaged_rows + inconsistencies,
            ..totals.findings.0
        };
        let attachments_missing = totals.deleted.len() as u64 + loss.lost_attachments;
        catalogue.omitted = totals.deleted;
        drop(catalogue);
        let manifest = Manifest {
            attachments: totals.files,
            attachments_missing,
            loss: Some(loss),
            recovery: self.cluster.encrypt_keys(&self.pool.store, &self.described.id),
            ..self.save_catalogue().await?
        };
        let cipher = cipher(&self.pool.store, self.pool.generation, &manifest.id)?;
        self.place.publish(&manifest, &cipher).await?;
        Ok(manifest)
    }
}
