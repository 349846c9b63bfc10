//! Encrypted, streamed files in a directory or an S3 bucket.
//!
//! A file is written once, under a key of its own. The caller keeps that key and the size, and needs both to
//! read the file.

#![allow(missing_docs, reason = "internal crate")]

mod check;
mod cipher;
mod download;
mod owner;
mod reader;
mod s3;
mod staging;
mod writer;

pub use check::Check;
pub use cipher::FileKey;
pub use download::download;
pub use owner::{Owner, Ownership, claim};
pub use s3::{Retries, StaticKeys, client as s3_client, error_summary, static_keys, try_keys, wrong_setting};
pub use staging::Staging;
pub use writer::Writer;

use object_store::aws::AmazonS3;
use object_store::local::LocalFileSystem;
use object_store::multipart::MultipartStore as _;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};
use std::io;
use std::path::PathBuf;

const PROBE_CONTENT: &str = "probe";

/// Why a file could not be written, read or deleted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A configured file or directory is unusable.
    #[error("{}: {reason}", .path.display())]
    File {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The configured source of S3 credentials lacks its environment variables.
    #[error("the configured source of S3 credentials needs {0} in the environment")]
    Environment(&'static str),
    /// The HTTP client could not be set up.
    #[error(transparent)]
    Http(#[from] tim_http::Error),
    /// The store failed or refused the request.
    #[error(transparent)]
    Store(#[from] object_store::Error),
    /// The stored file was truncated or modified, or the key is another file's.
    #[error("the stored file is damaged")]
    Damaged,
    /// The writer received more bytes than the file's size.
    #[error("the content is longer than its declared size")]
    TooLong,
    /// The writer was finished before it had received the file's size.
    #[error("the content is shorter than its declared size")]
    TooShort,
}

impl Error {
    /// Returns whether the store works, but the file is missing or damaged.
    #[must_use]
    pub fn is_data_loss(&self) -> bool {
        matches!(
            self,
            Self::Damaged | Self::Store(object_store::Error::NotFound { .. })
        )
    }

    fn file(path: &std::path::Path, reason: impl ToString) -> Self {
        Self::File {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }
}

#[derive(Debug)]
enum Backend {
    Directory(LocalFileSystem),
    S3(AmazonS3),
}

/// A directory or a bucket.
#[derive(Debug)]
pub struct Blobs {
    backend: Backend,
    prefix: Path,
}

impl Blobs {
    /// Opens the configured bucket without connecting to it, or else creates the configured directory.
    ///
    /// # Errors
    /// If the directory or the certificate file is unusable.
    pub fn open(config: &tim_config::Attachments) -> Result<Self, Error> {
        let backend = if config.s3.is_enabled() {
            Backend::S3(s3::client(&config.s3, Retries::Brief)?)
        } else {
            let directory = &config.directory;
            std::fs::create_dir_all(directory).map_err(|error| Error::file(directory, error))?;
            Backend::Directory(LocalFileSystem::new_with_prefix(directory)?.with_fsync(true))
        };
        Ok(Self {
            backend,
            prefix: Path::from(config.s3.prefix.as_str()),
        })
    }

    /// Writes, reads and deletes a small file.
    ///
    /// # Errors
    /// If the store is unreachable, refuses one of the requests or returns other content.
    pub async fn probe(&self, name: &str) -> Result<(), Error> {
        let store = self.store();
        let path = self.path(name);
        store.put(&path, PROBE_CONTENT.into()).await?;
        let content = async { store.get(&path).await?.bytes().await }.await;
        self.delete(name, None).await?;
        if content? == PROBE_CONTENT {
            Ok(())
        } else {
            Err(Error::Damaged)
        }
    }

    /// Returns whether the store reports an absent file as such. Without `s3:ListBucket`, AWS denies access
    /// instead. Call it after [`Self::probe`] has shown that files can be read.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn reports_absence(&self, name: &str) -> Result<bool, Error> {
        let Backend::S3(s3) = &self.backend else {
            return Ok(true);
        };
        let path = self.path(&format!("{name}.absent"));
        match s3.get(&path).await.map(drop) {
            Err(object_store::Error::PermissionDenied { .. }) => Ok(false),
            result => if_found(result).map(|()| true),
        }
    }

    /// Deletes a file, and the remains of a [`Writer`] that was neither finished nor aborted. `multipart` is
    /// its [`Writer::multipart_id`]. Succeeds if there is nothing to delete.
    ///
    /// # Errors
    /// If the store fails. The call may be repeated.
    pub async fn delete(&self, name: &str, multipart: Option<&str>) -> Result<(), Error> {
        let path = self.path(name);
        match (&self.backend, multipart) {
            (Backend::S3(s3), Some(id)) => abort_multipart(s3, &path, id).await?,
            (Backend::S3(_), None) => {}
            (Backend::Directory(directory), _) => {
                // `object_store` writes to this name before it renames the file, and hides it from its own
                // API.
                let mut staged = directory.path_to_filesystem(&path)?.into_os_string();
                staged.push("#1");
                match tokio::fs::remove_file(&staged).await {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        return Err(Error::file(staged.as_ref(), error));
                    }
                    _ => {}
                }
            }
        }
        if_found(self.store().delete(&path).await)
    }

    fn store(&self) -> &dyn ObjectStore {
        match &self.backend {
            Backend::Directory(directory) => directory,
            Backend::S3(s3) => s3,
        }
    }

    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }
}

async fn abort_multipart(s3: &AmazonS3, path: &Path, id: &str) -> Result<(), Error> {
    if_found(s3.abort_multipart(path, &id.to_owned()).await)
}

fn if_found(result: object_store::Result<()>) -> Result<(), Error> {
    match result {
        Err(object_store::Error::NotFound { .. }) => Ok(()),
        result => Ok(result?),
    }
}

#[cfg(test)]
mod tests;
