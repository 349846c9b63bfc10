//! Metrics of mailboxes. Their requests are counted with the other requests of command 98.

use crate::names::{Metric, MetricKind, Stability};

/// `tim.mailbox.connection.count`
pub static MAILBOX_CONNECTION_COUNT: Metric = Metric {
    name: "tim.mailbox.connection.count",
    unit: "{connection}",
    kind: MetricKind::UpDownCounter,
    description: "connections without a login that use mailboxes on this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.mailbox.subscription.count`
pub static MAILBOX_SUBSCRIPTION_COUNT: Metric = Metric {
    name: "tim.mailbox.subscription.count",
    unit: "{subscription}",
    kind: MetricKind::UpDownCounter,
    description: "subscriptions to mailboxes on this node",
    attributes: &[],
    stability: Stability::Development,
};
