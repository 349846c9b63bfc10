//! Restores a backup into empty databases. Several processes may try at once: one takes the lease, and the
//! others wait.

use crate::cluster::Cluster;
use crate::contents::Contents;
use crate::damage::Skip;
use crate::fit::Capacities;
use crate::measure::measure;
use crate::objects::{Objects, if_found};
use crate::place::Place;
use crate::segments::{Gaps, Reader, to_batch};
use crate::verify::{Opened, check_schema, incompatible};
use futures::future::try_join;
use object_store::ObjectStoreExt as _;
use object_store::buffered::BufWriter;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_backup_format::{Error, Manifest, Record, Skipped};
use tim_catalogue::{Report, storage};
use tim_core::feature::FeatureLevel;
use tim_core::id::MessageKey;
use tim_core::map::PartitionMap;
use tim_store::attachment::object_name;
use tim_store::backup::{Checked, Lease, Restore, Settings, Writer};
use tim_store::migration;
use tim_telemetry::{Kind, Span, names};
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep};

/// How often a waiting process reads the lease.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The smallest part that S3 accepts.
const PART_BYTES: usize = 5 << 20;
const CHANGED: Error = Error::Damaged("its segments have changed during the restore");

/// The destination of a restore.
pub struct Target {
    /// The new cluster.
    pub cluster: Cluster,
    /// Its databases.
    pub databases: Restore,
    /// Its initial partition map, unless the backup does not fit into that.
    pub map: PartitionMap,
    pub capacities: Capacities,
    /// A lease that has not changed for this long is taken over. Its holder renews it every 2 s.
    pub lease_timeout: Duration,
    pub skip: Skip,
}

/// Checks the whole backup, and then restores it. Returns `None` if an earlier attempt of this restore has
/// completed it.
///
/// # Errors
/// The backup is unusable or does not fit, or a database is not empty: no row or file was written. After any
/// other error the databases are not served, and the next attempt continues the restore.
#[crate::boxed]
pub async fn restore(target: &Target, place: &Place) -> Result<Option<Manifest>, Report> {
    let mut span = Span::root_always(&names::BACKUP_RESTORE, Kind::Internal);
    let result = target.restore(place).await;
    if let Err(report) = &result {
        span.fail(report.cause().name);
    }
    result
}

impl Target {
    #[crate::boxed]
    async fn restore(&self, place: &Place) -> Result<Option<Manifest>, Report> {
        let Some(lease) = self.await_lease().await? else {
            return Ok(None);
        };
        let backup = Opened::open(place, Some(self.databases.store())).await?;
        let settings = self.settings(place, &backup.manifest)?;
        crate::loss::check_all_slots(place, &backup.manifest, self.skip)?;
        let files = self.cluster.attachment_store()?;
        tracing::info!(%place, bytes = backup.manifest.bytes, "checking the backup");
        let contents = backup.contents(self.skip != Skip::Nothing).await?;
        let map = self.fitted_map(&backup, contents.as_ref()).await?;
        let mut format_1 = (None, Skipped::default());
        let mut checked = Checked::default();
        match &contents {
            // A check that takes longer continues under the lease, where it can record its progress.
            Some(contents) if lease.is_new() => {
                if contents
                    .check(&mut checked, self.cluster.tuning.checkpoint_interval)
                    .await?
                {
                    contents.damage.lock().await.check_skippable(place, self.skip)?;
                }
            }
            Some(_) => {}
            None if self.skip == Skip::Nothing => backup.verify().await?,
            None => format_1 = self.find_gaps(&backup).await?,
        }
        let Some(writer) = self.claim(lease, &map, &settings).await? else {
            return Ok(None);
        };
        let copy = async {
            let files = self.claim_store(&writer, files, &backup.manifest).await?;
            let skipped = if let Some(contents) = &contents {
                self.copy(contents, checked, &writer, files.as_ref()).await?
            } else {
                let (gaps, skipped) = &format_1;
                copy_format_1(&backup, gaps.as_ref(), &writer, files.as_ref()).await?;
                self.verify_rows(&writer, backup.manifest.rows - skipped.rows)
                    .await?;
                *skipped
            };
            if let Some(missing @ 1..) = files.as_ref().map(Objects::report_left_out) {
                writer.mark_as_copy(missing).await?;
            }
            writer.commit().await.map_err(unfinished).map(|()| skipped)
        };
        let copied = tokio::select! {
            copied = Box::pin(copy) => copied,
            never = Box::pin(writer.keep_alive()) => match never {},
        };
        if copied.is_err() {
            writer.release().await;
        }
        Ok(Some(Manifest {
            skipped: Some(copied?).filter(|skipped| *skipped != Skipped::default()),
            ..backup.manifest.clone()
        }))
    }

