//! What a database keeps on its server's disk, and the deletion of rows.

use crate::database::Database;
use crate::database::fence::{Contents, Key};

/// The version of a key without rows. A change record with it stands for a deletion.
pub(crate) const DELETED: u64 = 0;

impl Database {
    /// Returns the database as it would restart if all its commits were flushed.
    pub(crate) fn snapshot(&self) -> Self {
        Self {
            fences: self.fences.clone(),
            changes: self.changes.clone(),
            versions: self.versions.clone(),
            copied: self.copied,
            rows: self.rows.clone(),
            lists: self.lists.clone(),
            classes: self.classes.clone(),
            last_transaction: self.last_transaction,
            journal: self.journal.clone(),
            ..Self::new(self.name.clone(), self.homes)
        }
    }

    /// Returns the space that its accounts need, in rows.
    pub(crate) fn size(&self) -> usize {
        self.lists.values().map(|list| list.len()).sum()
    }

    /// Deletes a key's rows. No version stays behind, so an older copy of them could be written again.
    pub(crate) fn delete(&mut self, key: Key, is_marked: bool) {
        self.replace(key, Contents::default());
        if is_marked {
            self.changes.insert(key, DELETED);
        }
    }
}
