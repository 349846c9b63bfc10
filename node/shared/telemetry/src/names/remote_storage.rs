//! Metrics of the disk quotas for other clusters. `METRICS` lists them.

use super::attributes::FEDERATION_QUOTA;
use super::{Metric, MetricKind, Stability};

/// `tim.federation.storage.usage`
pub static FEDERATION_STORAGE_USAGE: Metric = Metric {
    name: "tim.federation.storage.usage",
    unit: "By",
    kind: MetricKind::Gauge,
    description: "estimated database space of the largest remote account, the largest peer, and all other clusters; every node reports the whole cluster",
    attributes: &[&FEDERATION_QUOTA],
    stability: Stability::Development,
};

/// `tim.federation.storage.limit`
pub static FEDERATION_STORAGE_LIMIT: Metric = Metric {
    name: "tim.federation.storage.limit",
    unit: "By",
    kind: MetricKind::Gauge,
    description: "the disk quotas for other clusters; 0 for no limit",
    attributes: &[&FEDERATION_QUOTA],
    stability: Stability::Development,
};

/// `tim.federation.storage.refused`
pub static FEDERATION_STORAGE_REFUSED: Metric = Metric {
    name: "tim.federation.storage.refused",
    unit: "{attempt}",
    kind: MetricKind::Counter,
    description: "attempts to store data of another cluster that a disk quota refused",
    attributes: &[&FEDERATION_QUOTA],
    stability: Stability::Development,
};

/// `tim.federation.storage.refused_by_peer`
pub static FEDERATION_STORAGE_REFUSED_BY_PEER: Metric = Metric {
    name: "tim.federation.storage.refused_by_peer",
    unit: "{attempt}",
    kind: MetricKind::Counter,
    description: "attempts to send a conversation that another cluster refused because of its disk quota",
    attributes: &[],
    stability: Stability::Development,
};
