//! Metrics of sessions, logins, limits, webhooks and push.

use crate::names::attributes::*;
use crate::names::{Metric, MetricKind, Stability};

/// `tim.session.count`
pub static SESSION_COUNT: Metric = Metric {
    name: "tim.session.count",
    unit: "{session}",
    kind: MetricKind::Gauge,
    description: "authenticated sessions on this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.session.limit`
pub static SESSION_LIMIT: Metric = Metric {
    name: "tim.session.limit",
    unit: "{session}",
    kind: MetricKind::Gauge,
    description: "connection limit of this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.session.unregistered.count`
pub static SESSION_UNREGISTERED_COUNT: Metric = Metric {
    name: "tim.session.unregistered.count",
    unit: "{session}",
    kind: MetricKind::Gauge,
    description: "sessions not yet registered with their presence shards",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.login.duration`
pub static LOGIN_DURATION: Metric = Metric {
    name: "tim.login.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "login latency, from request frame to response",
    attributes: &[&LOGIN_OUTCOME],
    stability: Stability::Development,
};

/// `tim.request.duration`
pub static REQUEST_DURATION: Metric = Metric {
    name: "tim.request.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "latency of command 98 requests, from request frame to response",
    attributes: &[&REQUEST_OP, &ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.password.checked`
pub static PASSWORD_CHECKED: Metric = Metric {
    name: "tim.password.checked",
    unit: "{password}",
    kind: MetricKind::Counter,
    description: "password checks for logins and token requests, by source: cache hit (valid passwords only) or computed hash",
    attributes: &[&PASSWORD_SOURCE],
    stability: Stability::Development,
};

/// `tim.password.remembered.count`
pub static PASSWORD_REMEMBERED_COUNT: Metric = Metric {
    name: "tim.password.remembered.count",
    unit: "{password}",
    kind: MetricKind::Gauge,
    description: "cached credentials, verified locally (`node`) or held as presence owner for other nodes (`owners`)",
    attributes: &[&PASSWORD_SOURCE],
    stability: Stability::Development,
};

/// `tim.limit.refused`
pub static LIMIT_REFUSED: Metric = Metric {
    name: "tim.limit.refused",
    unit: "{refusal}",
    kind: MetricKind::Counter,
    description: "client requests and connections rejected by a limit",
    attributes: &[&LIMIT_NAME],
    stability: Stability::Development,
};

/// `tim.stranger.yielded`
pub static STRANGER_YIELDED: Metric = Metric {
    name: "tim.stranger.yielded",
    unit: "{connection}",
    kind: MetricKind::Counter,
    description: "unauthenticated connections evicted to admit new connections",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.admin.requests`
pub static ADMIN_REQUESTS: Metric = Metric {
    name: "tim.admin.requests",
    unit: "{request}",
    kind: MetricKind::Counter,
    description: "admin API requests, completed or rejected",
    attributes: &[&ADMIN_OPERATION, &ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.account.deleted`
pub static ACCOUNT_DELETED: Metric = Metric {
    name: "tim.account.deleted",
    unit: "{account}",
    kind: MetricKind::Counter,
    description: "account deletions completed by this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.client.events`
pub static CLIENT_EVENTS: Metric = Metric {
    name: "tim.client.events",
    unit: "{event}",
    kind: MetricKind::Counter,
    description: "transient events for messenger clients, counted once per conversation",
    attributes: &[&EVENT_KIND, &EVENT_OUTCOME],
    stability: Stability::Development,
};

/// `tim.webhook.events`
pub static WEBHOOK_EVENTS: Metric = Metric {
    name: "tim.webhook.events",
    unit: "{event}",
    kind: MetricKind::Counter,
    description: "webhook events delivered, or dropped because the queue was full",
    attributes: &[&WEBHOOK_OUTCOME],
    stability: Stability::Development,
};

/// `tim.webhook.duration`
pub static WEBHOOK_DURATION: Metric = Metric {
    name: "tim.webhook.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "webhook request latency",
    attributes: &[&WEBHOOK_OUTCOME],
    stability: Stability::Development,
};

/// `tim.webhook.lag`
pub static WEBHOOK_LAG: Metric = Metric {
    name: "tim.webhook.lag",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "age of the oldest webhook event awaiting delivery by this node, excluding deferred events",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.push.notifications`
pub static PUSH_NOTIFICATIONS: Metric = Metric {
    name: "tim.push.notifications",
    unit: "{notification}",
    kind: MetricKind::Counter,
    description: "attempts to wake a device, by outcome",
    attributes: &[&PUSH_PROVIDER, &PUSH_OUTCOME],
    stability: Stability::Development,
};

/// `tim.push.failing`
pub static PUSH_FAILING: Metric = Metric {
    name: "tim.push.failing",
    unit: "{service}",
    kind: MetricKind::Gauge,
    description: "push services that refuse the node's credentials, or have failed for three accounts in a row",
    attributes: &[&PUSH_PROVIDER],
    stability: Stability::Development,
};

/// `tim.push.duration`
pub static PUSH_DURATION: Metric = Metric {
    name: "tim.push.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "latency of requests to push providers",
    attributes: &[&PUSH_PROVIDER],
    stability: Stability::Development,
};

/// `tim.push.delay`
pub static PUSH_DELAY: Metric = Metric {
    name: "tim.push.delay",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "time from a message's commit until a provider accepts its notification, including retries and `push.interval_seconds`",
    attributes: &[&PUSH_PROVIDER],
    stability: Stability::Development,
};

/// `tim.session.ended`
pub static SESSION_ENDED: Metric = Metric {
    name: "tim.session.ended",
    unit: "{session}",
    kind: MetricKind::Counter,
    description: "sessions closed by a newer login or a block, with an instruction not to reconnect",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.session.searches`
pub static SESSION_SEARCHES: Metric = Metric {
    name: "tim.session.searches",
    unit: "{search}",
    kind: MetricKind::Counter,
    description: "database searches for a session's undelivered messages",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.streamed.count`
pub static STREAMED_COUNT: Metric = Metric {
    name: "tim.streamed.count",
    unit: "{message}",
    kind: MetricKind::UpDownCounter,
    description: "streamed messages that are open on this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.streamed.ended`
pub static STREAMED_ENDED: Metric = Metric {
    name: "tim.streamed.ended",
    unit: "{message}",
    kind: MetricKind::Counter,
    description: "streamed messages that have ended, by outcome",
    attributes: &[&STREAMED_OUTCOME],
    stability: Stability::Development,
};
