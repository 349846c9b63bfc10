//! Opens a backup, and checks all of it.

use crate::contents::{Contents, check_checksums};
use crate::loss::{Audit, Findings};
use crate::place::Place;
use crate::pool::Pool;
use crate::segments::{self, Reader, to_batch};
use std::sync::Arc;
use std::time::Duration;
use tim_backup_format::{Catalogue, Cipher, Error, Manifest, ManifestFile, Record, hex};
use tim_catalogue::{Report, storage};
use tim_core::feature::FeatureLevel;
use tim_store::Store;
use tim_store::backup::{Batch, Checked};
use tim_store::migration::SCHEMA_VERSION;

/// A backup whose manifest has been checked.
pub(crate) struct Opened<'a> {
    place: &'a Place,
    pub(crate) manifest: Manifest,
    /// Absent without the storage key.
    cipher: Option<Arc<Cipher>>,
    store: Option<Store>,
}

/// Reads a whole backup. With the keys of a `store` it decrypts and decodes everything; without, it compares checksums.
/// The keys also reveal the loss that a manifest of version 0.3.0 does not record.
///
/// # Errors
/// The backup is missing, damaged or too new, or the keys do not open it.
#[crate::boxed]
pub async fn verify(place: &Place, store: Option<&Store>) -> Result<Manifest, Report> {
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
    if manifest.key_check != hex(store.storage_key_check()) {
        let (key, cluster) = (manifest.newest_key(), &manifest.cluster);
        return refused(format!(
            "storage key {key} of cluster {cluster}, but the key file is another cluster's"
        ));
    }
    for key in &manifest.keys {
        if store
            .key_hash(key.generation)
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
        let catalogue = pool.load(index.catalogue).await?;
        Ok(Some((pool, catalogue)))
    }

    /// Returns `None` if there is no [catalogue](Self::catalogue).
    pub(crate) async fn contents(&self) -> Result<Option<Contents<'_>>, Report> {
        if let Some(index) = self.manifest.index {
            self.place.inventory(&self.manifest, index).await?;
        }
        Ok(self.catalogue().await?.map(|(pool, catalogue)| Contents {
            place: self.place,
            manifest: &self.manifest,
            pool,
            catalogue,
        }))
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
        let (sequence, tally) = (&reader.stream.sequence, &reader.stream.tally);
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
            return match self.contents().await? {
                Some(contents) => contents
                    .check(&mut Checked::default(), Duration::MAX)
                    .await
                    .map(drop),
                None => check_checksums(self.place, &self.manifest, index).await,
            };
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