    async fn fitted_map(
        &self,
        backup: &Opened<'_>,
        contents: Option<&Contents<'_>>,
    ) -> Result<PartitionMap, Report> {
        if self.capacities.bytes.is_empty() {
            return Ok(self.map.clone());
        }
        self.capacities.fit(&measure(backup, contents).await?, &self.map)
    }

    /// Gives the new cluster its identity, which then takes the attachment store if that is empty.
    #[crate::boxed]
    async fn claim_store(
        &self,
        writer: &Writer<'_>,
        files: Option<Objects>,
        manifest: &Manifest,
    ) -> Result<Option<Objects>, Report> {
        let identity = writer.mark_as_copy(0).await?;
        match files {
            Some(files) => files
                .claimed(&self.cluster.id, identity, manifest)
                .await
                .map(Some),
            None => Ok(None),
        }
    }

    /// Checks a backup of format 1, and returns its damage, if there is any.
    #[crate::boxed]
    async fn find_gaps(&self, backup: &Opened<'_>) -> Result<(Option<Gaps>, Skipped), Report> {
        let mut reader = backup.reader();
        reader.gaps = Some(Gaps::default());
        while let Some(record) = reader.read().await? {
            if let Record::Rows { table, rows } = record {
                check_schema(backup.place, &to_batch(table, rows))?;
            }
        }
        let Some(gaps) = reader.gaps.take().filter(|gaps| !gaps.segments.is_empty()) else {
            return backup.check_totals(&reader).map(|()| (None, Skipped::default()));
        };
        let tally = &reader.stream.tally;
        let skipped = Skipped {
            rows: backup.manifest.rows.saturating_sub(tally.rows),
            attachments: backup.manifest.attachments.saturating_sub(tally.files)
                + gaps.cut_files.len() as u64,
        };
        if skipped.rows > 0 && self.skip != Skip::All {
            let observed = format!(
                "{} has {} damaged rows, whose tables format 1 does not record",
                backup.place, skipped.rows
            );
            return Err(Report::new(&storage::RESTORE_SKIP_REFUSED, observed));
        }
        Ok((Some(gaps), skipped))
    }

    #[crate::boxed]
    async fn copy(
        &self,
        contents: &Contents<'_>,
        mut checked: Checked,
        writer: &Writer<'_>,
        files: Option<&Objects>,
    ) -> Result<Skipped, Report> {
        let manifest = contents.manifest;
        // The record has no room for the damage, so a restore that skips it checks everything in each
        // attempt.
        let is_recorded = self.skip == Skip::Nothing;
        if is_recorded {
            checked = writer.checked(&manifest.id).await?.unwrap_or(checked);
        }
        let mut is_intact = false;
        loop {
            if is_recorded {
                writer.save_checked(&manifest.id, checked).await?;
            }
            if is_intact {
                break;
            }
            is_intact = contents
                .check(&mut checked, self.cluster.tuning.checkpoint_interval)
                .await?;
        }
        contents
            .damage
            .lock()
            .await
            .check_skippable(contents.place, self.skip)?;
        log_start(manifest);
        let rows = async {
            loop {
                contents.restore_rows(writer).await?;
                match self.verify_rows(writer, checked.rows).await {
                    // This happens at most once for each database.
                    Err(report) if *report.cause() == storage::PRIMARY_KEY_MISSING => {
                        tracing::warn!(
                            code = report.cause().code,
                            "{}; writing it again",
                            report.observed()
                        );
                    }
                    verified => break verified,
                }
            }
        };
        try_join(rows, contents.restore_files(files)).await?;
        Ok(Skipped {
            rows: manifest.rows.saturating_sub(checked.rows),
            attachments: contents.damage.lock().await.attachments,
        })
    }

