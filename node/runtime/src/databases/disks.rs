//! Which databases compete for one disk.

use super::Databases;
use tim_core::id::DatabaseName;
use tim_core::repartition::space::disk_may_serve_chat;

impl Databases {
    /// Returns the other databases that are known to be on the same server or file system.
    pub fn sharing_disk_with(&self, name: &DatabaseName) -> Vec<DatabaseName> {
        let disk = self.figures(name).disk;
        let mut others = self.declared();
        others.retain(|other| other != name && disk.is_some() && self.figures(other).disk == disk);
        others
    }

    /// Returns whether chat may fail when a database fills its disk: it serves a range, or may share the disk
    /// with a database that does.
    pub fn disk_may_serve_chat(&self, name: &DatabaseName) -> bool {
        let sharing = self.sharing_disk_with(name);
        let is_near = |other: &DatabaseName| match (self.store.database(name), self.store.database(other)) {
            (Ok(one), Ok(other)) => one.may_share_file_system(&other),
            _ => false,
        };
        disk_may_serve_chat(&self.map(), name, |other| {
            sharing.contains(other) || is_near(other)
        })
    }
}
