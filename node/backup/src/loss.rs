//! Finds the data that the cluster had already lost when it was backed up.

use crate::damage::Skip;
use crate::place::Place;
use crate::segments::Reader;
use std::collections::BTreeMap;
use tim_backup_format::{Loss, Manifest, Record};
use tim_blobs::Check;
use tim_catalogue::{Report, storage};
use tim_store::Store;
use tim_store::attachment::{self, StoredFile, object_name};
use tim_store::backup::{self, Batch};

/// The log names this many items of each kind.
const LOGGED_MAX: u64 = 100;

/// Fails if a complete backup lacks data. Such a backup can be restored, but must not count as good.
///
/// # Errors
/// The manifest records a loss.
pub fn check_whole(place: &Place, manifest: &Manifest) -> Result<(), Report> {
    match manifest.loss {
        Some(loss) if loss != Loss::default() => Err(Report::new(
            &storage::BACKUP_LACKS_DATA,
            format!("{place} lacks data ({loss})"),
        )),
        _ => Ok(()),
    }
}

/// Fails if a restore would leave the slots of a lost database empty without the administrator's consent.
pub(crate) fn check_all_slots(place: &Place, manifest: &Manifest, skip: Skip) -> Result<(), Report> {
    let lost_slots = manifest.loss.unwrap_or_default().lost_slots;
    if lost_slots == 0 || skip == Skip::All {
        return Ok(());
    }
    let observed =
        format!("{place} lacks {lost_slots} slots, because it was taken while a database was lost");
    Err(Report::new(&storage::RESTORE_SKIP_REFUSED, observed).with_remedy(
        "restore an earlier backup, or leave those slots empty with --skip-damaged=all (spec.restore.skipDamaged: All)",
    ))
}

/// Counts and logs what is lost or damaged.
#[derive(Default)]
pub(crate) struct Findings(pub(crate) Loss);

fn count(counter: &mut u64, finding: &str) {
    *counter += 1;
    if *counter <= LOGGED_MAX {
        tracing::warn!(code = storage::BACKUP_LACKS_DATA.code, "{finding}");
    }
}

impl Findings {
    pub(crate) fn add_damaged(&mut self, rows: Vec<String>) {
        for row in rows {
            count(&mut self.0.damaged_rows, &format!("damaged row in {row}"));
        }
    }

    /// `check` has seen all of the file.
    pub(crate) fn check_file(&mut self, file: &StoredFile, check: &Check) {
        if !check.is_intact() {
            let finding = format!("damaged attachment {}", object_name(file.id));
            count(&mut self.0.damaged_attachments, &finding);
        }
    }

    pub(crate) fn add_lost(&mut self, file: &StoredFile) {
        let finding = format!("lost attachment {}", object_name(file.id));
        count(&mut self.0.lost_attachments, &finding);
    }
}

/// Finds the loss in a backup whose manifest does not record it.
pub(crate) struct Audit<'a> {
    pub(crate) store: &'a Store,
    /// A second reader, which trails the caller's, because files precede the rows that hold their keys.
    pub(crate) files: Reader<'a>,
    pub(crate) findings: Findings,
}

impl Audit<'_> {
    /// Takes the next batch, and the number of files before it.
    #[crate::boxed]
    pub(crate) async fn add_batch(&mut self, batch: &Batch, files_before: u64) -> Result<(), Report> {
        self.findings.add_damaged(backup::damaged_rows(self.store, batch));
        if !batch.is_of_attachments() {
            return Ok(());
        }
        let mut expected = BTreeMap::new();
        for row in &batch.rows {
            if let Some(file) = attachment::stored(self.store, row) {
                expected.insert(file.id.0, file);
            }
        }
        while self.files.stream.tally.files < files_before {
            let file = match self.files.read().await? {
                Some(Record::File { id, .. }) => expected.remove(&id),
                Some(_) => None,
                None => break,
            };
            let Some(file) = file else { continue };
            let mut check = Check::new(&file.key, file.size);
            while self.files.stream.tally.remaining > 0 {
                let Some(Record::Content(content)) = self.files.read().await? else {
                    break;
                };
                check.update(&content);
            }
            self.findings.check_file(&file, &check);
        }
        for file in expected.values() {
            self.findings.add_lost(file);
        }
        Ok(())
    }
}
