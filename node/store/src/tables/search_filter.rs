//! The filters with which a search skips segments; see `docs/design/messenger.md`.
//!
//! A filter must have every word that history can show in its segment. So whatever changes or erases a
//! message of a complete segment calls `filter::outdate` under the conversation's lock, which the job holds
//! too. Replicated and encrypted conversations get no filters.

mod build;
mod sieve;

use tim_core::feature::FeatureLevel;

pub use build::{FoldedText, build_next, unfiltered_logs};
pub use sieve::{FilterQuery, Sieve, Sifted, sift};

/// Nodes below this level would change a message without emptying its filter.
pub const LEVEL: FeatureLevel = FeatureLevel(8);
