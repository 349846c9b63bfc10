//! Encodes the feature level in the binding, and adopts the level that a binding shows.
//!
//! The level shares the column `tim_binding.schema_minimum` with the minimum schema version, because nodes
//! that predate feature levels check only that column. The value is
//! `required * 1,000,000 + active * 1,000 + schema`, or just the schema at level 1.

use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::StoredLevel;

use crate::sql::error::StoreError;
use crate::sql::store::Database;

pub(crate) const LEVEL_FIELD: i64 = 1_000;

/// Returns the levels' share of the column's value.
pub(crate) fn encode_level(level: StoredLevel) -> i64 {
    if level.required == FeatureLevel::BASE {
        return 0;
    }
    (i64::from(level.required.0) * LEVEL_FIELD + i64::from(level.active.0)) * LEVEL_FIELD
}

/// Splits the column's value into the levels and the minimum schema version.
pub(super) fn decode_level(value: i64) -> (StoredLevel, i64) {
    let active = FeatureLevel::clamped(value / LEVEL_FIELD % LEVEL_FIELD);
    let required = FeatureLevel::clamped(value / LEVEL_FIELD / LEVEL_FIELD).max(active);
    (StoredLevel { active, required }, value % LEVEL_FIELD)
}

/// Adopts the levels that were read from this database.
pub(super) fn observe_level(database: &Database, level: StoredLevel) -> Result<(), StoreError> {
    if level.required > FeatureLevel::SUPPORTED {
        return Err(StoreError::LevelTooHigh {
            database: database.name().clone(),
            required: level.required,
        });
    }
    if let Ok(mut known) = database.inner.level.write() {
        *known = Some(level);
    }
    if database.features().raise(level.active) {
        tracing::info!(level = level.active.0, "feature level is active");
    }
    Ok(())
}
