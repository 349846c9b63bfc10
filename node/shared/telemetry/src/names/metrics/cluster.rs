//! Metrics of the cluster's membership and of each node's process.

metrics! {
    list: CLUSTER_METRICS;

    MEMBER_COUNT: Gauge = "tim.member.count" {
        unit: "{node}",
        description: "cluster members in this node's view",
        attributes: [MEMBER_STATE],
    }

    UNREACHABLE_COUNT: Gauge = "tim.unreachable.count" {
        unit: "{dependency}",
        description: "databases, services and peers that this node does not reach although another node does",
        attributes: [DEPENDENCY_KIND],
    }

    GOSSIP_REJECTED: Counter = "tim.gossip.rejected" {
        unit: "{datagram}",
        description: "gossip datagrams rejected",
        attributes: [ERROR_TYPE],
    }

    PEER_ITEMS: Counter = "tim.peer.items" {
        unit: "{item}",
        description: "items of the message path that were queued for other nodes",
        attributes: [PEER_ITEM_KIND],
    }

    PEER_WRITES: Counter = "tim.peer.writes" {
        unit: "{write}",
        description: "writes to the connections with other nodes and the operator, each of which may carry many items",
    }

    CONTROL_LEADER: Gauge = "tim.control.leader" {
        unit: "1",
        description: "1 if this node is the control group (Raft) leader",
    }

    CONTROL_TERM: Gauge = "tim.control.term" {
        unit: "1",
        description: "current Raft term of the control group",
    }

    FEATURE_LEVEL: Gauge = "tim.feature.level" {
        unit: "{level}",
        description: "the cluster's active feature level, as known to this node",
    }

    FEATURE_LEVEL_SUPPORTED: Gauge = "tim.feature.level.supported" {
        unit: "{level}",
        description: "highest feature level that this node can read",
    }

    REBALANCE_SESSION_CLOSED: Counter = "tim.rebalance.session.closed" {
        unit: "{session}",
        description: "sessions closed so that their clients reconnect to another node",
    }

    REBALANCE_BLOCKED: Gauge = "tim.rebalance.blocked" {
        unit: "{run}",
        description: "1 on the coordinating node while rebalancing waits for a node or has stalled",
    }

    DRAIN_SESSION_REMAINING: Gauge = "tim.drain.session.remaining" {
        unit: "{session}",
        description: "sessions still open on a draining node",
    }

    CERTIFICATE_NOT_AFTER: Gauge = "tim.certificate.not_after" {
        unit: "s",
        description: "Unix time at which the certificate expires",
        attributes: [CERTIFICATE_PURPOSE],
    }

    INPUT_PROBLEMS: Gauge = "tim.input.problems" {
        unit: "{problem}",
        description: "problems of a setting's value; absent while it has none",
        attributes: [INPUT_SETTING, INPUT_STATE],
    }

    REQUEST_FAILING: Gauge = "tim.request.failing" {
        unit: "{kind}",
        description: "1 while a kind of request keeps failing on the server's side; one series of 0 if none does",
        attributes: [REQUEST_KIND, ERROR_TYPE, DATABASE_NAME],
    }

    SCHEDULER_DELAY: Histogram = "tim.scheduler.delay" {
        unit: "s",
        description: "wait of a runnable task for CPU time, sampled five times per second; about 1 ms on an idle node",
    }

    PROCESS_CPU_TIME: Counter = "process.cpu.time" {
        unit: "s",
        description: "user and system CPU time of the node; only on Linux",
    }

    PROCESS_MEMORY_USAGE: Gauge = "process.memory.usage" {
        unit: "By",
        description: "resident memory",
    }

    PROCESS_UPTIME: Gauge = "process.uptime" {
        unit: "s",
        description: "time since the process started",
    }
}
