//! Metrics of sessions, logins, requests, limits and accounts.

metrics! {
    list: CLIENTS_METRICS;

    SESSION_COUNT: Gauge = "tim.session.count" {
        unit: "{session}",
        description: "authenticated sessions on this node",
    }

    SESSION_LIMIT: Gauge = "tim.session.limit" {
        unit: "{session}",
        description: "connection limit of this node: `limits.connections_max`, or less if open files or memory are short",
    }

    SESSION_UNREGISTERED_COUNT: Gauge = "tim.session.unregistered.count" {
        unit: "{session}",
        description: "sessions not yet registered with their presence shards",
    }

    SESSION_ENDED: Counter = "tim.session.ended" {
        unit: "{session}",
        description: "sessions closed by a newer login or a block, with an instruction not to reconnect",
    }

    SESSION_SEARCHES: Counter = "tim.session.searches" {
        unit: "{search}",
        description: "database searches for a session's undelivered messages",
    }

    SLOW_REQUESTS: Counter = "tim.slow.requests" {
        unit: "{request}",
        description: "messages, deliveries, requests, logins and admin calls that took at least `telemetry.slow_request_millis` or failed with a server error",
        attributes: [SLOW_OUTCOME],
    }

    LOGIN_DURATION: Histogram = "tim.login.duration" {
        unit: "s",
        description: "login latency, from request frame to response",
        attributes: [LOGIN_OUTCOME],
    }

    SIGN_ON_STEPS: Counter = "tim.sign_on.steps" {
        unit: "{step}",
        description: "steps of single sign-on; a `recheck` or `inquiry` fails with `denied` or `notAllowed` if the provider has ended the sign-on",
        attributes: [SIGN_ON_STEP, ERROR_TYPE],
    }

    PASSWORD_CHECKED: Counter = "tim.password.checked" {
        unit: "{password}",
        description: "password checks for logins and token requests, by source: cache hit (valid passwords only) or computed hash",
        attributes: [PASSWORD_SOURCE],
    }

    PASSWORD_REMEMBERED_COUNT: Gauge = "tim.password.remembered.count" {
        unit: "{password}",
        description: "cached credentials, verified locally (`node`) or held as presence owner for other nodes (`owners`)",
        attributes: [PASSWORD_SOURCE],
    }

    REQUEST_DURATION: Histogram = "tim.request.duration" {
        unit: "s",
        description: "latency of command 98 requests, from request frame to response",
        attributes: [REQUEST_OP, ERROR_TYPE],
    }

    CLIENT_EVENTS: Counter = "tim.client.events" {
        unit: "{event}",
        description: "transient events for messenger clients, counted once per conversation",
        attributes: [EVENT_KIND, EVENT_OUTCOME],
    }

    CLIENT_SYNCS: Counter = "tim.client.syncs" {
        unit: "{request}",
        description: "requests for a conversation list",
        attributes: [SYNC_SCOPE],
    }

    LIMIT_REFUSED: Counter = "tim.limit.refused" {
        unit: "{refusal}",
        description: "client requests and connections rejected by a limit",
        attributes: [LIMIT_NAME],
    }

    STRANGER_YIELDED: Counter = "tim.stranger.yielded" {
        unit: "{connection}",
        description: "unauthenticated connections evicted to admit new connections",
    }

    TENANT_REQUESTS_DELAYED: Counter = "tim.tenant.requests.delayed" {
        unit: "{request}",
        description: "requests that waited so that their tenant's load does not delay other tenants",
    }

    TENANT_CROSSINGS: Gauge = "tim.tenant.crossings" {
        unit: "{relation}",
        description: "suspended relations between tenants, at the last count; only the node that counts reports it",
    }

    ACCOUNT_DELETED: Counter = "tim.account.deleted" {
        unit: "{account}",
        description: "account deletions completed by this node",
    }

    REPORTS: Counter = "tim.reports" {
        unit: "{report}",
        description: "reports of abuse that were filed or resolved",
        attributes: [REPORT_EVENT],
    }

    MAILBOX_CONNECTION_COUNT: UpDownCounter = "tim.mailbox.connection.count" {
        unit: "{connection}",
        description: "connections without a login that use mailboxes on this node",
    }

    MAILBOX_SUBSCRIPTION_COUNT: UpDownCounter = "tim.mailbox.subscription.count" {
        unit: "{subscription}",
        description: "subscriptions to mailboxes on this node",
    }
}
