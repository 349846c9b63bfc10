//! Metrics.

use super::attributes::*;
use super::federation::*;
use super::{Metric, MetricKind, Stability};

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

/// `tim.border.session.count`
pub static BORDER_SESSION_COUNT: Metric = Metric {
    name: "tim.border.session.count",
    unit: "{session}",
    kind: MetricKind::Gauge,
    description: "sessions of another data centre that this node has imported as the gateway",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.account.duplicates`
pub static BORDER_ACCOUNT_DUPLICATES: Metric = Metric {
    name: "tim.border.account.duplicates",
    unit: "{account}",
    kind: MetricKind::Gauge,
    description: "accounts that are blocked because their name was created twice; sum over a cluster's nodes",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.border.peer.up`
pub static BORDER_PEER_UP: Metric = Metric {
    name: "tim.border.peer.up",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 if this node is connected to the data centre and the handshake has passed, else 0; absent for retired ones",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.clock.offset`
pub static BORDER_CLOCK_OFFSET: Metric = Metric {
    name: "tim.border.clock.offset",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "the other data centre's clock minus this node's, accurate to half a round trip; absent while unreachable",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.backlog`
pub static BORDER_BACKLOG: Metric = Metric {
    name: "tim.border.backlog",
    unit: "{row}",
    kind: MetricKind::Gauge,
    description: "conversations, cursors and accounts that another data centre has not acknowledged, in the databases for which this node is the gateway; at most 100,000 of each per database are counted",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.backlog.age`
pub static BORDER_BACKLOG_AGE: Metric = Metric {
    name: "tim.border.backlog.age",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "age of the oldest change that another data centre has not acknowledged",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.blocked`
pub static BORDER_BLOCKED: Metric = Metric {
    name: "tim.border.blocked",
    unit: "{attempt}",
    kind: MetricKind::Counter,
    description: "attempts to replicate a conversation that failed with TIM-N160",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.events.sent`
pub static BORDER_EVENTS_SENT: Metric = Metric {
    name: "tim.border.events.sent",
    unit: "{event}",
    kind: MetricKind::Counter,
    description: "events sent to another data centre, including relayed and repeated ones",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.events.received`
pub static BORDER_EVENTS_RECEIVED: Metric = Metric {
    name: "tim.border.events.received",
    unit: "{event}",
    kind: MetricKind::Counter,
    description: "valid events received from another data centre, including repeated ones",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.event.delay`
pub static BORDER_EVENT_DELAY: Metric = Metric {
    name: "tim.border.event.delay",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "replication latency, from an event's timestamp at its origin to its commit here; includes the clock offset",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.join.rows`
pub static BORDER_JOIN_ROWS: Metric = Metric {
    name: "tim.border.join.rows",
    unit: "{row}",
    kind: MetricKind::Counter,
    description: "rows that a joining data centre has copied",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.sweep.differences`
pub static BORDER_SWEEP_DIFFERENCES: Metric = Metric {
    name: "tim.border.sweep.differences",
    unit: "{item}",
    kind: MetricKind::Counter,
    description: "accounts, list entries and conversations that differed from the peer, including changes in flight",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.border.sweep.passes`
pub static BORDER_SWEEP_PASSES: Metric = Metric {
    name: "tim.border.sweep.passes",
    unit: "{pass}",
    kind: MetricKind::Counter,
    description: "completed comparisons of all slots with the peer",
    attributes: &[&BORDER_PEER],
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

/// `tim.session.searches`
pub static SESSION_SEARCHES: Metric = Metric {
    name: "tim.session.searches",
    unit: "{search}",
    kind: MetricKind::Counter,
    description: "database searches for a session's undelivered messages",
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

/// `tim.member.count`
pub static MEMBER_COUNT: Metric = Metric {
    name: "tim.member.count",
    unit: "{node}",
    kind: MetricKind::Gauge,
    description: "cluster members in this node's view",
    attributes: &[&MEMBER_STATE],
    stability: Stability::Development,
};

/// `tim.gossip.rejected`
pub static GOSSIP_REJECTED: Metric = Metric {
    name: "tim.gossip.rejected",
    unit: "{datagram}",
    kind: MetricKind::Counter,
    description: "gossip datagrams rejected",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.control.leader`
pub static CONTROL_LEADER: Metric = Metric {
    name: "tim.control.leader",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 if this node is the control group (Raft) leader",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.control.term`
pub static CONTROL_TERM: Metric = Metric {
    name: "tim.control.term",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "current Raft term of the control group",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.partition.epoch`
pub static PARTITION_EPOCH_METRIC: Metric = Metric {
    name: "tim.partition.epoch",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "epoch of a range in this node's partition map",
    attributes: &[&PARTITION_FROM, &DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.partition.fence_refused`
pub static PARTITION_FENCE_REFUSED: Metric = Metric {
    name: "tim.partition.fence_refused",
    unit: "{refusal}",
    kind: MetricKind::Counter,
    description: "operations rejected by a fence because the range has moved or is closing",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.attachment.io`
pub static ATTACHMENT_IO: Metric = Metric {
    name: "tim.attachment.io",
    unit: "By",
    kind: MetricKind::Counter,
    description: "attachment content received from and sent to clients",
    attributes: &[&IO_DIRECTION],
    stability: Stability::Development,
};

/// `tim.attachment.deleted`
pub static ATTACHMENT_DELETED: Metric = Metric {
    name: "tim.attachment.deleted",
    unit: "{attachment}",
    kind: MetricKind::Counter,
    description: "attachments deleted with their message, and uploads that failed, expired or were cancelled",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.attachment.store.up`
pub static ATTACHMENT_STORE_UP: Metric = Metric {
    name: "tim.attachment.store.up",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 if the latest probe could write, read and delete a file in the attachment store, otherwise 0",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.attachment.store.errors`
pub static ATTACHMENT_STORE_ERRORS: Metric = Metric {
    name: "tim.attachment.store.errors",
    unit: "{error}",
    kind: MetricKind::Counter,
    description: "uploads, downloads and deletions that failed at the attachment store",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.retention.removed`
pub static RETENTION_REMOVED: Metric = Metric {
    name: "tim.retention.removed",
    unit: "{entry}",
    kind: MetricKind::Counter,
    description: "conversation entries deleted by age or count limits",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.retention.ended`
pub static RETENTION_ENDED: Metric = Metric {
    name: "tim.retention.ended",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "Unix time of the last completed retention scan, reported by the node that ran it",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.migration.pending`
pub static MIGRATION_PENDING: Metric = Metric {
    name: "tim.migration.pending",
    unit: "{step}",
    kind: MetricKind::Gauge,
    description: "online schema migrations (index builds and backfills) that are not complete",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.migration.rows`
pub static MIGRATION_ROWS: Metric = Metric {
    name: "tim.migration.rows",
    unit: "{row}",
    kind: MetricKind::Counter,
    description: "rows updated by the backfills that this node ran",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.storage.key.generation`
pub static STORAGE_KEY_GENERATION: Metric = Metric {
    name: "tim.storage.key.generation",
    unit: "{generation}",
    kind: MetricKind::Gauge,
    description: "number of storage keys that this node has loaded",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.storage.key.completed_generation`
pub static STORAGE_KEY_COMPLETED: Metric = Metric {
    name: "tim.storage.key.completed_generation",
    unit: "{generation}",
    kind: MetricKind::Gauge,
    description: "oldest storage key that a row may have; below tim.storage.key.generation during a rotation",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.storage.key.reencrypted_rows`
pub static STORAGE_KEY_ROWS: Metric = Metric {
    name: "tim.storage.key.reencrypted_rows",
    unit: "{row}",
    kind: MetricKind::Counter,
    description: "rows that this node re-encrypted with a new storage key",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.storage.commit.duration`
pub static STORAGE_COMMIT_DURATION: Metric = Metric {
    name: "tim.storage.commit.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "database latency of a group commit",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.storage.commit.batch_size`
pub static STORAGE_COMMIT_BATCH_SIZE: Metric = Metric {
    name: "tim.storage.commit.batch_size",
    unit: "{message}",
    kind: MetricKind::Histogram,
    description: "messages in one group commit",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.database.reachable`
pub static DATABASE_REACHABLE: Metric = Metric {
    name: "tim.database.reachable",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 if the database is reachable",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.feature.level`
pub static FEATURE_LEVEL: Metric = Metric {
    name: "tim.feature.level",
    unit: "{level}",
    kind: MetricKind::Gauge,
    description: "the cluster's active feature level, as known to this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.feature.level.supported`
pub static FEATURE_LEVEL_SUPPORTED: Metric = Metric {
    name: "tim.feature.level.supported",
    unit: "{level}",
    kind: MetricKind::Gauge,
    description: "highest feature level that this node can read",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.storage.entry.skipped`
pub static STORAGE_ENTRY_SKIPPED: Metric = Metric {
    name: "tim.storage.entry.skipped",
    unit: "{entry}",
    kind: MetricKind::Counter,
    description: "reads that skipped a stored entry because a newer version wrote it",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.storage.commit.cached`
pub static STORAGE_COMMIT_CACHED: Metric = Metric {
    name: "tim.storage.commit.cached",
    unit: "{conversation}",
    kind: MetricKind::Counter,
    description: "conversations whose messages a commit stored in PostgreSQL without reading their state",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.drain.session.remaining`
pub static DRAIN_SESSION_REMAINING: Metric = Metric {
    name: "tim.drain.session.remaining",
    unit: "{session}",
    kind: MetricKind::Gauge,
    description: "sessions still open on a draining node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.rows_copied`
pub static REPARTITION_ROWS_COPIED: Metric = Metric {
    name: "tim.repartition.rows_copied",
    unit: "{row}",
    kind: MetricKind::Gauge,
    description: "rows copied by the running repartition",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.rows_estimated`
pub static REPARTITION_ROWS_ESTIMATED: Metric = Metric {
    name: "tim.repartition.rows_estimated",
    unit: "{row}",
    kind: MetricKind::Gauge,
    description: "estimated rows that the running repartition has to copy",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.eta`
pub static REPARTITION_ETA: Metric = Metric {
    name: "tim.repartition.eta",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "estimated time until the copy is complete; 0 if unknown",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.step_failures`
pub static REPARTITION_STEP_FAILURES: Metric = Metric {
    name: "tim.repartition.step_failures",
    unit: "{step}",
    kind: MetricKind::Counter,
    description: "repartition steps that failed or timed out on this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.lag`
pub static REPARTITION_LAG: Metric = Metric {
    name: "tim.repartition.lag",
    unit: "{row}",
    kind: MetricKind::Gauge,
    description: "changes not yet replayed on the target",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.write_pause`
pub static REPARTITION_WRITE_PAUSE: Metric = Metric {
    name: "tim.repartition.write_pause",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "duration of the write pause at the last cutover",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.verify_mismatches`
pub static REPARTITION_VERIFY_MISMATCHES: Metric = Metric {
    name: "tim.repartition.verify_mismatches",
    unit: "{verification}",
    kind: MetricKind::Gauge,
    description: "failed verifications of the running repartition",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.phase`
pub static REPARTITION_PHASE_METRIC: Metric = Metric {
    name: "tim.repartition.phase",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "repartition phase: 0 idle, 1 preparing, 2 copying, 3 catching up, 4 verifying, 5 cutting over, 6 cleaning, 8 cancelling, 11 ready to cut over, 12 switched, 13 rolling back, 15 paused",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.certificate.not_after`
pub static CERTIFICATE_NOT_AFTER: Metric = Metric {
    name: "tim.certificate.not_after",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "Unix time at which the certificate expires",
    attributes: &[&CERTIFICATE_PURPOSE],
    stability: Stability::Development,
};

/// `tim.operator.reconcile.duration`
pub static OPERATOR_RECONCILE_DURATION: Metric = Metric {
    name: "tim.operator.reconcile.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "duration of a reconciliation",
    attributes: &[&RECONCILE_OUTCOME],
    stability: Stability::Development,
};

/// `tim.operator.api_writes`
pub static OPERATOR_API_WRITES: Metric = Metric {
    name: "tim.operator.api_writes",
    unit: "{write}",
    kind: MetricKind::Counter,
    description: "writes to the API server",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.operator.backoff.object.count`
pub static OPERATOR_BACKOFF_OBJECT_COUNT: Metric = Metric {
    name: "tim.operator.backoff.object.count",
    unit: "{object}",
    kind: MetricKind::Gauge,
    description: "objects in backoff after a failed reconciliation",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.operator.backup.healthy`
pub static OPERATOR_BACKUP_HEALTHY: Metric = Metric {
    name: "tim.operator.backup.healthy",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "0 if the cluster's latest backup failed or a scheduled one is overdue, otherwise 1",
    attributes: &[&K8S_NAMESPACE_NAME, &CLUSTER_NAME],
    stability: Stability::Development,
};

/// `tim.operator.backup.last_success`
pub static OPERATOR_BACKUP_LAST_SUCCESS: Metric = Metric {
    name: "tim.operator.backup.last_success",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "Unix time of the data in the cluster's latest completed backup",
    attributes: &[&K8S_NAMESPACE_NAME, &CLUSTER_NAME],
    stability: Stability::Development,
};

/// `tim.operator.leader`
pub static OPERATOR_LEADER: Metric = Metric {
    name: "tim.operator.leader",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 if this operator replica is the leader",
    attributes: &[],
    stability: Stability::Development,
};

/// `process.memory.usage`
pub static PROCESS_MEMORY_USAGE: Metric = Metric {
    name: "process.memory.usage",
    unit: "By",
    kind: MetricKind::Gauge,
    description: "resident memory",
    attributes: &[],
    stability: Stability::Development,
};

/// `process.uptime`
pub static PROCESS_UPTIME: Metric = Metric {
    name: "process.uptime",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "time since the process started",
    attributes: &[],
    stability: Stability::Development,
};

/// All metrics.
pub static METRICS: &[&Metric] = &[
    &SESSION_COUNT,
    &SESSION_LIMIT,
    &SESSION_UNREGISTERED_COUNT,
    &LOGIN_DURATION,
    &REQUEST_DURATION,
    &PASSWORD_CHECKED,
    &PASSWORD_REMEMBERED_COUNT,
    &LIMIT_REFUSED,
    &STRANGER_YIELDED,
    &ADMIN_REQUESTS,
    &ACCOUNT_DELETED,
    &BORDER_ACCOUNT_DUPLICATES,
    &BORDER_SESSION_COUNT,
    &FEDERATION_HOSTED,
    &FEDERATION_LINKS,
    &FEDERATION_CONNECTIONS,
    &FEDERATION_DIALS_FAILED,
    &FEDERATION_THROTTLED,
    &FEDERATION_BACKLOG,
    &FEDERATION_BACKLOG_AGE,
    &FEDERATION_BLOCKED,
    &FEDERATION_EXPIRED,
    &FEDERATION_EVENTS_SENT,
    &FEDERATION_EVENTS_RECEIVED,
    &FEDERATION_HOSTING_TASKS,
    &DIRECTORY_PEERS,
    &DIRECTORY_UNPUBLISHED,
    &DIRECTORY_HELD,
    &DIRECTORY_LOOKUPS,
    &DIRECTORY_PUTS_REFUSED,
    &DIRECTORY_RESPONSES_INVALID,
    &BORDER_PEER_UP,
    &BORDER_CLOCK_OFFSET,
    &BORDER_BACKLOG,
    &BORDER_BACKLOG_AGE,
    &BORDER_BLOCKED,
    &BORDER_EVENTS_SENT,
    &BORDER_EVENTS_RECEIVED,
    &BORDER_EVENT_DELAY,
    &BORDER_JOIN_ROWS,
    &BORDER_SWEEP_DIFFERENCES,
    &BORDER_SWEEP_PASSES,
    &CLIENT_EVENTS,
    &WEBHOOK_EVENTS,
    &WEBHOOK_DURATION,
    &WEBHOOK_LAG,
    &PUSH_NOTIFICATIONS,
    &PUSH_FAILING,
    &PUSH_DURATION,
    &PUSH_DELAY,
    &SESSION_ENDED,
    &MESSAGE_ACK_DURATION,
    &MESSAGE_DELIVERY_DURATION,
    &MESSAGE_ACCEPTED,
    &MESSAGE_DELIVERED,
    &MESSAGE_REJECTED,
    &MESSAGE_REDELIVERED,
    &UNDELIVERED_AGE,
    &HOME_COUNT,
    &SESSION_SEARCHES,
    &HOME_CONFLICTS,
    &QUEUE_LENGTH,
    &QUEUE_LIMIT,
    &STREAM_FRAMES_DROPPED,
    &STREAM_ROOM_COUNT,
    &STREAM_SUBSCRIPTION_COUNT,
    &STREAM_FRAMES_PUSHED,
    &STREAM_FRAMES_DELIVERED,
    &PRESENCE_ENTRY_COUNT,
    &PRESENCE_LOOKUP_DURATION,
    &PRESENCE_REDIS_CONNECTED,
    &PRESENCE_REDIS_DURATION,
    &PRESENCE_REDIS_RESETS,
    &PRESENCE_REPAIR_DURATION,
    &MEMBER_COUNT,
    &GOSSIP_REJECTED,
    &CONTROL_LEADER,
    &CONTROL_TERM,
    &PARTITION_EPOCH_METRIC,
    &PARTITION_FENCE_REFUSED,
    &ATTACHMENT_IO,
    &ATTACHMENT_DELETED,
    &ATTACHMENT_STORE_UP,
    &ATTACHMENT_STORE_ERRORS,
    &RETENTION_REMOVED,
    &RETENTION_ENDED,
    &MIGRATION_PENDING,
    &MIGRATION_ROWS,
    &STORAGE_KEY_GENERATION,
    &STORAGE_KEY_COMPLETED,
    &STORAGE_KEY_ROWS,
    &STORAGE_COMMIT_DURATION,
    &STORAGE_COMMIT_BATCH_SIZE,
    &STORAGE_COMMIT_CACHED,
    &DATABASE_REACHABLE,
    &FEATURE_LEVEL,
    &FEATURE_LEVEL_SUPPORTED,
    &STORAGE_ENTRY_SKIPPED,
    &DRAIN_SESSION_REMAINING,
    &super::BACKUP_ATTEMPTS,
    &super::BACKUP_WRITTEN,
    &super::BACKUP_WRITE_PAUSE,
    &REPARTITION_ROWS_COPIED,
    &REPARTITION_ROWS_ESTIMATED,
    &REPARTITION_ETA,
    &REPARTITION_STEP_FAILURES,
    &REPARTITION_LAG,
    &REPARTITION_WRITE_PAUSE,
    &REPARTITION_VERIFY_MISMATCHES,
    &REPARTITION_PHASE_METRIC,
    &CERTIFICATE_NOT_AFTER,
    &OPERATOR_RECONCILE_DURATION,
    &OPERATOR_API_WRITES,
    &OPERATOR_BACKOFF_OBJECT_COUNT,
    &OPERATOR_BACKUP_HEALTHY,
    &OPERATOR_BACKUP_LAST_SUCCESS,
    &OPERATOR_LEADER,
    &PROCESS_MEMORY_USAGE,
    &PROCESS_UPTIME,
];
