//! Metrics of messages, streams and presence.

use crate::names::attributes::*;
use crate::names::{Metric, MetricKind, Stability};

/// `tim.message.ack.duration`
pub static MESSAGE_ACK_DURATION: Metric = Metric {
    name: "tim.message.ack.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "send latency, from message frame to durable acknowledgement (echo)",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.message.delivery.duration`
pub static MESSAGE_DELIVERY_DURATION: Metric = Metric {
    name: "tim.message.delivery.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "delivery latency, from arrival at the recipient's node to client confirmation",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.message.accepted`
pub static MESSAGE_ACCEPTED: Metric = Metric {
    name: "tim.message.accepted",
    unit: "{message}",
    kind: MetricKind::Counter,
    description: "messages stored for this node's sessions",
    attributes: &[&MESSAGING_DESTINATION_TEMPLATE],
    stability: Stability::Development,
};

/// `tim.message.delivered`
pub static MESSAGE_DELIVERED: Metric = Metric {
    name: "tim.message.delivered",
    unit: "{message}",
    kind: MetricKind::Counter,
    description: "deliveries confirmed by a client of this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.message.rejected`
pub static MESSAGE_REJECTED: Metric = Metric {
    name: "tim.message.rejected",
    unit: "{message}",
    kind: MetricKind::Counter,
    description: "messages rejected",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.message.redelivered`
pub static MESSAGE_REDELIVERED: Metric = Metric {
    name: "tim.message.redelivered",
    unit: "{message}",
    kind: MetricKind::Counter,
    description: "deliveries resent after a confirmation timeout",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.undelivered.age`
pub static UNDELIVERED_AGE: Metric = Metric {
    name: "tim.undelivered.age",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "age of the oldest unconfirmed delivery to a connected client of this node; 0 if there is none",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.home.count`
pub static HOME_COUNT: Metric = Metric {
    name: "tim.home.count",
    unit: "{conversation}",
    kind: MetricKind::Gauge,
    description: "loaded conversations owned by this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.home.conflicts`
pub static HOME_CONFLICTS: Metric = Metric {
    name: "tim.home.conflicts",
    unit: "{conflict}",
    kind: MetricKind::Counter,
    description: "commits that hit a version conflict",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.queue.length`
pub static QUEUE_LENGTH: Metric = Metric {
    name: "tim.queue.length",
    unit: "{item}",
    kind: MetricKind::Gauge,
    description: "current length of a bounded queue",
    attributes: &[&QUEUE_NAME],
    stability: Stability::Development,
};

/// `tim.queue.limit`
pub static QUEUE_LIMIT: Metric = Metric {
    name: "tim.queue.limit",
    unit: "{item}",
    kind: MetricKind::Gauge,
    description: "capacity of a bounded queue",
    attributes: &[&QUEUE_NAME],
    stability: Stability::Development,
};

/// `tim.stream.frames_dropped`
pub static STREAM_FRAMES_DROPPED: Metric = Metric {
    name: "tim.stream.frames_dropped",
    unit: "{frame}",
    kind: MetricKind::Counter,
    description: "non-persistent frames dropped because of a slow receiver, full queue or missing relay",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.stream.room.count`
pub static STREAM_ROOM_COUNT: Metric = Metric {
    name: "tim.stream.room.count",
    unit: "{room}",
    kind: MetricKind::Gauge,
    description: "virtual rooms that this node hosts as relay or backup",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.stream.subscription.count`
pub static STREAM_SUBSCRIPTION_COUNT: Metric = Metric {
    name: "tim.stream.subscription.count",
    unit: "{subscription}",
    kind: MetricKind::Gauge,
    description: "virtual room subscriptions on this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.stream.frames_pushed`
pub static STREAM_FRAMES_PUSHED: Metric = Metric {
    name: "tim.stream.frames_pushed",
    unit: "{frame}",
    kind: MetricKind::Counter,
    description: "frames published to virtual rooms by this node's sessions",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.stream.frames_delivered`
pub static STREAM_FRAMES_DELIVERED: Metric = Metric {
    name: "tim.stream.frames_delivered",
    unit: "{frame}",
    kind: MetricKind::Counter,
    description: "virtual room frames delivered to this node's sessions",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.presence.entry.count`
pub static PRESENCE_ENTRY_COUNT: Metric = Metric {
    name: "tim.presence.entry.count",
    unit: "{session}",
    kind: MetricKind::Gauge,
    description: "sessions in the presence shards of this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.presence.lookup.duration`
pub static PRESENCE_LOOKUP_DURATION: Metric = Metric {
    name: "tim.presence.lookup.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "presence lookup latency for all recipients of a batch",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.presence.redis.connected`
pub static PRESENCE_REDIS_CONNECTED: Metric = Metric {
    name: "tim.presence.redis.connected",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 while the node keeps presence in Redis, 0 while it falls back to the embedded store; absent without Redis",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.presence.redis.duration`
pub static PRESENCE_REDIS_DURATION: Metric = Metric {
    name: "tim.presence.redis.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "latency of a Redis transaction, which carries a batch of requests",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.presence.redis.resets`
pub static PRESENCE_REDIS_RESETS: Metric = Metric {
    name: "tim.presence.redis.resets",
    unit: "{reset}",
    kind: MetricKind::Counter,
    description: "times the node lost its Redis connection or found that Redis had lost data",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.presence.repair.duration`
pub static PRESENCE_REPAIR_DURATION: Metric = Metric {
    name: "tim.presence.repair.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "time to re-register all sessions after a membership change",
    attributes: &[],
    stability: Stability::Development,
};
