//! Takes a backup: the rows from a snapshot, and then the attachments' files.
//!
//! Copying files can take hours, during which a snapshot would make the databases grow. So the attachments' rows wait in a
//! spool of temporary segments, and each is written after its file.

use crate::cluster::Cluster;
use crate::loss::{Findings, check_whole};
use crate::objects::{Objects, if_found};
use crate::place::Place;
use crate::segments::{self, Reader, Writer, to_batch, to_record};
use futures::TryStreamExt as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tim_backup_format::{FORMAT, Key, Manifest, Record, hex};
use tim_blobs::Check;
use tim_catalogue::{Report, storage};
use tim_store::Store;
use tim_store::attachment::{StoredFile, object_name};
use tim_store::backup::{Batch, Settings, Snapshot};
use tim_telemetry::{Kind, Span, attribute, counter, gauge, names};
use tokio::time::{Instant, sleep, timeout};

/// After reading rows, the backup waits this many times as long, which leaves the databases and the CPU to chat.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Larger files are split into records of about this size.
const CONTENT_BYTES: usize = 256 << 10;
/// Limits the clean-up after the place has failed, which would otherwise be retried for minutes again.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// The progress of a running backup.
#[derive(Debug, Default)]
pub struct Progress {
    /// Rows.
    pub rows: AtomicU64,
    /// Attachment files.
    pub attachments: AtomicU64,
    /// Bytes of segments.
    pub bytes: AtomicU64,
}

impl Progress {
    fn update(&self, writer: &Writer<'_>) {
        let stream = &writer.stream;
        self.rows.store(stream.tally.rows, Ordering::Relaxed);
        self.attachments.store(stream.tally.files, Ordering::Relaxed);
        let before = self.bytes.swap(stream.sequence.bytes, Ordering::Relaxed);
        if stream.sequence.bytes > before {
            counter(&names::BACKUP_WRITTEN).add(stream.sequence.bytes - before, &[]);
        }
    }
}

fn milliseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

/// One attempt at a backup.
struct Attempt<'a> {
    cluster: &'a Cluster,
    store: &'a Store,
    place: &'a Place,
    progress: &'a Progress,
    id: String,
    spool_id: String,
}

/// Backs a cluster up while it runs. If the future is dropped, the next backup to this place deletes the remains.
///
/// Lost or damaged data does not stop a backup. The manifest counts it; see [`check_whole`].
///
/// # Errors
/// The place is in use or fails, or a database or the attachment store fails.
#[crate::boxed]
pub async fn create(
    cluster: &Cluster,
    store: &Store,
    place: &Place,
    progress: &Progress,
) -> Result<Manifest, Report> {
    let mut span = Span::root_always(&names::BACKUP_CREATE, Kind::Internal);
    let attempt = Attempt {
        cluster,
        store,
        place,
        progress,
        id: hex(&rand::random::<[u8; 16]>()),
        spool_id: hex(&rand::random::<[u8; 16]>()),
    };
    let result = Box::pin(attempt.run()).await;
    let clean_up = Box::pin(attempt.clean_up(result.is_ok()));
    let cleaned = match &result {
        Err(report) if *report.cause() == storage::BACKUP_STORE => {
            timeout(CLEAN_UP_TIMEOUT, clean_up).await.unwrap_or(Ok(()))
        }
        _ => clean_up.await,
    };
    if let Err(report) = cleaned {
        tracing::debug!("failed to delete unused segments: {report}");
    }
    let mut attributes = Vec::new();
    let problem = match &result {
        Ok(manifest) => check_whole(place, manifest).err(),
        Err(report) => Some(report.clone()),
    };
    if let Some(report) = problem {
        span.fail(report.cause().name);
        attributes.push(attribute(&names::ERROR_TYPE, report.cause().name));
    }
    counter(&names::BACKUP_ATTEMPTS).add(1, &attributes);
    result
}

