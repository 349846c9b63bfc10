//! Takes, lists, verifies and restores backups of a cluster's databases and attachments.
//!
//! `tim-store` provides the snapshot and writes the rows, and `tim-backup-format` encodes the files. This
//! crate moves them between the two and an object store.

#![allow(missing_docs, reason = "internal crate")]
#![warn(clippy::disallowed_methods)]

mod chunks;
mod cluster;
mod contents;
mod create;
mod damage;
mod fit;
mod foreign_store;
mod jobs;
mod list;
mod log_copy;
mod loss;
mod measure;
mod newest;
mod objects;
mod place;
mod pool;
mod refill;
mod restore;
mod roots;
mod segments;
mod survey;
mod verifications;
mod verify;

use tim_macros::boxed;

pub use cluster::{Cluster, DataCenterRule, KeyReader};
pub use create::{Progress, Tuning, create};
pub use damage::{Skip, check_nothing_skipped};
pub use fit::{Capacities, Sizes};
pub use jobs::{Jobs, Status};
pub use list::{Listed, list};
pub use log_copy::{LogCopy, LogObject, origin_of};
pub use loss::check_whole;
pub use newest::newest;
pub use place::Place;
pub use refill::{Refill, Source};
pub use restore::{Target, restore};
pub use tim_backup_format::{KeyFiles, Loss, Manifest};
pub use verifications::Verification;
pub use verify::verify;
