//! Metrics of the send hook.

use crate::names::attributes::*;
use crate::names::{Metric, MetricKind, Stability};

/// `tim.send_hook.messages`
pub static SEND_HOOK_MESSAGES: Metric = Metric {
    name: "tim.send_hook.messages",
    unit: "{message}",
    kind: MetricKind::Counter,
    description: "messages submitted to the send hook",
    attributes: &[&SEND_HOOK_OUTCOME],
    stability: Stability::Development,
};

/// `tim.send_hook.duration`
pub static SEND_HOOK_DURATION: Metric = Metric {
    name: "tim.send_hook.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "how long a message waited for the send hook, including the time in the node's queue",
    attributes: &[],
    stability: Stability::Development,
};
