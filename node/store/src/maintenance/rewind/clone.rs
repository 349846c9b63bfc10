//! Recognises a copy that has run as another cluster, and gives a copy a cluster ID of its own.

use std::sync::atomic::Ordering;

use tim_core::rewind::{HighWaterMark, RESTORED};

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::schema::JOURNAL;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::timeline::TABLE;
use crate::sql::transaction::{Transaction, summary};
use crate::system::identity::{self, Identity};
use crate::system::migration::{self, GENERATION_ROW, GROUP_ROW};

/// What a database records of the cluster that has used it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ancestry {
    epoch: u64,
    /// Whether the restore of a backup began the epoch.
    is_restored: bool,
    /// The control group's generation and ID.
    group: Option<(u64, i64)>,
}

impl Ancestry {
    /// Names what it has that a cluster has never had, whose database has the ancestry `own`, and whose nodes
    /// know `epoch`.
    #[must_use]
    pub fn foreign_part(&self, own: &Self, epoch: u64) -> Option<&'static str> {
        let is_later = self.epoch > own.epoch.max(epoch);
        match (self.group, own.group) {
            (Some(group), Some(own)) if group.1 != own.1 && (group.0 >= own.0 || is_later) => {
                Some("a control group")
            }
            _ if is_later && !self.is_restored => Some("a rewind"),
            _ => None,
        }
    }
}

/// A saved DSN is in no table. No cell has this place, so neither can be decrypted as the other.
fn dsn_place() -> Place<'static> {
    Place {
        table: &JOURNAL,
        column: "saved DSN",
        keys: &[],
    }
}

/// Returns the generation of the storage key that [`encrypt_dsn`] uses.
#[must_use]
pub fn dsn_key_generation(database: &Database) -> u32 {
    database.inner.active_key.load(Ordering::Relaxed)
}

/// Encrypts a DSN for a node's volume.
pub fn encrypt_dsn(database: &Database, dsn: &str) -> Result<Vec<u8>, StoreError> {
    database.encrypt(dsn_place(), &(database.inner.shared.cluster.as_str(), dsn))
}

/// Returns `None` unless this cluster has encrypted it with a key that is still loaded.
#[must_use]
pub fn decrypt_dsn(database: &Database, encrypted: Vec<u8>) -> Option<String> {
    let plain = database.keys().seal.open(dsn_place(), encrypted).ok()?;
    let (cluster, dsn): (String, String) = postcard::from_bytes(&plain).ok()?;
    (cluster == database.inner.shared.cluster.as_str()).then_some(dsn)
}

/// Returns `None` unless the database is bound to this cluster ID and name. It adopts nothing, not even the
/// feature level.
#[tim_macros::boxed]
pub async fn ancestry(database: &Database) -> Result<Option<Ancestry>, StoreError> {
    if migration::is_missing_file(database) {
        return Ok(None);
    }
    database
        .transact(Access::Read, async |transaction| {
            if !migration::has_table(transaction, TABLE).await?
                || !migration::has_table(transaction, "tim_binding").await?
            {
                return Ok(None);
            }
            let text = &format!(
                "SELECT t.mark, t.rewind_epoch, t.repair_since_ms, \
         (SELECT raft_id FROM tim_bootstrap WHERE id = {GENERATION_ROW}), \
         (SELECT raft_id FROM tim_bootstrap WHERE id = {GROUP_ROW}) \
         FROM tim_timeline t CROSS JOIN tim_binding b \
         WHERE t.id = 1 AND b.id = 1 AND b.cluster = ? AND b.name = ?"
            );
            let values = params![database.inner.shared.cluster.as_str(), database.name().as_str()];
            let rows = transaction.rows(summary("SELECT", TABLE), text, values).await?;
            let Some(row) = rows.first() else {
                return Ok(None);
            };
            let (mark, rewind_epoch, since_ms, group): (u64, u64, i64, Option<(u64, i64)>) =
                database.decode(row)?;
            let epoch = HighWaterMark(mark).epoch();
            Ok(Some(Ancestry {
                epoch,
                is_restored: rewind_epoch == epoch && since_ms == i64::MAX,
                group,
            }))
        })
        .await
}

/// Returns whether the database is on another server than the one that wrote it, or its restore has been
/// declared.
pub async fn is_copy(database: &Database) -> Result<bool, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let (row, server) = transaction.timeline("").await?;
            Ok(row.server.id != server.id)
        })
        .await
}

/// Makes the nodes treat the database as restored, whichever cluster it belongs to. Returns `false` if it has
/// no timeline.
pub async fn declare_restore(database: &Database) -> Result<bool, StoreError> {
    if migration::is_missing_file(database) {
        return Ok(false);
    }
    database
        .transact(Access::Write, async |transaction| {
            if !migration::has_table(transaction, TABLE).await? {
                return Ok(false);
            }
            mark_restored(transaction).await.map(|()| true)
        })
        .await
}

async fn mark_restored(transaction: &Transaction) -> Result<(), StoreError> {
    let text = "UPDATE tim_timeline SET server = ? WHERE id = 1";
    transaction
        .run(summary("UPDATE", TABLE), text, params![RESTORED])
        .await
        .map(drop)
}

/// Binds the database to another cluster, which will found its own control group, treat the data as
/// restored, and start as a copy.
pub async fn bind_clone(database: &Database, cluster: &str) -> Result<(), StoreError> {
    // The dump of an older release has no table for the identity.
    migration::migrate_schema(database).await?;
    database
        .transact(Access::Write, async |transaction| {
            migration::check_binding(transaction).await?;
            let text = "UPDATE tim_binding SET cluster = ? WHERE id = 1";
            transaction
                .run(summary("UPDATE", "tim_binding"), text, params![cluster])
                .await?;
            mark_restored(transaction).await?;
            identity::write(transaction, Identity::of_clone(cluster)).await?;
            let text = "DELETE FROM tim_bootstrap";
            transaction
                .run(summary("DELETE", "tim_bootstrap"), text, Vec::new())
                .await
                .map(drop)
        })
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_dumps_and_unused_restores_are_not_foreign() {
        let ancestry = |epoch, is_restored, group| Ancestry {
            epoch,
            is_restored,
            group,
        };
        let own = ancestry(5, false, Some((2, 20)));
        for (other, expected) in [
            (own, None),
            (ancestry(0, false, Some((1, 10))), None),
            (ancestry(6, false, own.group), None),
            (ancestry(9, true, None), None),
            (ancestry(9, false, own.group), Some("a rewind")),
            (ancestry(9, true, Some((1, 30))), Some("a control group")),
            (ancestry(3, false, Some((2, 30))), Some("a control group")),
        ] {
            assert_eq!(other.foreign_part(&own, 6), expected, "{other:?}");
        }
    }
}
