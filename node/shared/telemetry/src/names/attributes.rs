//! Attributes.

use super::{Attribute, Stability};

/// `error.type`
pub static ERROR_TYPE: Attribute = Attribute {
    name: "error.type",
    description: "snake_case error name from the error catalogue; absent on success",
    stability: Stability::Stable,
};

/// `network.protocol.name`
pub static NETWORK_PROTOCOL_NAME: Attribute = Attribute {
    name: "network.protocol.name",
    description: "`websocket` or `http`",
    stability: Stability::Stable,
};

/// `tim.border.peer`
pub static BORDER_PEER: Attribute = Attribute {
    name: "tim.border.peer",
    description: "name of the other data centre",
    stability: Stability::Development,
};

/// `db.system.name`
pub static DB_SYSTEM_NAME: Attribute = Attribute {
    name: "db.system.name",
    description: "`sqlite`, `postgresql`, `mysql`, `mariadb`, `redis`",
    stability: Stability::Stable,
};

/// `db.operation.batch.size`
pub static DB_OPERATION_BATCH_SIZE: Attribute = Attribute {
    name: "db.operation.batch.size",
    description: "messages in one transaction",
    stability: Stability::Stable,
};

/// `db.query.summary`
pub static DB_QUERY_SUMMARY: Attribute = Attribute {
    name: "db.query.summary",
    description: "operation and table, without values",
    stability: Stability::Stable,
};

/// `db.operation.name`
pub static DB_OPERATION_NAME: Attribute = Attribute {
    name: "db.operation.name",
    description: "transaction type: `append`, `open`, `cursors`, …",
    stability: Stability::Stable,
};

/// `messaging.system`
pub static MESSAGING_SYSTEM: Attribute = Attribute {
    name: "messaging.system",
    description: "`tim`",
    stability: Stability::Development,
};

/// `messaging.destination.template`
pub static MESSAGING_DESTINATION_TEMPLATE: Attribute = Attribute {
    name: "messaging.destination.template",
    description: "`direct`, `room`, `notice`, `stream`, `system`",
    stability: Stability::Development,
};

/// `messaging.batch.message_count`
pub static MESSAGING_BATCH_MESSAGE_COUNT: Attribute = Attribute {
    name: "messaging.batch.message_count",
    description: "messages in the batch",
    stability: Stability::Development,
};

/// `messaging.message.body.size`
pub static MESSAGING_BODY_SIZE: Attribute = Attribute {
    name: "messaging.message.body.size",
    description: "frame size in bytes",
    stability: Stability::Development,
};

/// `k8s.namespace.name`
pub static K8S_NAMESPACE_NAME: Attribute = Attribute {
    name: "k8s.namespace.name",
    description: "namespace of the object",
    stability: Stability::Stable,
};

/// `tim.frame.type`
pub static FRAME_TYPE: Attribute = Attribute {
    name: "tim.frame.type",
    description: "command byte of the client's frame",
    stability: Stability::Development,
};

/// `tim.home.remote`
pub static HOME_REMOTE: Attribute = Attribute {
    name: "tim.home.remote",
    description: "whether the conversation's home (owner node) is remote",
    stability: Stability::Development,
};

/// `tim.partition.epoch`
pub static PARTITION_EPOCH: Attribute = Attribute {
    name: "tim.partition.epoch",
    description: "epoch of the range",
    stability: Stability::Development,
};

/// `tim.partition.from`
pub static PARTITION_FROM: Attribute = Attribute {
    name: "tim.partition.from",
    description: "lower bound of the range",
    stability: Stability::Development,
};

/// `tim.database.name`
pub static DATABASE_NAME: Attribute = Attribute {
    name: "tim.database.name",
    description: "database name in the partition map",
    stability: Stability::Development,
};

/// `tim.presence.found`
pub static PRESENCE_FOUND: Attribute = Attribute {
    name: "tim.presence.found",
    description: "sessions found",
    stability: Stability::Development,
};

/// `tim.deliver.outcome`
pub static DELIVER_OUTCOME: Attribute = Attribute {
    name: "tim.deliver.outcome",
    description: "`confirmed`, `timed_out`, `gone`, `relayed`",
    stability: Stability::Development,
};

