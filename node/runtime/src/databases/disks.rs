//! Which databases compete for one disk.

use super::Databases;
use super::stats::learn_disk;
use futures::future::join_all;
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

    /// Groups databases by their disks, in order. One whose disk stays unknown is alone in its group.
    #[crate::boxed]
    pub(super) async fn group_by_disk(&self, names: &[DatabaseName]) -> Vec<Vec<DatabaseName>> {
        // The periodic poll skips a database that is not healthy yet, and returns only after a minute.
        let mut reads = Vec::new();
        for name in names {
            if names.len() > 1 && self.figures(name).disk.is_none() {
                reads.push(learn_disk(self, name));
            }
        }
        join_all(reads).await;
        let mut groups: Vec<Vec<DatabaseName>> = Vec::new();
        for name in names {
            let sharing = self.sharing_disk_with(name);
            match groups.iter_mut().find(|group| sharing.contains(&group[0])) {
                Some(group) => group.push(name.clone()),
                None => groups.push(vec![name.clone()]),
            }
        }
        groups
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
