//! A restore gets new databases. The earlier ones keep their data, and return if it is abandoned.

use jiff::Timestamp;
use tim_crds::{TimCluster, Time, cluster::DatabaseState};

use super::{Ledger, is_active, is_unused};
use crate::{backup::restore_id, condition::whole_seconds};

impl Ledger {
    /// Returns whether it has set the earlier databases aside for the cluster's unfinished restore.
    pub(super) fn has_begun_restore(&self, cluster: &TimCluster) -> bool {
        restore_id(cluster).is_some_and(|id| self.restore.as_deref() == Some(id))
    }

    /// Begins the cluster's restore, or undoes one that an earlier TimCluster has left unfinished.
    pub(super) fn follow_restore(&mut self, cluster: &TimCluster, now: Timestamp) {
        let is_restored = cluster.status.iter().any(|status| status.restored_from.is_some());
        if let Some(id) = restore_id(cluster).filter(|_| !self.has_begun_restore(cluster)) {
            // The databases of an unfinished restore are nothing to return to.
            let used = self.databases.iter().filter(|database| database.weight.is_some());
            self.before_restore.get_or_insert_with(|| used.cloned().collect());
            self.restore = Some(id.to_owned());
            self.set_aside(now);
        } else if cluster.spec.restore.is_none()
            && !is_restored
            && let Some(before) = self.before_restore.take()
        {
            self.restore = None;
            self.set_aside(now);
            for database in before {
                self.databases.retain(|other| other.name != database.name);
                self.wanted += u32::from(is_active(&database));
                self.databases.push(database);
            }
        }
    }

    fn set_aside(&mut self, now: Timestamp) {
        self.count = 0;
        self.wanted = 0;
        for database in self.databases.iter_mut().filter(|database| !is_unused(database)) {
            database.state = DatabaseState::Replaced;
            database.weight = None;
            database.since = Time(whole_seconds(now));
        }
    }
}
