//! Metrics of replication between data centres.

use crate::names::attributes::*;
use crate::names::{Metric, MetricKind, Stability};

/// `tim.border.session.count`
pub static BORDER_SESSION_COUNT: Metric = Metric {
    name: "tim.border.session.count",
    unit: "{session}",
    kind: MetricKind::Gauge,
    description: "sessions of another data centre that this node has imported as the gateway",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.account.duplicates`
pub static BORDER_ACCOUNT_DUPLICATES: Metric = Metric {
    name: "tim.border.account.duplicates",
    unit: "{account}",
    kind: MetricKind::Gauge,
    description: "accounts that are blocked because their name was created twice; sum over a cluster's nodes",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.border.peer.up`
pub static BORDER_PEER_UP: Metric = Metric {
    name: "tim.border.peer.up",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 if this node is connected to the data centre and the handshake has passed, else 0; absent for retired ones",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.clock.offset`
pub static BORDER_CLOCK_OFFSET: Metric = Metric {
    name: "tim.border.clock.offset",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "the other data centre's clock minus this node's, accurate to half a round trip; absent while unreachable",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.backlog`
pub static BORDER_BACKLOG: Metric = Metric {
    name: "tim.border.backlog",
    unit: "{row}",
    kind: MetricKind::Gauge,
    description: "conversations, cursors and accounts that another data centre has not acknowledged, in the databases for which this node is the gateway; at most 100,000 of each per database are counted",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.backlog.age`
pub static BORDER_BACKLOG_AGE: Metric = Metric {
    name: "tim.border.backlog.age",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "age of the oldest change that another data centre has not acknowledged",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.blocked`
pub static BORDER_BLOCKED: Metric = Metric {
    name: "tim.border.blocked",
    unit: "{attempt}",
    kind: MetricKind::Counter,
    description: "attempts to replicate a conversation that failed with TIM-N160",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.events.sent`
pub static BORDER_EVENTS_SENT: Metric = Metric {
    name: "tim.border.events.sent",
    unit: "{event}",
    kind: MetricKind::Counter,
    description: "events sent to another data centre, including relayed and repeated ones",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.events.received`
pub static BORDER_EVENTS_RECEIVED: Metric = Metric {
    name: "tim.border.events.received",
    unit: "{event}",
    kind: MetricKind::Counter,
    description: "valid events received from another data centre, including repeated ones",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.event.delay`
pub static BORDER_EVENT_DELAY: Metric = Metric {
    name: "tim.border.event.delay",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "replication latency, from an event's timestamp at its origin to its commit here; includes the clock offset",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.join.rows`
pub static BORDER_JOIN_ROWS: Metric = Metric {
    name: "tim.border.join.rows",
    unit: "{row}",
    kind: MetricKind::Counter,
    description: "rows that a joining data centre has copied",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.sweep.differences`
pub static BORDER_SWEEP_DIFFERENCES: Metric = Metric {
    name: "tim.border.sweep.differences",
    unit: "{item}",
    kind: MetricKind::Counter,
    description: "accounts, list entries and conversations that differed from the peer, including changes in flight",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.sweep.passes`
pub static BORDER_SWEEP_PASSES: Metric = Metric {
    name: "tim.border.sweep.passes",
    unit: "{pass}",
    kind: MetricKind::Counter,
    description: "completed comparisons of all slots with the peer",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};
