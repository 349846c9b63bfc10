//! The cluster's feature level: the formats that every node can read, and that may therefore be written.
//!
//! Code that writes a format above [`FeatureLevel::FLOOR`] checks [`FeatureGate::level`] first. [`upgrade`]
//! decides when the level rises. `docs/contributing/recipes.md#add-a-format` explains how to add a format.

pub mod upgrade;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

/// A set of formats. Each level includes all lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel(pub u8);

impl FeatureLevel {
    /// The level of a database, a row or a node that records none.
    pub const BASE: Self = Self(1);
    /// The lowest level at which this build runs: the last release's. Data of lower levels is still read.
    pub const FLOOR: Self = Self(7);
    /// The highest level that this build can read.
    pub const SUPPORTED: Self = Self(8);

    /// Converts a stored or received number, clamping it to the valid range.
    #[must_use]
    pub fn clamped(number: impl Into<i64>) -> Self {
        Self(u8::try_from(number.into().max(1)).unwrap_or(u8::MAX))
    }
}

impl From<FeatureLevel> for u32 {
    fn from(level: FeatureLevel) -> Self {
        level.0.into()
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// The cluster's active level as far as this node knows. It starts at the floor and only rises, and
/// clones share it.
#[derive(Debug, Clone, Default)]
pub struct FeatureGate(Arc<AtomicU8>);

impl FeatureGate {
    /// Returns the active level.
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel(self.0.load(Ordering::Relaxed)).max(FeatureLevel::FLOOR)
    }

    /// Records a level that a database holds as active. Returns whether the level rose.
    pub fn raise(&self, level: FeatureLevel) -> bool {
        self.0
            .fetch_max(level.0, Ordering::Relaxed)
            .max(FeatureLevel::FLOOR.0)
            < level.0
    }
}
