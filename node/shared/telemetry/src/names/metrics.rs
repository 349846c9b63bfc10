//! Metrics, in one module per subject.

use std::sync::LazyLock;

use super::Metric;

/// Declares one [`Metric`] static per entry, and a list of them. They have the stability `Development`.
macro_rules! metrics {
    (list: $list:ident; $(
        $constant:ident: $kind:ident = $name:literal {
            unit: $unit:literal,
            description: $description:literal,
            $(attributes: [$($attribute:ident),+ $(,)?],)?
        }
    )+) => {
        use $crate::names::{Metric, MetricKind, Stability, attributes};

        $(
            #[doc = concat!("`", $name, "`: ", $description)]
            pub static $constant: Metric = Metric {
                name: $name,
                unit: $unit,
                kind: MetricKind::$kind,
                description: $description,
                attributes: &[$($(&attributes::$attribute),+)?],
                stability: Stability::Development,
            };
        )+

        pub(super) static $list: &[&Metric] = &[$(&$constant),+];
    };
}

mod clients;
mod cluster;
mod datacenters;
mod federation;
mod integrations;
mod jobs;
mod messages;
mod operator;
mod storage;

pub use clients::*;
pub use cluster::*;
pub use datacenters::*;
pub use federation::*;
pub use integrations::*;
pub use jobs::*;
pub use messages::*;
pub use operator::*;
pub use storage::*;

/// All metrics, in the order of the reference page.
pub static METRICS: LazyLock<Vec<&Metric>> = LazyLock::new(|| {
    let subjects = [
        CLIENTS_METRICS,
        MESSAGES_METRICS,
        INTEGRATIONS_METRICS,
        STORAGE_METRICS,
        JOBS_METRICS,
        CLUSTER_METRICS,
        DATACENTERS_METRICS,
        FEDERATION_METRICS,
        OPERATOR_METRICS,
    ];
    subjects.concat()
});
