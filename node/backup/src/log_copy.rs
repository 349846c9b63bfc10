//! The copy of a cluster's withdrawal log beside its backups, in `.withdrawals/NAME`.
//!
//! An object never changes. A segment that has grown, or has another key, gets a new one.

use crate::objects::{Objects, if_found};
use futures::TryStreamExt as _;
use object_store::ObjectStoreExt as _;
use tim_blobs::Retries;
use tim_catalogue::{Report, storage};
use tim_core::withdrawal::SegmentId;

const DIRECTORY: &str = ".withdrawals";
/// No segment is larger.
const OBJECT_BYTES_MAX: u64 = 16 << 20;

/// One state of a segment. The greater of two replaces the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogObject {
    pub id: SegmentId,
    pub length: u64,
    /// The oldest generation of the storage key among its frames.
    pub generation: u32,
}

impl LogObject {
    fn name(self) -> String {
        format!("{}.{}.{}", self.id.name(), self.length, self.generation)
    }

    fn parse(name: &str) -> Option<Self> {
        let mut parts = name.split('.');
        let object = Self {
            id: SegmentId::parse(parts.next()?)?,
            length: parts.next()?.parse().ok()?,
            generation: parts.next()?.parse().ok()?,
        };
        (object.name() == name && object.length <= OBJECT_BYTES_MAX).then_some(object)
    }
}

/// Every method fails with the error of the directory or bucket.
#[derive(Debug, Clone)]
pub struct LogCopy(Objects);

impl LogCopy {
    /// Opens the log `name` in the place that holds a cluster's backups. It does not connect.
    pub fn open(config: &tim_config::Backup, name: &str) -> Result<Self, Report> {
        Ok(Self::within(&Self::objects(config)?, name))
    }

    /// Opens the log `name` beside the one backup that `config` points at.
    pub fn beside(config: &tim_config::Backup, name: &str) -> Result<Option<Self>, Report> {
        let parent = Self::objects(config)?.parent();
        Ok(parent.map(|parent| Self::within(&parent, name)))
    }

    /// Opens another log in the same place.
    #[must_use]
    pub fn sibling(&self, name: &str) -> Self {
        let logs = self.all().0;
        Self(logs.child(&logs.path(name)))
    }

    /// Opens all logs in the same place as one, for [`Self::list`].
    #[must_use]
    pub fn all(&self) -> Self {
        Self(self.0.parent().unwrap_or_else(|| self.0.clone()))
    }

    fn objects(config: &tim_config::Backup) -> Result<Objects, Report> {
        Objects::open(
            &config.directory,
            &config.s3,
            Retries::Brief,
            &storage::BACKUP_STORE,
        )
    }

    fn within(backups: &Objects, name: &str) -> Self {
        let logs = backups.child(&backups.path(DIRECTORY));
        Self(logs.child(&logs.path(name)))
    }

    /// Returns the objects, the greatest first.
    #[crate::boxed]
    pub async fn list(&self) -> Result<Vec<LogObject>, Report> {
        let listed: object_store::Result<Vec<_>> =
            self.0.store.list(Some(&self.0.prefix)).try_collect().await;
        let listed = listed.map_err(|error| self.0.failed(error))?;
        let whole = |found: &object_store::ObjectMeta| {
            LogObject::parse(found.location.filename()?).filter(|object| object.length == found.size)
        };
        let mut objects = Vec::from_iter(listed.iter().filter_map(whole));
        objects.sort_unstable_by_key(|object| std::cmp::Reverse(*object));
        Ok(objects)
    }

    /// Returns `None` if the object has been replaced meanwhile.
    #[crate::boxed]
    pub async fn get(&self, object: LogObject) -> Result<Option<Vec<u8>>, Report> {
        let Some(found) = self.0.get(&object.name()).await? else {
            return Ok(None);
        };
        let bytes = found.bytes().await.map_err(|error| self.0.failed(error))?;
        Ok(Some(bytes.into()))
    }

    #[crate::boxed]
    pub async fn put(&self, object: LogObject, bytes: Vec<u8>) -> Result<(), Report> {
        let written = self.0.store.put(&self.0.path(&object.name()), bytes.into()).await;
        written.map(drop).map_err(|error| self.0.failed(error))
    }

    #[crate::boxed]
    pub async fn delete(&self, object: LogObject) -> Result<(), Report> {
        let deleted = if_found(self.0.store.delete(&self.0.path(&object.name())).await);
        deleted.map(drop).map_err(|error| self.0.failed(error))
    }
}

/// Returns the cluster ID and the point in time of the backup that `config` points at, if that is complete.
///
/// # Errors
/// The place cannot be read.
#[crate::boxed]
pub async fn origin_of(config: &tim_config::Backup) -> Result<Option<(String, i64)>, Report> {
    let manifest = crate::Place::with_retries(config, Retries::Brief)?
        .manifest()
        .await?;
    Ok(manifest.map(|file| (file.manifest.cluster, file.manifest.point_unix_ms)))
}
