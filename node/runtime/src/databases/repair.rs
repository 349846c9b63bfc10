//! The initial copy and the sweep between data centres. Both address rows by slot.

use super::Databases;
use super::forward::forward;
use tim_catalogue::Report;
use tim_core::border::sweep::{Digest, Kind, Range};
use tim_core::id::Slot;
use tim_store::Removal;
use tim_store::owed::Subject;
use tim_store::replication::digest::{self, DigestPage, KeyedCursor};
use tim_store::replication::snapshot::{self, Checkpoint, CopyToken, Page, Position};

forward! {
    pub fn read_snapshot(position: &Position, until: Slot) -> Option<Page>
        => snapshot::read, read_slot(position.slot);
    pub fn discard_partial_copy(token: CopyToken, checkpoint: Checkpoint) -> Option<Removal>
        => snapshot::discard_partial_copy, write_slot(checkpoint.position().slot);
}

impl Databases {
    /// Claims the copy in every database of the map, and returns the highest checkpoint.
    #[crate::boxed]
    pub async fn claim_copy(&self, token: CopyToken) -> Result<Checkpoint, Report> {
        let mut highest = Checkpoint::START;
        let map = self.map();
        for name in map.databases() {
            let result = snapshot::claim_copy(&self.database(name)?, token).await;
            self.note(name, &result, true);
            highest = highest.max(result.map_err(|error| error.report())?);
        }
        Ok(highest)
    }

    /// Stores a page that begins at `slot`. See [`tim_store::replication::snapshot::write`].
    #[crate::boxed]
    pub async fn write_snapshot(&self, slot: Slot, token: CopyToken, page: &Page) -> Result<bool, Report> {
        self.at_slot(slot, true, |database, epoch| async move {
            snapshot::write(&database, epoch, token, page).await
        })
        .await
    }

    /// Merges a page that begins at `slot`. See [`tim_store::replication::snapshot::merge_lists`].
    #[crate::boxed]
    pub async fn merge_lists(&self, slot: Slot, page: &Page) -> Result<u64, Report> {
        self.at_slot(slot, true, |database, epoch| async move {
            snapshot::merge_lists(&database, epoch, page).await
        })
        .await
    }

    /// See [`tim_store::replication::digest::page`].
    #[crate::boxed]
    pub async fn digests(&self, range: Range, limit: usize) -> Result<DigestPage, Report> {
        self.at_slot(range.from, false, |database, epoch| async move {
            digest::page(&database, epoch, range.kind, (range.from, range.until), limit).await
        })
        .await
    }

    /// See [`tim_store::replication::digest::cursor_subjects`].
    #[crate::boxed]
    pub async fn cursor_subjects(&self, cursors: &[KeyedCursor]) -> Result<Vec<Subject>, Report> {
        let Some(first) = cursors.first() else {
            return Ok(Vec::new());
        };
        self.at(&first.conversation().0, false, |database, epoch| async move {
            digest::cursor_subjects(&database, epoch, cursors).await
        })
        .await
    }

    /// See [`tim_store::replication::digest::count_arrived`].
    #[crate::boxed]
    pub async fn count_arrived(&self, kind: Kind, awaited: &[Digest]) -> Result<usize, Report> {
        let slot = awaited.first().map_or(Slot(0), |first| first.slot);
        self.at_slot(slot, false, |database, epoch| async move {
            digest::count_arrived(&database, epoch, kind, awaited).await
        })
        .await
    }
}
