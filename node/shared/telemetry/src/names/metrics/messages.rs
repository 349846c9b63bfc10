//! Metrics of messages, live streams, presence and attachments.

metrics! {
    list: MESSAGES_METRICS;

    MESSAGE_ACK_DURATION: Histogram = "tim.message.ack.duration" {
        unit: "s",
        description: "send latency, from message frame to durable acknowledgement (echo); for the admin API and bots, from submission to commit",
    }

    MESSAGE_DELIVERY_DURATION: Histogram = "tim.message.delivery.duration" {
        unit: "s",
        description: "delivery latency, from arrival at the recipient's node to client confirmation",
    }

    MESSAGE_ACCEPTED: Counter = "tim.message.accepted" {
        unit: "{message}",
        description: "messages stored for this node's sessions and admin API",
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

    MESSAGE_ENCODED: Counter = "tim.message.encoded" {
        unit: "{payload}",
        description: "payloads encoded for live deliveries and echoes; the recipients on a node share them",
    }

    UNDELIVERED_AGE: Gauge = "tim.undelivered.age" {
        unit: "s",
        description: "age of the oldest unconfirmed delivery to a connected client of this node; 0 if there is none",
    }

    HOME_COUNT: Gauge = "tim.home.count" {
        unit: "{conversation}",
        description: "loaded conversations owned by this node",
    }

    HOME_CONFLICTS: Counter = "tim.home.conflicts" {
        unit: "{conflict}",
        description: "commits that hit a version conflict",
    }

    CONVERSATION_READS: Counter = "tim.conversation.reads" {
        unit: "{conversation}",
        description: "conversations read from the databases for list syncs and searches for undelivered messages",
        attributes: [READ_CAUSE],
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

    STREAMED_COUNT: UpDownCounter = "tim.streamed.count" {
        unit: "{message}",
        description: "streamed messages that are open on this node",
    }

    STREAMED_ENDED: Counter = "tim.streamed.ended" {
        unit: "{message}",
        description: "streamed messages that have ended, by outcome",
        attributes: [STREAMED_OUTCOME],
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

    AUDIENCE_SESSION_COUNT: Gauge = "tim.audience.session.count" {
        unit: "{session}",
        description: "sessions on this node that attend a room",
    }

    AUDIENCE_MESSAGES_DELIVERED: Counter = "tim.audience.messages_delivered" {
        unit: "{message}",
        description: "messages, edits, reactions and revocations delivered to this node's watchers",
    }

    AUDIENCE_RELOADS: Counter = "tim.audience.reloads" {
        unit: "{event}",
        description: "times that a session was told to reload a room that it attends, because it was slow or its node missed a commit",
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

    PRESENCE_REGISTRATIONS: Counter = "tim.presence.registrations" {
        unit: "{session}",
        description: "session registrations sent to other nodes: logins, moves after a membership change, and retries",
    }

    PRESENCE_RENEWALS: Counter = "tim.presence.renewals" {
        unit: "{session}",
        description: "sessions listed in heartbeats to other nodes, which happens only where digests differ or with Redis",
    }

    PRESENCE_REPAIR_DURATION: Histogram = "tim.presence.repair.duration" {
        unit: "s",
        description: "time to re-register all sessions after a membership change",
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

    ATTACHMENT_STORE_OWNED: Gauge = "tim.attachment.store.owned" {
        unit: "1",
        description: "1 if this cluster owns its attachment store, and 0 while its deletions of files wait",
    }

    ATTACHMENT_STORE_ERRORS: Counter = "tim.attachment.store.errors" {
        unit: "{error}",
        description: "uploads, downloads and deletions that failed at the attachment store",
    }
}