impl Attempt<'_> {
    async fn run(&self) -> Result<Manifest, Report> {
        self.place.check_unused().await?;
        let files = self.cluster.attachment_store()?;
        let (mut snapshot, settings) = Box::pin(self.store.backup_snapshot()).await?;
        gauge(&names::BACKUP_WRITE_PAUSE).record(snapshot.write_pause.as_secs_f64(), &[]);
        let described = self.describe(&snapshot, &settings);
        // A data centre that could not be restored is refused now, not when the backup is needed.
        (self.cluster.data_center)(&described.data_center)?;
        let mut writer = self.writer(&self.id, &settings)?;
        let mut spool = self.writer(&self.spool_id, &settings)?;
        let mut findings = Findings::default();
        let copied = Box::pin(self.copy_rows(&mut snapshot, &mut writer, &mut spool, &mut findings)).await;
        snapshot.close().await;
        copied?;
        let spooled = spool.into_reader().await?;
        let deleted =
            Box::pin(self.copy_attachments(spooled, files.as_ref(), &mut writer, &mut findings)).await?;
        writer.flush().await?;
        self.progress.update(&writer);
        let manifest = Manifest {
            finished_unix_ms: milliseconds(tim_environment::clock::unix_time()),
            rows: writer.stream.tally.rows,
            attachments: writer.stream.tally.files,
            attachments_missing: deleted + findings.0.lost_attachments,
            loss: Some(findings.0),
            segments: writer.stream.sequence.count,
            bytes: writer.stream.sequence.bytes,
            digest: writer.stream.sequence.digest(),
            ..described
        };
        Box::pin(self.place.publish(&manifest, &writer.cipher)).await?;
        Ok(manifest)
    }

    fn writer(&self, id: &str, settings: &Settings) -> Result<Writer<'_>, Report> {
        let cipher = segments::cipher(self.store, settings.newest_key, id)?;
        Ok(Writer::new(self.place, id, cipher))
    }

    /// Returns the manifest without its totals.
    fn describe(&self, snapshot: &Snapshot, settings: &Settings) -> Manifest {
        let key = |generation| {
            let hash = format!("{:08x}", self.store.key_hash(generation)?);
            Some(Key { generation, hash })
        };
        let records = settings.data_center.iter();
        Manifest {
            format: FORMAT,
            id: self.id.clone(),
            cluster: self.cluster.id.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            point_unix_ms: milliseconds(snapshot.point),
            write_pause_ms: u32::try_from(snapshot.write_pause.as_micros().div_ceil(1_000))
                .unwrap_or(u32::MAX),
            schema: tim_store::migration::SCHEMA_VERSION,
            feature_level: settings.level.0,
            keys: (settings.oldest_key..=settings.newest_key)
                .filter_map(key)
                .collect(),
            key_check: hex(self.store.storage_key_check()),
            account_rule: settings.account_rule.as_deref().map(hex),
            protections: Some(settings.protections.clone()),
            data_center: records
                .map(|record| String::from_utf8_lossy(record).into_owned())
                .collect(),
            federation_id: self.cluster.federation_id.clone(),
            ..Manifest::default()
        }
    }

    async fn copy_rows(
        &self,
        snapshot: &mut Snapshot,
        writer: &mut Writer<'_>,
        spool: &mut Writer<'_>,
        findings: &mut Findings,
    ) -> Result<(), Report> {
        loop {
            let started = Instant::now();
            let Some(batch) = snapshot.read().await.map_err(|error| error.report())? else {
                return Ok(());
            };
            findings.check_rows(self.store, &batch);
            let pause = (started.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
            match batch.is_of_attachments() {
                true => spool.write(to_record(batch)).await?,
                false => writer.write(to_record(batch)).await?,
            }
            self.progress.update(writer);
            sleep(pause).await;
        }
    }

    /// Returns the number of attachments that have been deleted since the snapshot, which are left out. The row of a lost file
    /// stays, because it holds the key of a file that may be found again.
    async fn copy_attachments(
        &self,
        mut spooled: Reader<'_>,
        files: Option<&Objects>,
        writer: &mut Writer<'_>,
        findings: &mut Findings,
    ) -> Result<u64, Report> {
        let mut deleted = 0;
        while let Some(Record::Rows { table, rows }) = spooled.read().await? {
            let mut kept = Vec::new();
            for row in to_batch(table, rows).rows {
                let Some(file) = self.store.stored_attachment(&row) else {
                    kept.push(row);
                    continue;
                };
                let copied = match files {
                    Some(files) => Box::pin(copy_file(files, &file, writer)).await?,
                    None => None,
                };
                self.progress.update(writer);
                if let Some(check) = copied {
                    findings.check_file(&file, &check);
                } else if Box::pin(self.store.is_attachment_deleted(&row)).await {
                    deleted += 1;
                    continue;
                } else {
                    findings.add_lost(&file);
                }
                kept.push(row);
            }
            writer.write(to_record(Batch { table, rows: kept })).await?;
        }
        let lost = findings.0.lost_attachments;
        match files {
            // The volume is not mounted, or the bucket or prefix is wrong.
            Some(files) if lost > 0 && writer.stream.tally.files == 0 => {
                Err(files.failed(format!("none of the cluster's {lost} attachments is there")))
            }
            _ => Ok(deleted),
        }
    }

    /// Deletes this attempt's unused segments and, if it has completed the backup, those of all others.
    async fn clean_up(&self, is_complete: bool) -> Result<(), Report> {
        // A write of the manifest that seemed to fail may have succeeded.
        let published = self.place.manifest().await?.map(|file| file.manifest.id);
        for id in self.place.attempts().await? {
            let is_own = id == self.id || id == self.spool_id;
            let is_used = published.as_ref() == Some(&id) || (is_complete && id == self.id);
            if (is_complete || is_own) && !is_used {
                self.place.delete_segments(&id).await?;
            }
        }
        Ok(())
    }
}

/// Copies a file even if it is damaged, and returns its check. Returns `None` if it does not exist.
async fn copy_file(
    files: &Objects,
    file: &StoredFile,
    writer: &mut Writer<'_>,
) -> Result<Option<Check>, Report> {
    let (id, name) = (file.id, object_name(file.id));
    let mut check = Check::new(&file.key, file.size);
    let Some(object) = files.get(&name).await? else {
        return Ok(None);
    };
    let (size, failed) = (object.meta.size, |error: object_store::Error| files.failed(error));
    if size <= CONTENT_BYTES as u64 {
        let content = object.bytes().await.map_err(failed)?;
        check.update(&content);
        writer.write(Record::File { id: id.0, size }).await?;
        return writer.write(Record::Content(content)).await.map(|()| Some(check));
    }
    drop(object);
    // One request for all of it, because an open file outlasts its deletion.
    let opened = if_found(tim_blobs::download(&files.store, files.path(&name), None).await);
    let Some(mut chunks) = opened.map_err(failed)? else {
        return Ok(None);
    };
    writer.write(Record::File { id: id.0, size }).await?;
    let mut content = Vec::new();
    while let Some(chunk) = chunks.try_next().await.map_err(failed)? {
        check.update(&chunk);
        content.extend_from_slice(&chunk);
        if content.len() >= CONTENT_BYTES {
            writer
                .write(Record::Content(std::mem::take(&mut content).into()))
                .await?;
        }
    }
    writer.write(Record::Content(content.into())).await?;
    match writer.stream.tally.remaining {
        0 => Ok(Some(check)),
        _ => Err(files.failed(format!("{name} changed while it was read"))),
    }
}
