//! Opens a backup, and checks all of it.

use crate::contents::{Contents, check_checksums};
use crate::damage::{Damage, Part, is_damage};
use crate::loss::{Audit, Findings};
use crate::place::Place;
use crate::pool::Pool;
use crate::segments::{self, Reader, to_batch};
use std::sync::Arc;
use std::time::Duration;
use tim_backup_format::{Catalogue, Cipher, Error, Index, Manifest, ManifestFile, Record};
use tim_catalogue::{Report, storage};
use tim_core::feature::FeatureLevel;
use tim_store::Store;
use tim_store::backup::{self, Batch, Checked};
use tim_store::migration::{self, SCHEMA_VERSION};
use tim_telemetry::{Kind, Span, names};

const CATALOGUE_REMEDY: &str = "this is the backup's catalogue, which cannot be skipped; replace it from a copy of .shared or of the backup, or use another backup";

/// A backup whose manifest has been checked.
pub(crate) struct Opened<'a> {
    pub(crate) place: &'a Place,
    pub(crate) manifest: Manifest,
    /// Absent without the storage key.
    cipher: Option<Arc<Cipher>>,
    store: Option<Store>,
}

/// Reads a whole backup. With the keys of a `store` it decrypts and decodes everything; without, it compares
/// checksums. The keys also reveal the loss that a manifest of version 0.3.0 does not record. Damaged objects
/// in the shared pool are marked, so that the next backup does not reuse them.
///
/// # Errors
/// The backup is missing, damaged or too new, or the keys do not open it.
#[crate::boxed]
pub async fn verify(place: &Place, store: Option<&Store>) -> Result<Manifest, Report> {
    let mut span = Span::root_always(&names::BACKUP_VERIFY, Kind::Internal);
    let result = read_backup(place, store).await;
    if let Err(report) = &result {
        span.fail(report.cause().name);
    }
    result
}

#[crate::boxed]
async fn read_backup(place: &Place, store: Option<&Store>) -> Result<Manifest, Report> {
    let opened = Opened::open(place, store).await?;
    let mut audit = store
        .filter(|_| opened.manifest.loss.is_none())
        .map(|store| Audit {
            store,
            files: opened.reader(),
            findings: Findings::default(),
        });
    Box::pin(opened.read_all(audit.as_mut())).await?;
    let loss = audit.map(|audit| audit.findings.0).or(opened.manifest.loss);
    Ok(Manifest {
        loss,
        ..opened.manifest
    })
}

pub(crate) fn incompatible(place: &Place, reason: &str) -> Report {
    Report::new(&storage::BACKUP_INCOMPATIBLE, format!("{place} {reason}"))
}

pub(crate) fn check_schema(place: &Place, batch: &Batch) -> Result<(), Report> {
    if batch.fits_schema() {
        return Ok(());
    }
    let reason = format!(
        "has rows of table {} that do not fit this version's schema",
        batch.table
    );
    Err(incompatible(place, &reason))
}

fn check_keys(place: &Place, manifest: &Manifest, store: &Store) -> Result<(), Report> {
    let refused = |reason: String| {
        Err(Report::new(
            &storage::BACKUP_KEY_MISSING,
            format!("{place} needs {reason}"),
        ))
    };
    if manifest.key_check != hex::encode(migration::storage_key_check(store)) {
        let key = manifest.newest_key();
        let cluster = &manifest.cluster;
        return refused(format!(
            "storage key {key} of cluster {cluster}, but the key file is another cluster's"
        ));
    }
    for key in &manifest.keys {
        if backup::key_hash(store, key.generation)
            .map(|hash| format!("{hash:08x}"))
            .as_ref()
            != Some(&key.hash)
        {
            let line = key.generation;
            return refused(format!(
                "storage key {key}, which is retired or not on line {line} of the key file"
            ));
        }
    }
    Ok(())
}

impl<'a> Opened<'a> {
    pub(crate) async fn open(place: &'a Place, store: Option<&Store>) -> Result<Self, Report> {
        let missing = || {
            Report::new(
                &storage::BACKUP_NOT_FOUND,
                format!("{place} holds no complete backup"),
            )
        };
        Self::of(place, place.manifest().await?.ok_or_else(missing)?, store)
    }

