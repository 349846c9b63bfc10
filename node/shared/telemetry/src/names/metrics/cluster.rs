//! Metrics of membership, the control plane, the operator and the process.

use crate::names::attributes::*;
use crate::names::{Metric, MetricKind, Stability};

/// `tim.member.count`
pub static MEMBER_COUNT: Metric = Metric {
    name: "tim.member.count",
    unit: "{node}",
    kind: MetricKind::Gauge,
    description: "cluster members in this node's view",
    attributes: &[&MEMBER_STATE],
    stability: Stability::Development,
};

/// `tim.gossip.rejected`
pub static GOSSIP_REJECTED: Metric = Metric {
    name: "tim.gossip.rejected",
    unit: "{datagram}",
    kind: MetricKind::Counter,
    description: "gossip datagrams rejected",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.control.leader`
pub static CONTROL_LEADER: Metric = Metric {
    name: "tim.control.leader",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 if this node is the control group (Raft) leader",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.control.term`
pub static CONTROL_TERM: Metric = Metric {
    name: "tim.control.term",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "current Raft term of the control group",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.feature.level`
pub static FEATURE_LEVEL: Metric = Metric {
    name: "tim.feature.level",
    unit: "{level}",
    kind: MetricKind::Gauge,
    description: "the cluster's active feature level, as known to this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.feature.level.supported`
pub static FEATURE_LEVEL_SUPPORTED: Metric = Metric {
    name: "tim.feature.level.supported",
    unit: "{level}",
    kind: MetricKind::Gauge,
    description: "highest feature level that this node can read",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.drain.session.remaining`
pub static DRAIN_SESSION_REMAINING: Metric = Metric {
    name: "tim.drain.session.remaining",
    unit: "{session}",
    kind: MetricKind::Gauge,
    description: "sessions still open on a draining node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.certificate.not_after`
pub static CERTIFICATE_NOT_AFTER: Metric = Metric {
    name: "tim.certificate.not_after",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "Unix time at which the certificate expires",
    attributes: &[&CERTIFICATE_PURPOSE],
    stability: Stability::Development,
};

/// `tim.operator.reconcile.duration`
pub static OPERATOR_RECONCILE_DURATION: Metric = Metric {
    name: "tim.operator.reconcile.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "duration of a reconciliation",
    attributes: &[&RECONCILE_OUTCOME],
    stability: Stability::Development,
};

/// `tim.operator.api_writes`
pub static OPERATOR_API_WRITES: Metric = Metric {
    name: "tim.operator.api_writes",
    unit: "{write}",
    kind: MetricKind::Counter,
    description: "writes to the API server",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.operator.backoff.object.count`
pub static OPERATOR_BACKOFF_OBJECT_COUNT: Metric = Metric {
    name: "tim.operator.backoff.object.count",
    unit: "{object}",
    kind: MetricKind::Gauge,
    description: "objects in backoff after a failed reconciliation",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.operator.backup.healthy`
pub static OPERATOR_BACKUP_HEALTHY: Metric = Metric {
    name: "tim.operator.backup.healthy",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "0 if the cluster's latest backup failed or a scheduled one is overdue, otherwise 1",
    attributes: &[&K8S_NAMESPACE_NAME, &CLUSTER_NAME],
    stability: Stability::Development,
};

/// `tim.operator.backup.last_success`
pub static OPERATOR_BACKUP_LAST_SUCCESS: Metric = Metric {
    name: "tim.operator.backup.last_success",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "Unix time of the data in the cluster's latest completed backup",
    attributes: &[&K8S_NAMESPACE_NAME, &CLUSTER_NAME],
    stability: Stability::Development,
};

/// `tim.operator.leader`
pub static OPERATOR_LEADER: Metric = Metric {
    name: "tim.operator.leader",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 if this operator replica is the leader",
    attributes: &[],
    stability: Stability::Development,
};

/// `process.memory.usage`
pub static PROCESS_MEMORY_USAGE: Metric = Metric {
    name: "process.memory.usage",
    unit: "By",
    kind: MetricKind::Gauge,
    description: "resident memory",
    attributes: &[],
    stability: Stability::Development,
};

/// `process.uptime`
pub static PROCESS_UPTIME: Metric = Metric {
    name: "process.uptime",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "time since the process started",
    attributes: &[],
    stability: Stability::Development,
};
