//! The object `owner`, which names the one cluster that may write and delete in a store.
//!
//! It is one line: the cluster's identity, `copy` or `original`, and its cluster ID. Released nodes
//! ignore it.

use crate::s3::is_denied_listing;
use crate::{Blobs, Error};
use futures::TryStreamExt as _;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};

const NAME: &str = "owner";
/// A larger object is not read.
const BYTES_MAX: u64 = 1_024;

/// A cluster, as a store records it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Owner {
    /// Unlike its cluster ID, no restore or clone has the same.
    pub identity: u128,
    /// Whether it is a restore or a clone that has not replaced its original.
    pub is_copy: bool,
    /// `node.cluster_id`. It is empty if the record is unreadable.
    pub cluster: String,
}

/// Whose store it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ownership {
    Own,
    /// It has neither a record nor files, so it is new or has lost everything.
    Empty,
    /// It has no record, but has files. Any cluster of 0.8.0 may be using it.
    Unrecorded,
    /// It has no record, and the credentials cannot list it, so it may be either of those.
    Unlistable,
    Other(Owner),
}

impl Owner {
    /// Returns the content of the record.
    #[must_use]
    pub fn line(&self) -> String {
        let kind = if self.is_copy { "copy" } else { "original" };
        format!("{:032x} {kind} {}\n", self.identity, self.cluster)
    }

    /// Reverses [`Self::line`].
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let line = std::str::from_utf8(bytes).ok()?.trim_end();
        let (identity, rest) = line.split_once(' ')?;
        let (kind, cluster) = rest.split_once(' ')?;
        Some(Self {
            identity: u128::from_str_radix(identity, 16).ok()?,
            is_copy: kind == "copy",
            cluster: cluster.replace(char::is_control, ""),
        })
    }

    /// Names it in a report.
    #[must_use]
    pub fn shown(&self) -> String {
        match (self.cluster.as_str(), self.is_copy) {
            ("", _) => "an unknown cluster".to_owned(),
            (cluster, true) => format!("a restored copy with the cluster ID {cluster}"),
            (cluster, false) => format!("another cluster, with the cluster ID {cluster}"),
        }
    }
}

/// Returns whose store it is, after making `own` the owner of an empty one.
///
/// # Errors
/// If the store fails.
pub async fn claim(store: &dyn ObjectStore, prefix: &Path, own: &Owner) -> Result<Ownership, Error> {
    match ownership(store, prefix, Some(own.identity)).await? {
        Ownership::Empty => write(store, prefix, own).await.map(|()| Ownership::Own),
        found => Ok(found),
    }
}

async fn ownership(store: &dyn ObjectStore, prefix: &Path, own: Option<u128>) -> Result<Ownership, Error> {
    match read(store, prefix).await? {
        Some(found) if Some(found.identity) == own => Ok(Ownership::Own),
        Some(found) => Ok(Ownership::Other(found)),
        None => look_for_files(store, prefix).await,
    }
}

async fn read(store: &dyn ObjectStore, prefix: &Path) -> Result<Option<Owner>, Error> {
    match store.get(&prefix.clone().join(NAME)).await {
        // Without `s3:ListBucket`, AWS denies access to an absent file.
        Err(object_store::Error::NotFound { .. } | object_store::Error::PermissionDenied { .. }) => Ok(None),
        Err(error) => Err(error.into()),
        Ok(found) if found.meta.size > BYTES_MAX => Ok(Some(Owner::default())),
        Ok(found) => Ok(Some(Owner::parse(&found.bytes().await?).unwrap_or_default())),
    }
}

async fn write(store: &dyn ObjectStore, prefix: &Path, owner: &Owner) -> Result<(), Error> {
    store.put(&prefix.clone().join(NAME), owner.line().into()).await?;
    Ok(())
}

/// Attachments are in directories with names of two characters. The bucket may hold other things too.
async fn look_for_files(store: &dyn ObjectStore, prefix: &Path) -> Result<Ownership, Error> {
    let listed = match store.list_with_delimiter(Some(prefix)).await {
        Err(error) if is_denied_listing(&error) => return Ok(Ownership::Unlistable),
        listed => listed?,
    };
    for directory in &listed.common_prefixes {
        if directory.filename().is_some_and(|name| name.len() == 2)
            && store.list(Some(directory)).try_next().await?.is_some()
        {
            return Ok(Ownership::Unrecorded);
        }
    }
    Ok(Ownership::Empty)
}

impl Blobs {
    /// Returns whose store it is. `own` is `None` while a cluster does not know its identity.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn ownership(&self, own: Option<u128>) -> Result<Ownership, Error> {
        ownership(self.store(), &self.prefix, own).await
    }

    /// Makes `owner` the store's owner, in place of any other.
    ///
    /// # Errors
    /// If the store fails. The call may be repeated.
    pub async fn transfer(&self, owner: &Owner) -> Result<(), Error> {
        write(self.store(), &self.prefix, owner).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::memory::InMemory;

    #[tokio::test]
    async fn only_a_store_without_record_and_files_is_claimed() {
        let [first, second] = [1, 2].map(|identity| Owner {
            identity,
            is_copy: identity == 1,
            cluster: "chat".to_owned(),
        });
        let unknown = Ownership::Other(Owner::default());
        let long = "0".repeat(2_000);
        for (name, content, expected) in [
            ("files/probe-chat-0", "", Ownership::Own),
            ("files/backups/manifest", "", Ownership::Own),
            ("other/0a/file", "", Ownership::Own),
            ("files/0a/file", "", Ownership::Unrecorded),
            ("files/owner", "damaged", unknown.clone()),
            ("files/owner", long.as_str(), unknown),
        ] {
            let store = InMemory::new();
            let prefix = Path::from("files");
            store.put(&name.into(), content.to_owned().into()).await.unwrap();
            assert_eq!(claim(&store, &prefix, &first).await.unwrap(), expected);
            let for_second = match expected {
                Ownership::Own => Ownership::Other(first.clone()),
                unchanged => unchanged,
            };
            assert_eq!(claim(&store, &prefix, &second).await.unwrap(), for_second);
        }
    }
}
