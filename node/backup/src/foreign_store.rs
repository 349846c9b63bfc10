//! Keeps a restore from writing to an attachment store that its cluster does not own.

use crate::objects::Objects;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tim_backup_format::Manifest;
use tim_blobs::{Owner, Ownership};
use tim_catalogue::{Report, storage};
use tim_store::identity::Identity;

/// Another cluster's store, which a restore only reads.
#[derive(Debug)]
pub(crate) struct ForeignStore {
    /// Describes the owner, unless that may be the cluster that was backed up.
    unrelated: Option<String>,
    missing: AtomicU32,
}

impl ForeignStore {
    /// Handles a file of the backup that the store lacks. The original has usually deleted it since, so it is
    /// left out.
    ///
    /// # Errors
    /// The store is not the original's, so the file's absence explains nothing.
    pub(crate) fn leave_out(&self, files: &Objects) -> Result<(), Report> {
        if let Some(owner) = &self.unrelated {
            let observed = format!(
                "{} lacks files of the backup, and belongs to {owner}",
                files.shown
            );
            return Err(Report::new(&storage::RESTORE_STORE_FOREIGN, observed));
        }
        self.missing.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

impl Objects {
    /// Takes an empty attachment store for the cluster `own`. A store that is known not to be its own
    /// becomes read-only.
    #[crate::boxed]
    pub(crate) async fn claimed(
        self,
        own: &str,
        identity: Identity,
        backup: &Manifest,
    ) -> Result<Self, Report> {
        if backup.attachments == 0 {
            return Ok(self);
        }
        let owner = Owner {
            identity: identity.id,
            is_copy: identity.is_copy,
            cluster: own.to_owned(),
        };
        let found = tim_blobs::claim(&*self.store, &self.prefix, &owner).await;
        let unrelated = match found.map_err(|error| self.failed(error))? {
            // An unlistable store may be a new one, in which leaving files out would lose all of them.
            Ownership::Own | Ownership::Empty | Ownership::Unlistable => return Ok(self),
            Ownership::Unrecorded => None,
            Ownership::Other(other) => {
                let is_original = !other.is_copy && (other.cluster == own || other.cluster == backup.cluster);
                (!is_original).then(|| other.shown())
            }
        };
        let mut files = self;
        files.foreign = Some(Arc::new(ForeignStore {
            unrelated,
            missing: AtomicU32::new(0),
        }));
        Ok(files)
    }

    /// Returns and logs how many files were left out.
    pub(crate) fn report_left_out(&self) -> u32 {
        let foreign = self.foreign.as_ref();
        let missing = foreign.map_or(0, |foreign| foreign.missing.load(Ordering::Relaxed));
        if missing > 0 {
            tracing::warn!(
                code = storage::RESTORE_STORE_FOREIGN.code,
                "{missing} files of the backup are missing in {}, and were left out because it is the original's store",
                self.shown
            );
        }
        missing
    }
}
