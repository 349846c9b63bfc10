//! Metrics of replication between data centres.

metrics! {
    list: DATACENTERS_METRICS;

    BORDER_ACCOUNT_DUPLICATES: Gauge = "tim.border.account.duplicates" {
        unit: "{account}",
        description: "accounts that are blocked because their name was created twice; sum over a cluster's nodes",
    }

    BORDER_ACCOUNT_VOTERS: Gauge = "tim.border.account.voters" {
        unit: "{data_center}",
        description: "data centres of which a majority creates accounts; 0 while the registrar is needed",
    }

    BORDER_SESSION_COUNT: Gauge = "tim.border.session.count" {
        unit: "{session}",
        description: "sessions of another data centre that this node has imported as the gateway",
        attributes: [BORDER_PEER],
    }

    BORDER_PEER_UP: Gauge = "tim.border.peer.up" {
        unit: "1",
        description: "1 if this node is connected to the data centre and the handshake has passed, else 0; absent for retired ones",
        attributes: [BORDER_PEER],
    }

    BORDER_CLOCK_OFFSET: Gauge = "tim.border.clock.offset" {
        unit: "s",
        description: "the other data centre's clock minus this node's, accurate to half a round trip; absent while unreachable",
        attributes: [BORDER_PEER],
    }

    BORDER_BACKLOG: Gauge = "tim.border.backlog" {
        unit: "{row}",
        description: "conversations, cursors and accounts that another data centre has not acknowledged, in the databases for which this node is the gateway; at most 100,000 of each per database are counted",
        attributes: [BORDER_PEER],
    }

    BORDER_BACKLOG_AGE: Gauge = "tim.border.backlog.age" {
        unit: "s",
        description: "age of the oldest change that another data centre has not acknowledged",
        attributes: [BORDER_PEER],
    }

    BORDER_BLOCKED: Counter = "tim.border.blocked" {
        unit: "{attempt}",
        description: "attempts to replicate a conversation that failed with TIM-N160",
        attributes: [BORDER_PEER],
    }

    BORDER_EVENTS_SENT: Counter = "tim.border.events.sent" {
        unit: "{event}",
        description: "events sent to another data centre, including relayed and repeated ones",
        attributes: [BORDER_PEER],
    }

    BORDER_EVENTS_RECEIVED: Counter = "tim.border.events.received" {
        unit: "{event}",
        description: "valid events received from another data centre, including repeated ones",
        attributes: [BORDER_PEER],
    }

    BORDER_EVENT_DELAY: Histogram = "tim.border.event.delay" {
        unit: "s",
        description: "replication latency, from an event's timestamp at its origin to its commit here; includes the clock offset",
        attributes: [BORDER_PEER],
    }

    BORDER_JOIN_ROWS: Counter = "tim.border.join.rows" {
        unit: "{row}",
        description: "rows that a joining data centre has copied",
        attributes: [BORDER_PEER],
    }

    BORDER_SWEEP_DIFFERENCES: Counter = "tim.border.sweep.differences" {
        unit: "{item}",
        description: "accounts, list entries and conversations that differed from the peer, including changes in flight",
        attributes: [BORDER_PEER],
    }

    BORDER_SWEEP_PASSES: Counter = "tim.border.sweep.passes" {
        unit: "{pass}",
        description: "completed comparisons of all slots with the peer",
        attributes: [BORDER_PEER],
    }
}
