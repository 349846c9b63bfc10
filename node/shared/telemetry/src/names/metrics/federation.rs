//! Metrics of federation and the network directory.

metrics! {
    list: FEDERATION_METRICS;

    FEDERATION_KEYS_REFUSED: Counter = "tim.federation.keys.refused" {
        unit: "{connection}",
        description: "connections refused because the peer did not prove its cluster's newest key",
    }

    FEDERATION_HOSTED: Gauge = "tim.federation.hosted" {
        unit: "{address}",
        description: "addresses that the cluster hosts; reported by the directory node",
    }

    FEDERATION_LINKS: Gauge = "tim.federation.links" {
        unit: "{connection}",
        description: "open links from this node to other clusters",
    }

    FEDERATION_CONNECTIONS: Gauge = "tim.federation.connections" {
        unit: "{connection}",
        description: "open connections from other clusters to this node",
    }

    FEDERATION_GUESTS: Gauge = "tim.federation.guests" {
        unit: "{address}",
        description: "addresses that the cluster hosts for its partners; reported by the directory node",
    }

    FEDERATION_RELAYED: Gauge = "tim.federation.relay.connections" {
        unit: "{connection}",
        description: "connections that this node forwards to a partner, or receives through one",
    }

    FEDERATION_DIALS_FAILED: Counter = "tim.federation.dials.failed" {
        unit: "{dial}",
        description: "failed attempts to connect to another cluster",
    }

    FEDERATION_THROTTLED: Counter = "tim.federation.throttled" {
        unit: "{delay}",
        description: "times that another cluster had to wait for its event or byte quota",
    }

    FEDERATION_BACKLOG: Gauge = "tim.federation.backlog" {
        unit: "{row}",
        description: "conversations, cursors and member states that other clusters have not acknowledged, in the databases for which this node is the gateway; at most 100,000 per database are counted",
    }

    FEDERATION_BACKLOG_AGE: Gauge = "tim.federation.backlog.age" {
        unit: "s",
        description: "age of the oldest change that another cluster has not acknowledged",
    }

    FEDERATION_BLOCKED: Counter = "tim.federation.blocked" {
        unit: "{attempt}",
        description: "attempts to send a conversation that another cluster refused or that has a damaged event",
    }

    FEDERATION_EXPIRED: Counter = "tim.federation.expired" {
        unit: "{row}",
        description: "owed rows that were dropped after 30 days without an acknowledgement",
    }

    FEDERATION_STORAGE_USAGE: Gauge = "tim.federation.storage.usage" {
        unit: "By",
        description: "estimated database space of the largest remote account, the largest peer, and all other clusters; every node reports the whole cluster",
        attributes: [FEDERATION_QUOTA],
    }

    FEDERATION_STORAGE_LIMIT: Gauge = "tim.federation.storage.limit" {
        unit: "By",
        description: "the disk quotas for other clusters; 0 for no limit",
        attributes: [FEDERATION_QUOTA],
    }

    FEDERATION_STORAGE_REFUSED: Counter = "tim.federation.storage.refused" {
        unit: "{attempt}",
        description: "attempts to store data of another cluster that a disk quota refused",
        attributes: [FEDERATION_QUOTA],
    }

    FEDERATION_STORAGE_REFUSED_BY_PEER: Counter = "tim.federation.storage.refused_by_peer" {
        unit: "{attempt}",
        description: "attempts to send a conversation that another cluster refused because of its disk quota",
    }

    FEDERATION_EVENTS_SENT: Counter = "tim.federation.events.sent" {
        unit: "{event}",
        description: "events sent to other clusters, including relayed and repeated ones",
    }

    FEDERATION_EVENTS_RECEIVED: Counter = "tim.federation.events.received" {
        unit: "{event}",
        description: "events received from other clusters",
        attributes: [FEDERATION_OUTCOME],
    }

    FEDERATION_HOSTING_TASKS: Counter = "tim.federation.hosting.tasks" {
        unit: "{attempt}",
        description: "attempts to copy, hand over, announce or erase the data of a hosted address",
        attributes: [HOSTING_OUTCOME],
    }

    DIRECTORY_PEERS: Gauge = "tim.directory.peers" {
        unit: "{peer}",
        description: "clusters in the directory's routing table",
    }

    DIRECTORY_UNPUBLISHED: Gauge = "tim.directory.unpublished" {
        unit: "{record}",
        description: "this cluster's records that the directory's peers have not confirmed",
    }

    DIRECTORY_HELD: Gauge = "tim.directory.held" {
        unit: "{record}",
        description: "records that the directory holds for other clusters",
    }

    DIRECTORY_LOOKUPS: Counter = "tim.directory.lookups" {
        unit: "{lookup}",
        description: "Kademlia lookups; one that finds no record counts as a success",
        attributes: [ERROR_TYPE],
    }

    DIRECTORY_PUTS_REFUSED: Counter = "tim.directory.puts.refused" {
        unit: "{record}",
        description: "records from other clusters that were invalid, outdated or over the sender's quota",
    }

    DIRECTORY_RESPONSES_INVALID: Counter = "tim.directory.responses.invalid" {
        unit: "{record}",
        description: "invalid records that the directory's peers returned",
    }
}
