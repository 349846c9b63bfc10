//! The feature level as the databases record it.

use tim_core::feature::upgrade::StoredLevel;

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::summary;
use crate::system::migration::{self, LEVEL_FIELD};

/// Returns the levels as of the last [`crate::migration::prepare`], [`crate::probe::run`] or [`replace`].
#[must_use]
pub fn stored(database: &Database) -> Option<StoredLevel> {
    database.inner.level.read().ok().and_then(|level| *level)
}

/// Records `wanted` if the database still has `expected`. Never lowers the active level. Returns whether the
/// database has `wanted` afterwards. Safe to repeat.
pub async fn replace(
    database: &Database,
    expected: StoredLevel,
    wanted: StoredLevel,
) -> Result<bool, StoreError> {
    if wanted.active >= expected.active {
        database
            .transact(Access::Write, async |transaction| {
                let text = "UPDATE tim_binding SET schema_minimum = schema_minimum + ? \
                    WHERE id = 1 AND schema_minimum >= ? AND schema_minimum < ?";
                let from = migration::encode_level(expected);
                let to = migration::encode_level(wanted);
                let values = params![to - from, from, from + LEVEL_FIELD];
                transaction
                    .run(summary("UPDATE", "tim_binding"), text, values)
                    .await?;
                Ok(())
            })
            .await?;
    }
    // A separate transaction, so that this node uses a level only once it is committed.
    refresh(database).await?;
    Ok(stored(database) == Some(wanted))
}

/// Reads the recorded levels and adopts them.
pub async fn refresh(database: &Database) -> Result<(), StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            migration::check_binding(transaction).await?;
            Ok(())
        })
        .await
}
