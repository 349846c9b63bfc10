//! Decides what this cluster may do in its attachment store. Every write and deletion asks here first.

use super::Attachments;
use crate::error::{AttachmentError, Error};
use std::sync::Arc;
use std::time::Duration;
use tim_blobs::{Blobs, Owner, Ownership};
use tim_catalogue::{Report, storage};
use tim_node_runtime::periodic::Periodic;
use tim_store::identity::Identity;
use tim_telemetry::{names, observe_u64};
use tokio::time::Instant;

/// For this long after a transfer, the former owner may still begin a write or a deletion.
const CACHE_TTL: Duration = Duration::from_secs(2);
/// How often the status follows the record while the store is not this cluster's, and while it is.
const UNSETTLED_INTERVAL: Duration = Duration::from_secs(10);
const OWNED_INTERVAL: Duration = Duration::from_secs(300);

/// What this cluster may do besides reading.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Access {
    Everything,
    /// It may write, but its deletions wait until an administrator confirms the ownership.
    Unconfirmed,
    /// With the reason.
    Nothing(Report),
}

impl Access {
    fn foreign(owner: &str) -> Self {
        let observed = format!("uploads and deletions are off: the attachment store belongs to {owner}");
        Self::Nothing(Report::new(&storage::ATTACHMENT_STORE_FOREIGN, observed))
    }

    fn check_writable(&self) -> Result<(), Error> {
        let Self::Nothing(reason) = self else {
            return Ok(());
        };
        let detail = "this cluster must not write to its attachment store: ask an administrator";
        Err(Error::Unavailable(reason.cause(), detail.to_owned()))
    }
}

/// The last result, and when its read began.
pub(super) type Cached = Arc<parking_lot::Mutex<Option<(Instant, Access)>>>;

impl Attachments {
    fn owner(&self, identity: Identity) -> Owner {
        Owner {
            identity: identity.id,
            is_copy: identity.is_copy,
            cluster: self.runtime.config.node.cluster_id.clone(),
        }
    }

    /// Reads the store's record, unless that has just been done. Claims a new store.
    #[crate::boxed]
    pub(super) async fn access(&self) -> Result<Access, tim_blobs::Error> {
        let cached = self.access.lock().clone();
        if let Some((_, access)) = cached.filter(|(read, _)| read.elapsed() < CACHE_TTL) {
            return Ok(access);
        }
        let began = Instant::now();
        let databases = &self.runtime.databases;
        let own = databases.identity();
        let blobs = self.open().await?;
        let found = Box::pin(blobs.ownership(own.map(|own| own.id))).await?;
        let access = match (found, own) {
            (Ownership::Own, _) => Access::Everything,
            (Ownership::Other(other), _)
                if !other.is_copy && other.cluster == self.runtime.config.node.cluster_id =>
            {
                Access::foreign("another cluster with the same cluster ID, such as the original of a restore")
            }
            (Ownership::Other(other), _) => Access::foreign(&other.shown()),
            (Ownership::Empty, Some(own)) => match self.check_nothing_is_stored().await {
                Ok(()) => {
                    let owner = self.owner(own);
                    Box::pin(blobs.transfer(&owner)).await?;
                    Access::Everything
                }
                Err(report) => Access::Nothing(report),
            },
            _ if databases.delivers_outbound() => Access::Unconfirmed,
            _ => Access::foreign("the cluster that wrote its files"),
        };
        self.adopt_access(began, access.clone());
        Ok(access)
    }

    /// Tells a new store from a lost one, by the first page of each database's records.
    #[crate::boxed]
    async fn check_nothing_is_stored(&self) -> Result<(), Report> {
        let databases = &self.runtime.databases;
        let map = databases.map();
        for name in map.databases() {
            let (records, _) = databases.scan_attachments(name, None).await?;
            if records.iter().any(|record| record.content_key().is_some()) {
                let observed =
                    "uploads and deletions are off: the attachment store is empty, but should have files";
                return Err(Report::new(&storage::ATTACHMENT_STORE_LOST, observed));
            }
        }
        Ok(())
    }

    fn adopt_access(&self, began: Instant, access: Access) {
        let mut cached = self.access.lock();
        if cached.as_ref().is_some_and(|(read, _)| *read > began) {
            return;
        }
        let decisions = &self.runtime.health.decisions;
        if access == Access::Unconfirmed {
            let observed = "the attachment store has no recorded owner, so no file is deleted from it";
            decisions.raise(Report::new(&storage::ATTACHMENT_STORE_UNCONFIRMED, observed));
        } else {
            decisions.clear(&storage::ATTACHMENT_STORE_UNCONFIRMED);
        }
        if cached.as_ref().is_some_and(|(_, before)| *before != access) {
            // The probe reports a foreign or a lost store.
            self.failed.notify_one();
        }
        *cached = Some((began, access));
    }

    /// Returns the store for a new file, or for the remains of this request's own.
    pub(super) async fn writable(&self) -> Result<&Blobs, Error> {
        let blobs = self.readable().await?;
        let access = self.access().await.map_err(|error| self.store_failed(&error))?;
        access.check_writable().map(|()| blobs)
    }

    /// Fails if uploads are off. A reservation writes no file, so it does not fail in an outage of the store.
    pub(super) async fn check_reservable(&self) -> Result<(), Error> {
        self.readable().await?;
        self.access()
            .await
            .map_or(Ok(()), |access| access.check_writable())
    }

    /// Returns the store for deleting a file, or `None` while deletions must wait.
    pub(super) async fn deletable(&self) -> Result<Option<&Blobs>, Error> {
        let blobs = self.readable().await?;
        let access = self.access().await.map_err(|error| self.store_failed(&error))?;
        Ok((access == Access::Everything).then_some(blobs))
    }

    /// Returns the store for downloads, which any cluster with a file's key may make.
    pub(super) async fn readable(&self) -> Result<&Blobs, Error> {
        if !self.config().is_enabled() {
            return Err(AttachmentError::Disabled.into());
        }
        self.open().await.map_err(|error| self.store_failed(&error))
    }

    /// Makes this cluster the owner of its store, if it has one.
    #[crate::boxed]
    pub(crate) async fn transfer_store(&self, identity: Identity) -> Result<(), Report> {
        if !self.config().is_enabled() {
            return Ok(());
        }
        let owner = self.owner(identity);
        let blobs = self.open().await.map_err(|error| super::report(&error))?;
        let transferred = Box::pin(blobs.transfer(&owner)).await;
        transferred.map_err(|error| super::report(&error))?;
        self.adopt_access(Instant::now(), Access::Everything);
        Ok(())
    }

    /// Keeps the status true while no file is written or deleted. Runs until the process ends.
    #[crate::boxed]
    pub(super) async fn follow_owner(&self) {
        let cached = Arc::clone(&self.access);
        observe_u64(&names::ATTACHMENT_STORE_OWNED, move || {
            let is_owned = matches!(*cached.lock(), Some((_, Access::Everything)));
            vec![(u64::from(is_owned), Vec::new())]
        });
        Periodic::new(&self.runtime.health, "attachment owner", UNSETTLED_INTERVAL)
            .delayed()
            .run_with((), |(), task| check_owner(self, task))
            .await;
    }
}

#[crate::boxed]
async fn check_owner(attachments: &Attachments, task: &mut Periodic<'_>) -> Result<(), Report> {
    // The probe reports an outage.
    let is_owned = matches!(attachments.access().await, Ok(Access::Everything));
    task.set_interval(if is_owned {
        OWNED_INTERVAL
    } else {
        UNSETTLED_INTERVAL
    });
    Ok(())
}
