//! Metrics of the admin API, webhooks, the send hook and push notifications.

metrics! {
    list: INTEGRATIONS_METRICS;

    ADMIN_REQUESTS: Counter = "tim.admin.requests" {
        unit: "{request}",
        description: "admin API requests, completed or rejected",
        attributes: [ADMIN_OPERATION, ERROR_TYPE],
    }

    WEBHOOK_EVENTS: Counter = "tim.webhook.events" {
        unit: "{event}",
        description: "webhook events delivered, or dropped because the queue was full",
        attributes: [WEBHOOK_OUTCOME],
    }

    WEBHOOK_DURATION: Histogram = "tim.webhook.duration" {
        unit: "s",
        description: "webhook request latency",
        attributes: [WEBHOOK_OUTCOME],
    }

    WEBHOOK_LAG: Gauge = "tim.webhook.lag" {
        unit: "s",
        description: "age of the oldest webhook event awaiting delivery by this node, excluding deferred events",
    }

    SEND_HOOK_MESSAGES: Counter = "tim.send_hook.messages" {
        unit: "{message}",
        description: "messages submitted to the send hook",
        attributes: [SEND_HOOK_OUTCOME],
    }

    SEND_HOOK_DURATION: Histogram = "tim.send_hook.duration" {
        unit: "s",
        description: "how long a message waited for the send hook, including the time in the node's queue",
    }

    PUSH_NOTIFICATIONS: Counter = "tim.push.notifications" {
        unit: "{notification}",
        description: "attempts to wake a device, by outcome",
        attributes: [PUSH_PROVIDER, PUSH_OUTCOME],
    }

    PUSH_FAILING: Gauge = "tim.push.failing" {
        unit: "{service}",
        description: "push services that refuse the node's credentials, or have failed for three accounts in a row",
        attributes: [PUSH_PROVIDER],
    }

    PUSH_DURATION: Histogram = "tim.push.duration" {
        unit: "s",
        description: "latency of requests to push providers",
        attributes: [PUSH_PROVIDER],
    }

    PUSH_DELAY: Histogram = "tim.push.delay" {
        unit: "s",
        description: "time from a message's commit until a provider accepts its notification, including retries and `push.interval_seconds`",
        attributes: [PUSH_PROVIDER],
    }
}