    async fn verify_rows(&self, writer: &Writer<'_>, rows: u64) -> Result<(), Report> {
        tracing::info!("indexing and verifying the restored rows");
        let interval = self.cluster.tuning.checkpoint_interval;
        writer.verify(rows, interval).await.map_err(unfinished)
    }

    /// Takes the lease. Returns `None` if another process has restored the databases meanwhile.
    pub(crate) async fn claim<'a>(
        &'a self,
        mut lease: Lease,
        map: &'a PartitionMap,
        settings: &'a Settings,
    ) -> Result<Option<Writer<'a>>, Report> {
        loop {
            if let Some(writer) = self.databases.claim(lease, map, settings).await? {
                return Ok(Some(writer));
            }
            sleep(POLL_INTERVAL).await;
            match self.await_lease().await? {
                Some(seen) => lease = seen,
                None => return Ok(None),
            }
        }
    }

    /// Returns the lease once it is free or has expired, or `None` once the databases are restored.
    pub(crate) async fn await_lease(&self) -> Result<Option<Lease>, Report> {
        let mut seen: Option<(Lease, Instant)> = None;
        loop {
            let Some(lease) = self.databases.inspect().await? else {
                return Ok(None);
            };
            match seen {
                _ if !lease.is_held() => return Ok(Some(lease)),
                Some((same, since)) if same == lease && since.elapsed() >= self.lease_timeout => {
                    return Ok(Some(lease));
                }
                Some((same, _)) if same == lease => {}
                Some(_) => seen = Some((lease, Instant::now())),
                None => {
                    let seconds = self.lease_timeout.as_secs();
                    tracing::info!(
                        "waiting for another restore; taking over if it makes no progress for {seconds} s"
                    );
                    seen = Some((lease, Instant::now()));
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks that the cluster is configured for this backup, and selects its account rule.
    pub(crate) fn settings(&self, place: &Place, manifest: &Manifest) -> Result<Settings, Report> {
        let refused = |reason: &str, remedy: &str| Err(incompatible(place, reason).with_remedy(remedy));
        let store = self.databases.store();
        // A backup without a record has the first rule.
        let needed = manifest.account_rule.as_ref();
        let fits = |check: &[u8]| needed.is_none_or(|needed| *needed == hex::encode(check));
        let Some(rule) = migration::account_rule_checks(store).position(fits) else {
            return refused(
                "has account IDs that were created with other settings",
                "set accounts.ids, salt, seed and mask_seed as in the cluster that was backed up",
            );
        };
        migration::choose_account_rule(store, rule);
        let protections = manifest.protections.clone().unwrap_or_default();
        if let Some(omitted) = migration::omitted_protections(self.databases.store(), &protections) {
            let observed =
                format!("the configuration omits {omitted}, which the backup at {place} has recorded");
            return Err(Report::new(&storage::PROTECTION_OMITTED, observed));
        }
        if manifest.protections.is_none() {
            tracing::warn!(
                "this backup records no settings: check that tenants.enabled and [accounts] are as in its cluster"
            );
        }
        if manifest.attachments > 0 && !self.cluster.attachments.is_enabled() {
            return refused(
                "has attachments, but the cluster has no attachment store",
                "configure spec.attachments, or the section [attachments]",
            );
        }
        if let (Some(needed), Some(own)) = (&manifest.federation_id, &self.cluster.federation_id)
            && needed != own
        {
            return refused(
                &format!("belongs to {needed} in its network, but the federation key is that of {own}"),
                "supply the original cluster.key; if it is lost, restore without spec.federation and add that afterwards",
            );
        }
        Ok(Settings {
            point_ms: manifest.point_unix_ms,
            layout: manifest.layout.clone(),
            lost_slots: manifest.loss.unwrap_or_default().lost_slots,
            level: FeatureLevel::clamped(manifest.feature_level),
            oldest_key: manifest.keys.first().map_or(1, |key| key.generation),
            newest_key: manifest.newest_key().generation,
            account_rule: None,
            protections,
            founded_empty: manifest.founded_empty,
            data_center: (self.cluster.data_center)(&manifest.data_center)?
                .into_iter()
                .collect(),
        })
    }
}

fn log_start(manifest: &Manifest) {
    tracing::info!(
        rows = manifest.rows,
        attachments = manifest.attachments,
        "restoring"
    );
}

/// Reads the backup from its start, and writes what is missing.
#[crate::boxed]
pub(crate) async fn copy_format_1(
    backup: &Opened<'_>,
    gaps: Option<&Gaps>,
    writer: &Writer<'_>,
    files: Option<&Objects>,
) -> Result<(), Report> {
    log_start(&backup.manifest);
    let id = &backup.manifest.id;
    let identity = gaps.map_or_else(|| id.clone(), |gaps| format!("{id} {:?}", gaps.segments));
    let mut stream = writer.begin(&identity, &BTreeMap::new()).await?.remove(0);
    let mut reader = backup.reader();
    reader.gaps = gaps.map(|_| Gaps::default());
    let mut number = 0;
    while let Some(record) = reader.read().await? {
        if reader
            .gaps
            .as_ref()
            .zip(gaps)
            .is_some_and(|(seen, known)| !seen.segments.is_subset(&known.segments))
        {
            return Err(backup.place.invalid_manifest(CHANGED));
        }
        let is_cut = gaps.is_some_and(|gaps| gaps.cut_files.contains(&reader.stream.tally.files));
        match (record, files) {
            (Record::Rows { table, rows }, _) => {
                writer
                    .write(&mut stream, 0, number, to_batch(table, rows))
                    .await?;
                number += 1;
            }
            (Record::File { id, size }, Some(files)) if !is_cut => {
                copy_file(&mut reader, files, MessageKey(id), size).await?
            }
            // The content of a file that already exists or lacks its end.
            _ => {}
        }
    }
    match gaps {
        None => backup.check_totals(&reader),
        Some(_) if reader.gaps.as_ref() == gaps => Ok(()),
        Some(_) => Err(backup.place.invalid_manifest(CHANGED)),
    }
}

/// Gives every failure of the last step one code. The databases may be committed then, so the caller must
/// keep the files.
fn unfinished(report: Report) -> Report {
    if [&storage::RESTORE_FAILED, &storage::PRIMARY_KEY_MISSING].contains(&report.cause()) {
        return report;
    }
    let observed = format!("{} {}", report.cause().code, report.observed());
    let remedy = format!("{}; then run the restore again", report.remedy());
    Report::new(&storage::RESTORE_FAILED, observed).with_remedy(remedy)
}

/// Begins to write a file. Files never change, so it returns `None` if one has the same name and size,
/// and also if the file is left out of another cluster's store.
pub(crate) async fn create_file(
    files: &Objects,
    id: MessageKey,
    size: u64,
) -> Result<Option<BufWriter>, Report> {
    let path = files.path(&object_name(id));
    let existing = match files.store.head(&path).await {
        // Without `s3:ListBucket`, AWS denies access to an absent file.
        Err(object_store::Error::PermissionDenied { .. }) => None,
        found => if_found(found).map_err(|error| files.failed(error))?,
    };
    if existing.is_some_and(|existing| existing.size == size) {
        return Ok(None);
    }
    if let Some(foreign) = &files.foreign {
        return foreign.leave_out(files).map(|()| None);
    }
    let file = BufWriter::with_capacity(Arc::clone(&files.store), path, PART_BYTES);
    Ok(Some(file.with_max_concurrency(1)))
}

/// Writes the file whose content the reader yields next.
#[crate::boxed]
async fn copy_file(
    reader: &mut Reader<'_>,
    files: &Objects,
    id: MessageKey,
    size: u64,
) -> Result<(), Report> {
    let Some(mut file) = create_file(files, id, size).await? else {
        return Ok(());
    };
    while reader.stream.tally.remaining > 0 {
        let written = match reader.read().await {
            Ok(Some(Record::Content(content))) => {
                file.put(content).await.map_err(|error| files.failed(error))
            }
            Ok(_) => Err(files.failed("the backup ends within a file")),
            Err(report) => Err(report),
        };
        if written.is_err() {
            let _ = file.abort().await;
            return written;
        }
    }
    file.shutdown().await.map_err(|error| files.failed(error))
}
