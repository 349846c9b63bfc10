//! The identity that tells a cluster from its restores and clones, which may have the same cluster ID.
//!
//! Every database has it as a row of `tim_account_rule`. Backups omit the row, and released nodes ignore it.

use aws_lc_rs::digest::{SHA256, digest};

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};
use crate::system::migration::{rule_row, write_rule_row};

const ROW: i16 = -50;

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
    let row = database.transact(Access::Read, async |transaction| rule_row(transaction, ROW).await);
    Ok(row.await?.as_deref().and_then(Identity::decode))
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
    let text = &format!("INSERT INTO tim_account_rule (id, rule) VALUES (?, ?) {conflict}");
    database
        .transact(Access::Write, async |transaction| {
            let values = params![ROW, new.encode()];
            transaction
                .run(summary("INSERT", "tim_account_rule"), text, values)
                .await
                .map(drop)
        })
        .await?;
    match find(database).await? {
        Some(recorded) => Ok(recorded),
        None => save(database, new).await.map(|()| new),
    }
}

pub(crate) async fn write(transaction: &Transaction, identity: Identity) -> Result<(), StoreError> {
    write_rule_row(transaction, ROW, &identity.encode()).await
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
