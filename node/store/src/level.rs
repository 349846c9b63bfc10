//! The feature level as the databases record it.
//!
//! It shares the column `tim_binding.schema_minimum` with the minimum schema version, because nodes that predate feature levels
//! check only that column. The value is `required * 1,000,000 + active * 1,000 + schema`, or just the schema at level 1.

use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::StoredLevel;

use crate::error::StoreError;
use crate::fence::Access;
use crate::store::Database;
use crate::transaction::summary;

const FIELD: i64 = 1_000;

/// Returns the levels' share of the column's value.
pub(crate) fn encode(level: StoredLevel) -> i64 {
    if level.required == FeatureLevel::BASE {
        return 0;
    }
    (i64::from(level.required.0) * FIELD + i64::from(level.active.0)) * FIELD
}

/// Splits the column's value into the levels and the minimum schema version.
pub(crate) fn decode(value: i64) -> (StoredLevel, i64) {
    let active = FeatureLevel::clamped(value / FIELD % FIELD);
    let required = FeatureLevel::clamped(value / FIELD / FIELD).max(active);
    (StoredLevel { active, required }, value % FIELD)
}

impl Database {
    /// Returns the levels as of the last [`Self::prepare`], [`Self::probe`] or [`Self::replace_level`].
    #[must_use]
    pub fn stored_level(&self) -> Option<StoredLevel> {
        self.inner.level.read().ok().and_then(|level| *level)
    }

    /// Records `wanted` if the database still has `expected`. Never lowers the active level. Returns whether the
    /// database has `wanted` afterwards. Safe to repeat.
    pub async fn replace_level(
        &self,
        expected: StoredLevel,
        wanted: StoredLevel,
    ) -> Result<bool, StoreError> {
        if wanted.active >= expected.active {
            self.transact(Access::Write, async |transaction| {
                let text = "UPDATE tim_binding SET schema_minimum = schema_minimum + ? \
                    WHERE id = 1 AND schema_minimum >= ? AND schema_minimum < ?";
                let (from, to) = (encode(expected), encode(wanted));
                let values = vec![(to - from).into(), from.into(), (from + FIELD).into()];
                transaction
                    .run(summary("UPDATE", "tim_binding"), text, values)
                    .await?;
                Ok(())
            })
            .await?;
        }
        // A separate transaction, so that this node uses a level only once it is committed.
        self.refresh_level().await?;
        Ok(self.stored_level() == Some(wanted))
    }

    /// Reads the recorded levels and adopts them.
    pub async fn refresh_level(&self) -> Result<(), StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction.check_binding().await?;
            Ok(())
        })
        .await
    }

    /// Adopts the levels that were read from this database.
    pub(crate) fn observe_level(&self, level: StoredLevel) -> Result<(), StoreError> {
        if level.required > FeatureLevel::SUPPORTED {
            return Err(StoreError::LevelTooHigh {
                database: self.name().clone(),
                required: level.required,
            });
        }
        if let Ok(mut known) = self.inner.level.write() {
            *known = Some(level);
        }
        if self.features().raise(level.active) {
            tracing::info!(level = level.active.0, "feature level is active");
        }
        Ok(())
    }
}
