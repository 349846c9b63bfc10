//! Decides what this cluster may do in its attachment store. Every write and deletion asks here first.

use super::Attachments;
use crate::error::{AttachmentError, Error};
use std::time::Duration;
use tim_blobs::{Blobs, Owner, Ownership};
use tim_catalogue::{Report, storage};
use tim_node_runtime::periodic::Periodic;
use tim_store::identity::Identity;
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
    /// With the description of the owner.
    Nothing(String),
}

/// The last result, and when its read began.
pub(super) type Cached = parking_lot::Mutex<Option<(Instant, Access)>>;

impl Attachments {
    fn owner(&self, identity: Identity) -> Owner {
        Owner {
            identity: identity.id,
            is_copy: identity.is_copy,
            cluster: self.runtime.config.node.cluster_id.clone(),
        }
    }

    /// Reads the store's record, unless that has just been done. Claims an empty store.
    #[crate::boxed]
    pub(super) async fn access(&self) -> Result<Access, tim_blobs::Error> {
        let cached = self.access.lock().clone();
        if let Some((_, access)) = cached.filter(|(read, _)| read.elapsed() < CACHE_TTL) {
            return Ok(access);
        }
        let began = Instant::now();
        let databases = &self.runtime.databases;
        let own = databases.identity().map(|identity| self.owner(identity));
        let access = match Box::pin(self.open().await?.claim(own.as_ref())).await? {
            Ownership::Own => Access::Everything,
            Ownership::Unrecorded if databases.delivers_outbound() => Access::Unconfirmed,
            Ownership::Unrecorded => Access::Nothing("the cluster that wrote its files".to_owned()),
            Ownership::Other(other) => Access::Nothing(other.shown()),
        };
        self.adopt_access(began, access.clone());
        Ok(access)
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
            // The probe reports a foreign store.
            self.failed.notify_one();
        }
        *cached = Some((began, access));
    }

    /// Returns the store for a new file, or for the remains of this request's own.
    pub(super) async fn writable(&self) -> Result<&Blobs, Error> {
        let blobs = self.readable().await?;
        match self.access().await.map_err(|error| self.store_failed(&error))? {
            Access::Everything | Access::Unconfirmed => Ok(blobs),
            Access::Nothing(_) => {
                let detail = "the attachment store belongs to another cluster: ask an administrator";
                Err(Error::Unavailable(
                    &storage::ATTACHMENT_STORE_FOREIGN,
                    detail.to_owned(),
                ))
            }
        }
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
