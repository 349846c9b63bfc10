//! The custom resources of `timcluster.io`: Rust types, generated CRDs and offline validation.
//!
//! The types are the single source of the CustomResourceDefinitions that an API server enforces ([`yaml`])
//! and of the validation that `tim up` runs without one ([`document`]). Both therefore use the same schema,
//! defaults, rules and messages.

#[allow(
    unreachable_pub,
    reason = "the derive of schemas repeats each struct inside a function"
)]
pub mod backup;
#[allow(
    unreachable_pub,
    reason = "the derive of schemas repeats each struct inside a function"
)]
pub mod cluster;
pub mod document;
pub mod labels;
#[allow(
    unreachable_pub,
    reason = "the derive of schemas repeats each struct inside a function"
)]
pub mod repartition;
pub mod restrictions;
mod schema;
#[cfg(feature = "testing")]
pub mod testing;
pub mod yaml;

pub use backup::{TimBackup, TimBackupSpec, TimBackupStatus};
pub use cluster::{TimCluster, TimClusterSpec, TimClusterStatus};
pub use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
pub use repartition::{TimRepartition, TimRepartitionSpec, TimRepartitionStatus};

/// The API group of all resources.
pub const GROUP: &str = "timcluster.io";

/// The only served and stored version.
pub const VERSION: &str = "v1alpha1";

/// The `apiVersion` of all resources.
pub const API_VERSION: &str = "timcluster.io/v1alpha1";

/// Maximum length of a resource name. Pod, Service and Secret names derive from it and are limited to 63
/// characters.
pub const NAME_LENGTH_MAX: usize = 40;

/// Number of slots; ranges lie in `0 ..= SLOT_COUNT - 1`.
pub const SLOT_COUNT: u32 = 1 << 20;

/// Seconds of grace period that a pod needs beyond its drain, for process shutdown and a margin.
pub const GRACE_BEYOND_DRAIN_SECONDS: i64 = 30;