/// `tim.member.state`
pub static MEMBER_STATE: Attribute = Attribute {
    name: "tim.member.state",
    description: "`joining`, `serving`, `draining`",
    stability: Stability::Development,
};

/// `tim.queue.name`
pub static QUEUE_NAME: Attribute = Attribute {
    name: "tim.queue.name",
    description: "name of the bounded queue",
    stability: Stability::Development,
};

/// `tim.login.outcome`
pub static LOGIN_OUTCOME: Attribute = Attribute {
    name: "tim.login.outcome",
    description: "`accepted`, `resumed` (with a used token), `refused`, `busy`, `failed`",
    stability: Stability::Development,
};

/// `tim.request.op`
pub static REQUEST_OP: Attribute = Attribute {
    name: "tim.request.op",
    description: "the `op` of a command 98 request, or `unknown`",
    stability: Stability::Development,
};

/// `tim.limit.name`
pub static LIMIT_NAME: Attribute = Attribute {
    name: "tim.limit.name",
    description: "configuration key that sets the limit",
    stability: Stability::Development,
};

/// `tim.password.source`
pub static PASSWORD_SOURCE: Attribute = Attribute {
    name: "tim.password.source",
    description: "`node` (local cache), `owners` (cache on a presence owner of the account), `hash` (computed)",
    stability: Stability::Development,
};

/// `tim.room.members.wanted`
pub static ROOM_MEMBERS_WANTED: Attribute = Attribute {
    name: "tim.room.members.wanted",
    description: "members returned by accounts.database.room_members",
    stability: Stability::Development,
};

/// `tim.room.members.admitted`
pub static ROOM_MEMBERS_ADMITTED: Attribute = Attribute {
    name: "tim.room.members.admitted",
    description: "members added to the room",
    stability: Stability::Development,
};

/// `tim.room.members.dismissed`
pub static ROOM_MEMBERS_DISMISSED: Attribute = Attribute {
    name: "tim.room.members.dismissed",
    description: "members removed from the room",
    stability: Stability::Development,
};

/// `tim.admin.operation`
pub static ADMIN_OPERATION: Attribute = Attribute {
    name: "tim.admin.operation",
    description: "admin operation: `register_account`, `block_account`, …",
    stability: Stability::Development,
};

/// `tim.admin.interface`
pub static ADMIN_INTERFACE: Attribute = Attribute {
    name: "tim.admin.interface",
    description: "`api_v1`, `tim_2_0`, `server_api`, `websocket`",
    stability: Stability::Development,
};

/// `tim.admin.outcome`
pub static ADMIN_OUTCOME: Attribute = Attribute {
    name: "tim.admin.outcome",
    description: "`done`, `refused`",
    stability: Stability::Development,
};

/// `tim.event.kind`
pub static EVENT_KIND: Attribute = Attribute {
    name: "tim.event.kind",
    description: "`changed`, `read`, `typing`, `piece`, `discarded`, `pins` or `profile`",
    stability: Stability::Development,
};

/// `tim.event.outcome`
pub static EVENT_OUTCOME: Attribute = Attribute {
    name: "tim.event.outcome",
    description: "`sent`, `dropped` (the queue was full), `failed` (the recipients could not be determined)",
    stability: Stability::Development,
};

/// `tim.federation.outcome`
pub static FEDERATION_OUTCOME: Attribute = Attribute {
    name: "tim.federation.outcome",
    description: "`stored`, `void` (stored without effect, or already erased), `duplicate`, `retry`, `refused`",
    stability: Stability::Development,
};

/// `tim.federation.quota`
pub static FEDERATION_QUOTA: Attribute = Attribute {
    name: "tim.federation.quota",
    description: "`account`, `peer`, `total`",
    stability: Stability::Development,
};

/// `tim.hosting.outcome`
pub static HOSTING_OUTCOME: Attribute = Attribute {
    name: "tim.hosting.outcome",
    description: "`done`, `retried`, `expired` (dropped after 30 days)",
    stability: Stability::Development,
};

/// `tim.webhook.outcome`
pub static WEBHOOK_OUTCOME: Attribute = Attribute {
    name: "tim.webhook.outcome",
    description: "`accepted`, `failed` (the request is retried), `dropped` (the event is discarded), `content_omitted` (accepted without its content; also counted as `accepted`)",
    stability: Stability::Development,
};

