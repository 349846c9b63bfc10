//! Follows the cluster's [`Identity`], and with it whether the cluster is a copy that must deliver nothing.

use super::Databases;
use crate::periodic::Periodic;
use futures::future::join_all;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::id::DatabaseName;
use tim_store::identity::{self, Identity};
use tim_store::{Database, StoreError};
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

/// How soon every node learns of a takeover. Any other cluster reads only after its databases have changed.
const INTERVAL: Duration = Duration::from_secs(2);
/// Longest delay of a start or a step by one database.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The rewind epoch and the usable databases.
type Checked = (u64, Vec<DatabaseName>);

/// What this node has read.
#[derive(Debug, Default)]
pub(super) struct Known {
    identity: parking_lot::Mutex<Option<Identity>>,
    /// `None` until a database has responded.
    is_copy: watch::Sender<Option<bool>>,
    /// When the databases last agreed. The lock also keeps an older read from replacing a newer one.
    checked: Mutex<Option<Checked>>,
}

fn advice(copy: Identity) -> Report {
    let mut observed =
        "this cluster is a restored copy: webhooks, push notifications, federation and the links to \
                        other data centres are off"
            .to_owned();
    if copy.missing_files > 0 {
        let files = copy.missing_files;
        observed +=
            &format!("; the restore has left out {files} files that the original's store no longer has");
    }
    Report::new(&causes::RESTORED_COPY, observed)
}

impl Databases {
    /// Returns `None` until the identity has been read or created.
    pub fn identity(&self) -> Option<Identity> {
        *self.known_identity.identity.lock()
    }

    /// Returns whether anything may be sent to users' devices, backends and other clusters.
    pub fn delivers_outbound(&self) -> bool {
        *self.known_identity.is_copy.borrow() == Some(false)
    }

    /// Waits until [`Self::delivers_outbound`] is true.
    #[crate::boxed]
    pub async fn until_delivers_outbound(&self) {
        let mut is_copy = self.known_identity.is_copy.subscribe();
        // The sender lives as long as `self`.
        let _ = is_copy.wait_for(|is_copy| *is_copy == Some(false)).await;
    }

    /// Waits until a database has shown whether the cluster is a copy.
    #[crate::boxed]
    pub async fn until_identity_is_read(&self) {
        let mut is_copy = self.known_identity.is_copy.subscribe();
        let _ = is_copy.wait_for(Option::is_some).await;
    }

    /// Reads the identity unless it is settled, and gives it to the databases that lack it. After a failure,
    /// the next call tries again.
    #[crate::boxed]
    pub async fn refresh_identity(&self) {
        let mut checked = self.known_identity.checked.lock().await;
        let now = (self.rewind_epoch(), self.usable_names());
        if checked.as_ref() == Some(&now) && self.delivers_outbound() {
            return;
        }
        let is_agreed = self.read_identity(&now.1).await;
        *checked = is_agreed.then_some(now);
    }

    /// Records that the cluster is no copy, and returns its identity. Safe to repeat.
    ///
    /// # Errors
    /// A database fails, or the identity cannot be created while one is unavailable.
    #[crate::boxed]
    pub async fn replace_original(&self) -> Result<Identity, Report> {
        let _checked = self.known_identity.checked.lock().await;
        let names = self.usable_names();
        self.read_identity(&names).await;
        let Some(own) = self.identity().filter(|_| !names.is_empty()) else {
            let observed = "the cluster's identity cannot be read or created while a database is unavailable";
            return Err(Report::new(&causes::TAKEOVER_FAILED, observed));
        };
        let original = Identity::original(own.id);
        for database in self.databases_named(&names) {
            let saved = identity::save(&database, original).await;
            saved.map_err(|error| error.report())?;
        }
        self.adopt_identity(Some(original)).await;
        Ok(original)
    }

    fn usable_names(&self) -> Vec<DatabaseName> {
        let mut names = self.migrated();
        names.retain(|name| self.error_at(name).is_none());
        names.sort_unstable();
        names
    }

    fn databases_named(&self, names: &[DatabaseName]) -> Vec<Database> {
        let databases = names.iter().filter_map(|name| self.store.database(name).ok());
        databases.collect()
    }

    /// Returns whether all of these databases now have the identity.
    #[crate::boxed]
    async fn read_identity(&self, names: &[DatabaseName]) -> bool {
        let databases = self.databases_named(names);
        let mut reads = Vec::new();
        for database in &databases {
            reads.push(read(database));
        }
        let results = join_all(reads).await;
        let mut rows: Vec<(&Database, Option<Identity>)> = Vec::new();
        for (database, result) in databases.iter().zip(results) {
            rows.extend(result.map(|row| (database, row)));
        }
        let Some(&(first, _)) = rows.first() else {
            return false;
        };
        let is_complete =
            rows.len() == names.len() && self.declared().iter().all(|name| names.contains(name));
        let mut found = Vec::from_iter(rows.iter().filter_map(|(_, row)| *row));
        if found.is_empty() {
            let saved = || self.agreement.volume.get()?.identity();
            found.extend(self.identity().or_else(saved));
            // Only all databases together show that the cluster has none yet.
            if found.is_empty() && is_complete {
                found.extend(limited(identity::create(first)).await);
            }
        }
        let own = Identity::among(&found);
        self.adopt_identity(own).await;
        let Some(own) = own else { return false };
        let mut is_agreed = rows.len() == names.len();
        for (database, row) in rows {
            // Another cluster's record stays, because the DSN may be a mistake.
            if row.is_none_or(|row| row.id == own.id && row.is_copy && !own.is_copy) {
                is_agreed &= limited(identity::save(database, own)).await.is_some();
            }
        }
        is_agreed
    }

    /// A restore or a clone marks every database, so a cluster without an identity is no copy.
    async fn adopt_identity(&self, own: Option<Identity>) {
        if let Some((new, volume)) = own
            .filter(|_| own != self.identity())
            .zip(self.agreement.volume.get())
        {
            volume.save_identity(new).await;
        }
        let copy = own.filter(|own| own.is_copy);
        *self.known_identity.identity.lock() = own;
        self.known_identity.is_copy.send_replace(Some(copy.is_some()));
        match copy {
            Some(copy) => self.registry.decisions.raise(advice(copy)),
            None => self.registry.decisions.clear(&causes::RESTORED_COPY),
        }
    }
}

/// Returns `None` if the database fails.
#[crate::boxed]
async fn read(database: &Database) -> Option<Option<Identity>> {
    limited(identity::find(database)).await
}

/// The database's own probe reports an outage.
async fn limited<T>(call: impl Future<Output = Result<T, StoreError>>) -> Option<T> {
    timeout(READ_TIMEOUT, Box::pin(call)).await.ok()?.ok()
}

/// Never returns.
#[crate::boxed]
pub(crate) async fn follow_identity(databases: &Databases) {
    Periodic::new(&databases.registry, "cluster identity", INTERVAL)
        .delayed()
        .when(|| databases.known_map().is_some())
        .run(|| step(databases))
        .await;
}

#[crate::boxed]
async fn step(databases: &Databases) -> Result<(), Report> {
    databases.refresh_identity().await;
    Ok(())
}
