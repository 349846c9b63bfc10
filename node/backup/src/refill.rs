//! Gives one lost database its ranges back, with a backup's rows or empty, while the others keep serving.
//!
//! It is a [restore](mod@crate::restore) into that database alone, with the same lease and progress. It reads
//! only the chunks that can hold its slots, and no files. The nodes then repair it like any other rewind.

mod slots;

use crate::chunks::omit;
use crate::contents::Contents;
use crate::damage::is_damage;
use crate::place::Place;
use crate::restore::{Target, copy_format_1};
use crate::verify::{Opened, check_schema};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use slots::Slots;
use std::collections::BTreeMap;
use tim_backup_format::{Chunk, Loss, Manifest, Record};
use tim_catalogue::{Report, storage};
use tim_core::id::DatabaseName;
use tim_core::rewind::{Cause, State};
use tim_store::backup::{Settings, Writer};
use tim_store::{Store, migration, rotation};
use tim_telemetry::{Kind, Span, names};

/// The chunks that are checked at once.
const STREAMS: usize = 4;
const DAMAGE_REMEDY: &str = "name another backup with --from; tim backup list shows them";

/// A refill. Its target has only the lost database, and the cluster's present map.
pub struct Refill {
    pub target: Target,
    pub database: DatabaseName,
    /// The running cluster's databases, which it only reads.
    pub running: Store,
}

/// The backup from which a refill reads.
#[derive(Debug, Clone)]
pub struct Source {
    pub place: Place,
    /// The point in time that it contains.
    pub point_unix_ms: i64,
}

impl Refill {
    fn slots(&self) -> Slots {
        Slots::of(&self.target.map, &self.database)
    }

    /// Returns the number of slots that it gives back.
    #[must_use]
    pub fn slot_count(&self) -> u32 {
        self.slots().count()
    }

    /// Returns the backup at `place`, or else the newest one below it that is whole for the lost slots.
    ///
    /// # Errors
    /// There is none, the storage keys do not open it, or the place fails.
    #[crate::boxed]
    pub async fn choose(&self, place: &Place) -> Result<Source, Report> {
        let chosen = match place.manifest().await? {
            Some(_) => place.clone(),
            None => self.newest(place).await?,
        };
        let point_unix_ms = self.open(&chosen).await?.manifest.point_unix_ms;
        Ok(Source {
            place: chosen,
            point_unix_ms,
        })
    }

    async fn newest(&self, parent: &Place) -> Result<Place, Report> {
        let mut backups = Vec::new();
        for place in parent.children().await? {
            match place.manifest().await {
                Ok(file) => backups.extend(file.map(|file| (file.manifest, place))),
                Err(report) if *report.cause() == storage::BACKUP_STORE => return Err(report),
                Err(report) => tracing::warn!(code = report.cause().code, "{}", report.observed()),
            }
        }
        backups.sort_by_key(|(manifest, _)| std::cmp::Reverse(manifest.point_unix_ms));
        let mut observed = None;
        for (manifest, place) in backups {
            match self.obstacle(&manifest).or_else(|| self.flaw(&manifest)) {
                None => return Ok(place),
                Some(reason) => observed = observed.or(Some(format!("the newest backup, {place}, {reason}"))),
            }
        }
        let observed = observed.unwrap_or_else(|| format!("{parent} holds no complete backup"));
        Err(Report::new(&storage::REFILL_NO_BACKUP, observed))
    }

    /// Returns why a backup cannot be used.
    fn obstacle(&self, manifest: &Manifest) -> Option<String> {
        if manifest.cluster != self.target.cluster.id {
            Some(format!("belongs to cluster {}", manifest.cluster))
        } else if self.slots().are_in(manifest) {
            None
        } else {
            Some(format!(
                "was taken while the slots of {} were lost",
                self.database
            ))
        }
    }

    /// Returns why a backup is used only if it is named.
    fn flaw(&self, manifest: &Manifest) -> Option<String> {
        let loss = Loss {
            lost_slots: 0,
            ..manifest.loss.unwrap_or_default()
        };
        if loss != Loss::default() {
            return Some(format!("lacks data ({loss})"));
        }
        let ledger = self.running.rewind_summary().ledger;
        let is_abandoned = ledger.of(&self.database).any(|record| {
            let rewind = record.rewind;
            let abandoned = rewind.intact_ms + 1..rewind.epoch.cast_signed() * 1_000;
            rewind.cause == Cause::Restore
                && record.state != State::Undone
                && abandoned.contains(&manifest.point_unix_ms)
        });
        is_abandoned.then(|| "has data that a later restore has replaced".to_owned())
    }