/// `tim.send_hook.outcome`
pub static SEND_HOOK_OUTCOME: Attribute = Attribute {
    name: "tim.send_hook.outcome",
    description: "`allowed`, `refused`, `replaced`, or `failed` (`send_hook.on_failure` applies)",
    stability: Stability::Development,
};

/// `tim.streamed.outcome`
pub static STREAMED_OUTCOME: Attribute = Attribute {
    name: "tim.streamed.outcome",
    description: "`complete`, `incomplete`, `discarded` (nothing was stored)",
    stability: Stability::Development,
};

/// `tim.push.provider`
pub static PUSH_PROVIDER: Attribute = Attribute {
    name: "tim.push.provider",
    description: "`web`, `apns` or `fcm`",
    stability: Stability::Development,
};

/// `tim.push.outcome`
pub static PUSH_OUTCOME: Attribute = Attribute {
    name: "tim.push.outcome",
    description: "`sent`, `retry`, `gone` (the registration is deleted), `rejected` (not retried), `cancelled` (no longer needed), `abandoned` (older than 24 h)",
    stability: Stability::Development,
};

/// `tim.certificate.purpose`
pub static CERTIFICATE_PURPOSE: Attribute = Attribute {
    name: "tim.certificate.purpose",
    description: "`peer`, or `client`, `admin`, `server_api` for externally issued certificates",
    stability: Stability::Development,
};

/// `tim.session.id`
pub static SESSION_ID: Attribute = Attribute {
    name: "tim.session.id",
    description: "random session ID",
    stability: Stability::Development,
};

/// `tim.cluster.name`
pub static CLUSTER_NAME: Attribute = Attribute {
    name: "tim.cluster.name",
    description: "cluster name",
    stability: Stability::Development,
};

/// `tim.reconcile.outcome`
pub static RECONCILE_OUTCOME: Attribute = Attribute {
    name: "tim.reconcile.outcome",
    description: "`unchanged`, `changed`, `failed`",
    stability: Stability::Development,
};

/// `tim.reconcile.action.count`
pub static RECONCILE_ACTION_COUNT: Attribute = Attribute {
    name: "tim.reconcile.action.count",
    description: "actions taken in one reconciliation",
    stability: Stability::Development,
};

/// `tim.repartition.id`
pub static REPARTITION_ID: Attribute = Attribute {
    name: "tim.repartition.id",
    description: "repartition ID",
    stability: Stability::Development,
};

/// `tim.slot.from`
pub static SLOT_FROM: Attribute = Attribute {
    name: "tim.slot.from",
    description: "start of the moved slot range (inclusive)",
    stability: Stability::Development,
};

/// `tim.slot.to`
pub static SLOT_TO: Attribute = Attribute {
    name: "tim.slot.to",
    description: "end of the moved slot range (exclusive)",
    stability: Stability::Development,
};

/// `tim.database.source`
pub static DATABASE_SOURCE: Attribute = Attribute {
    name: "tim.database.source",
    description: "source database",
    stability: Stability::Development,
};

/// `tim.database.target`
pub static DATABASE_TARGET: Attribute = Attribute {
    name: "tim.database.target",
    description: "target database",
    stability: Stability::Development,
};

/// `service.name`
pub static SERVICE_NAME: Attribute = Attribute {
    name: "service.name",
    description: "`tim-node` or `tim-operator` (resource attribute)",
    stability: Stability::Stable,
};

/// `service.namespace`
pub static SERVICE_NAMESPACE: Attribute = Attribute {
    name: "service.namespace",
    description: "namespace or group of the cluster (resource attribute)",
    stability: Stability::Stable,
};

/// `service.version`
pub static SERVICE_VERSION: Attribute = Attribute {
    name: "service.version",
    description: "binary version (resource attribute)",
    stability: Stability::Stable,
};

/// `service.instance.id`
pub static SERVICE_INSTANCE_ID: Attribute = Attribute {
    name: "service.instance.id",
    description: "process identity, such as the node name (resource attribute)",
    stability: Stability::Stable,
};

