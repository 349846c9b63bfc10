//! Metrics of the federation. `METRICS` lists them.

use super::attributes::*;
use super::{Metric, MetricKind, Stability};

/// `tim.federation.hosted`
pub static FEDERATION_HOSTED: Metric = Metric {
    name: "tim.federation.hosted",
    unit: "{address}",
    kind: MetricKind::Gauge,
    description: "addresses that the cluster hosts; reported by the directory node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.links`
pub static FEDERATION_LINKS: Metric = Metric {
    name: "tim.federation.links",
    unit: "{connection}",
    kind: MetricKind::Gauge,
    description: "open links from this node to other clusters",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.connections`
pub static FEDERATION_CONNECTIONS: Metric = Metric {
    name: "tim.federation.connections",
    unit: "{connection}",
    kind: MetricKind::Gauge,
    description: "open connections from other clusters to this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.dials.failed`
pub static FEDERATION_DIALS_FAILED: Metric = Metric {
    name: "tim.federation.dials.failed",
    unit: "{dial}",
    kind: MetricKind::Counter,
    description: "failed attempts to connect to another cluster",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.keys.refused`
pub static FEDERATION_KEYS_REFUSED: Metric = Metric {
    name: "tim.federation.keys.refused",
    unit: "{connection}",
    kind: MetricKind::Counter,
    description: "connections refused because the peer did not prove its cluster's newest key",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.throttled`
pub static FEDERATION_THROTTLED: Metric = Metric {
    name: "tim.federation.throttled",
    unit: "{delay}",
    kind: MetricKind::Counter,
    description: "times that another cluster had to wait for its event or byte quota",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.hosting.tasks`
pub static FEDERATION_HOSTING_TASKS: Metric = Metric {
    name: "tim.federation.hosting.tasks",
    unit: "{attempt}",
    kind: MetricKind::Counter,
    description: "attempts to copy, hand over, announce or erase the data of a hosted address",
    attributes: &[&HOSTING_OUTCOME],
    stability: Stability::Development,
};

/// `tim.directory.peers`
pub static DIRECTORY_PEERS: Metric = Metric {
    name: "tim.directory.peers",
    unit: "{peer}",
    kind: MetricKind::Gauge,
    description: "clusters in the directory's routing table",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.directory.unpublished`
pub static DIRECTORY_UNPUBLISHED: Metric = Metric {
    name: "tim.directory.unpublished",
    unit: "{record}",
    kind: MetricKind::Gauge,
    description: "this cluster's records that the directory's peers have not confirmed",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.directory.held`
pub static DIRECTORY_HELD: Metric = Metric {
    name: "tim.directory.held",
    unit: "{record}",
    kind: MetricKind::Gauge,
    description: "records that the directory holds for other clusters",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.directory.lookups`
pub static DIRECTORY_LOOKUPS: Metric = Metric {
    name: "tim.directory.lookups",
    unit: "{lookup}",
    kind: MetricKind::Counter,
    description: "Kademlia lookups; one that finds no record counts as a success",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.directory.puts.refused`
pub static DIRECTORY_PUTS_REFUSED: Metric = Metric {
    name: "tim.directory.puts.refused",
    unit: "{record}",
    kind: MetricKind::Counter,
    description: "records from other clusters that were invalid, outdated or over the sender's quota",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.directory.responses.invalid`
pub static DIRECTORY_RESPONSES_INVALID: Metric = Metric {
    name: "tim.directory.responses.invalid",
    unit: "{record}",
    kind: MetricKind::Counter,
    description: "invalid records that the directory's peers returned",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.events.received`
pub static FEDERATION_EVENTS_RECEIVED: Metric = Metric {
    name: "tim.federation.events.received",
    unit: "{event}",
    kind: MetricKind::Counter,
    description: "events received from other clusters",
    attributes: &[&FEDERATION_OUTCOME],
    stability: Stability::Development,
};

/// `tim.federation.backlog`
pub static FEDERATION_BACKLOG: Metric = Metric {
    name: "tim.federation.backlog",
    unit: "{row}",
    kind: MetricKind::Gauge,
    description: "conversations, cursors and member states that other clusters have not acknowledged, in the databases for which this node is the gateway; at most 100,000 per database are counted",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.backlog.age`
pub static FEDERATION_BACKLOG_AGE: Metric = Metric {
    name: "tim.federation.backlog.age",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "age of the oldest change that another cluster has not acknowledged",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.blocked`
pub static FEDERATION_BLOCKED: Metric = Metric {
    name: "tim.federation.blocked",
    unit: "{attempt}",
    kind: MetricKind::Counter,
    description: "attempts to send a conversation that another cluster refused or that has a damaged event",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.expired`
pub static FEDERATION_EXPIRED: Metric = Metric {
    name: "tim.federation.expired",
    unit: "{row}",
    kind: MetricKind::Counter,
    description: "owed rows that were dropped after 30 days without an acknowledgement",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.federation.events.sent`
pub static FEDERATION_EVENTS_SENT: Metric = Metric {
    name: "tim.federation.events.sent",
    unit: "{event}",
    kind: MetricKind::Counter,
    description: "events sent to other clusters, including relayed and repeated ones",
    attributes: &[],
    stability: Stability::Development,
};
