//! Downloads that survive broken connections.

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, Result};
use std::ops::Range;

/// Streams an object or a range of it. After an error, it requests the rest again if the last request made
/// progress.
///
/// `object_store` resumes too, but counts its attempts and their time limit from the start of the transfer.
///
/// # Errors
/// If the store fails or lacks the object. The stream ends with an error if the object is replaced before it
/// resumes.
pub async fn download<S: ObjectStore + Clone>(
    store: &S,
    path: Path,
    range: Option<Range<u64>>,
) -> Result<BoxStream<'static, Result<Bytes>>> {
    let response = store.get_opts(&path, options(range)).await?;
    let download = Download {
        store: store.clone(),
        path,
        version: response.meta.e_tag.clone(),
        requested_from: response.range.start,
        rest: response.range.clone(),
        body: response.into_stream(),
    };
    Ok(stream::try_unfold(download, Download::next).boxed())
}

fn options(range: Option<Range<u64>>) -> GetOptions {
    GetOptions {
        range: range.map(Into::into),
        ..GetOptions::default()
    }
}

struct Download<S> {
    store: S,
    path: Path,
    /// The ETag of the first response.
    version: Option<String>,
    /// Where the current response began.
    requested_from: u64,
    rest: Range<u64>,
    body: BoxStream<'static, Result<Bytes>>,
}

impl<S: ObjectStore> Download<S> {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>> {
        loop {
            match self.body.try_next().await {
                Ok(Some(bytes)) => {
                    self.rest.start += bytes.len() as u64;
                    return Ok(Some((bytes, self)));
                }
                Ok(None) => return Ok(None),
                Err(_) if self.rest.is_empty() => return Ok(None),
                Err(error) if self.rest.start == self.requested_from => return Err(error),
                Err(error) => tracing::debug!(%error, "resuming a download"),
            }
            let response = self
                .store
                .get_opts(&self.path, options(Some(self.rest.clone())))
                .await?;
            if response.meta.e_tag != self.version {
                return Err(Error::Precondition {
                    path: self.path.to_string(),
                    source: "the object was replaced during the download".into(),
                });
            }
            self.requested_from = self.rest.start;
            self.body = response.into_stream();
        }
    }
}