/// `telemetry.sdk.name`
pub static TELEMETRY_SDK_NAME: Attribute = Attribute {
    name: "telemetry.sdk.name",
    description: "SDK name (resource attribute)",
    stability: Stability::Stable,
};

/// `telemetry.sdk.language`
pub static TELEMETRY_SDK_LANGUAGE: Attribute = Attribute {
    name: "telemetry.sdk.language",
    description: "`rust` (resource attribute)",
    stability: Stability::Stable,
};

/// `telemetry.sdk.version`
pub static TELEMETRY_SDK_VERSION: Attribute = Attribute {
    name: "telemetry.sdk.version",
    description: "SDK version (resource attribute)",
    stability: Stability::Stable,
};

/// `k8s.pod.name`
pub static K8S_POD_NAME: Attribute = Attribute {
    name: "k8s.pod.name",
    description: "Kubernetes pod name (resource attribute)",
    stability: Stability::Stable,
};

/// `k8s.pod.uid`
pub static K8S_POD_UID: Attribute = Attribute {
    name: "k8s.pod.uid",
    description: "Kubernetes pod UID (resource attribute)",
    stability: Stability::Stable,
};

/// `k8s.node.name`
pub static K8S_NODE_NAME: Attribute = Attribute {
    name: "k8s.node.name",
    description: "Kubernetes node that runs the pod (resource attribute)",
    stability: Stability::Stable,
};

/// `network.io.direction`
pub static IO_DIRECTION: Attribute = Attribute {
    name: "network.io.direction",
    description: "`receive` for uploads, `transmit` for downloads",
    stability: Stability::Development,
};

/// All attributes.
pub static ATTRIBUTES: &[&Attribute] = &[
    &ERROR_TYPE,
    &NETWORK_PROTOCOL_NAME,
    &DB_SYSTEM_NAME,
    &DB_OPERATION_BATCH_SIZE,
    &DB_QUERY_SUMMARY,
    &DB_OPERATION_NAME,
    &MESSAGING_SYSTEM,
    &MESSAGING_DESTINATION_TEMPLATE,
    &MESSAGING_BATCH_MESSAGE_COUNT,
    &MESSAGING_BODY_SIZE,
    &K8S_NAMESPACE_NAME,
    &FRAME_TYPE,
    &HOME_REMOTE,
    &PARTITION_EPOCH,
    &PARTITION_FROM,
    &DATABASE_NAME,
    &PRESENCE_FOUND,
    &DELIVER_OUTCOME,
    &MEMBER_STATE,
    &QUEUE_NAME,
    &LOGIN_OUTCOME,
    &REQUEST_OP,
    &LIMIT_NAME,
    &PASSWORD_SOURCE,
    &ROOM_MEMBERS_WANTED,
    &ROOM_MEMBERS_ADMITTED,
    &ROOM_MEMBERS_DISMISSED,
    &ADMIN_OPERATION,
    &ADMIN_INTERFACE,
    &ADMIN_OUTCOME,
    &EVENT_KIND,
    &EVENT_OUTCOME,
    &WEBHOOK_OUTCOME,
    &SEND_HOOK_OUTCOME,
    &STREAMED_OUTCOME,
    &PUSH_PROVIDER,
    &PUSH_OUTCOME,
    &CERTIFICATE_PURPOSE,
    &SESSION_ID,
    &CLUSTER_NAME,
    &RECONCILE_OUTCOME,
    &RECONCILE_ACTION_COUNT,
    &REPARTITION_ID,
    &SLOT_FROM,
    &SLOT_TO,
    &DATABASE_SOURCE,
    &DATABASE_TARGET,
    &BORDER_PEER,
    &FEDERATION_OUTCOME,
    &FEDERATION_QUOTA,
    &HOSTING_OUTCOME,
    &IO_DIRECTION,
    &SERVICE_NAME,
    &SERVICE_NAMESPACE,
    &SERVICE_VERSION,
    &SERVICE_INSTANCE_ID,
    &TELEMETRY_SDK_NAME,
    &TELEMETRY_SDK_LANGUAGE,
    &TELEMETRY_SDK_VERSION,
    &K8S_POD_NAME,
    &K8S_POD_UID,
    &K8S_NODE_NAME,
];
