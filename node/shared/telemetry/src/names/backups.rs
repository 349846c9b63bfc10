//! Metrics of the node's backups and restores. `METRICS` lists them.

use super::attributes::*;
use super::{Metric, MetricKind, Stability};

/// `tim.backup.attempts`
pub static BACKUP_ATTEMPTS: Metric = Metric {
    name: "tim.backup.attempts",
    unit: "{attempt}",
    kind: MetricKind::Counter,
    description: "backups that have ended on this node; failed ones have `error.type`",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.backup.written`
pub static BACKUP_WRITTEN: Metric = Metric {
    name: "tim.backup.written",
    unit: "By",
    kind: MetricKind::Counter,
    description: "bytes that this node has written to backups",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.backup.write_pause`
pub static BACKUP_WRITE_PAUSE: Metric = Metric {
    name: "tim.backup.write_pause",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "duration of the write pause for this node's last backup",
    attributes: &[],
    stability: Stability::Development,
};