    async fn open<'a>(&self, place: &'a Place) -> Result<Opened<'a>, Report> {
        let backup = Opened::open(place, Some(self.target.databases.store())).await?;
        match self.obstacle(&backup.manifest) {
            Some(reason) => Err(Report::new(
                &storage::REFILL_NO_BACKUP,
                format!("{place} {reason}"),
            )),
            None => Ok(backup),
        }
    }

    /// Checks the rows that it needs of the backup, and then writes them. Without a `source`, the ranges are
    /// empty. Returns the number of rows.
    ///
    /// # Errors
    /// The backup is unusable, or the database is not empty: nothing was written. After any other error the
    /// database stays lost, and the next attempt continues.
    #[crate::boxed]
    pub async fn run(&self, source: Option<&Source>) -> Result<u64, Report> {
        let mut span = Span::root_always(&names::BACKUP_REFILL, Kind::Internal);
        let result = self.attempt(source).await;
        result.map_err(|report| {
            span.fail(report.cause().name);
            if is_damage(&report) {
                report.with_remedy(DAMAGE_REMEDY)
            } else if *report.cause() == storage::RESTORE_TARGET_NOT_EMPTY {
                Report::new(&storage::REFILL_REFUSED, report.observed())
                    .with_remedy("wait for any dump that is being loaded; if the database stays lost, give it an empty one and run tim refill again")
            } else if *report.cause() == storage::RESTORE_FAILED {
                report.with_remedy("check that nothing else writes to the database, then run tim refill again")
            } else {
                report
            }
        })
    }

    #[crate::boxed]
    async fn attempt(&self, source: Option<&Source>) -> Result<u64, Report> {
        let backup = match source {
            Some(source) => Some(self.open(&source.place).await?),
            None => None,
        };
        let settings = self.settings(backup.as_ref()).await?;
        let (contents, rows) = match &backup {
            Some(backup) => Box::pin(self.check(backup)).await?,
            None => (None, 0),
        };
        let Some(lease) = self.target.await_lease().await? else {
            return Ok(rows);
        };
        let Some(writer) = self.target.claim(lease, &self.target.map, &settings).await? else {
            return Ok(rows);
        };
        let written = tokio::select! {
            written = self.write(&writer, backup.as_ref(), contents.as_ref(), rows) => written,
            never = Box::pin(writer.keep_alive()) => match never {},
        };
        if written.is_err() {
            writer.release().await;
        }
        written.map(|()| rows)
    }

    /// The feature level and the oldest key are those of the rows, and the nodes raise both. The rest is the
    /// running cluster's.
    #[crate::boxed]
    async fn settings(&self, backup: Option<&Opened<'_>>) -> Result<Settings, Report> {
        let store = self.target.databases.store();
        if let Some(rule) = migration::account_rule_index(&self.running) {
            migration::choose_account_rule(store, rule);
        }
        let mut others = Vec::new();
        for name in self.running.databases() {
            others.extend(
                self.running
                    .database(&name)
                    .ok()
                    .filter(|_| name != self.database),
            );
        }
        let required = others
            .iter()
            .filter_map(rotation::key_state)
            .map(|state| state.required)
            .max();
        let mut settings = match backup {
            Some(backup) => self.target.settings(backup.place, &backup.manifest)?,
            None => {
                let key = required.unwrap_or_else(|| rotation::key_count(&self.running));
                // A database without ranges has lost no account, so the repair has nothing to scan.
                let now_ms = tim_environment::clock::unix_time().as_millis() as i64;
                Settings {
                    level: self.running.features().level(),
                    oldest_key: key,
                    newest_key: key,
                    account_rule: None,
                    protections: [].into(),
                    founded_empty: false,
                    data_center: Vec::new(),
                    point_ms: if self.slot_count() == 0 { now_ms } else { 0 },
                    layout: BTreeMap::new(),
                    lost_slots: 0,
                }
            }
        };
        settings.newest_key = settings.newest_key.max(required.unwrap_or(1));
        for other in &others {
            if let Ok(record) = migration::data_center_record(other).await {
                settings.data_center = Vec::from_iter(record);
                break;
            }
        }
        Ok(settings)
    }

    /// Returns the needed part of a backup, unless it has format 1, and the number of the lost slots' rows.
    async fn check<'a>(&self, backup: &'a Opened<'_>) -> Result<(Option<Contents<'a>>, u64), Report> {
        let slots = self.slots();
        let Some(mut contents) = backup.contents(false).await? else {
            let mut reader = backup.reader();
            let mut count = 0;
            while let Some(record) = reader.read().await? {
                if let Record::Rows { table, rows } = record {
                    let batch = crate::segments::to_batch(table, rows);
                    check_schema(backup.place, &batch)?;
                    count += slots.count_rows(&batch.rows);
                }
            }
            return backup.check_totals(&reader).map(|()| (None, count));
        };
        slots.narrow(&mut contents.catalogue, &backup.manifest);
        let chunks = contents.catalogue.chunks.values();
        let checks = Vec::from_iter(chunks.map(|chunk| check_chunk(&contents, chunk, &slots)));
        let counts: Vec<u64> = stream::iter(checks)
            .buffer_unordered(STREAMS)
            .boxed()
            .try_collect()
            .await?;
        Ok((Some(contents), counts.into_iter().sum()))
    }

    #[crate::boxed]
    async fn write(
        &self,
        writer: &Writer<'_>,
        backup: Option<&Opened<'_>>,
        contents: Option<&Contents<'_>>,
        rows: u64,
    ) -> Result<(), Report> {
        let interval = self.target.cluster.tuning.checkpoint_interval;
        loop {
            match (contents, backup) {
                (Some(contents), _) => contents.restore_rows(writer).await?,
                (None, Some(backup)) => copy_format_1(backup, None, writer, None).await?,
                (None, None) => drop(writer.begin("no backup", &BTreeMap::new()).await?),
            }
            match writer.verify(rows, interval).await {
                // The second pass merges the rows with duplicated keys.
                Err(report) if *report.cause() == storage::PRIMARY_KEY_MISSING => {}
                verified => break verified?,
            }
        }
        writer.commit().await
    }
}

/// Decrypts and decodes a chunk, and returns the number of its rows in the slots.
#[crate::boxed]
async fn check_chunk(contents: &Contents<'_>, chunk: &Chunk, slots: &Slots) -> Result<u64, Report> {
    let mut rows = contents.pool.rows(chunk).await?;
    let mut count = 0;
    while let Some(mut batch) = rows.read().await? {
        check_schema(contents.place, &batch)?;
        omit(&contents.pool.store, &contents.catalogue.omitted, &mut batch);
        count += slots.count_rows(&batch.rows);
    }
    Ok(count)
}
