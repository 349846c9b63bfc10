//! Metrics, in the order of the reference page.

use super::attributes::*;
use super::{Metric, MetricKind, Stability};

/// Declares one [`Metric`] static per entry, and [`METRICS`]. All have the stability `Development`.
macro_rules! metrics {
    ($(
        $constant:ident: $kind:ident = $name:literal {
            unit: $unit:literal,
            description: $description:literal,
            $(attributes: [$($attribute:ident),+ $(,)?],)?
        }
    )+) => {
        $(
            #[doc = concat!("`", $name, "`: ", $description)]
            pub static $constant: Metric = Metric {
                name: $name,
                unit: $unit,
                kind: MetricKind::$kind,
                description: $description,
                attributes: &[$($(&$attribute),+)?],
                stability: Stability::Development,
            };
        )+

        /// All metrics.
        pub static METRICS: &[&Metric] = &[$(&$constant),+];
    };
}

metrics! {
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

    LOGIN_DURATION: Histogram = "tim.login.duration" {
        unit: "s",
        description: "login latency, from request frame to response",
        attributes: [LOGIN_OUTCOME],
    }

    REQUEST_DURATION: Histogram = "tim.request.duration" {
        unit: "s",
        description: "latency of command 98 requests, from request frame to response",
        attributes: [REQUEST_OP, ERROR_TYPE],
    }

    MAILBOX_CONNECTION_COUNT: UpDownCounter = "tim.mailbox.connection.count" {
        unit: "{connection}",
        description: "connections without a login that use mailboxes on this node",
    }

    MAILBOX_SUBSCRIPTION_COUNT: UpDownCounter = "tim.mailbox.subscription.count" {
        unit: "{subscription}",
        description: "subscriptions to mailboxes on this node",
    }

    FEDERATION_KEYS_REFUSED: Counter = "tim.federation.keys.refused" {
        unit: "{connection}",
        description: "connections refused because the peer did not prove its cluster's newest key",
    }

    ATTACHMENT_COPY_QUEUED: Gauge = "tim.attachment.copy.queued" {
        unit: "{attachment}",
        description: "attachments that this node is copying or waiting to copy from another data centre or host",
    }

    ATTACHMENT_COPY_ATTEMPTS: Counter = "tim.attachment.copy.attempts" {
        unit: "{attempt}",
        description: "attempts to copy an attachment that have ended; `error.type` is set for failed ones",
        attributes: [ERROR_TYPE],
    }

    ATTACHMENT_COPY_MISSING: Gauge = "tim.attachment.copy.missing" {
        unit: "{attachment}",
        description: "attachments of another data centre that this one lacked at the last comparison; only one node counts them",
        attributes: [BORDER_PEER],
    }

    STREAMED_COUNT: UpDownCounter = "tim.streamed.count" {
        unit: "{message}",
        description: "streamed messages that are open on this node",
    }

    STREAMED_ENDED: Counter = "tim.streamed.ended" {
        unit: "{message}",
        description: "streamed messages that have ended, by outcome",
        attributes: [STREAMED_OUTCOME],
    }

    SIGN_ON_STEPS: Counter = "tim.sign_on.steps" {
        unit: "{step}",
        description: "steps of single sign-on; a `recheck` fails with `denied` or `notAllowed` if the provider has ended the sign-on",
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

    LIMIT_REFUSED: Counter = "tim.limit.refused" {
        unit: "{refusal}",
        description: "client requests and connections rejected by a limit",
        attributes: [LIMIT_NAME],
    }

    TENANT_REQUESTS_DELAYED: Counter = "tim.tenant.requests.delayed" {
        unit: "{request}",
        description: "requests that waited so that their tenant's load does not delay other tenants",
    }

    STORAGE_CEILING_USAGE: Gauge = "tim.storage.ceiling.usage" {
        unit: "By",
        description: "total size of attachments or mailboxes, if it has a limit; every node reports the whole cluster",
        attributes: [STORAGE_CEILING],
    }

    STORAGE_CEILING_LIMIT: Gauge = "tim.storage.ceiling.limit" {
        unit: "By",
        description: "`attachments.total_bytes_max` or `mailboxes.total_bytes_max`, unless it is 0",
        attributes: [STORAGE_CEILING],
    }

    TENANT_CROSSINGS: Gauge = "tim.tenant.crossings" {
        unit: "{relation}",
        description: "suspended relations between tenants, at the last count; only the node that counts reports it",
    }

    STRANGER_YIELDED: Counter = "tim.stranger.yielded" {
        unit: "{connection}",
        description: "unauthenticated connections evicted to admit new connections",
    }

    ADMIN_REQUESTS: Counter = "tim.admin.requests" {
        unit: "{request}",
        description: "admin API requests, completed or rejected",
        attributes: [ADMIN_OPERATION, ERROR_TYPE],
    }

    ACCOUNT_DELETED: Counter = "tim.account.deleted" {
        unit: "{account}",
        description: "account deletions completed by this node",
    }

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

    REPORTS: Counter = "tim.reports" {
        unit: "{report}",
        description: "reports of abuse that were filed or resolved",
        attributes: [REPORT_EVENT],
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

    PEER_ITEMS: Counter = "tim.peer.items" {
        unit: "{item}",
        description: "items of the message path that were queued for other nodes",
        attributes: [PEER_ITEM_KIND],
    }

    PEER_WRITES: Counter = "tim.peer.writes" {
        unit: "{write}",
        description: "writes to the connections with other nodes and the operator, each of which may carry many items",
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

    CONVERSATION_READS: Counter = "tim.conversation.reads" {
        unit: "{conversation}",
        description: "conversations read from the databases for list syncs and searches for undelivered messages",
        attributes: [READ_CAUSE],
    }

    DATABASE_CONTINUITY_ASSUMED: Counter = "tim.database.continuity.assumed" {
        unit: "{change}",
        description: "changes of a database's server that this node accepted although it could not check another node's last commits",
    }

    DATABASE_CONTINUITY_PROVEN: Counter = "tim.database.continuity.proven" {
        unit: "{change}",
        description: "changes of a database's server for which this node proved that no acknowledged commit was lost",
    }

    JOURNAL_READS: Counter = "tim.journal.reads" {
        unit: "{read}",
        description: "reads of the databases' change journals",
        attributes: [JOURNAL_OUTCOME],
    }

    JOURNAL_LAG: Gauge = "tim.journal.lag" {
        unit: "s",
        description: "time since this node last read a database's change journal; it also grows below feature level 4, where the caches are off",
        attributes: [DATABASE_NAME],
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

    SESSION_ENDED: Counter = "tim.session.ended" {
        unit: "{session}",
        description: "sessions closed by a newer login or a block, with an instruction not to reconnect",
    }

    MESSAGE_ACK_DURATION: Histogram = "tim.message.ack.duration" {
        unit: "s",
        description: "send latency, from message frame to durable acknowledgement (echo)",
    }

    MESSAGE_DELIVERY_DURATION: Histogram = "tim.message.delivery.duration" {
        unit: "s",
        description: "delivery latency, from arrival at the recipient's node to client confirmation",
    }

    MESSAGE_ACCEPTED: Counter = "tim.message.accepted" {
        unit: "{message}",
        description: "messages stored for this node's sessions",
        attributes: [MESSAGING_DESTINATION_TEMPLATE],
    }

    MESSAGE_DELIVERED: Counter = "tim.message.delivered" {
        unit: "{message}",
        description: "deliveries confirmed by a client of this node",
    }

    MESSAGE_REJECTED: Counter = "tim.message.rejected" {
        unit: "{message}",
        description: "messages rejected",
        attributes: [ERROR_TYPE],
    }

    MESSAGE_REDELIVERED: Counter = "tim.message.redelivered" {
        unit: "{message}",
        description: "deliveries resent after a confirmation timeout",
    }

    UNDELIVERED_AGE: Gauge = "tim.undelivered.age" {
        unit: "s",
        description: "age of the oldest unconfirmed delivery to a connected client of this node; 0 if there is none",
    }

    HOME_COUNT: Gauge = "tim.home.count" {
        unit: "{conversation}",
        description: "loaded conversations owned by this node",
    }

    SESSION_SEARCHES: Counter = "tim.session.searches" {
        unit: "{search}",
        description: "database searches for a session's undelivered messages",
    }

    HOME_CONFLICTS: Counter = "tim.home.conflicts" {
        unit: "{conflict}",
        description: "commits that hit a version conflict",
    }

    QUEUE_LENGTH: Gauge = "tim.queue.length" {
        unit: "{item}",
        description: "current length of a bounded queue",
        attributes: [QUEUE_NAME],
    }

    QUEUE_LIMIT: Gauge = "tim.queue.limit" {
        unit: "{item}",
        description: "capacity of a bounded queue",
        attributes: [QUEUE_NAME],
    }

    STREAM_FRAMES_DROPPED: Counter = "tim.stream.frames_dropped" {
        unit: "{frame}",
        description: "non-persistent frames dropped because of a slow receiver, full queue or missing relay",
    }

    STREAM_ROOM_COUNT: Gauge = "tim.stream.room.count" {
        unit: "{room}",
        description: "virtual rooms that this node hosts as relay or backup",
    }

    STREAM_SUBSCRIPTION_COUNT: Gauge = "tim.stream.subscription.count" {
        unit: "{subscription}",
        description: "virtual room subscriptions on this node",
    }

    STREAM_FRAMES_PUSHED: Counter = "tim.stream.frames_pushed" {
        unit: "{frame}",
        description: "frames published to virtual rooms by this node's sessions",
    }

    STREAM_FRAMES_DELIVERED: Counter = "tim.stream.frames_delivered" {
        unit: "{frame}",
        description: "virtual room frames delivered to this node's sessions",
    }

    PRESENCE_ENTRY_COUNT: Gauge = "tim.presence.entry.count" {
        unit: "{session}",
        description: "sessions in the presence shards of this node",
    }

    PRESENCE_LOOKUP_DURATION: Histogram = "tim.presence.lookup.duration" {
        unit: "s",
        description: "presence lookup latency for all recipients of a batch",
    }

    PRESENCE_REDIS_CONNECTED: Gauge = "tim.presence.redis.connected" {
        unit: "1",
        description: "1 while the node keeps presence in Redis, 0 while it falls back to the embedded store; absent without Redis",
    }

    PRESENCE_REDIS_DURATION: Histogram = "tim.presence.redis.duration" {
        unit: "s",
        description: "latency of a Redis transaction, which carries a batch of requests",
    }

    PRESENCE_REDIS_RESETS: Counter = "tim.presence.redis.resets" {
        unit: "{reset}",
        description: "times the node lost its Redis connection or found that Redis had lost data",
    }

    PRESENCE_REPAIR_DURATION: Histogram = "tim.presence.repair.duration" {
        unit: "s",
        description: "time to re-register all sessions after a membership change",
    }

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

    CONTROL_LEADER: Gauge = "tim.control.leader" {
        unit: "1",
        description: "1 if this node is the control group (Raft) leader",
    }

    CONTROL_TERM: Gauge = "tim.control.term" {
        unit: "1",
        description: "current Raft term of the control group",
    }

    PARTITION_EPOCH_METRIC: Gauge = "tim.partition.epoch" {
        unit: "1",
        description: "epoch of a range in this node's partition map",
        attributes: [PARTITION_FROM, DATABASE_NAME],
    }

    PARTITION_FENCE_REFUSED: Counter = "tim.partition.fence_refused" {
        unit: "{refusal}",
        description: "operations rejected by a fence because the range has moved or is closing",
    }

    ATTACHMENT_IO: Counter = "tim.attachment.io" {
        unit: "By",
        description: "attachment content sent to clients, and received from clients or as a copy",
        attributes: [IO_DIRECTION],
    }

    ATTACHMENT_DELETED: Counter = "tim.attachment.deleted" {
        unit: "{attachment}",
        description: "attachments deleted with their message, and uploads that failed, expired or were cancelled",
    }

    ATTACHMENT_STORE_UP: Gauge = "tim.attachment.store.up" {
        unit: "1",
        description: "1 if the latest probe could write, read and delete a file in the attachment store, otherwise 0",
    }

    ATTACHMENT_STORE_ERRORS: Counter = "tim.attachment.store.errors" {
        unit: "{error}",
        description: "uploads, downloads and deletions that failed at the attachment store",
    }

    RETENTION_REMOVED: Counter = "tim.retention.removed" {
        unit: "{entry}",
        description: "conversation entries deleted by age or count limits",
        attributes: [DATABASE_NAME],
    }

    RETENTION_ENDED: Gauge = "tim.retention.ended" {
        unit: "s",
        description: "Unix time of the last completed retention scan, reported by the node that ran it",
        attributes: [DATABASE_NAME],
    }

    JOB_AGE: Gauge = "tim.job.age" {
        unit: "s",
        description: "time for which this node's oldest background job of a kind has been unfinished; 0 without one",
        attributes: [JOB_NAME],
    }

    JOB_SKIPPED: Gauge = "tim.job.skipped" {
        unit: "{item}",
        description: "conversations and files that this node's unfinished background jobs have skipped after an error",
        attributes: [JOB_NAME],
    }

    MIGRATION_PENDING: Gauge = "tim.migration.pending" {
        unit: "{step}",
        description: "online schema migrations (index builds and backfills) that are not complete",
        attributes: [DATABASE_NAME],
    }

    MIGRATION_ROWS: Counter = "tim.migration.rows" {
        unit: "{row}",
        description: "rows updated by the backfills that this node ran",
        attributes: [DATABASE_NAME],
    }

    STORAGE_KEY_GENERATION: Gauge = "tim.storage.key.generation" {
        unit: "{generation}",
        description: "number of storage keys that this node has loaded",
    }

    STORAGE_KEY_COMPLETED: Gauge = "tim.storage.key.completed_generation" {
        unit: "{generation}",
        description: "oldest storage key that a row may have; below tim.storage.key.generation during a rotation",
        attributes: [DATABASE_NAME],
    }

    STORAGE_KEY_ROWS: Counter = "tim.storage.key.reencrypted_rows" {
        unit: "{row}",
        description: "rows that this node re-encrypted with a new storage key",
        attributes: [DATABASE_NAME],
    }

    STORAGE_COMMIT_DURATION: Histogram = "tim.storage.commit.duration" {
        unit: "s",
        description: "latency of a group commit, including the wait for a connection",
        attributes: [DATABASE_NAME],
    }

    STORAGE_COMMIT_BATCH_SIZE: Histogram = "tim.storage.commit.batch_size" {
        unit: "{message}",
        description: "messages in one group commit",
        attributes: [DATABASE_NAME],
    }

    STORAGE_COMMIT_CACHED: Counter = "tim.storage.commit.cached" {
        unit: "{conversation}",
        description: "conversations whose messages a commit stored in PostgreSQL without reading their state",
    }

    DATABASE_QUEUE_LENGTH: Gauge = "tim.database.queue.length" {
        unit: "{transaction}",
        description: "transactions and reads that wait for their turn at a database",
        attributes: [DATABASE_NAME, DATABASE_PRIORITY],
    }

    DATABASE_QUEUE_STARTED: Counter = "tim.database.queue.started" {
        unit: "{transaction}",
        description: "transactions and reads that have got their turn at a database",
        attributes: [DATABASE_NAME, DATABASE_PRIORITY],
    }

    DATABASE_CONNECTION_COUNT: Gauge = "tim.database.connection.count" {
        unit: "{connection}",
        description: "connections in this node's pool",
        attributes: [DATABASE_NAME, CONNECTION_STATE],
    }

    DATABASE_CONNECTION_LIMIT: Gauge = "tim.database.connection.limit" {
        unit: "{connection}",
        description: "maximum size of this node's pool",
        attributes: [DATABASE_NAME],
    }

    DATABASE_WAIT_DURATION: Histogram = "tim.database.wait.duration" {
        unit: "s",
        description: "wait for a connection, including waits that failed",
        attributes: [DATABASE_NAME],
    }

    DATABASE_READ_DURATION: Histogram = "tim.database.read.duration" {
        unit: "s",
        description: "latency of a read once it has a connection",
        attributes: [DATABASE_NAME],
    }

    DATABASE_WRITE_DURATION: Histogram = "tim.database.write.duration" {
        unit: "s",
        description: "latency of a write transaction once it has a connection",
        attributes: [DATABASE_NAME],
    }

    INPUT_PROBLEMS: Gauge = "tim.input.problems" {
        unit: "{problem}",
        description: "problems of a setting's value; absent while it has none",
        attributes: [INPUT_SETTING, INPUT_STATE],
    }

    DATABASE_REACHABLE: Gauge = "tim.database.reachable" {
        unit: "1",
        description: "1 if the database is reachable",
        attributes: [DATABASE_NAME],
    }

    DATABASE_SNAPSHOT_AGE: Gauge = "tim.database.snapshot.age" {
        unit: "s",
        description: "age of the oldest open snapshot in a PostgreSQL database; 0 without one, and on other engines",
        attributes: [DATABASE_NAME],
    }

    REWIND_EPOCH: Gauge = "tim.rewind.epoch" {
        unit: "s",
        description: "Unix time of the latest restore, or failover that may have lost commits; 0 if there has been none",
    }

    REWIND_REPAIR_PROGRESS: Gauge = "tim.rewind.repair.progress" {
        unit: "1",
        description: "progress of the repair after a rewind, from 0 to 1; 1 if none is pending",
    }

    REWIND_OPEN: Gauge = "tim.rewind.open" {
        unit: "{rewind}",
        description: "1 while a rewind is unconfirmed, and for a day after `tim restore` unless it is acknowledged",
    }

    REWIND_LOST_ACCOUNTS: Gauge = "tim.rewind.account.lost" {
        unit: "{account}",
        description: "hidden accounts of the cluster, which are deleted once the rewind is confirmed",
    }

    PARTITION_MISSING: Gauge = "tim.partition.missing" {
        unit: "{range}",
        description: "ranges of which no database holds all slots (TIM-S171)",
    }

    FEATURE_LEVEL: Gauge = "tim.feature.level" {
        unit: "{level}",
        description: "the cluster's active feature level, as known to this node",
    }

    FEATURE_LEVEL_SUPPORTED: Gauge = "tim.feature.level.supported" {
        unit: "{level}",
        description: "highest feature level that this node can read",
    }

    STORAGE_ENTRY_SKIPPED: Counter = "tim.storage.entry.skipped" {
        unit: "{entry}",
        description: "reads that skipped a stored entry because a newer version wrote it",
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

    IMPORT_RECORDS: Counter = "tim.import.records" {
        unit: "{record}",
        description: "lines in the completed batches of bulk imports",
        attributes: [IMPORT_MODE, IMPORT_OUTCOME],
    }

    IMPORT_BATCH_DURATION: Histogram = "tim.import.batch.duration" {
        unit: "s",
        description: "latency of a bulk import's batch",
        attributes: [IMPORT_MODE, ERROR_TYPE],
    }

    BACKUP_ATTEMPTS: Counter = "tim.backup.attempts" {
        unit: "{attempt}",
        description: "backups that have ended on this node; those that failed or lack data have `error.type`",
        attributes: [ERROR_TYPE],
    }

    BACKUP_WRITTEN: Counter = "tim.backup.written" {
        unit: "By",
        description: "bytes that this node has written to backups",
    }

    BACKUP_WRITE_PAUSE: Gauge = "tim.backup.write_pause" {
        unit: "s",
        description: "duration of the write pause for this node's last backup",
    }

    REPARTITION_ROWS_COPIED: Gauge = "tim.repartition.rows_copied" {
        unit: "{row}",
        description: "rows copied by the running repartition",
    }

    REPARTITION_ROWS_ESTIMATED: Gauge = "tim.repartition.rows_estimated" {
        unit: "{row}",
        description: "estimated rows that the running repartition has to copy",
    }

    REPARTITION_ETA: Gauge = "tim.repartition.eta" {
        unit: "s",
        description: "estimated time until the copy is complete; 0 if unknown",
    }

    REPARTITION_STEP_FAILURES: Counter = "tim.repartition.step_failures" {
        unit: "{step}",
        description: "repartition steps that failed or timed out on this node",
    }

    REPARTITION_LAG: Gauge = "tim.repartition.lag" {
        unit: "{row}",
        description: "changes not yet replayed on the target",
    }

    REPARTITION_WRITE_PAUSE: Gauge = "tim.repartition.write_pause" {
        unit: "s",
        description: "duration of the write pause at the last cutover",
    }

    REPARTITION_VERIFY_MISMATCHES: Gauge = "tim.repartition.verify_mismatches" {
        unit: "{verification}",
        description: "failed verifications of the running repartition",
    }

    REPARTITION_PHASE_METRIC: Gauge = "tim.repartition.phase" {
        unit: "1",
        description: "repartition phase: 0 idle, 1 preparing, 2 copying, 3 catching up, 4 verifying, 5 cutting over, 6 cleaning, 8 cancelling, 11 ready to cut over, 12 switched, 13 rolling back, 15 paused",
    }

    CERTIFICATE_NOT_AFTER: Gauge = "tim.certificate.not_after" {
        unit: "s",
        description: "Unix time at which the certificate expires",
        attributes: [CERTIFICATE_PURPOSE],
    }

    OPERATOR_RECONCILE_DURATION: Histogram = "tim.operator.reconcile.duration" {
        unit: "s",
        description: "duration of a reconciliation",
        attributes: [RECONCILE_OUTCOME],
    }

    OPERATOR_API_WRITES: Counter = "tim.operator.api_writes" {
        unit: "{write}",
        description: "writes to the API server",
    }

    OPERATOR_BACKOFF_OBJECT_COUNT: Gauge = "tim.operator.backoff.object.count" {
        unit: "{object}",
        description: "objects in backoff after a failed reconciliation",
    }

    OPERATOR_BACKUP_HEALTHY: Gauge = "tim.operator.backup.healthy" {
        unit: "1",
        description: "0 if the cluster's latest backup failed or lacks data, or a scheduled one is overdue, otherwise 1",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_BACKUP_LAST_SUCCESS: Gauge = "tim.operator.backup.last_success" {
        unit: "s",
        description: "Unix time of the data in the cluster's latest completed backup that lacks no data",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_CLUSTER_CONDITION: Gauge = "tim.operator.cluster.condition" {
        unit: "{condition}",
        description: "1 for the current status and reason of a cluster's condition",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, CONDITION_TYPE, CONDITION_STATUS, CONDITION_REASON],
    }

    OPERATOR_CLUSTER_NODE_DESIRED: Gauge = "tim.operator.cluster.node.desired" {
        unit: "{node}",
        description: "the cluster's `spec.replicas`",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_CLUSTER_NODE_READY: Gauge = "tim.operator.cluster.node.ready" {
        unit: "{node}",
        description: "the cluster's `status.readyReplicas`",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_CLUSTER_NODE_FALLBACK: Gauge = "tim.operator.cluster.node.fallback" {
        unit: "{node}",
        description: "nodes that use the last working revision or value because the current one does not work",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_DATABASE_UNTIL_FULL: Gauge = "tim.operator.database.until_full" {
        unit: "s",
        description: "estimated time until a growing database reaches its `capacity`, in whole days",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, DATABASE_NAME],
    }

    OPERATOR_DATABASE_SPLIT_TIME: Gauge = "tim.operator.database.split_time" {
        unit: "s",
        description: "estimated time to move half of a database's data; only in Balanced mode",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, DATABASE_NAME],
    }

    OPERATOR_LEADER: Gauge = "tim.operator.leader" {
        unit: "1",
        description: "1 if this operator replica is the leader",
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