    pub(crate) fn of(place: &'a Place, file: ManifestFile, store: Option<&Store>) -> Result<Self, Report> {
        let manifest = &file.manifest;
        if manifest.schema > SCHEMA_VERSION || manifest.feature_level > FeatureLevel::SUPPORTED.0 {
            let reason = format!(
                "was written by version {}, whose data this version cannot read",
                manifest.version
            );
            return Err(incompatible(place, &reason));
        }
        let mut cipher = None;
        if let Some(store) = store {
            check_keys(place, manifest, store)?;
            let derived = segments::cipher(store, manifest.newest_key().generation, &manifest.id)?;
            file.authenticate(&derived)
                .map_err(|error| place.invalid_manifest(error))?;
            cipher = Some(derived);
        }
        Ok(Self {
            place,
            manifest: file.manifest,
            cipher,
            store: store.cloned(),
        })
    }

    /// Returns `None` for format 1, and without the storage key.
    pub(crate) async fn catalogue(&self) -> Result<Option<(Pool, Catalogue)>, Report> {
        let (Some(index), Some(store)) = (self.manifest.index, self.store.clone()) else {
            return Ok(None);
        };
        let pool = Pool {
            place: Arc::new(self.place.pool(index.shared)?),
            store,
            generation: self.manifest.newest_key().generation,
        };
        let catalogue = pool.load(index.catalogue).await.map_err(|report| {
            if is_damage(&report) {
                report.with_remedy(CATALOGUE_REMEDY)
            } else {
                report
            }
        })?;
        Ok(Some((pool, catalogue)))
    }

    /// Returns `None` if there is no [catalogue](Self::catalogue).
    pub(crate) async fn contents(&self, is_tolerant: bool) -> Result<Option<Contents<'_>>, Report> {
        let (Some(index), Some((pool, catalogue))) = (self.manifest.index, self.catalogue().await?) else {
            return Ok(None);
        };
        let contents = Contents {
            place: self.place,
            manifest: &self.manifest,
            pool,
            catalogue,
            is_tolerant,
            damage: tokio::sync::Mutex::default(),
        };
        if let Err(report) = self.place.inventory(&self.manifest, index).await {
            contents.record(index.inventory, Part::Other, report).await?;
        }
        Ok(Some(contents))
    }

    /// Reads all objects of format 2.
    #[crate::boxed]
    async fn find_damage(&self, index: Index) -> Result<Damage, Report> {
        match self.contents(true).await {
            Ok(Some(contents)) => {
                contents.check(&mut Checked::default(), Duration::MAX).await?;
                Ok(contents.damage.into_inner())
            }
            Ok(None) => check_checksums(self.place, &self.manifest, index).await,
            Err(report) if is_damage(&report) => {
                let mut damage = Damage::default();
                damage.add(index.catalogue, Part::Other, report);
                Ok(damage)
            }
            Err(report) => Err(report),
        }
    }

    /// Reads format 1.
    pub(crate) fn reader(&self) -> Reader<'a> {
        Reader::new(
            self.place,
            &self.manifest.id,
            self.manifest.segments,
            self.cipher.clone(),
        )
    }

    /// Compares an exhausted reader's totals with the manifest.
    pub(crate) fn check_totals(&self, reader: &Reader<'_>) -> Result<(), Report> {
        let sequence = &reader.stream.sequence;
        let tally = &reader.stream.tally;
        let checked = if sequence.bytes != self.manifest.bytes || sequence.digest() != self.manifest.digest {
            Err(Error::Damaged("the segments are not those that it lists"))
        } else if self.cipher.is_some() {
            tally.finish(&self.manifest)
        } else {
            Ok(())
        };
        checked.map_err(|error| self.place.invalid_manifest(error))
    }

    #[crate::boxed]
    pub(crate) async fn verify(&self) -> Result<(), Report> {
        self.read_all(None).await
    }

    async fn read_all(&self, mut audit: Option<&mut Audit<'a>>) -> Result<(), Report> {
        if let Some(index) = self.manifest.index {
            let damage = self.find_damage(index).await?;
            if index.shared
                && let Err(failure) = self.place.pool(true)?.mark(&damage.objects).await
            {
                let remedy = format!(
                    "verify it again with write access, or up to six more backups reuse the damage; marking it failed with {}",
                    failure.observed()
                );
                return damage.check().map_err(|report| report.with_remedy(remedy));
            }
            return damage.check();
        }
        let mut reader = self.reader();
        while let Some(record) = reader.read().await? {
            let Record::Rows { table, rows } = record else {
                continue;
            };
            let batch = to_batch(table, rows);
            check_schema(self.place, &batch)?;
            if let Some(audit) = &mut audit {
                audit.add_batch(&batch, reader.stream.tally.files).await?;
            }
        }
        self.check_totals(&reader)
    }
}
