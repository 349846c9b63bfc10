//! The identity that tells a cluster from its restores and clones, which may have the same cluster ID.
//!
//! Every database has it as the row of `tim_identity`. Backups omit the row, and released nodes ignore it.

use aws_lc_rs::digest::{SHA256, digest};

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::schema::IDENTITY;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

/// What the databases record of the cluster that they belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// The attachment store names its owner by this number.
    pub id: u128,
    /// Whether the cluster is a restore or a clone that has not replaced its original.
    pub is_copy: bool,
    /// The backup's files that a copy's restore found missing in the original's store, and did not write.
    pub missing_files: u32,
}

impl Identity {
    /// Returns that of a cluster which is not a copy.
    #[must_use]
    pub fn original(id: u128) -> Self {
        Self {
            id,
            is_copy: false,
            missing_files: 0,
        }
    }

    pub(crate) fn copy(id: u128) -> Self {
        Self {
            is_copy: true,
            ..Self::original(id)
        }
    }

    /// Derives from the clone's cluster ID, so that a repeated command gives all databases the same.
    pub(crate) fn of_clone(cluster: &str) -> Self {
        let hash = digest(&SHA256, cluster.as_bytes());
        Self::copy(u128::from_be_bytes(std::array::from_fn(|index| {
            hash.as_ref()[index]
        })))
    }

    /// Returns the one that holds if the databases differ. A takeover holds once any database has it. Between
    /// different IDs, a copy's holds, because it permits less.
    #[must_use]
    pub fn among(found: &[Self]) -> Option<Self> {
        let is_outdated = |one: &Self| one.is_copy && found.contains(&Self::original(one.id));
        let current = found.iter().copied().filter(|one| !is_outdated(one));
        current.min_by_key(|one| (!one.is_copy, one.id))
    }

    /// Returns the form in which a node saves it on its volume.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        let id = self.id.to_be_bytes();
        [
            &id[..],
            &self.missing_files.to_be_bytes(),
            &[u8::from(self.is_copy)],
        ]
        .concat()
    }

    /// Ignores what a later release appends.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (id, rest) = bytes.split_first_chunk()?;
        let (missing_files, rest) = rest.split_first_chunk()?;
        Some(Self {
            id: u128::from_be_bytes(*id),
            is_copy: *rest.first()? != 0,
            missing_files: u32::from_be_bytes(*missing_files),
        })
    }
}

/// Returns the database's record. A damaged one counts as absent.
pub async fn find(database: &Database) -> Result<Option<Identity>, StoreError> {
    let row = database.transact(Access::Read, async |transaction| {
        let text = "SELECT cluster_identity, is_copy, missing_files FROM tim_identity WHERE id = 1";
        transaction
            .first::<(Vec<u8>, i16, i64)>(IDENTITY.select(), text, Vec::new())
            .await
    });
    Ok(row.await?.and_then(|(id, is_copy, missing_files)| {
        Some(Identity {
            id: u128::from_be_bytes(id.try_into().ok()?),
            is_copy: is_copy != 0,
            missing_files: missing_files.try_into().ok()?,
        })
    }))
}

/// Replaces the database's record.
pub async fn save(database: &Database, identity: Identity) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            write(transaction, identity).await
        })
        .await
}

/// Gives a cluster its first identity, unless another node was first. Returns the recorded one.
#[tim_macros::boxed]
pub async fn create(database: &Database) -> Result<Identity, StoreError> {
    let new = Identity::original(rand::random());
    let conflict = match database.engine() {
        Engine::MySql => "ON DUPLICATE KEY UPDATE id = id",
        Engine::Sqlite | Engine::Postgres => "ON CONFLICT DO NOTHING",
    };
    database
        .transact(Access::Write, async |transaction| {
            insert(transaction, new, conflict).await
        })
        .await?;
    match find(database).await? {
        Some(recorded) => Ok(recorded),
        None => save(database, new).await.map(|()| new),
    }
}

pub(crate) async fn write(transaction: &Transaction, identity: Identity) -> Result<(), StoreError> {
    let conflict = match transaction.engine() {
        Engine::MySql => {
            "ON DUPLICATE KEY UPDATE cluster_identity = VALUES(cluster_identity), is_copy = VALUES(is_copy), \
             missing_files = VALUES(missing_files)"
        }
        Engine::Sqlite | Engine::Postgres => {
            "ON CONFLICT (id) DO UPDATE SET cluster_identity = excluded.cluster_identity, \
             is_copy = excluded.is_copy, missing_files = excluded.missing_files"
        }
    };
    insert(transaction, identity, conflict).await
}

async fn insert(transaction: &Transaction, identity: Identity, conflict: &str) -> Result<(), StoreError> {
    let text = format!(
        "INSERT INTO tim_identity (id, cluster_identity, is_copy, missing_files) VALUES (1, ?, ?, ?) {conflict}"
    );
    let values = params![
        identity.id.to_be_bytes().to_vec(),
        identity.is_copy,
        i64::from(identity.missing_files)
    ];
    transaction
        .run(summary("INSERT", IDENTITY.name), &text, values)
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takeover_outranks_its_copy_and_a_copy_outranks_another_cluster() {
        let copy = Identity::copy;
        let original = Identity::original;
        for (mut found, expected) in [
            (vec![], None),
            (vec![copy(2), original(2)], Some(original(2))),
            (vec![copy(2), original(1)], Some(copy(2))),
            (vec![original(2), original(1)], Some(original(1))),
        ] {
            assert_eq!(Identity::among(&found), expected);
            found.reverse();
            assert_eq!(Identity::among(&found), expected);
        }
    }
}
