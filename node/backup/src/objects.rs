//! A directory, or a prefix in a bucket.

use crate::foreign_store::ForeignStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{GetResult, ObjectStore, ObjectStoreExt as _};
use std::error::Error;
use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tim_blobs::Retries;
use tim_catalogue::{Cause, Report, chain};

#[derive(Debug, Clone)]
pub(crate) struct Objects {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) prefix: Path,
    /// Present unless this is a bucket. It need not exist.
    pub(crate) directory: Option<PathBuf>,
    /// The absolute path, or `s3://BUCKET/PREFIX`.
    pub(crate) shown: String,
    /// Present if this is an attachment store that must not be written.
    pub(crate) foreign: Option<Arc<ForeignStore>>,
    /// The code under which failures are reported.
    cause: &'static Cause,
}

/// As `canonicalize`, for a path whose last components may not exist.
fn resolve(path: &std::path::Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    match (path.canonicalize(), path.parent(), path.file_name()) {
        (Err(error), Some(parent), Some(name)) if error.kind() == io::ErrorKind::NotFound => {
            Ok(resolve(parent)?.join(name))
        }
        (result, ..) => result,
    }
}

/// Turns "not found" into `None`.
pub(crate) fn if_found<T>(result: object_store::Result<T>) -> object_store::Result<Option<T>> {
    match result {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}

impl Objects {
    /// Selects the bucket if there is one. It neither connects nor creates anything.
    pub(crate) fn open(
        directory: &std::path::Path,
        s3: &tim_config::S3,
        retries: Retries,
        cause: &'static Cause,
    ) -> Result<Self, Report> {
        if s3.is_enabled() {
            let prefix = Path::from(s3.prefix.as_str());
            let shown = format!("s3://{}/{prefix}", s3.bucket);
            let client = tim_blobs::s3_client(s3, retries)
                .map_err(|error| Report::new(cause, format!("{shown}: {}", chain(&error))))?;
            return Ok(Self {
                store: Arc::new(client),
                prefix,
                directory: None,
                shown,
                foreign: None,
                cause,
            });
        }
        let failed = |error: &dyn Display| Report::new(cause, format!("{}: {error}", directory.display()));
        let resolved = resolve(directory).map_err(|error| failed(&error))?;
        Ok(Self {
            store: Arc::new(LocalFileSystem::new().with_fsync(true)),
            prefix: Path::from_absolute_path(&resolved).map_err(|error| failed(&error))?,
            shown: resolved.display().to_string(),
            directory: Some(resolved),
            foreign: None,
            cause,
        })
    }

    /// `name` may contain slashes.
    pub(crate) fn path(&self, name: &str) -> Path {
        name.split('/')
            .fold(self.prefix.clone(), |path, part| path.join(part))
    }

    /// Returns a direct subdirectory, which a listing has reported as `prefix`.
    pub(crate) fn child(&self, prefix: &Path) -> Self {
        let name = prefix.filename().unwrap_or_default();
        Self {
            prefix: prefix.clone(),
            directory: self.directory.as_ref().map(|directory| directory.join(name)),
            shown: format!("{}/{name}", self.shown.trim_end_matches('/')),
            ..self.clone()
        }
    }

    /// Returns the directory or prefix that contains this one.
    pub(crate) fn parent(&self) -> Option<Self> {
        let mut parts = Vec::from_iter(self.prefix.parts());
        parts.pop()?;
        Some(Self {
            prefix: Path::from_iter(parts),
            directory: self
                .directory
                .as_deref()
                .and_then(std::path::Path::parent)
                .map(PathBuf::from),
            shown: self.shown.rsplit_once('/')?.0.to_owned(),
            ..self.clone()
        })
    }

    /// Reports an error with its causes, or a text.
    pub(crate) fn failed(&self, error: impl Into<Box<dyn Error + Send + Sync>>) -> Report {
        let error: Box<dyn Error + Send + Sync> = error.into();
        let observed = format!("{}: {}", self.shown, tim_blobs::error_summary(&chain(&*error)));
        Report::new(self.cause, observed)
    }

    /// Begins to read an object, if it exists.
    pub(crate) async fn get(&self, name: &str) -> Result<Option<GetResult>, Report> {
        if_found(self.store.get(&self.path(name)).await).map_err(|error| self.failed(error))
    }
}
